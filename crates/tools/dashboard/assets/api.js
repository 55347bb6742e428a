// Requests to the dashboard's server (src/routes.rs). The types are the fields of docs/openapi.json that the page uses.

/**
 * @typedef {{id: string, severity: string, ticket: ?string, member: ?string, started_at: string, text: string, runbook: string,
 *   occurrence: string, handover_at?: string, caused_by?: string}} Problem
 * @typedef {{outage: ?string, loss: ?string, next: ?string}} Impact
 * @typedef {{member: string, reachable: boolean, round_trip_ms: ?number}} Link
 * @typedef {{fence: string, links: Link[], standing: ?string, bar: ?string, fence_failing: number, refusal: ?string}} Report
 * @typedef {{name: string, role: string, membership: string, reachable: boolean, heard_ago_ms: ?number, quarantined: boolean,
 *   standby: ?string, version: ?string, report: ?Report}} Member
 * @typedef {{tickets: number, held: Record<string, number>, running?: number, free: number, unserved: number, paused: number}} Summary
 * @typedef {{ticket: string, text: string}} Database
 * @typedef {{member: string, formation: string, version: string, warnings: string[], problems: ?Problem[], members: Member[],
 *   summary: Summary, databases?: Database[], config_version: number, impact?: Impact}} Status
 * @typedef {{holder_unreachable_ms: ?number, successor: ?string, within_ms: ?number, obstacle: ?string,
 *   loss?: {at_most_ms: ?number, at_most_bytes: ?number}, loss_unknown?: boolean}} Forecast
 * @typedef {{ticket: string, wanted: string, preferred: ?string, paused: boolean, intent_by: string, intent_reason: string,
 *   intent_version: number,
 *   holder: ?string, holders?: string[], token: number, takeover: string, expire_ms: number, acquire_after_ms: number,
 *   local: ?{state: string, fence_failing: boolean}, attributes: {site: string, name: string, value: string}[],
 *   service: ?string, condition?: string, forecast: ?Forecast, with?: string, critical?: boolean}} Ticket
 * @typedef {{status: Status, overall: {state: "ok" | "warning" | "critical" | "unknown", why: ?string}, stranded: Ticket[],
 *   now_ms: number, failure: ?string, chosen: ?string, has_fallback: boolean,
 *   is_fallback: boolean, is_host_certificate: boolean, operate: boolean}} Overview
 * @typedef {{tickets: Ticket[], more: ?string}} Page
 * @typedef {{headline: string, reasons: string[], next: {what: string, in_ms: ?number}[], status: Ticket}} Explanation
 * @typedef {{before_ms: number, ms: number, at_least: boolean}} Downtime
 * @typedef {{from: ?string, to: ?string, cause: string, downtime?: Downtime, silent_since?: string}} Transfer
 * @typedef {{id: string, at: string, kind: string, ticket: ?string, text: string, transfer?: Transfer, problem?: Problem,
 *   incident?: {text: string}, part_of?: string}} StoryEvent
 * @typedef {{events: StoryEvent[], missing: string[], is_truncated: boolean}} Story
 * @typedef {{command: string, ticket?: string, site?: string, keep?: boolean, dry_run?: boolean, reason: string, request: number}} Command
 * @typedef {{event: string, text?: string, hint?: string, holder?: ?string}} Progress
 * @typedef {{starting: number, failed: number, given_up: number, text: string}} Starts
 */

/** Data older than this is not presented as the current state. */
const STALE_AFTER_MS = 4000;
/** Longer than the server waits for a member. */
const REPLY_WITHIN_MS = 55000;

export class RequestError extends Error {
  /** @param {number} status 0 if the server did not answer @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** @param {string} route @param {RequestInit} options */
async function request(route, options) {
  // With the page's own policy, `no-referrer`, some browsers send `Origin: null`. This one also keeps the token out of Referer.
  const response = await fetch(`api/${route}`, { ...options, referrerPolicy: "strict-origin" });
  if (response.ok) return response;
  const { error, hint } = await response.json().catch(() => ({ error: `status ${response.status}` }));
  throw new RequestError(response.status, hint ? `${error} (${hint})` : error);
}

/** @param {unknown} error */
export function asRequestError(error) {
  return error instanceof RequestError ? error : new RequestError(0, "the dashboard's server does not answer");
}

/**
 * The last reply of one route, and how old it is.
 * @template T
 */
export class Feed {
  /** @type {?T} */
  value = null;
  /** @type {?RequestError} */
  error = null;
  /** The query that `value` answers. */
  query = "";
  #asOf = 0;
  #receivedAt = 0;
  /** @type {?{query: string, abort: AbortController}} */
  #pending = null;

  /** @param {string} route @param {() => void} changed */
  constructor(route, changed) {
    this.route = route;
    this.changed = changed;
  }

  /** By the wall clock, which also counts the time that a laptop sleeps. */
  get ageMs() {
    return Math.abs(Date.now() - this.#asOf);
  }

  get isStale() {
    return this.error !== null || this.ageMs > STALE_AFTER_MS;
  }

  /** The time since the last reply of the server, whatever the age of its data. */
  get silentMs() {
    return Date.now() - this.#receivedAt;
  }

  get isPending() {
    return this.#pending !== null;
  }

  clear() {
    this.#pending?.abort.abort();
    this.#pending = this.value = this.error = null;
  }

  /** Replaces a pending request, unless that has the same parameters. @param {Record<string, string>} parameters */
  async load(parameters = {}) {
    const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)).toString();
    if (this.#pending?.query === query) return;
    this.#pending?.abort.abort();
    const pending = (this.#pending = { query, abort: new AbortController() });
    const timer = setTimeout(() => pending.abort.abort(), REPLY_WITHIN_MS);
    try {
      const reply = await (await request(`${this.route}?${query}`, { signal: pending.abort.signal })).json();
      if (this.#pending !== pending) return;
      this.#receivedAt = Date.now();
      this.#asOf = this.#receivedAt - reply.age_ms;
      [this.value, this.error] = [reply.value, null];
    } catch (error) {
      if (this.#pending !== pending) return;
      this.error = asRequestError(error);
      if (this.query !== query) this.value = null;
    } finally {
      clearTimeout(timer);
    }
    [this.query, this.#pending] = [query, null];
    this.changed();
  }
}

/** Members write their journals a moment after a change. */
const JOURNALS_SETTLE_MS = 2000;

/**
 * A story makes every member read its journal. So it is loaded after a change and otherwise rarely, and the slower it is, the rarer.
 * @extends {Feed<Story>}
 */
export class StoryFeed extends Feed {
  #began = 0;
  #ended = 0;
  #asked = "";

  /** @param {() => void} changed */
  constructor(changed) {
    super("story", changed);
  }

  clear() {
    super.clear();
    this.#asked = "";
  }

  /** Loads the story if that is due. @param {Record<string, string>} parameters @param {number} changedAt by `performance.now` */
  async refresh(parameters, changedAt) {
    const asked = JSON.stringify(parameters);
    if (asked !== this.#asked) this.value = null;
    if (this.isPending || this.#ended < this.#began) return;
    const tookMs = this.#ended - this.#began;
    const isBehind = this.error !== null || this.#began < changedAt + JOURNALS_SETTLE_MS;
    const pauseMs = isBehind ? Math.min(10_000, Math.max(700, 2 * tookMs)) : Math.max(30_000, 200 * tookMs);
    if (asked === this.#asked && (this.value || this.error) && performance.now() < this.#ended + pauseMs) return;
    [this.#asked, this.#began] = [asked, performance.now()];
    await this.load(parameters);
    this.#ended = performance.now();
  }
}

/** Sends a command once, and yields its progress. @param {Command} command @returns {AsyncGenerator<Progress>} */
export async function* send(command) {
  const options = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(command) };
  const reader = (await request("commands", options)).body?.pipeThrough(new TextDecoderStream()).getReader();
  let unfinished = "";
  for (let chunk = await reader?.read(); chunk && !chunk.done; chunk = await reader?.read()) {
    const lines = (unfinished + chunk.value).split("\n");
    unfinished = lines.pop() ?? "";
    for (const line of lines) yield JSON.parse(line);
  }
}

/** How far `site` has come with the start of `ticket` and its followers. @param {string} site @param {string} ticket */
export async function starts(site, ticket) {
  const response = await request(`starts?${new URLSearchParams({ site, ticket })}`, { signal: AbortSignal.timeout(REPLY_WITHIN_MS) });
  return /** @type {Starts} */ ((await response.json()).value);
}
