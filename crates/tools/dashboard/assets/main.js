// The state of the page: what is polled when, what the user has selected, and what each control does.

import { Feed, StoryFeed } from "./api.js";
import { askToConfirm } from "./command.js";
import { details } from "./details.js";
import { byId, empty, h, prose, show } from "./dom.js";
import { history } from "./history.js";
import { showMembers } from "./members.js";
import { runbook } from "./runbook.js";
import { showTickets } from "./tickets.js";
import { showTimeline } from "./timeline.js";
import { isLive, showVerdict } from "./verdict.js";

/** @import { Explanation, Overview, Page, Problem } from "./api.js" */
/** @import { Kind } from "./command.js" */

const POLL_EVERY_MS = 400;
/** Events that "Show older events" adds. */
const EVENTS_STEP = 15;
/** The problems of a member that is away. The first becomes the second when its last ticket has failed over. */
const ABSENCE = ["holder-unreachable", "member-unreachable"];
const THEMES = ["auto", "light", "dark"];

const search = byId("search", HTMLInputElement);
const filter = byId("filter", HTMLSelectElement);
const span = byId("span", HTMLSelectElement);
const sheet = byId("sheet", HTMLDialogElement);

/** @type {Feed<Overview>} */
const overview = new Feed("overview", changed);
/** @type {Feed<Page>} */
const page = new Feed("tickets", changed);
const story = new StoryFeed(changed);
/** The transfers of the listed tickets. */
const transfers = new StoryFeed(changed);
/** The events of the ticket in the sheet. */
const ticketStory = new StoryFeed(changed);
/** @type {Feed<Explanation>} */
const explanation = new Feed("explain", changed);
/** @type {Feed<{markdown: ?string}>} */
const manual = new Feed("runbook", changed);

const view = {
  /** For each page after the first, the last ticket of the page before. @type {string[]} */
  cursors: [],
  events: EVENTS_STEP,
  allProblems: false,
  member: "",
  segment: "",
  /** The ticket and the member of the problem whose runbook is open, if it has them. */
  subject: { ticket: "", member: "" },
  /** What the sheet shows. @type {?{kind: "ticket" | "runbook", name: string}} */
  sheet: null,
  theme: "auto",
};
/** What was seen last, to notice a change that the history will have. */
const seen = { formation: "", names: "", tickets: "", changedAt: 0 };
let frame = 0;

function poll() {
  overview.load();
  if (document.hidden) return;
  loadPage();
  if (view.sheet?.kind === "ticket") explanation.load({ name: view.sheet.name });
}

function loadPage() {
  const text = search.value.trim();
  const ticket =
    text &&
    text
      .split(/[\s,]+/)
      .filter(Boolean)
      .map((word) => (/[*?]/.test(word) ? word : `*${word}*`))
      .join(",");
  page.load({ ticket, after: view.cursors.at(-1) ?? "", ...Object.fromEntries(new URLSearchParams(filter.value)) });
}

function loadStories() {
  if (!overview.value || !page.value || document.hidden) return;
  const { member, summary, problems, members, config_version } = overview.value.status;
  const occurrences = problems?.map((problem) => problem.occurrence);
  const formation = JSON.stringify([member, summary, config_version, occurrences, members.map((one) => [one.reachable, one.standby])]);
  const names = page.value.tickets.map(({ ticket }) => ticket).join(",");
  const tickets = JSON.stringify(page.value.tickets.map(({ token, intent_version }) => [token, intent_version]));
  if (formation !== seen.formation || (names === seen.names && tickets !== seen.tickets)) seen.changedAt = performance.now();
  Object.assign(seen, { formation, names, tickets });
  if (names) transfers.refresh({ ticket: names, transfers: "true" }, seen.changedAt);
  story.refresh({}, seen.changedAt);
  if (view.sheet?.kind === "ticket") ticketStory.refresh({ ticket: view.sheet.name }, seen.changedAt);
}

function changed() {
  loadStories();
  // A hidden tab gets no frames, but its title must stay true.
  if (document.hidden) showVerdict(overview, view.allProblems);
  frame ||= requestAnimationFrame(() => {
    frame = 0;
    render();
  });
}

function render() {
  const live = isLive(overview);
  showVerdict(overview, view.allProblems);
  document.body.classList.toggle("outdated", !live);
  if (!overview.value) return;
  const { status, operate, is_host_certificate, now_ms } = overview.value;
  const canOperate = operate && !is_host_certificate;
  const text = search.value.trim();
  showTickets(page, status, { pageNumber: view.cursors.length + 1, isFiltered: Boolean(text || filter.value), canOperate, isLive: live });
  showMembers(status, view.member || status.member, canOperate);
  // While nothing is known, the timeline must not grow.
  const now = live ? now_ms : now_ms + overview.silentMs - overview.ageMs;
  const range = { now, spanMs: 1000 * Number(span.value), selected: view.segment };
  showTimeline(transfers, story.value?.events ?? [], page.value?.tickets ?? [], status, range);
  show("history", ...history(story, text, view.events, text ? transfers.value?.events : []));
  if (view.sheet?.kind === "ticket") show("sheet-body", ...details(explanation, ticketStory, status));
  if (view.sheet?.kind === "runbook") show("sheet-body", ...runbookSheet(view.sheet.name, status.problems ?? []));
}

/** @param {string} id @param {Problem[]} problems */
function runbookSheet(id, problems) {
  const { ticket, member } = view.subject;
  const isSame = (/** @type {Problem} */ it) =>
    ABSENCE.includes(id) ? ABSENCE.includes(it.id) && it.member === member : it.id === id && (it.ticket ?? "") === ticket;
  const current = problems.filter(isSame);
  const markdown = manual.value?.markdown;
  return [
    h("p", {}, h("strong", {}, prose(current[0]?.text ?? "This problem has ended."))),
    markdown ? runbook(markdown, view.subject) : manual.isPending && empty("Loading…"),
    h("p", { class: "quiet" }, `In the manual: ${current[0]?.runbook ?? "docs/runbooks.md"}`),
  ];
}

/** @param {"ticket" | "runbook"} kind @param {string} name @param {string} title */
function openSheet(kind, name, title) {
  view.sheet = { kind, name };
  for (const feed of [explanation, ticketStory, manual]) feed.clear();
  (kind === "ticket" ? explanation : manual).load({ name });
  show("sheet-title", title);
  show("sheet-body");
  sheet.showModal();
}

function firstPage() {
  view.cursors = [];
  view.events = EVENTS_STEP;
  loadPage();
  changed();
}

/** @param {string} theme */
function setTheme(theme) {
  document.documentElement.dataset.theme = view.theme = theme;
  show("theme", `Theme: ${theme}`);
}

/** @param {Kind} kind @returns {(name: string) => void} */
const command = (kind) => (name) => {
  const ticket = kind === "move" ? page.value?.tickets.find(({ ticket }) => ticket === name) : undefined;
  if (overview.value) askToConfirm(kind, name, overview.value.status, isLive(overview), ticket);
};

/** By `data-action`. @type {Record<string, (subject: string, control: Element) => void>} */
const ACTIONS = {
  move: command("move"),
  pause: command("pause"),
  resume: command("resume"),
  standby: command("standby"),
  online: command("online"),
  details: (name) => openSheet("ticket", name, name),
  runbook(subject) {
    const [id, ticket, member] = subject.split(" ");
    view.subject = { ticket, member };
    openSheet("runbook", id, `Runbook: ${id}`);
  },
  help: () => byId("help", HTMLDialogElement).showModal(),
  close: (_, control) => control.closest("dialog")?.close(),
  problems: () => (view.allProblems = !view.allProblems),
  older: () => (view.events += EVENTS_STEP),
  member: (name) => (view.member = name),
  segment: (key) => (view.segment = key),
  holder(name) {
    [filter.value, search.value] = [`holder=${name}`, ""];
    firstPage();
    byId("tickets-title", HTMLElement).focus();
  },
  next() {
    const last = page.value?.more;
    if (last && last !== view.cursors.at(-1)) view.cursors.push(last);
    loadPage();
  },
  previous() {
    view.cursors.pop();
    loadPage();
  },
  theme() {
    setTheme(THEMES[(THEMES.indexOf(view.theme) + 1) % THEMES.length]);
    withStorage((storage) => storage.setItem("theme", view.theme));
  },
};

/** Browsers that block storage throw; the theme is not remembered then. @param {(storage: Storage) => void} use */
function withStorage(use) {
  try {
    use(localStorage);
  } catch (error) {
    if (!(error instanceof DOMException)) throw error;
  }
}

/** @param {?EventTarget} target */
function activate(target) {
  const control = target instanceof Element ? target.closest("[data-action]") : null;
  if (!control) return;
  ACTIONS[control.getAttribute("data-action") ?? ""](control.getAttribute("data-subject") ?? "", control);
  changed();
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const { key, target } = event;
  if (event.ctrlKey || event.metaKey || event.altKey || !(target instanceof Element) || document.querySelector("dialog[open]")) return;
  const row = target.closest("#tickets tbody tr");
  if (target === search) {
    if (key !== "Enter" && key !== "ArrowDown") return;
    document.querySelector("#tickets tbody tr")?.querySelector("button")?.focus();
  } else if (key === "/") {
    search.focus();
    search.select();
  } else if (key === "?") {
    ACTIONS.help("", target);
  } else if (row && (key === "ArrowDown" || key === "ArrowUp")) {
    const buttons = (key === "ArrowDown" ? row.nextElementSibling : row.previousElementSibling)?.querySelectorAll("button");
    const column = [...row.querySelectorAll("button")].findIndex((button) => button === target);
    (buttons?.[column] ?? buttons?.[0])?.focus();
  } else if (target instanceof SVGElement && (key === "Enter" || key === " ")) {
    activate(target);
  } else {
    return;
  }
  event.preventDefault();
}

document.addEventListener("click", (event) => activate(event.target));
document.addEventListener("keydown", onKey);
// On the map and the timeline, the focus selects.
document.addEventListener("focusin", ({ target }) => target instanceof SVGElement && activate(target));
document.addEventListener("visibilitychange", poll);
search.addEventListener("input", firstPage);
filter.addEventListener("change", firstPage);
span.addEventListener("change", changed);
sheet.addEventListener("close", () => {
  if (!sheet.open) view.sheet = null;
});
withStorage((storage) => setTheme(THEMES.find((theme) => theme === storage.getItem("theme")) ?? "auto"));

poll();
setInterval(() => {
  poll();
  // Without replies nothing else would update the page, and it would stay green.
  if (!document.hidden && overview.silentMs > 2 * POLL_EVERY_MS) changed();
}, POLL_EVERY_MS);
