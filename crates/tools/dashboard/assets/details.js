// One ticket in full: its explanation, its terms, its attributes and its history.

import { empty, h, notice, prose, state } from "./dom.js";
import { history } from "./history.js";
import { condition, replication } from "./tickets.js";
import { duration, seconds } from "./time.js";

/** @import { Explanation, Feed, Status, Story } from "./api.js" */
/** @import { Child } from "./dom.js" */

/** @type {Record<string, string>} */
const DESIRED = { managed: "granted", unset: "never granted" };

/** @param {Feed<Explanation>} explanation @param {Feed<Story>} story @param {Status} status @returns {Child[]} */
export function details({ value, error, isStale, ageMs }, story, status) {
  if (!value) return [error ? notice(`Cannot load the ticket: ${error.message}`) : empty("Loading…")];
  const ticket = value.status;
  const facts = [
    ["Holder", ticket.holder ?? "none"],
    ["Token", String(ticket.token)],
    ["PostgreSQL", replication(ticket, status)],
    ["Desired state", `${DESIRED[ticket.wanted] ?? ticket.wanted}${ticket.paused ? ", paused" : ""}`],
    ["Preferred site", ticket.preferred],
    ["Last changed by", ticket.intent_by],
    ["Reason", ticket.intent_reason],
    ["Takeover", ticket.takeover],
    ["Lease", ticket.takeover !== "manual" && `${duration(ticket.expire_ms)}, then ${duration(ticket.acquire_after_ms)} for fencing`],
    ...(ticket.attributes ?? []).map(({ site, name, value }) => [`${name} at ${site}`, value || "(empty)"]),
  ];
  const next = value.next.map(({ what, in_ms }) => (in_ms === null ? what : `In ${seconds(in_ms)}: ${what}`));
  return [
    isStale ? notice(`This information is ${seconds(ageMs)} old.`) : h("p", {}, state(...condition(ticket, status))),
    h("p", {}, h("strong", {}, prose(value.headline))),
    h(
      "ul",
      { class: "sentences" },
      [...value.reasons, ...next].map((sentence) => h("li", {}, prose(sentence))),
    ),
    h(
      "dl",
      {},
      facts.flatMap(([name, fact]) => (fact ? [h("dt", {}, name), h("dd", {}, fact)] : [])),
    ),
    h("h3", {}, "History"),
    ...history(story, "", Infinity),
  ];
}
