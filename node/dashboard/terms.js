// What the ledger's terms mean, for the views that use them.

import { h } from "./dom.js";

const MEANINGS = {
  survives: "how many members may be off or dishonest while trading goes on. With 0, one such member can stop it.",
  view: "counts the changes of the primary, the member that proposes the next entries.",
  epoch: "counts the changes of the committee's members.",
  conserved: "all balances add up to the credits that were minted, so none were made up or lost.",
  bond: "an account's stake, from which fines are taken.",
  deposits: "locked for bids, work or records, until those end.",
  escrow: "prepaid at sellers, or reserved for open tasks and auctions.",
};

export function explain(...terms) {
  return h("ul", { class: "plain soft terms" }, terms.map((term) => h("li", {}, h("b", {}, term), `: ${MEANINGS[term]}`)));
}
