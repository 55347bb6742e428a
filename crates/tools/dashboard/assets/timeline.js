// Who held each ticket when, and the gaps in which it ran nowhere.

import { action, byId, empty, h, notice, show, svg } from "./dom.js";
import { withEndsFolded } from "./history.js";
import { siteChip, siteColour } from "./members.js";
import { condition, isStranded } from "./tickets.js";
import { clock, duration, withLocalTime } from "./time.js";

/** @import { Feed, Status, Story, StoryEvent, Ticket } from "./api.js" */
/** @typedef {{key: string, kind: "held" | "gap" | "free", site?: string, from: number, to: number, text: string}} Segment */

/** The shortest and the longest range that "Fit to events" chooses. */
const FIT_MS = { min: 30_000, max: 7 * 86_400_000 };
/** In percent of the range, so that the shortest gap can still be seen and clicked. */
const GAP_WIDTH_MIN = 0.7;

/**
 * @param {Ticket} ticket @param {StoryEvent[]} events its transfers, oldest first @param {Status} status
 * @param {number} knownSince the story says nothing about earlier times @param {number} now
 */
function segments(ticket, events, status, knownSince, now) {
  /** @type {Segment[]} */
  const result = [];
  let holder = events.length > 0 ? (events[0].transfer?.from ?? null) : ticket.holder;
  let [since, key, why] = [knownSince, "first", ""];
  const close = (/** @type {number} */ to) => {
    const period = `${key === "first" ? "" : ` from ${clock(since)}`} until ${to === now ? "now" : clock(to)}${why && ` (${why})`}`;
    const text = holder ? `${holder} held ${ticket.ticket}${period}` : `No site held ${ticket.ticket}${period}`;
    if (to > since) result.push({ key, kind: holder ? "held" : "free", site: holder ?? undefined, from: since, to, text });
  };
  for (const { id, at, transfer } of events) {
    if (!transfer) continue;
    const time = Math.min(now, Math.max(since, Date.parse(at)));
    const { downtime } = transfer;
    const stopped = Math.max(since, time - (downtime?.before_ms ?? 0));
    const served = Math.min(now, time + (downtime ? downtime.ms - downtime.before_ms : 0));
    const cause = withLocalTime(transfer.cause, transfer.silent_since);
    close(stopped);
    if (downtime) {
      const route = `${transfer.from ?? "no site"} → ${transfer.to}`;
      const length = `${downtime.at_least ? "at least " : ""}${duration(downtime.ms)}`;
      const text = `${ticket.ticket} was down for ${length} until ${clock(served)}, ${route}: ${cause}`;
      result.push({ key: `gap ${id}`, kind: "gap", from: stopped, to: served, text });
    }
    [holder, since, key, why] = [transfer.to, served, id, cause];
  }
  const [tone, word] = condition(ticket, status);
  const silentMs = isStranded(ticket, status) ? (ticket.forecast?.holder_unreachable_ms ?? 0) : null;
  const isDown = silentMs !== null || (!ticket.holder && tone === "critical");
  const end = !isDown ? now : holder ? Math.max(since, now - (silentMs ?? 0)) : since;
  close(end);
  if (isDown)
    result.push({ key: "gap now", kind: "gap", from: end, to: now, text: `${ticket.ticket} since ${clock(end)}: ${word.toLowerCase()}` });
  return result;
}

/**
 * The times in which the service was down, although a site held its ticket.
 * @param {string} name @param {ReturnType<typeof withEndsFolded>} events @param {Status} status @param {number} now @returns {Segment[]}
 */
function outages(name, events, status, now) {
  const past = events.flatMap(({ problem, endedAt }) => (problem && endedAt ? [{ problem, to: endedAt }] : []));
  return [...past, ...(status.problems ?? []).map((problem) => ({ problem, to: now }))]
    .filter(({ problem }) => problem.id === "service-down" && problem.ticket === name)
    .map(({ problem, to }) => {
      const from = Math.min(to, Date.parse(problem.started_at));
      const text = `${name} was down at ${problem.member} for at least ${duration(to - from)} until ${to === now ? "now" : clock(to)}`;
      return { key: `down ${problem.occurrence}`, kind: "gap", from, to, text };
    });
}

/**
 * @param {Feed<Story>} story the changes of holders @param {StoryEvent[]} recent all kinds of events @param {Ticket[]} tickets @param {Status} status
 * @param {{now: number, spanMs: number, selected: string}} view
 */
export function showTimeline({ value, error }, recent, tickets, status, { now, spanMs, selected }) {
  if (!value || tickets.length === 0)
    return show("timeline", empty(error ? "The timeline needs the history." : value ? "No tickets are listed." : "Loading…"));
  const transfers = tickets.map(({ ticket }) => value.events.filter((event) => event.ticket === ticket && event.transfer));
  const first = Math.min(now, ...transfers.flat().map((event) => Date.parse(event.at) - (event.transfer?.downtime?.before_ms ?? 0)));
  const span = spanMs || Math.min(FIT_MS.max, Math.max(FIT_MS.min, 1.03 * (now - first)));
  const start = now - span;
  const knownSince = value.is_truncated ? Date.parse(value.events[0].at) : Math.min(start, first);
  const percent = (/** @type {number} */ time) => Math.min(100, Math.max(0, (100 * (time - start)) / span));
  const problems = withEndsFolded(recent);
  const lanes = tickets.map((ticket, index) => ({
    name: ticket.ticket,
    parts: [...segments(ticket, transfers[index], status, knownSince, now), ...outages(ticket.ticket, problems, status, now)].filter(
      (segment) => segment.to >= start,
    ),
  }));

  const pixelsPerPercent = (0.8 * byId("timeline", Element).clientWidth) / 100;
  const draw = (/** @type {string} */ name, /** @type {Segment} */ { key, kind, site, from, to, text }) => {
    const width = Math.max(percent(to) - percent(from), kind === "gap" ? GAP_WIDTH_MIN : 0);
    const x = Math.min(percent(from), 100 - width);
    const label = kind === "gap" ? duration(to - from) : (site ?? "no holder");
    return svg(
      "g",
      {
        class: `segment ${kind} ${site ? siteColour(site, status) : ""}`,
        role: "button",
        tabindex: 0,
        "aria-label": text,
        ...action("segment", `${name} ${key}`),
      },
      svg("title", {}, text),
      // A nested svg clips the label to the segment.
      svg(
        "svg",
        { x: `${x.toFixed(2)}%`, width: `${width.toFixed(2)}%` },
        svg("rect", { width: "100%", height: "100%", fill: kind === "gap" && "url(#hatch)" }),
        width * pixelsPerPercent > 8 * label.length && svg("text", { x: "50%", y: "50%" }, label),
      ),
    );
  };
  const all = lanes.flatMap(({ name, parts }) => parts.map((part) => ({ ...part, subject: `${name} ${part.key}` })));
  const lastGap = all.filter((part) => part.kind === "gap").sort((a, b) => b.to - a.to)[0];
  const chosen = all.find((part) => part.subject === selected);
  const sites = [...new Set(all.flatMap((part) => part.site ?? []))];
  // Gaps are drawn last, because the shortest ones overlap their neighbours.
  const gapsLast = (/** @type {Segment[]} */ parts) => [...parts].sort((a, b) => Number(a.kind === "gap") - Number(b.kind === "gap"));
  show(
    "timeline",
    knownSince > start && notice(`Changes before ${clock(knownSince)} are not loaded. Search for a ticket to see more.`),
    h(
      "div",
      { class: "lanes" },
      lanes.map(({ name, parts }) =>
        h(
          "div",
          { class: "lane", "data-key": name },
          h("span", { class: "name", title: name }, name),
          svg(
            "svg",
            { role: "group", "aria-label": `Holders of ${name}` },
            gapsLast(parts).map((part) => draw(name, part)),
          ),
        ),
      ),
      h(
        "div",
        { class: "lane" },
        h("span"),
        h("div", { class: "axis" }, h("span", {}, clock(start)), h("span", {}, clock(start + span / 2)), h("span", {}, clock(now))),
      ),
    ),
    h(
      "div",
      { class: "legend" },
      sites.map((site) => siteChip(site, status)),
      h("span", { class: "chip gap" }, "down or unreachable"),
      h(
        "span",
        { id: "segment-text" },
        chosen?.text ?? (lastGap ? `Last gap: ${lastGap.text}` : "Select a bar to see its times and cause."),
      ),
    ),
  );
}
