// What the network last agreed on: the committee's ordered entries, and the logs that gossip has brought.

import { account, credits, entry, h, state, table, time, words } from "./dom.js";
import { about } from "./facts.js";

const FACTS_SHOWN = 4;
const LOGS_SHOWN = 6;

export function lastOrdered(store) {
  const { status } = store;
  const members = status.n === 1 ? "its one member" : `at least ${status.q} of its ${status.n} members`;
  return [h("p", {}, "The newest entry is ", entry(status.position), ". Entries up to ", entry(Math.max(0, status.certified_position)),
    ` are signed by ${members}.`),
  h("ol", { class: "timeline" }, store.recent.slice(0, FACTS_SHOWN).map((item) => h("li", {}, h("b", {}, words(item.fact.kind)), " ",
    h("span", { class: "soft" }, time(item.time_ms)), " ", about(item.fact, store))))];
}

/** `logs` and `log_count` are those of /v1/standings. */
export function lastGossiped({ logs, log_count }) {
  return [table("Each node signs its own log, and peers pass it on", [
    ["author", (row) => [account(row.peer_id), row.forked ? [" ", state("forked")] : null]],
    ["has published, newest first", (row) => row.topics.join(", ") || null], ["last", (row) => time(row.time_ms)],
    ["entries", (row) => credits(row.entries), true],
  ], logs.slice(0, LOGS_SHOWN), "No node has published anything yet.", (row) => row.peer_id),
  log_count > LOGS_SHOWN ? h("p", { class: "soft" }, `This node holds ${credits(log_count)} logs in all.`) : null];
}
