// What the owner should know now: the concerns of `econode status`, and what only the page notices.

import { capabilityTitle } from "./capabilities.js";
import { foreign, shortPeer, time, told } from "./dom.js";

const CERTIFICATE_LAG_MAX = 64;
const SETTLED_LAG_MS = 5000;
/** For each kind of the node's concerns, the view that says more. */
const CONCERN_VIEWS = { stopped: "consensus", alarm: "evidence", warning: "accounts", "no-partner": "invite", address: "invite",
  "partners-offline": "network" };

/** Alerts of `store`, the worst first: [{ bad, text, to }]; `text` is what an element may hold. */
export function listAlerts(store) {
  const { status, members, stake } = store;
  const bad = (text, to) => ({ bad: true, text, to });
  const warn = (text, to) => ({ bad: false, text, to });
  const found = status.concerns.map((concern) => describeConcern(store, concern));
  if (store.state !== "live" && store.state !== "connecting") {
    found.unshift(bad(`No updates: ${store.state}. This page may be out of date.`, "consensus"));
  }
  if (stake.conserved === false) found.push(bad("Credits are not conserved: the sum of all buckets is off.", "accounts"));
  const up = members.members.filter((member) => member.connected).length;
  if (up >= members.q && up < members.n) { // without a quorum, trading has stopped
    const down = members.members.filter((member) => !member.connected);
    found.push(warn(`Not linked: ${down.map((member) => shortPeer(member.peer_id)).join(", ")}.`, "consensus"));
  }
  if (status.roles.includes("observing")) {
    found.push(warn("This member only observes: it may have lost the record of some of its votes.", "consensus"));
  }
  const lag = status.position - status.certified_position;
  if (lag > CERTIFICATE_LAG_MAX) {
    found.push(warn(`${lag} entries wait for a quorum's certificate.`, "consensus"));
  }
  const halts = store.markets.filter((item) => item.halted_until_ms > status.agreed_time_ms + SETTLED_LAG_MS);
  for (const item of halts) {
    found.push(warn(["The market of ", foreign(capabilityTitle(item.name) ?? item.capability.slice(0, 8)),
      ` is halted until ${time(item.halted_until_ms)}: its price moved too far. Its tasks wait.`],
    `market/${item.capability}`));
  }
  const accused = store.evidence.filter((item) => item.state === "seen" || item.state === "ordered");
  for (const item of accused) {
    found.push(warn(`${shortPeer(item.offender)} committed an offence: ${item.kind.replaceAll("_", " ")}.`,
      `evidence/${item.id}`));
  }
  return found.sort((a, b) => b.bad - a.bad);
}

function describeConcern(store, { kind, text, remedy }) {
  const isStopped = kind === "stopped";
  const to = CONCERN_VIEWS[kind] === "invite" && !store.may("owner") ? "network" : CONCERN_VIEWS[kind];
  return { bad: kind === "alarm" || (isStopped && store.status.trading.code !== "catching-up"), to,
    text: [isStopped ? "Trading has stopped: " : null, told(text), remedy ? "; " : null, remedy ? told(remedy) : null] };
}
