// Accounts: credits, stake and reputation over time; and one with its facts and their proofs.

import { get, put } from "./api.js";
import { lineChart } from "./charts.js";
import { account, credits, download, entry, figures, foreign, foreignList, getNames, h, link, panel,
  shortPeer, state, table, time, wide, words } from "./dom.js";
import { about } from "./facts.js";
import { holdingTable } from "./holdings.js";
import { attempt } from "./actions.js";
import { entryProof } from "./proof.js";
import { describeScore, opinionTable, readStandings, reputationChart, standingTable } from "./reputation.js";
import { explain } from "./terms.js";

const PAGE = 20;
const short = { name: shortPeer };
const whole = (value) => credits(Math.round(value));

export async function accounts(store) {
  const { standings, count } = await readStandings();
  const known = new Set(standings.map((each) => each.peer_id));
  // The key of a spent invitation stays in the ledger, with no credits and no node.
  const shown = store.stake.accounts.filter((row) => row.free || row.bonded || row.locked || row.escrow || known.has(row.peer_id));
  const bonds = new Map([...store.stakes()].filter(([, points]) => points.some(([, bonded]) => bonded)));
  const banned = new Set(store.reputation.scores.filter((item) => item.banned).map((item) => item.peer_id));
  const explainAccount = ({ peer_id, bonded }) => {
    if (isOwnInvitation(store, peer_id)) return "your open invitation";
    return known.has(peer_id) || bonded || count > standings.length ? null : "no node is known: it may be an open invitation";
  };
  return [h("h1", {}, "Accounts"), h("div", { class: "grid" },
    panel("Reputation", reputationChart(store, standings)),
    panel("Bonds", lineChart("Bonded credits", bonds, whole, short)),
    wide("Records", standingTable(standings),
      count > standings.length ? h("p", { class: "soft" }, `These are the best of ${credits(count)}.`) : null),
    wide("Credits", table(`After entry ${store.stake.position}`, [
      ["account", (row) => account(row.peer_id)],
      ["free", (row) => credits(row.free), true], ["bond", (row) => credits(row.bonded), true],
      ["deposits", (row) => credits(row.locked), true], ["escrow", (row) => credits(row.escrow), true],
      ["", (row) => (banned.has(row.peer_id) ? state("banned") : explainAccount(row))],
    ], shown, "nobody has credits", (row) => row.peer_id),
    explain("bond", "deposits", "escrow")),
    wide("All credits", figures([["minted", credits(store.stake.minted)],
      ["treasury", credits(store.stake.treasury)], ["burned", credits(store.stake.burned)],
      ["in other committees", credits(store.stake.transit)],
      ["conserved", store.stake.conserved === null ? "not checked"
        : store.stake.conserved ? "yes" : h("span", { class: "bad" }, "NO")]]), explain("conserved")))];
}

export async function accountDetail(store, peer, cursor = "") {
  const at = { committee: store.committee };
  const [{ standings }, stake, held, facts] = await Promise.all([
    readStandings(peer),
    get("/v1/stake", { ...at, account: peer }),
    get("/v1/cells", { ...at, owner: peer }),
    get("/v1/stake/facts", { ...at, account: peer, limit: PAGE, cursor: cursor || null }),
  ]);
  const found = stake.accounts[0];
  const rating = store.reputation.scores.find((item) => item.peer_id === peer);
  const committees = store.committees.filter((item) => item.members.includes(peer));
  const proven = facts.facts.find((row) => row.certified !== null);
  return [h("h1", {}, "Account ", h("code", {}, shortPeer(peer))), h("div", { class: "grid" },
    panel("Credits", h("p", { class: "id" }, peer), figures([
      ["free", credits(found?.free)], ["bond", credits(found?.bonded)],
      ["deposits", credits(found?.locked)], ["escrow", credits(found?.escrow)],
      ["reputation", describeScore({ ...standings[0], banned: rating?.banned ?? standings[0].banned })],
      ["member of", committees.length ? foreignList(committees.map((item) => item.name)) : "no committee"],
    ].filter(([name, value]) => name || value)), unbondings(found),
    isOwnInvitation(store, peer) ? h("p", {}, "This account holds the gift of your open invitation.") : null,
    peer === store.status.peer_id ? holdingTable(store.status.own.holdings) : null,
    store.may("owner") ? nameForm(store, peer) : null),
    proven ? entryProof(store, proven.position, "A file that proves the newest certified entry about this account " +
      `(${words(proven.fact.kind)}, entry ${proven.position}); older ones are listed below.`)
      : panel("Proof", h("p", { class: "soft" }, "No fact about it is certified yet.")),
    panel("Bond", lineChart("Bonded credits", store.stakes(peer), whole, short)),
    panel("Reputation", reputationChart(store, standings)),
    wide("Who vouches for it", opinionTable(standings[0])),
    held.cells.length ? wide("Cells", table("Named values, replicated to all members", [
      ["name", (row) => foreign(row.name)], ["value", (row) => foreign(row.text ?? row.base64)],
      ["revision", (row) => row.revision, true], ["written by", (row) => account(row.holder)],
      ["lasts", (row) => (row.left_ms === null ? "until deleted" : `${Math.ceil(row.left_ms / 1000)} s`)],
    ], held.cells, "none", (row) => row.name)) : null,
    wide("Facts", table("Newest first, each with its proof", [
      ["entry", (row) => entry(row.position), true],
      ["fact", (row) => words(row.fact.kind)], ["about", (row) => about(row.fact, store)],
      ["certified", (row) => (row.certified === null ? "not yet" : `entry ${row.certified}`)],
    ], facts.facts, "none", (row) => `${row.position}.${row.item}`),
    h("p", { class: "actions" }, facts.next ? link(`account/${peer}/${facts.next}`, "older") : null,
      h("button", { type: "button",
        onclick: () => download(`${peer.slice(-6)}.stake.json`, JSON.stringify(facts, null, 2)) },
      "Download these facts with Merkle paths"))))];
}

function isOwnInvitation(store, peer) {
  return store.status.own.holdings.some((holding) => holding.kind === "invitation" && holding.peer_id === peer);
}

/** An empty field removes the name. */
function nameForm(store, peer) {
  const said = h("p", { role: "status" });
  const input = h("input", { maxlength: 32, autocomplete: "off", value: getNames().chosen[peer] });
  const save = (event) => {
    event.preventDefault();
    attempt(event.submitter, said, async () => {
      await put("/v1/names", {}, JSON.stringify({ peer_id: peer, name: input.value.trim() || null }));
      said.replaceChildren("Saved.");
      await store.refresh();
    });
  };
  const label = peer === store.status.peer_id ? "This node's name, which all peers see " : "Nickname, which only you see ";
  return h("form", { "data-keep": true, "data-key": peer, onsubmit: save },
    h("p", { class: "order" }, h("label", {}, label, input), h("button", {}, "Save the name")), said);
}

function unbondings(found) {
  if (!found?.unbondings.length) return null;
  return h("p", {}, found.unbondings.map((each) =>
    `${credits(each.amount)} of the bond become free at ${time(each.due_ms)}. `));
}
