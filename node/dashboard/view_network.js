// The network as this node sees it, and one entry of its log.

import { lastGossiped, lastOrdered } from "./agreement.js";
import { get } from "./api.js";
import { auctionList } from "./awards.js";
import { counted, credits, entry, figures, foreign, h, link, panel, shortPeer, state, table, time, wide, words } from "./dom.js";
import { about, describeMove, factTable } from "./facts.js";
import { networkGraph } from "./network.js";
import { entryProof } from "./proof.js";
import { explain } from "./terms.js";
import { taskFlow } from "./view_tasks.js";

const FACTS_SHOWN = 15;
const AUCTIONS_SHOWN = 2;

/** The nodes without any one of which the network would stop. */
function reliance({ peers, reason }) {
  return peers.length ? `${peers.map(shortPeer).join(", ")} (${reason})` : "no single node";
}

export async function network(store) {
  const [gossip, { awards }] = await Promise.all([get("/v1/standings"), get("/v1/awards", { limit: AUCTIONS_SHOWN })]);
  const { status, stake, members } = store;
  return [h("h1", {}, "Network"), h("div", { class: "grid" },
    panel("Peers and connections", networkGraph(store)),
    h("div", { class: "stack" }, panel("Now", figures([
      ["network", status.network], ["committee", [foreign(status.committee_name), `, epoch ${status.epoch}`]],
      ["members", `${status.n}, survives ${status.f}`], ["this node", status.roles.join(", ")],
      ["depends on", reliance(status.depends_on)],
      ["entry", entry(status.position)], ["certified", credits(status.certified_position)],
      ["view", status.view], ["credits minted", credits(stake.minted)],
      ["conserved", stake.conserved === null ? "not checked"
        : stake.conserved ? "yes" : h("span", { class: "bad" }, "NO")],
    ]), explain("survives", "epoch", "view", "conserved")), panel("Committees", table("Committees", [
      ["committee", (item) => [foreign(item.name), item.state === "standing" ? null : [" ", state(item.state)]]],
      ["members", (item) => item.members.length, true], ["workers", (item) => credits(item.workers), true],
      ["waiting", (item) => credits(item.waiting), true], ["your credits", (item) => credits(item.own_credits), true],
    ], store.committees, "none", (item) => item.id))),
    panel("The committee last agreed on", lastOrdered(store)), panel("Gossip last brought", lastGossiped(gossip)),
    wide("Recent auctions", auctionList(store, awards, gossip.standings, AUCTIONS_SHOWN)),
    Object.values(store.taskCounts).some(Boolean) ? wide("Tasks", taskFlow(store)) : null,
    wide("Recent activity", factTable("Newest facts of the committee's log",
      store.recent.slice(0, FACTS_SHOWN), store, `nothing yet from its ${counted(members.n, "member")}`)))];
}

/** One entry of the log: all its facts, and their proof. */
export async function entryDetail(store, text) {
  const position = Number(text);
  const page = await get("/v1/facts", { committee: store.committee, from: position, limit: 1 });
  const found = page.entries.find((item) => item.position === position);
  if (!found) {
    return [h("h1", {}, "Entry ", text), h("p", {}, position > store.status.position
      ? "This entry does not exist yet." : "This node's log starts after this entry.")];
  }
  const sides = h("p", {}, position > 0 ? link(`entry/${position - 1}`, "previous") : null, " ",
    position < store.status.position ? link(`entry/${position + 1}`, "next") : null);
  return [h("h1", {}, `Entry ${credits(position)}`), sides, h("div", { class: "grid" },
    panel("Details", figures([["time", time(found.time_ms)], ["facts", found.facts.length],
      ["certified", found.certified ? "yes" : "not yet"]]), h("p", { class: "id" }, found.hash)),
    entryProof(store, position, "A file with all facts of this entry and a quorum's signatures over it."),
    wide("Facts", h("ol", { class: "timeline" }, found.facts.map((fact) => h("li", {},
      h("b", {}, words(fact.kind)), " ", about(fact, store), moves(fact))))))];
}

function moves(fact) {
  if (!fact.moves.length) return null;
  return h("ul", { class: "moves" }, fact.moves.map((move) => h("li", {}, describeMove(move))));
}
