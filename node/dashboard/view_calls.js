// Calls: this node's tabs, and what it has measured of their sellers.

import { get } from "./api.js";
import { capabilityTitle } from "./capabilities.js";
import { account, credits, foreign, h, table, wide } from "./dom.js";

export async function calls() {
  const { tabs, sellers, spent, earned } = await get("/v1/tabs");
  return [h("h1", {}, "Calls"),
    h("p", {}, `Since the node started: ${spent.toFixed(3)} credits spent, ${earned.toFixed(3)} earned.`),
    h("div", { class: "grid" },
      wide("Tabs", table("Tabs", [
        ["this node", (row) => (row.role === "buyer" ? "buys from" : "sells to")],
        ["peer", (row) => account(row.peer)], ["calls", (row) => credits(row.calls), true],
        ["used", (row) => row.total.toFixed(3), true], ["unspent", (row) => (row.cover - row.total).toFixed(3), true],
        ["under way", (row) => credits(row.under_way), true],
      ], tabs, "none: the first call opens one", (row) => `${row.role}/${row.peer}`)),
      wide("Sellers", table("Those that this node has asked", [
        ["name", (row) => foreign(capabilityTitle(row.name))], ["seller", (row) => account(row.peer)], ["price", (row) => row.price || null],
        ["first byte", (row) => (row.first_byte_ms ? `${row.first_byte_ms.toFixed(0)} ms` : null), true],
        ["note", (row) => foreign(row.note)],
      ], sellers, "none yet", (row) => `${row.name}/${row.peer}`)))];
}
