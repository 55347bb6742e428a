// Builds and updates the document. Strings only ever become text nodes or attribute values, never markup.

import { inLocalTime } from "./time.js";

/** @typedef {Node | string | null | undefined | false} Item */
/** @typedef {Item | Item[]} Child */
/** @typedef {Record<string, string | number | boolean | null | undefined>} Attributes */
/** @typedef {"ok" | "warning" | "critical" | "busy" | "neutral" | "unknown"} Tone */

/** An HTML element. @param {string} tag @param {Attributes} attributes @param {Child[]} children */
export function h(tag, attributes = {}, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/** An SVG element. @param {string} tag @param {Attributes} attributes @param {Child[]} children */
export function svg(tag, attributes = {}, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/** @param {Element} element @param {Attributes} attributes @param {Child[]} children */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null && value !== undefined && value !== false) element.setAttribute(name, value === true ? "" : String(value));
  }
  element.append(...nodes(children));
  return element;
}

/** @param {Child[]} children @returns {Node[]} */
function nodes(children) {
  return children.flat().flatMap((child) => (child ? [typeof child === "string" ? document.createTextNode(child) : child] : []));
}

/**
 * The element of index.html with this id.
 * @template {Element} T @param {string} id @param {new () => T} type @returns {T}
 */
export function byId(id, type) {
  const element = document.getElementById(id);
  if (!(element instanceof type)) throw new Error(`the page has no #${id}`);
  return element;
}

/** Gives an element these children, changing only what differs. @param {string} id @param {Child[]} children */
export function show(id, ...children) {
  patch(byId(id, Element), nodes(children));
}

/**
 * Keeps existing nodes, so that focus and selected text survive an update. A node is reused only for the same `data-key`: the
 * focus must never slide to the button of another ticket.
 * @param {Element} parent @param {Node[]} wanted
 */
function patch(parent, wanted) {
  const identity = (/** @type {Node} */ node) => `${node.nodeName} ${node instanceof Element ? node.getAttribute("data-key") : ""}`;
  const unused = [...parent.childNodes];
  const result = wanted.map((node) => {
    const index = unused.findIndex((old) => identity(old) === identity(node));
    return index < 0 ? node : update(unused.splice(index, 1)[0], node);
  });
  for (const node of unused) node.remove();
  result.forEach((node, index) => {
    if (parent.childNodes[index] !== node) parent.insertBefore(node, parent.childNodes[index] ?? null);
  });
}

/** @param {Node} old @param {Node} node */
function update(old, node) {
  if (old.isEqualNode(node)) return old;
  if (old instanceof Element && node instanceof Element) {
    for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of node.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    patch(old, [...node.childNodes]);
  } else {
    old.nodeValue = node.nodeValue;
  }
  return old;
}

/** Attributes that make main.js run `name` on a click. @param {string} name @param {string} subject @returns {Attributes} */
export function action(name, subject = "") {
  return { "data-action": name, "data-subject": subject, "data-key": `${name} ${subject}` };
}

const CIRCLE = "M8 1.5a6.5 6.5 0 1 0 0 13a6.5 6.5 0 0 0 0-13z";
/** Every tone has its own shape, so that colour is never the only cue. */
const ICONS = {
  ok: `${CIRCLE}M5.2 8.2l2 2l3.6-4`,
  warning: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.01",
  critical: "M5.3 1.5h5.4l3.8 3.8v5.4l-3.8 3.8h-5.4l-3.8-3.8v-5.4zM5.8 5.8l4.4 4.4M10.2 5.8l-4.4 4.4",
  busy: `${CIRCLE}M8 4.5v3.7l2.3 1.5`,
  neutral: `${CIRCLE}M5.5 8h5`,
  unknown: `${CIRCLE}M6.2 6.3a1.8 1.8 0 1 1 2.6 1.6q-.8.4-.8 1.2M8 11.4v.01`,
};

/** @param {Tone} tone */
export function icon(tone) {
  return svg("svg", { class: `icon ${tone}`, viewBox: "0 0 16 16", "aria-hidden": "true" }, svg("path", { d: ICONS[tone] }));
}

/** An icon with its text. @param {Tone} tone @param {string} text */
export function state(tone, text) {
  return h("span", { class: `state ${tone}` }, icon(tone), h("span", {}, text));
}

/** A sentence of sitegate's, with its commands as code. @param {string} text @returns {Item[]} */
export function prose(text) {
  return text.split(/`([^`]+)`/).map((part, index) => (index % 2 === 0 ? inLocalTime(part) : h("code", {}, part)));
}

/** A line that qualifies a panel's data. @param {string} text */
export function notice(text) {
  return h("p", { class: "notice" }, state("warning", text));
}

/** @param {string} text */
export function empty(text) {
  return h("p", { class: "empty" }, text);
}

/** `1 ticket`, `10,000 tickets`. @param {number} number @param {string} noun */
export function count(number, noun) {
  return `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;
}
