// The table of tickets, one page at a time.

import { action, count, empty, h, notice, show, state } from "./dom.js";
import { siteChip } from "./members.js";
import { seconds } from "./time.js";

/** @import { Feed, Page, Status, Ticket } from "./api.js" */
/** @import { Tone } from "./dom.js" */

/** By a ticket's condition. @type {Record<string, Tone>} */
const TONES = { healthy: "ok", degraded: "warning", down: "critical", unknown: "unknown" };

/** What happens to a ticket whose holder is unreachable. @param {Ticket} ticket @param {number} ageMs */
export function countdown({ forecast, takeover }, ageMs) {
  if (!forecast) return takeover === "manual" ? "No failover: manual ticket" : "Failover pending";
  if (!forecast.successor || forecast.within_ms === null) return `No failover: ${forecast.obstacle ?? "no site can take over"}`;
  const leftMs = forecast.within_ms - ageMs;
  return leftMs > 0 ? `Failover to ${forecast.successor} in ${seconds(leftMs)}` : `${forecast.successor} is taking over`;
}

/** Whether one of `others` already has the countdown of this follower. @param {Ticket} ticket @param {Ticket[]} others */
export function failsOverWithLeader({ with: leader, holder, forecast }, others) {
  return others.some((it) => it.ticket === leader && it.holder === holder && it.forecast?.successor === forecast?.successor);
}

/** @param {Ticket} ticket @param {Status} status */
export function isStranded({ holder }, { members }) {
  return members.some((member) => member.name === holder && !member.reachable);
}

/** The most urgent fact about a ticket. @param {Ticket} ticket @param {Status} status @returns {[Tone, string]} */
export function condition(ticket, status) {
  const { holder, holders, local, service, wanted } = ticket;
  const has = (/** @type {string} */ id) => status.problems?.some((problem) => problem.id === id && problem.ticket === ticket.ticket);
  if (holders && holders.length > 1) return ["critical", "Granted twice"];
  if (local?.fence_failing || has("fencing-fails")) return ["critical", "Fencing fails"];
  if (!holder && wanted !== "managed") return ["neutral", wanted === "revoked" ? "Revoked" : "Not granted"];
  const tone = TONES[ticket.condition ?? ""] ?? "neutral";
  if (isStranded(ticket, status)) return [tone, "Holder unreachable"];
  if (!holder || has("ticket-not-running")) return [tone, "Not running"];
  if (service === "down") return [tone, "Service down"];
  if (service === "stopping") return ["busy", "Stopping"];
  if (service === "starting") return ["busy", "Starting"];
  if (service !== "running") return [tone, "In doubt"];
  return [tone, ticket.condition === "down" ? "Group is down" : ticket.condition === "unknown" ? "Group in doubt" : "Running"];
}

/** The roles, sync state and lag of a ticket's PostgreSQL pair. @param {Ticket} ticket @param {Status} status */
export function replication({ ticket }, { databases }) {
  return databases?.find((database) => database.ticket === ticket)?.text;
}

/** The end of a forecast's sentence. @param {NonNullable<Ticket["forecast"]>} forecast */
function loss({ loss, loss_unknown }) {
  if (!loss) return loss_unknown ? "; the data loss is unknown" : "";
  if (loss.at_most_ms !== null) return ` and lose at most ${seconds(loss.at_most_ms)} of writes`;
  if (loss.at_most_bytes !== null) return ` and lose at most about ${Math.ceil(loss.at_most_bytes / 2 ** 20)} MB of WAL`;
  return " and lose nothing";
}

/** @param {Ticket} ticket @param {Status} status @param {number} ageMs */
function outlook(ticket, status, ageMs) {
  const { forecast, holder, paused } = ticket;
  if (isStranded(ticket, status) && ticket.with && forecast?.successor) return `Follows ${ticket.with} to ${forecast.successor}`;
  if (isStranded(ticket, status)) return h("strong", { class: "critical" }, countdown(ticket, ageMs));
  if (holder && forecast?.successor && forecast.within_ms !== null) {
    return `${forecast.successor} would take over within ${seconds(forecast.within_ms)}${loss(forecast)}`;
  }
  if (paused) return state("warning", "Paused: no failover");
  if (holder && forecast) return state("warning", `No failover: ${forecast.obstacle ?? "no site can take over"}`);
  return h("span", { class: "quiet" }, ticket.takeover === "manual" ? "Manual ticket" : "–");
}

/** @param {Ticket} ticket @param {Status} status @param {number} ageMs @param {boolean} canOperate */
function row(ticket, status, ageMs, canOperate) {
  const name = ticket.ticket;
  const database = replication(ticket, status);
  const holders = ticket.holders?.length ? ticket.holders : ticket.holder ? [ticket.holder] : [];
  const button = (/** @type {string} */ label) =>
    h("button", { "aria-label": `${label} ${name}`, ...action(label.toLowerCase(), name), "data-key": name }, label);
  return h(
    "tr",
    { "data-key": name },
    h(
      "th",
      { scope: "row", class: ticket.with && "follower" },
      h("button", { class: "link name", ...action("details", name) }, name),
      ticket.with && h("div", { class: "quiet" }, `with ${ticket.with}${ticket.critical ? ", critical" : ""}`),
    ),
    h(
      "td",
      { class: "holder" },
      holders.length > 0 ? holders.map((holder) => siteChip(holder, status)) : h("span", { class: "quiet" }, "none"),
    ),
    h("td", { class: "condition" }, state(...condition(ticket, status)), database && h("div", { class: "quiet" }, database)),
    h("td", { class: "outlook" }, outlook(ticket, status, ageMs)),
    canOperate &&
      h(
        "td",
        { class: "actions" },
        (ticket.holder !== null || ticket.wanted === "managed") && button("Move"),
        ticket.takeover !== "manual" && button(ticket.paused ? "Resume" : "Pause"),
      ),
  );
}

/** `tickets`, with each one's followers directly after it. @param {Ticket[]} tickets */
function byGroup(tickets) {
  const names = new Set(tickets.map(({ ticket }) => ticket));
  /** @type {(ticket: Ticket) => Ticket[]} */
  const withFollowers = (ticket) => [ticket, ...tickets.filter((other) => other.with === ticket.ticket).flatMap(withFollowers)];
  return tickets.filter((ticket) => !names.has(ticket.with ?? "")).flatMap(withFollowers);
}

/**
 * @param {Feed<Page>} page @param {Status} status
 * @param {{pageNumber: number, isFiltered: boolean, canOperate: boolean, isLive: boolean}} view
 */
export function showTickets(page, status, { pageNumber, isFiltered, canOperate, isLive }) {
  const { summary } = status;
  const option = (/** @type {string} */ value, /** @type {string} */ label) => h("option", { value, "data-key": value }, label);
  const sites = status.members.filter((member) => member.role === "site");
  show(
    "filter",
    option("", "All tickets"),
    option("state=attention", "Not healthy, or paused"),
    option("state=paused", "Paused"),
    option("state=free", "Without a holder"),
    sites.map(({ name }) => option(`holder=${name}`, `Held by ${name}`)),
  );
  const counts = [summary.unserved > 0 && `${summary.unserved} not running`, summary.paused > 0 && `${summary.paused} paused`];
  show("ticket-counts", [count(summary.tickets, "ticket"), ...counts].filter(Boolean).join(" · "));

  const { value, error, ageMs } = page;
  const titles = ["Ticket", "Holder", "State", "If the holder fails"].map((title) => h("th", { scope: "col" }, title));
  const none = isFiltered ? "No ticket matches. The search is case-sensitive, and * and ? are wildcards." : "There are no tickets.";
  // A disabled button would lose the focus.
  const turn = (/** @type {string} */ label, /** @type {boolean} */ isPossible) =>
    h("button", { "aria-disabled": String(!isPossible), ...action(label.toLowerCase()) }, label);
  show(
    "tickets",
    isLive && error && notice(`Cannot load the tickets: ${error.message}`),
    isLive && !error && value && page.isStale && notice(`This list is ${seconds(ageMs)} old.`),
    value &&
      (value.tickets.length === 0
        ? empty(none)
        : h(
            "table",
            { class: page.isStale && "stale" },
            h("thead", {}, h("tr", {}, titles, canOperate && h("th", { scope: "col" }, h("span", { class: "hidden-text" }, "Commands")))),
            h(
              "tbody",
              {},
              byGroup(value.tickets).map((ticket) => row(ticket, status, isLive ? ageMs : 0, canOperate)),
            ),
          )),
    (pageNumber > 1 || Boolean(value?.more)) &&
      h(
        "nav",
        { class: "pages", "aria-label": "Pages of tickets" },
        turn("Previous", pageNumber > 1),
        h("span", { class: "quiet" }, `Page ${pageNumber}`),
        turn("Next", Boolean(value?.more)),
      ),
  );
}
