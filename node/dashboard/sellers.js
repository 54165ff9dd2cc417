// The sellers of each capability: their prices, their records, and their shares of this node's work over time.

import { shareChart } from "./charts.js";
import { account, foreign, h, percent, price, shortPeer, state, table, time } from "./dom.js";

/** The first `count` of the `markets` of /v1/standings, asked for with their history. */
export function sellerList(store, markets, count = markets.length) {
  if (!markets.length) {
    return h("p", { class: "soft" }, "No partner sells an agent yet. ", h("code", {}, "econode serve"), " offers one.");
  }
  return h("ol", { class: "plain sellers" }, markets.slice(0, count).map(({ capability, sellers, periods }) =>
    h("li", { "data-key": capability }, h("p", {}, h("b", {}, foreign(capability))), sellerTable(store, sellers),
      periods.length ? shareChart(`Your work for ${capability}`, periods.map(toBar), { name: shortPeer, formatTime: time }) : null)));
}

function sellerTable(store, sellers) {
  const offline = new Set(store.status.partners?.partners.filter((each) => !each.online).map((each) => each.peer_id));
  const hasWork = sellers.some((seller) => seller.delivered);
  return table("Its sellers, the busiest first", [
    ["seller", ({ peer_id }) => [account(peer_id), offline.has(peer_id) ? [" ", state("offline")] : null]],
    ["price", (seller) => (seller.is_offering ? price(seller.price) : "no offer"), true],
    ["your work", (seller) => (hasWork ? percent(seller.share_ppm) : null), true],
    ["record", (seller) => seller.record],
  ], sellers, "", (seller) => seller.peer_id);
}

function toBar({ began_ms, delivered }) {
  return [began_ms, new Map(Object.entries(delivered))];
}
