// The dialog that confirms a command, sends it, and shows its progress.

import { asRequestError, send, starts } from "./api.js";
import { byId, count, h, show, state } from "./dom.js";

/** @import { Command, Status, Ticket } from "./api.js" */
/** @import { Tone } from "./dom.js" */
/** @typedef {"move" | "pause" | "resume" | "standby" | "online"} Kind */

const dialog = byId("command", HTMLDialogElement);
const form = byId("command-form", HTMLFormElement);
const fields = byId("command-fields", HTMLFieldSetElement);
const target = byId("command-site", HTMLSelectElement);
const keep = byId("command-keep", HTMLInputElement);
const reason = byId("command-reason", HTMLInputElement);
const confirm = byId("command-confirm", HTMLButtonElement);
const progress = byId("command-progress", HTMLElement);

const START_POLL_MS = 500;
/** How long the dialog follows a start. */
const START_WITHIN_MS = 600_000;

/** The title, the effect and the button. @param {Kind} kind @param {string} name @param {?string} holder @param {Status} status */
function words(kind, name, holder, status) {
  const held = count(status.summary.held[name] ?? 0, "ticket");
  return {
    move: [
      `Move ${name}?`,
      `The service stops${holder ? ` at ${holder}` : ""}, then starts at the new site. It is down in between.`,
      "Move",
    ],
    pause: [`Pause ${name}?`, "The holder keeps the ticket, but no site takes over if the holder fails.", "Pause"],
    resume: [`Resume ${name}?`, "Sites may acquire the ticket again, and automatic failover works.", "Resume"],
    standby: [
      `Put ${name} on standby?`,
      `${name} takes no new tickets, and gives up those that it holds (${held}). Their services stop at ${name}.`,
      "Put on standby",
    ],
    online: [`Set ${name} online?`, `${name} may acquire tickets again.`, "Set online"],
  }[kind];
}

/** @param {Kind} kind @param {string} name the ticket or site @param {Status} status @param {boolean} isLive @param {Ticket} [ticket] */
export function askToConfirm(kind, name, status, isLive, ticket) {
  const holder = ticket?.holder ?? null;
  const [title, effect, verb] = words(kind, name, holder, status);
  const sites = status.members.filter((member) => member.role === "site" && member.name !== holder);
  show("command-title", title);
  show("command-effect", effect);
  show("command-confirm", verb);
  show("command-close", "Cancel");
  show("command-progress", !isLive && state("warning", "The page is not live, so the formation may have changed."));
  show(
    "command-site",
    sites.map((site) => {
      const remark = !site.reachable ? " (unreachable)" : site.standby === "online" ? "" : " (on standby)";
      return h("option", { value: site.name, selected: site.name === ticket?.forecast?.successor }, site.name + remark);
    }),
  );
  form.reset();
  byId("command-site-label", HTMLElement).hidden = kind !== "move";
  byId("command-keep-label", HTMLElement).hidden = kind !== "standby";
  fields.disabled = confirm.hidden = confirm.disabled = false;

  /** @param {string} why @returns {Command} */
  const asked = (why) => ({
    command: kind,
    ...(kind === "standby" || kind === "online" ? { site: name, keep: keep.checked } : { ticket: name }),
    ...(kind === "move" && { site: target.value }),
    reason: why,
    request: newKey(),
  });
  /** The dry run of the current choices, until its notes are shown. @type {?Promise<string[]>} */
  let preview = null;
  const startPreview = async () => {
    const own = (preview = isLive && (kind === "move" || kind === "standby") ? notesOf(asked("dry run")) : null);
    const notes = await own;
    if (!notes || own !== preview || form.onsubmit !== submit) return;
    preview = null;
    show(
      "command-progress",
      notes.map((text) => h("p", {}, state(kind === "move" ? "neutral" : "warning", text))),
    );
  };
  /** Fixed at the first attempt, so that a retry is the same command with the same idempotency key. @type {Command | undefined} */
  let command;
  const submit = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    confirm.disabled = true;
    const unseen = (await preview) ?? [];
    if (form.onsubmit !== submit) return;
    confirm.disabled = false;
    // A note that has only just appeared needs another confirmation.
    if (unseen.length > 0 || !dialog.open) return;
    command ??= asked(reason.value.trim());
    run(command, () => form.onsubmit === submit);
  };
  target.onchange = keep.onchange = startPreview;
  form.onsubmit = submit;
  dialog.showModal();
  reason.focus();
  startPreview();
}

/** The steps and warnings of a dry run of `command`. If it fails, the command itself will say why. @param {Command} command */
async function notesOf(command) {
  const notes = [];
  try {
    for await (const { event, text } of send({ ...command, dry_run: true })) {
      if (event === "note") notes.push(text ?? "");
      if (event === "refused") notes.push(`This would be refused: ${text}`);
    }
  } catch {
    return [];
  }
  return notes;
}

/** Why `ticket` does not run at `site` after its start; null if it does. @param {string} site @param {string} ticket */
async function whyNotStarted(site, ticket) {
  const until = Date.now() + START_WITHIN_MS;
  for (;;) {
    const { starting, failed, given_up, text } = await starts(site, ticket);
    if (failed + given_up > 0 || (starting > 0 && Date.now() > until)) return text;
    if (starting === 0) return null;
    await new Promise((resolve) => setTimeout(resolve, START_POLL_MS));
  }
}

/** 53 random bits, which JSON numbers hold exactly; never 0. */
function newKey() {
  return Number(crypto.getRandomValues(new BigUint64Array(1))[0] >> 11n) || 1;
}

/** @param {Command} command @param {() => boolean} isShown false once the dialog is used for another command */
async function run(command, isShown) {
  /** @type {Element[]} */
  const lines = [];
  const report = (/** @type {Tone} */ tone, /** @type {string} */ text) => {
    lines.push(h("p", {}, state(tone, text)));
    if (isShown())
      show(
        "command-progress",
        lines.map((line) => line.cloneNode(true)),
      );
  };
  fields.disabled = confirm.disabled = true;
  show("command-close", "Close");
  progress.focus();
  report("busy", "Sending. Closing this dialog does not cancel the command.");
  /** Why the outcome is unknown; null once it is known. @type {?string} */
  let doubt = "the connection has ended";
  let wasSent = true;
  try {
    for await (const { event, text, hint, holder } of send(command)) {
      if (event === "recorded") report("busy", "A quorum has recorded the command.");
      if (event === "waiting") report("busy", text ?? "");
      if (event === "note") report("warning", text ?? "");
      if (event === "done") await finish(command, holder, text ?? "", report);
      if (event === "refused") report("critical", `Refused: ${text}${hint ? `. Hint: ${hint}` : ""}`);
      if (event === "done" || event === "refused") doubt = null;
      if (event === "timeout") doubt = text ?? "timed out";
    }
  } catch (error) {
    const { status, message } = asRequestError(error);
    wasSent = status < 400 || status >= 500;
    if (doubt !== null) doubt = message;
  }
  if (doubt !== null && wasSent) report("warning", `Outcome unknown: ${doubt.replace(/\.$/, "")}. The command may still take effect.`);
  if (doubt !== null && !wasSent) report("critical", `Refused: ${doubt}`);
  if (!isShown()) return;
  confirm.hidden = doubt === null;
  confirm.disabled = false;
  show("command-confirm", "Send again");
}

/**
 * A move is done only when the service runs.
 * @param {Command} command @param {?string | undefined} holder @param {string} text @param {(tone: Tone, text: string) => void} report
 */
async function finish({ command, ticket }, holder, text, report) {
  if (command !== "move" || !holder || !ticket) return report("ok", `Done: ${text}`);
  report("busy", `${holder} has the ticket, and starts the service.`);
  try {
    const why = await whyNotStarted(holder, ticket);
    report(why === null ? "ok" : "critical", why === null ? `Done: ${text}` : `Failed: ${why}`);
  } catch (error) {
    report("warning", `Whether the service has started is unknown: ${asRequestError(error).message}`);
  }
}
