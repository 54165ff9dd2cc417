// The picture of the network: members in a ring, and this node's other peers in rings around them.

import { key } from "./charts.js";
import { credits, h, s, shortPeer } from "./dom.js";

const [WIDTH, HEIGHT] = [560, 440];
const STRETCH = 1.3;
const [MEMBERS, FIRST_RING, LAST_RING] = [75, 150, 205];
const LABELS_MAX = 12;
const PER_RING = 110;
const NAME_CHARS_MAX = 22;

/** Few peers have names, and lines for this node's connections. Many are dots, which a table lists. */
export function networkGraph({ status, peers, members: { members } }) {
  const links = new Map(peers.map((peer) => [peer.peer_id, peer]));
  const inner = members.map((member) => member.peer_id);
  const outer = [...new Set([status.peer_id, ...links.keys()])].filter((peer) => !inner.includes(peer));
  const hasRoom = (group) => group.length <= LABELS_MAX;
  const places = new Map([...ring(inner, outer.length ? MEMBERS : FIRST_RING, 0), ...rings(outer)]);
  const own = places.get(status.peer_id);
  const kind = (peer) => (peer === status.peer_id || links.get(peer)?.connected ? "good"
    : inner.includes(peer) && links.has(peer) ? "bad" : "soft");
  const draw = (group, radius) => group.map((peer) => {
    const roles = [peer === status.peer_id && "this node", peer === status.primary && "primary"].filter(Boolean);
    return dot(peer, places.get(peer), hasRoom(group) ? radius : radius / 2, kind(peer), roles, hasRoom(group));
  });
  const lines = [inner, outer].filter(hasRoom).flat().filter((peer) => links.has(peer)).map((peer) =>
    s("line", { class: links.get(peer).connected ? "faint" : kind(peer), x1: own.x, y1: own.y, x2: places.get(peer).x,
      y2: places.get(peer).y, "stroke-width": 1.5, "stroke-dasharray": links.get(peer).connected ? null : "4 4" }));
  const up = peers.filter((peer) => peer.connected).length;
  return h("figure", {},
    s("svg", { class: "peers", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "group", "aria-label": "Peers and connections" },
      lines, draw(inner, 13), draw(outer, 8)),
    key([["good", "connected"], ["bad", "a member that is not reached"], ["soft", "not connected"]]),
    h("figcaption", {}, `${inner.length === 1 ? "The one member is the large dot" : `${credits(inner.length)} members are the large dots`}. ${credits(up)} of `,
      `${credits(peers.length)} connections of this node are up; the page Consensus lists them.`));
}

function rings(names) {
  const count = Math.ceil(names.length / PER_RING);
  return Array.from({ length: count }, (_, level) => ring(names.filter((_, index) => index % count === level),
    FIRST_RING + (count > 1 ? ((LAST_RING - FIRST_RING) * level) / (count - 1) : 20), 0.37 + level / count)).flat();
}

function ring(names, radius, shift) {
  return names.map((name, index) => {
    const angle = (2 * Math.PI * (index + shift)) / names.length - Math.PI / 2;
    return [name, { x: WIDTH / 2 + radius * STRETCH * Math.cos(angle), y: HEIGHT / 2 + radius * Math.sin(angle) }];
  });
}

/** Without a label it is no stop for the keyboard. */
function dot(peer, { x, y }, radius, kind, roles, hasLabel) {
  const name = shortPeer(peer);
  const isShown = hasLabel || roles.length > 0;
  const cut = [...name].length > NAME_CHARS_MAX ? `${[...name].slice(0, NAME_CHARS_MAX - 10).join("")} …${peer.slice(-8)}` : name;
  const text = (words, shift) => s("text", { class: "halo", x, y: y + radius + shift, "text-anchor": "middle" }, words);
  return s("a", { href: `#/account/${peer}`, class: kind, tabindex: isShown ? null : -1,
    "aria-label": [name, ...roles].join(", ") }, s("title", {}, name),
  s("circle", { cx: x, cy: y, r: radius, class: roles.includes("this node") ? "own" : null }),
  isShown ? text(cut, 15) : null, roles.length ? text(roles.join(", "), 30) : null);
}
