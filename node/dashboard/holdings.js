// The credits of this node that are not free: where each is, and when it returns. The words are the node's.

import { credits, table, time, told } from "./dom.js";

export function holdingTable(holdings) {
  return table("Credits that are not free", [
    ["credits", (row) => credits(row.credits), true], ["where", (row) => told(row.where)],
    ["when", (row) => [told(row.returns), row.returns_ms ? ` ${time(row.returns_ms)}` : null]],
  ], holdings, "All your credits are free.");
}
