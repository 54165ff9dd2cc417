// Recent auctions, each with all bids and the reason for its award: this node's own purchases, and the ledger's tasks.

import { account, credits, duration, foreign, h, link, price, score, state, table, task, time, told } from "./dom.js";

const KINDS = { command: "Command", function: "Functions", model: "Model", call: "Call" };

/** The newest `count` auctions. `awards` are those of /v1/awards, and `standings` of /v1/standings. */
export function auctionList(store, awards, standings, count) {
  const records = new Map(standings.map((each) => [each.peer_id, each.summary]));
  const tasks = store.recent.filter((item) => item.fact.kind === "awarded").slice(0, count);
  const newest = [...awards.map((award) => [award.time_ms, () => directAuction(award, records)]),
    ...tasks.map((item) => [item.time_ms, () => taskAuction(store, item)])].sort(([a], [b]) => b - a).slice(0, count);
  if (!newest.length) {
    return h("p", { class: "soft" }, "Nothing was awarded yet. ", h("code", {}, "econode exec"),
      " holds an auction among your partners.");
  }
  return h("ol", { class: "plain auctions" }, newest.map(([, draw]) => draw()));
}

function directAuction({ time_ms, kind, name, job, unit, reason, bids, purchases }, records) {
  const winners = bids.filter((bid) => bid.won).map((bid) => bid.peer_id);
  const subject = job ? link(`job/${job}`, name || job.slice(0, 12)) : foreign(name);
  return entry(`${time_ms}/${job ?? name}`, [h("b", {}, KINDS[kind]), " ", subject,
    !job && purchases > 1 ? `, ${credits(purchases)} times` : null], time_ms, winners, told(reason),
  table(`Prices in credits per ${unit}`, [
    ["bidder", (bid) => bidder(bid.peer_id, bid.won)], ["price", (bid) => price(bid.price), true],
    ["record now", (bid) => records.get(bid.peer_id) || null],
    ...(kind === "command" ? [["starts", describeStart]] : []),
  ], bids.filter((bid) => !bid.obstacle), "", (bid) => bid.peer_id),
  bids.filter((bid) => bid.obstacle).map((bid) => h("p", { class: "soft" }, "No bid of ", account(bid.peer_id), ": ", told(bid.obstacle))));
}

function describeStart({ wait_s, idle_cores }) {
  if (wait_s === null) return null;
  if (wait_s) return `in ${duration(1000 * wait_s)}`;
  return `at once, ${credits(idle_cores)}\u00a0idle\u00a0${idle_cores === 1 ? "core" : "cores"}`;
}

function taskAuction(store, { time_ms, fact }) {
  const capability = store.capabilityOf.get(fact.task);
  const bids = fact.bids.toSorted((a, b) => (b.bidder === fact.winner) - (a.bidder === fact.winner) || a.price - b.price);
  return entry(`${fact.task}/${fact.round}`,
    [h("b", {}, "Task"), " ", task(fact.task), capability ? [" of ", foreign(store.nameCapability(capability))] : null],
    time_ms, [fact.winner], `${explainTask(bids)}; its price is ${credits(fact.price)}`, table("Bids", [
      ["bidder", (bid) => bidder(bid.bidder, bid.bidder === fact.winner)], ["credits", (bid) => credits(bid.price), true],
      ["bid's weight", (bid) => score(bid.weight_ppm), true],
    ], bids, "", (bid) => bid.bidder));
}

/** The lowest price for its weight wins a task. The winner's bid is the first. */
function explainTask([winner, ...rivals]) {
  if (!rivals.length) return "it is the only bidder";
  const isTied = rivals.some((bid) => bid.price * winner.weight_ppm === winner.price * bid.weight_ppm);
  if (isTied) return "the best bids are equal, and it won the draw";
  return rivals.some((bid) => bid.price <= winner.price) ? "its bid weighs more, by its record and a draw" : "it is cheaper";
}

function bidder(peer, hasWon) {
  return [account(peer), hasWon ? [" ", state("won")] : null];
}

function entry(key, title, time_ms, winners, reason, ...bids) {
  return h("li", { "data-key": key }, h("p", {}, title, " ", h("span", { class: "soft" }, time(time_ms))),
    h("p", {}, "Won by ", winners.map((peer, index) => [index ? ", " : "", account(peer)]).flat(), ": ", reason, "."), bids);
}
