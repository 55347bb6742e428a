// The top of the page: whether all is well, the countdown of a failover, the problems, and where the data comes from.

import { action, count, h, icon, notice, prose, show, state, svg } from "./dom.js";
import { countdown, failsOverWithLeader } from "./tickets.js";
import { clock, inLocalTime, seconds } from "./time.js";

/** @import { Feed, Overview, Problem, Status, Ticket } from "./api.js" */
/** @import { Tone } from "./dom.js" */
/** @typedef {{tone: Tone, title: string, detail: string}} Verdict */

/** Problems that are listed before the user asks for all. */
const PROBLEMS_SHOWN = 5;

/** Whether the page shows the current state. @param {Feed<Overview>} overview */
export function isLive(overview) {
  return overview.value !== null && !overview.isStale && overview.value.failure === null;
}

/** @param {Feed<Overview>} overview @param {boolean} allProblems */
export function showVerdict(overview, allProblems) {
  const { value, ageMs } = overview;
  const live = isLive(overview) ? value : null;
  const { tone, title, detail } = live ? judge(live) : outage(overview);
  document.title = `${title} · ${value?.status.formation ?? "sitegate"}`;
  show("announcement", title);
  show("formation", value?.status.formation);
  show("source", value && source(value, live !== null));
  show(
    "verdict",
    h(
      "div",
      { class: `verdict ${tone}` },
      h("div", { class: "headline" }, icon(tone), h("div", {}, h("h2", {}, title), h("p", {}, detail))),
      live && impact(live),
      live && live.stranded.length > 0 && failovers(live, ageMs),
      live && handovers(live),
      value && problems(value.status, allProblems),
    ),
    live?.is_fallback && notice(fallback(live)),
  );
}

/** @param {Overview} overview @returns {Verdict} */
function judge({ status: { members, summary }, overall: { state, why } }) {
  const reachable = members.filter((member) => member.reachable).length;
  const detail =
    `${(summary.running ?? 0).toLocaleString("en")} of ${count(summary.tickets, "ticket")} running · ` +
    `${reachable} of ${count(members.length, "member")} reachable`;
  if (state === "ok") return { tone: state, title: "Healthy", detail: `No problems · ${detail}` };
  return { tone: state, title: `${state[0].toUpperCase()}${state.slice(1)}: ${inLocalTime(why ?? "").replaceAll("`", "")}`, detail };
}

/** @param {Feed<Overview>} overview @returns {Verdict} */
function outage({ value, error, ageMs, silentMs }) {
  const old = value ? ` Everything below is ${seconds(ageMs)} old and may be wrong.` : "";
  if (error?.status === 401) {
    return { tone: "unknown", title: "Unknown: this URL has expired", detail: `Open the URL that sitegate dashboard printed last.${old}` };
  }
  if (error || (value && silentMs > 3000)) {
    const detail = `Check that sitegate dashboard and any SSH tunnel are still running.${old}`;
    return { tone: "unknown", title: "Unknown: the dashboard is disconnected", detail };
  }
  if (!value) return { tone: "busy", title: "Loading", detail: "" };
  const title = value.has_fallback ? "Unknown: no member answers" : `Unknown: ${value.status.member} does not answer`;
  const alone = value.has_fallback ? "" : " The dashboard has no certificate to ask other members.";
  return { tone: "unknown", title, detail: `${old}${alone}${value.failure ? ` Last error: ${value.failure}` : ""}` };
}

/** @param {Overview} overview @param {boolean} live */
function source({ status, operate, is_host_certificate }, live) {
  return [
    live ? state("ok", `Live from ${status.member}`) : state("unknown", "Not live"),
    h("span", { class: "badge" }, operate && !is_host_certificate ? "Commands enabled" : "Read-only"),
  ];
}

/** @param {Overview} overview */
function fallback({ status, chosen, is_host_certificate }) {
  const asked = chosen ?? "This host's member";
  const readOnly = is_host_certificate
    ? ` The page uses this host's certificate, and is read-only until ${chosen ?? "its member"} is back.`
    : "";
  return `${asked} does not answer, so this page shows the view of ${status.member}.${readOnly}`;
}

/** What clients see, what is lost and what happens next. @param {Overview} overview */
function impact({ status, stranded }) {
  if (!status.impact) return null;
  const { outage, loss, next } = status.impact;
  const hasCountdown = stranded.length > 0 || status.problems?.some((problem) => problem.handover_at);
  const unwatched = status.problems?.some((problem) => problem.id === "handed-back") ? "; sitegate cannot tell whether a handed-back service runs" : "";
  const rows = Object.entries({ Clients: outage ?? `all granted tickets are running${unwatched}`, Data: loss, Next: hasCountdown ? null : next });
  return h("dl", { class: "impact", "data-key": "impact" }, rows.flatMap(([label, text]) => (text ? [h("dt", {}, label), h("dd", {}, prose(text))] : [])));
}

/** @param {Overview} overview @param {number} ageMs */
function failovers({ stranded, status }, ageMs) {
  const holders = [...new Set(stranded.map((ticket) => ticket.holder ?? ""))];
  const more = holders.map((holder) => {
    const others = status.summary.held[holder] - stranded.filter((ticket) => ticket.holder === holder).length;
    return others > 0 && h("button", { class: "link", ...action("holder", holder) }, `and ${count(others, "more ticket")} of ${holder}`);
  });
  return h(
    "div",
    { class: "failovers" },
    stranded.filter((ticket) => !failsOverWithLeader(ticket, stranded)).map((ticket) => failover(ticket, ageMs)),
    more,
  );
}

/** @param {Ticket} ticket @param {number} ageMs */
function failover(ticket, ageMs) {
  const { ticket: name, holder, forecast } = ticket;
  const silentMs = (forecast?.holder_unreachable_ms ?? 0) + ageMs;
  const leftMs = forecast?.successor && forecast.within_ms !== null ? Math.max(0, forecast.within_ms - ageMs) : null;
  const since = forecast ? `${holder} unreachable for ${seconds(silentMs)}` : `${holder} is unreachable`;
  return timer(name, countdown(ticket, ageMs), silentMs, leftMs, since);
}

/** The countdowns of dead services. @param {Overview} overview */
function handovers({ status, now_ms }) {
  const rows = (status.problems ?? []).flatMap(({ ticket, member, started_at, handover_at }) => {
    if (!ticket || !handover_at) return [];
    const [downMs, leftMs] = [Math.max(0, now_ms - Date.parse(started_at)), Math.max(0, Date.parse(handover_at) - now_ms)];
    const text = `Handover or restart ${leftMs > 0 ? `in about ${seconds(leftMs)}` : "now"}`;
    return [timer(ticket, text, downMs, leftMs, `down at ${member} for ${seconds(downMs)}`)];
  });
  return rows.length > 0 && h("div", { class: "failovers", "data-key": "handovers" }, rows.slice(0, PROBLEMS_SHOWN));
}

/** @param {string} name @param {string} text @param {number} pastMs @param {?number} leftMs @param {string} since */
function timer(name, text, pastMs, leftMs, since) {
  const done = leftMs === null ? 0 : (100 * pastMs) / (pastMs + leftMs || 1);
  return h(
    "div",
    { class: "failover", "data-key": name },
    h("button", { class: "link name", ...action("details", name) }, name),
    h("strong", { role: "timer" }, text),
    leftMs !== null && svg("svg", { class: "bar", "aria-hidden": "true" }, svg("rect", { width: `${done.toFixed(1)}%`, height: "100%" })),
    h("span", { class: "quiet" }, since),
  );
}

/** @param {Status} status @param {boolean} all */
function problems(status, all) {
  const every = status.problems?.length ?? 0;
  const causes = byCause(status.problems ?? []).map(([cause, ...consequences]) => [
    problem(cause, consequences),
    all ? consequences.map((it) => problem(it, [])) : [],
  ]);
  const rows = causes.flat(2);
  const toggle = all ? "Show fewer problems" : `Show all ${count(every, "problem")}`;
  return (
    rows.length > 0 &&
    h(
      "ul",
      { class: "problems", "aria-label": "Problems" },
      all ? rows : rows.slice(0, PROBLEMS_SHOWN),
      every > Math.min(PROBLEMS_SHOWN, causes.length) &&
        h("li", { "data-key": "toggle", class: "more" }, h("button", { class: "link", ...action("problems") }, toggle)),
    )
  );
}

/** Lists of a cause and its consequences, in the order of their most urgent problems. @param {Problem[]} problems */
function byCause(problems) {
  /** @type {Map<string, Problem[]>} */
  const groups = new Map();
  for (const it of problems) {
    const key = it.caused_by ?? it.occurrence;
    groups.set(key, [...(groups.get(key) ?? []), it]);
  }
  return [...groups.values()].map((group) => group.sort((one, other) => Number(!!one.caused_by) - Number(!!other.caused_by)));
}

/** @param {Problem} problem @param {Problem[]} consequences */
function problem({ id, severity, ticket, member, text, started_at, occurrence, caused_by }, consequences) {
  const isCritical = [severity, ...consequences.map((it) => it.severity)].includes("critical");
  const more = consequences.length > 0 && h("span", { class: "quiet" }, ` · causes ${count(consequences.length, "more problem")}`);
  return h(
    "li",
    { "data-key": occurrence, class: caused_by && "consequence" },
    isCritical ? state("critical", "Critical") : state("warning", "Warning"),
    h("span", {}, prose(text), more),
    h("time", { class: "quiet", datetime: started_at }, `since ${clock(Date.parse(started_at))}`),
    h("button", { "aria-label": `Runbook for ${id}`, ...action("runbook", `${id} ${ticket ?? ""} ${member ?? ""}`) }, "Runbook"),
  );
}
