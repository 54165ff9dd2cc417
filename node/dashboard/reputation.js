// Sellers' reputation: over time, in words, and by the buyers who vouch for them.

import { get } from "./api.js";
import { lineChart } from "./charts.js";
import { account, credits, foreign, h, score, shortPeer, state, table } from "./dom.js";

const VOUCHERS_SHOWN = 4;
const RECORDS_SHOWN = 4;
const FOR_TASKS = "tasks:";

/** The response of /v1/standings, for all accounts or for one. */
export function readStandings(peer = null) {
  return get("/v1/standings", { account: peer, history: true });
}

/** A line for each score that work has earned. A founder's first score for tasks is a gift, and has none. */
export function reputationChart(store, standings) {
  const ofTasks = store.reputations();
  // A chart with too many series keeps the last ones, and the best standings come first.
  const series = [...standings.toReversed().filter((each) => hasDoneTasks(store, each))
    .map(({ peer_id }) => [FOR_TASKS + peer_id, ofTasks.get(peer_id) ?? []]),
  ...standings.toReversed().map(({ peer_id, history }) => [peer_id, history])].filter(([, points]) => points.length);
  if (!series.length) return h("p", { class: "soft" }, "New: no work has been rated so far.");
  const name = (key) => (key.startsWith(FOR_TASKS) ? `${shortPeer(key.slice(FOR_TASKS.length))} for tasks` : shortPeer(key));
  return [lineChart("Score", new Map(series), score, { name, now_ms: Date.now(), top: 1e6 }),
    h("p", { class: "soft" }, "A score weighs a seller's bids. It starts at 0, and grows towards 1 with good, paid work.")];
}

/** Standings know only the tasks of the network's first committee. */
function hasDoneTasks(store, standing) {
  return store.committee !== "main" || standing.task_score_ppm !== null;
}

export function describeScore(standing) {
  return [standing.new ? state("new") : standing.summary,
    ["banned", "avoided"].filter((mark) => standing[mark]).flatMap((mark) => [" ", state(mark)])];
}

/** The best records, a line for each. */
export function recordList(standings) {
  return h("ul", { class: "plain records" }, standings.filter((each) => !each.new).slice(0, RECORDS_SHOWN)
    .map((each) => h("li", {}, account(each.peer_id), ": ", describeScore(each))));
}

export function standingTable(standings) {
  return table("Sellers", [
    ["account", (row) => account(row.peer_id)], ["reputation", describeScore],
    ["record", (row) => (row.new ? null : foreign(row.record))], ["vouched for by", vouchers],
    ["complaints by", (row) => names(row.opinions.filter((each) => each.failed || each.wrong))],
    ["bond", (row) => credits(row.bonded), true],
  ], standings, "nobody is known", (row) => row.peer_id);
}

function vouchers({ opinions }) {
  return names(opinions.filter((each) => each.good > each.bad));
}

function names(opinions) {
  if (!opinions.length) return null;
  return [opinions.slice(0, VOUCHERS_SHOWN).flatMap((each, index) => [index ? ", " : "", account(each.peer_id)]),
    opinions.length > VOUCHERS_SHOWN ? " and others" : null];
}

export function opinionTable({ opinions, buyers }) {
  const weight = (millionths) => (millionths / 1e6).toFixed(2);
  return [table("What each buyer reports of its commands, functions and models", [
    ["buyer", (row) => account(row.peer_id)],
    ...["delivered", "failed", "wrong"].map((name) => [name, (row) => credits(row[name]), true]),
    ["counts as good", (row) => weight(row.good), true], ["counts as bad", (row) => weight(row.bad), true],
  ], opinions, "No buyer has rated its commands, functions or models.", (row) => row.peer_id),
  buyers ? h("p", { class: "soft" }, buyers > opinions.length ? `And ${credits(buyers - opinions.length)} more, with less weight. ` : null,
    "The score is good / (good + bad + 1). Your own experience weighs most, and other buyers' by their credits.") : null];
}
