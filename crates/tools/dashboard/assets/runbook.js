// Shows a section of docs/runbooks.md. Only the Markdown that this page uses is understood; the rest stays readable as text.

import { h } from "./dom.js";

/** @import { Item } from "./dom.js" */

/** Links lose their target, because the manual is not served. @param {string} text @returns {Item[]} */
function inline(text) {
  return text
    .replace(/\[([^\]]+)\]\(([^)#]*)[^)]*\)/g, (_, label, page) => (page ? `${label} (docs/${page})` : label))
    .split(/(`[^`]+`|\*\*[^*]+\*\*)/)
    .map((part, index) =>
      index % 2 === 0 ? part : part[0] === "`" ? h("code", {}, part.slice(1, -1)) : h("strong", {}, inline(part.slice(2, -2))),
    );
}

/** @param {string} text */
function block(text) {
  if (text.startsWith("#")) return h("h3", {}, inline(text.replace(/^#+ */, "")));
  if (text.startsWith("|")) {
    const rows = text.split("\n").filter((line) => !/^[-|: ]+$/.test(line));
    return h(
      "table",
      {},
      rows.map((row, index) =>
        h(
          "tr",
          {},
          row
            .split("|")
            .slice(1, -1)
            .map((cell) => h(index ? "td" : "th", {}, inline(cell))),
        ),
      ),
    );
  }
  const [before, ...items] = text.split(/^(?:-|\d+\.) /m);
  const start = text.match(/^(\d+)\. /m)?.[1];
  return h(
    "div",
    {},
    before && h("p", {}, inline(before)),
    items.length > 0 &&
      h(
        start ? "ol" : "ul",
        { class: "sentences", start },
        items.map((item) => h("li", {}, inline(item))),
      ),
  );
}

/** @param {string} markdown @param {{ticket: string, member: string}} subject takes the place of the manual's examples in commands */
export function runbook(markdown, { ticket, member }) {
  const named = markdown.replace(/```[^]*?```|`[^`]+`/g, (code) =>
    code.replace(/(?<![\w-])(db|TICKET)(?![\w-])|(?<=attest-dead )paris/g, (word) => (word === "paris" ? member || "SITE" : ticket || word)),
  );
  return named.split(/^ *```.*$/m).flatMap((part, index) =>
    index % 2 === 1
      ? [h("pre", {}, part.replace(/^\n|\s+$/g, ""))]
      : part
          .split(/\n{2,}/)
          .map((text) => text.trim())
          .filter(Boolean)
          .map(block),
  );
}
