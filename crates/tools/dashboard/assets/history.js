// The history: the events of all members, newest first.

import { action, empty, h, icon, notice, prose } from "./dom.js";
import { clock, duration, withLocalTime } from "./time.js";

/** @import { Feed, Problem, Story, StoryEvent } from "./api.js" */
/** @import { Child, Tone } from "./dom.js" */

/** @param {StoryEvent} event @returns {Tone} */
function tone({ kind, problem }) {
  if (kind === "problem-began") return problem?.severity === "critical" ? "critical" : "warning";
  if (["fencing-failed", "service-failed"].includes(kind)) return "critical";
  if (["failed-over", "reacquired", "member-fault"].includes(kind)) return "warning";
  return ["problem-ended", "granted", "moved"].includes(kind) ? "ok" : "neutral";
}

/** Identifies an occurrence of a problem. An unreachable member's changes its kind with the failover. @param {Problem} problem */
const keyOf = ({ id, ticket, member, occurrence }) => (id.endsWith("-unreachable") ? `${member}` : `${id} ${ticket} ${member} ${occurrence}`);

/**
 * `events`, oldest first, with the end of each problem as `endedAt` of its beginning.
 * @param {StoryEvent[]} events @returns {(StoryEvent & {endedAt?: number})[]}
 */
export function withEndsFolded(events) {
  /** @type {Map<string, {endedAt?: number}[]>} */
  const open = new Map();
  return events.flatMap((event) => {
    if (!event.problem) return [event];
    const key = keyOf(event.problem);
    const began = open.get(key) ?? [];
    if (event.kind === "problem-began") {
      const copy = { ...event, endedAt: undefined };
      open.set(key, [...began, copy]);
      return [copy];
    }
    for (const beginning of began) beginning.endedAt = Date.parse(event.at);
    return open.delete(key) ? [] : [event];
  });
}

/** `events`, with one line for each incident of a group. @param {StoryEvent[]} events */
function withIncidentsFolded(events) {
  const incidents = new Set(events.filter((event) => event.incident).map((event) => event.id));
  return events.filter((event) => !incidents.has(event.part_of ?? "")).map((event) => ({ ...event, text: event.incident?.text ?? event.text }));
}

/** @param {StoryEvent & {endedAt?: number}} event */
function row(event) {
  const text = withLocalTime(event.text, event.transfer?.silent_since);
  const end = event.endedAt && ` (resolved after ${duration(Math.max(0, event.endedAt - Date.parse(event.at)))})`;
  return h(
    "li",
    { "data-key": event.id, class: event.transfer && "transfer" },
    h("time", { class: "quiet", datetime: event.at, title: event.at }, clock(Date.parse(event.at))),
    icon(tone(event)),
    h("span", {}, event.problem ? prose(text) : text, end ? h("span", { class: "quiet" }, end) : null),
  );
}

/**
 * The newest `limit` events with all words of `search`.
 * @param {Feed<Story>} story @param {string} search @param {number} limit
 * @param {StoryEvent[]} single events of single tickets, which `story` may have folded into one or dropped
 * @returns {Child[]}
 */
export function history({ value, error }, search, limit, single = []) {
  const failure =
    error &&
    notice(
      error.status === 404
        ? "This member runs an older sitegate, which has no merged history."
        : `Cannot load the history: ${error.message}`,
    );
  if (!value) return [failure || empty("Loading…")];
  const words = search.toLowerCase().split(/[\s*?]+/);
  const known = new Set(value.events.map((event) => event.id));
  const events = [...withEndsFolded(withIncidentsFolded(value.events)), ...single.filter((event) => !known.has(event.id))]
    .filter((event) => words.every((word) => event.text.toLowerCase().includes(word)))
    .reverse()
    .sort((a, b) => Date.parse(b.at) - Date.parse(a.at));
  return [
    failure,
    value.missing.length > 0 && notice(`The history lacks the journal of ${value.missing.join(", ")}.`),
    events.length === 0
      ? empty(search ? "No event matches." : "Nothing has happened yet.")
      : h("ol", { class: "events" }, events.slice(0, limit).map(row)),
    events.length > limit && h("div", { class: "pages" }, h("button", action("older"), "Show older events")),
    events.length <= limit &&
      value.is_truncated &&
      h("p", { class: "caption" }, "For older events, open a ticket or run sitegate history --since."),
  ];
}
