// Facts of the log in words, with links to what they are about.

import { account, auction, credits, entry, foreign, h, link, score, state, table, task, time, words } from "./dom.js";

const PEERS = ["winner", "executor", "bidder", "party", "agent", "account", "offender", "holder", "member",
  "requester", "opener", "sponsor", "to"];
const AMOUNTS = ["bid", "price", "former", "amount", "budget", "reward", "slashed"];
const BUCKETS = { free: "free credits", bonded: "bond", locked: "deposits", escrow: "prepayments" };
const COMMON = { treasury: "the treasury", burned: "nobody (burned)", transit: "another committee", minted: "the mint" };
const TEXTS = ["name", "outcome", "reason", "delivery"];

/** What a fact is about, as nodes. `grade` replaces its own. */
export function about(fact, store, grade = null) {
  const parts = [];
  if (fact.task) parts.push("task ", task(fact.task), " ");
  if (fact.auction) parts.push("auction ", auction(fact.auction), " ");
  if (fact.capability) {
    parts.push(link(`market/${fact.capability}`, store.nameCapability(fact.capability)), " ");
  }
  for (const name of PEERS) {
    if (typeof fact[name] === "string") parts.push(`${name} `, account(fact[name]), " ");
  }
  for (const name of AMOUNTS) {
    if (typeof fact[name] === "number") parts.push(`${name} ${credits(fact[name])} `);
  }
  if (typeof fact.objective_ppm === "number") parts.push(`objective ${score(fact.objective_ppm)} `);
  if (typeof fact.value === "number") parts.push(`value ${fact.value} `);
  for (const name of TEXTS) if (fact[name]) parts.push(`${name} `, foreign(words(String(fact[name]))), " ");
  if (fact.grade) parts.push(state(grade ?? fact.grade));
  const isBareAmount = parts.length === 1 && typeof fact.amount === "number" && fact.moves.length;
  return parts.length && !isBareAmount ? parts : payments(fact);
}

/** Who pays, of a fact that says nothing else, or only an amount. */
function payments(fact) {
  return fact.moves.map((move) => h("div", {}, describeMove(move)));
}

/** One movement of credits, as a sentence. */
export function describeMove({ amount, source, source_bucket, target, target_bucket }) {
  const sum = `${credits(amount)} ${amount === 1 ? "credit" : "credits"}`;
  const isAccount = (party) => party?.startsWith("12D3");
  if (isAccount(source) && source === target) {
    return [account(source), ` moves ${sum} from its ${BUCKETS[source_bucket] ?? source_bucket} to its ${BUCKETS[target_bucket] ?? target_bucket}`];
  }
  if (source_bucket === "free" && target_bucket === "treasury") return [account(source), ` pays a fee of ${sum}`];
  const side = (party, bucket) => (!isAccount(party) ? COMMON[bucket] ?? bucket
    : bucket === "free" ? account(party) : [`the ${BUCKETS[bucket] ?? bucket} of `, account(party)]);
  return [`${sum} from `, side(source, source_bucket), " to ", side(target, target_bucket)].flat();
}

/** A table of facts: `items` have position, time_ms and fact. */
export function factTable(caption, items, store, empty = "nothing yet") {
  return table(caption, [
    ["entry", (row) => entry(row.position), true], ["time", (row) => time(row.time_ms)],
    ["fact", (row) => words(row.fact.kind)], ["about", (row) => about(row.fact, store)],
  ], items, empty, (row) => `${row.position}.${row.fact.kind}.${row.fact.task ?? row.fact.account ?? row.fact.agent ?? ""}`);
}

/** The way of one thing: its facts in order. */
export function timeline(items, store) {
  if (!items.length) return h("p", { class: "soft" }, "This node's ledger holds no facts about it any more.");
  return h("ol", { class: "timeline" }, items.map((item) => h("li", {},
    h("b", {}, words(item.fact.kind)), " ", h("span", { class: "soft" }, `${time(item.time_ms)}, entry `),
    entry(item.position), " ", about(item.fact, store, explainGrade(item.fact, items)))));
}

/** The log also grades a seller that rightly rejected the input, or handed the task back as it stopped. */
function explainGrade({ round, executor }, items) {
  const facts = items.map((item) => item.fact).filter((fact) => fact.round === round);
  if (facts.some((fact) => fact.kind === "input_rejected")) return "input rejected";
  return facts.some((fact) => fact.kind === "work_failed" && fact.party === executor && fact.reason === "unreachable")
    ? "handed back" : null;
}
