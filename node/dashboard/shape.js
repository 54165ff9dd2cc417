// The shape of the network: a tree of committees, each a mesh of members with a star of workers.

import { credits, foreign, h, s, table } from "./dom.js";

const CELL = 230;
const ROW = 220;
const PER_ROW = 4;
const MESH = 34;
const STAR = 70;
const MEMBERS_DRAWN_MAX = 16;
const WORKERS_DRAWN_MAX = 48;
const COMMITTEES_DRAWN_MAX = 24;
const NAME_DRAWN_MAX = 18;

/** The picture, and a table with the numbers of all standing committees. */
export function shapeGraph(store) {
  const standing = store.committees.filter((item) => item.state === "standing");
  const rows = listRows(standing.slice(0, COMMITTEES_DRAWN_MAX));
  const width = CELL * Math.max(2, ...rows.map((row) => row.length));
  const places = new Map(rows.flatMap((row, level) => row.map((item, index) =>
    [item, { x: (width * (index + 0.5)) / row.length, y: ROW * level + STAR + 12 }])));
  const branches = [...places].map(([item, to]) => {
    const from = places.get(standing.find((other) => other.name === item.parent));
    return from ? strokes([[{ x: from.x, y: from.y + STAR + 44 }, { x: to.x, y: to.y - STAR - 6 }]],
      "var(--text)", 2, "branch") : null;
  });
  const label = `${standing.length} committee${standing.length === 1 ? "" : "s"}, with members and workers`;
  return [h("figure", {},
    s("svg", { viewBox: `0 0 ${width} ${ROW * rows.length - 20}`, role: "group", "aria-label": label,
      style: `max-width: ${width}px` },
    branches, [...places].map(([item, place]) => drawCommittee(item, place, store.status.peer_id))),
    h("figcaption", {}, "Members are all linked with each other; the dots around them are workers. ",
      "Credits cross along the lines between committees.")),
  table("Committees and their load", [
    ["committee", (item) => foreign(item.name)], ["members", (item) => item.members.length, true],
    ["workers", (item) => credits(item.workers), true], ["waiting", (item) => credits(item.waiting), true],
    ["your credits", (item) => credits(item.own_credits), true],
  ], standing, "none", (item) => item.id)];
}

/** Rows of committees; each stands below the one that formed it. */
function listRows(standing) {
  const levels = [];
  const depths = new Map();
  for (const item of standing) { // parents are listed first
    const depth = (depths.get(item.parent) ?? -1) + 1;
    depths.set(item.name, depth);
    (levels[depth] ??= []).push(item);
  }
  return levels.flatMap((level) => Array.from({ length: Math.ceil(level.length / PER_ROW) },
    (_, row) => level.slice(row * PER_ROW, (row + 1) * PER_ROW)));
}

function drawCommittee(item, middle, me) {
  const drawn = item.members.slice(0, MEMBERS_DRAWN_MAX);
  const members = around(middle, MESH, drawn.length);
  const workers = around(middle, STAR, Math.min(item.workers ?? 0, WORKERS_DRAWN_MAX), 0.5);
  const nearest = (index) => members[Math.round(((index + 0.5) * members.length) / workers.length) % members.length];
  const name = [...item.name];
  const text = (words, shift) => s("text", { class: "halo", x: middle.x, y: middle.y + STAR + shift,
    "text-anchor": "middle" }, words);
  return s("g", { class: "committee-shape" },
    strokes(workers.map((worker, index) => [worker, nearest(index)]), "var(--line)", 1, "star"),
    strokes(members.flatMap((one, index) => members.slice(index + 1).map((other) => [one, other])),
      "var(--accent)", 1, "mesh"),
    workers.map(({ x, y }) => s("circle", { class: "worker", cx: x, cy: y, r: 3.5, fill: "var(--good)" })),
    members.map(({ x, y }, index) => s("circle", { class: "member", cx: x, cy: y, r: 6, "stroke-width": 2,
      stroke: "var(--accent)", fill: drawn[index] === me ? "var(--text)" : "var(--panel)" })),
    text(name.length > NAME_DRAWN_MAX ? `${name.slice(0, NAME_DRAWN_MAX).join("")}…` : item.name, 20),
    text(`${item.members.length} members, ${credits(item.workers) ?? "?"} workers`, 37));
}

function around(middle, radius, count, shift = 0) {
  return Array.from({ length: count }, (_, index) => {
    const angle = (2 * Math.PI * (index + shift)) / count - Math.PI / 2;
    return { x: middle.x + radius * Math.cos(angle), y: middle.y + radius * Math.sin(angle) };
  });
}

function strokes(pairs, color, width, kind) {
  const spell = ({ x, y }) => `${x.toFixed(1)} ${y.toFixed(1)}`;
  return s("path", { class: kind, d: pairs.map(([from, to]) => `M${spell(from)}L${spell(to)}`).join(""),
    stroke: color, "stroke-width": width, fill: "none" });
}
