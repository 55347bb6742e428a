// The dialog that confirms a command, sends it, and shows its progress.

import { asRequestError, send } from "./api.js";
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
const close = byId("command-close", HTMLButtonElement);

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

  /** Fixed at the first attempt, so that a retry is the same command with the same idempotency key. @type {Command | undefined} */
  let command;
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const subject = kind === "standby" || kind === "online" ? { site: name, keep: keep.checked } : { ticket: name };
    command ??= {
      command: kind,
      ...subject,
      ...(kind === "move" && { site: target.value }),
      reason: reason.value.trim(),
      request: newKey(),
    };
    run(command, () => form.onsubmit === submit);
  };
  form.onsubmit = submit;
  dialog.showModal();
  reason.focus();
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
  close.focus();
  report("busy", "Sending. Closing this dialog does not cancel the command.");
  /** Why the outcome is unknown; null once it is known. @type {?string} */
  let doubt = "the connection has ended";
  let wasSent = true;
  try {
    for await (const { event, text, hint } of send(command)) {
      if (event === "recorded") report("busy", "A quorum has recorded the command.");
      if (event === "waiting") report("busy", text ?? "");
      if (event === "done") report("ok", `Done: ${text}`);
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
