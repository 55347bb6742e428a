// The map of members and links, and the list of members.

import { action, count, h, show, state, svg } from "./dom.js";
import { seconds } from "./time.js";

/** @import { Member, Status } from "./api.js" */
/** @import { Tone } from "./dom.js" */

/** The classes `site-0` and so on in style.css. */
const SITE_COLOURS = 6;
/** With more members, the labels of all links would overlap. Only the links of the selected member have one then. */
const LABELLED_MEMBERS_MAX = 4;
/** With more members, only the list has room for round trips. */
const SPARSE_MEMBERS_MAX = 8;
const WIDTH = 360;

/** @param {string} name @param {Status} status */
export function siteColour(name, { members }) {
  const index = members.filter((member) => member.role === "site").findIndex((member) => member.name === name);
  return index < 0 ? "site-none" : `site-${index % SITE_COLOURS}`;
}

/** @param {string} name @param {Status} status */
export function siteChip(name, status) {
  return h("span", { class: `chip ${siteColour(name, status)}` }, name);
}

/**
 * What the two ends report. The report of an unreachable member is out of date.
 * @param {Member} a @param {Member} b @param {Status} status
 */
function link(a, b, status) {
  const reports = [
    [a, b],
    [b, a],
  ].flatMap(([from, to]) => {
    const reported = from.reachable ? from.report?.links.find((link) => link.member === to.name) : null;
    if (from.name === status.member) return [{ reachable: to.reachable, round_trip_ms: reported?.round_trip_ms ?? null }];
    return reported ? [reported] : [];
  });
  if (reports.length === 0) return { kind: "unknown", label: "unknown" };
  if (reports.some((report) => !report.reachable))
    return { kind: "down", label: reports.some((report) => report.reachable) ? "one-way" : "down" };
  const ms = reports.find((report) => report.round_trip_ms !== null)?.round_trip_ms ?? null;
  return { kind: "up", label: ms === null ? "up" : `${ms.toFixed(ms < 10 ? 1 : 0)} ms` };
}

/** @param {Status} status @param {string} selected */
function map(status, selected) {
  const { members } = status;
  const isSmall = members.length <= LABELLED_MEMBERS_MAX;
  const isDense = members.length > SPARSE_MEMBERS_MAX;
  const radius = isDense ? 11 : 18;
  // On an ellipse, with the first two members side by side at the top.
  const around = members.map((_, index) => ((2 * index - 1) * Math.PI) / members.length);
  const stretch = isSmall ? 70 : isDense ? 210 : 120;
  const top = Math.min(...around.map((angle) => -stretch * Math.cos(angle)));
  const points = around.map((angle) => ({
    x: WIDTH / 2 + 135 * Math.sin(angle),
    y: 44 - top - stretch * Math.cos(angle),
    isAbove: Math.cos(angle) > -0.01,
  }));
  const [lines, labels] = /** @type {Element[][]} */ ([[], []]);
  const described = members.map(() => /** @type {string[]} */ ([]));
  members.forEach((a, i) =>
    members.slice(0, i).forEach((b, j) => {
      const { kind, label } = link(a, b, status);
      const [from, to] = [points[i], points[j]];
      const isLabelled = isSmall || a.name === selected || b.name === selected;
      described[i].push(`${b.name} ${label}`);
      described[j].push(`${a.name} ${label}`);
      lines.push(svg("line", { class: `edge ${kind}${isLabelled ? "" : " faint"}`, x1: from.x, y1: from.y, x2: to.x, y2: to.y }));
      // The diagonals of four members cross in the middle, and the links of one member spread towards their far ends.
      const share = !isSmall ? (a.name === selected ? 0.68 : 0.32) : members.length === 4 && i - j === 2 ? 0.3 : 0.5;
      const position = { x: from.x + (to.x - from.x) * share, y: from.y + (to.y - from.y) * share };
      if (isLabelled && !isDense) labels.push(svg("text", { class: `edge-label ${kind}`, ...position }, label));
    }),
  );
  const nodes = members.map(({ name, role, reachable }, index) => {
    const { x, y, isAbove } = points[index];
    const held = status.summary.held[name] ?? 0;
    const control = isSmall
      ? { role: "img" }
      : { role: "button", tabindex: 0, "aria-pressed": String(name === selected), ...action("member", name) };
    return svg(
      "g",
      {
        class: `node ${siteColour(name, status)}${reachable ? "" : " lost"}`,
        transform: `translate(${x} ${y})`,
        ...control,
        "aria-label": `${name}; links: ${described[index].join(", ")}`,
      },
      role === "site"
        ? svg("rect", { x: -radius, y: -radius, width: 2 * radius, height: 2 * radius, rx: 7 })
        : svg("circle", { r: 0.8 * radius }),
      svg("text", { class: "held" }, !reachable ? "✕" : role !== "site" ? "" : held < 1000 ? String(held) : `${Math.floor(held / 1000)}k`),
      svg("text", { class: "label", y: (isAbove ? -1 : 1) * (radius + 11) }, name.length > 12 ? `${name.slice(0, 11)}…` : name),
    );
  });
  const height = Math.max(...points.map(({ y }) => y)) + 42;
  return svg(
    "svg",
    { class: isDense ? "map dense" : "map", viewBox: `0 0 ${WIDTH} ${height}`, role: "group", "aria-label": "Links and round trips" },
    lines,
    labels,
    nodes,
  );
}

/** @param {Member} member @returns {[Tone, string]} */
function condition({ reachable, quarantined, report, membership, standby }) {
  if (!reachable) return ["critical", "Unreachable"];
  if (quarantined) return ["warning", "Quarantined"];
  if (report?.fence === "down") return ["critical", "Fence daemon down"];
  if (report?.fence_failing) return ["critical", "Fencing fails"];
  if (report?.bar) return ["critical", "Renewals suspended"];
  if (membership !== "voter") return ["busy", membership === "joining" ? "Joining" : "Leaving"];
  if (standby && standby !== "online") return ["neutral", standby === "keep" ? "Standby, keeps tickets" : "Standby"];
  if (report?.standing && report.standing !== "voting") return ["warning", "Not voting"];
  return report?.refusal ? ["warning", "Takes no tickets"] : ["ok", "Online"];
}

/** @param {Member} member @param {Status} status @param {string} selected @param {boolean} canOperate */
function row(member, status, selected, canOperate) {
  const { name, role, version, standby, reachable, heard_ago_ms } = member;
  const last = !reachable && heard_ago_ms !== null ? `silent ${seconds(heard_ago_ms)}` : version && `v${version}`;
  const origin = status.members.length > SPARSE_MEMBERS_MAX && name !== selected && status.members.find((one) => one.name === selected);
  const facts = [
    role === "site" ? count(status.summary.held[name] ?? 0, "ticket") : role,
    last,
    origin && `${link(origin, member, status).label} from ${selected}`,
  ];
  const [command, label] = standby === "online" ? ["standby", "Standby"] : ["online", "Set online"];
  return h(
    "li",
    { "data-key": name },
    h("div", {}, h("strong", {}, name), h("div", { class: "quiet" }, facts.filter(Boolean).join(" · "))),
    state(...condition(member)),
    canOperate &&
      h(
        "span",
        { class: "actions" },
        role === "site" && h("button", { "aria-label": `${label} ${name}`, ...action(command, name), "data-key": name }, label),
      ),
  );
}

/** @param {Status} status @param {string} selected @param {boolean} canOperate */
export function showMembers(status, selected, canOperate) {
  const hint = status.members.length > LABELLED_MEMBERS_MAX ? " Select a member to see its links." : "";
  show(
    "members",
    map(status, selected),
    h("p", { class: "caption" }, `Tickets held per site, and round trips.${hint}`),
    h(
      "ul",
      { class: "members" },
      status.members.map((member) => row(member, status, selected, canOperate)),
    ),
  );
}
