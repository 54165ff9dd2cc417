// Tasks: how they flow, all of them page by page, and one with its bids, its way and its proof.

import { get, getBytes } from "./api.js";
import { capabilityTitle } from "./capabilities.js";
import { account, credits, duration, entry, figures, h, inCommittee, link, panel, state, table, task, time,
  told, wide } from "./dom.js";
import { timeline } from "./facts.js";
import { orderPanel } from "./order.js";
import { proofPanel } from "./proof.js";
import { resultPanel } from "./result.js";

export const STAGES = ["opened", "bidding", "working", "verifying", "delivered", "accepted", "settled", "failed",
  "cancelled"];
const ALWAYS = ["opened", "bidding", "working", "verifying", "accepted", "settled", "failed"];
const CHIPS = 5;
const PAGE = 50;
const STORY = 200;
const CHECKS = {
  all: "members run every input again",
  spot: "members run a sample of the inputs again",
  spot_by_workers: "workers run a sample of the inputs again",
  all_within_tolerance: "agents run every input again and compare within the tolerance; nobody is fined",
  spot_within_tolerance: "agents run a sample of the inputs again and compare within the tolerance; nobody is fined",
  none: "the audit spared it",
  judged: "a panel scores the result",
  accepted: "only the buyer looks at the result",
  votes: "agents vote on the result",
};

/** Tasks by state, with the newest of each; one that has just come to a state is marked. */
export function taskFlow(store) {
  const stages = STAGES.filter((stage) => ALWAYS.includes(stage) || store.taskCounts[stage]);
  return h("ol", { class: "flow", "aria-label": "Tasks by state" }, stages.map((stage) => {
    const count = store.taskCounts[stage] ?? 0;
    const newest = store.tasks.filter((item) => item.state === stage).slice(0, CHIPS);
    return h("li", { class: stage === "failed" && count ? "bad" : null, "data-key": stage },
      h("a", { href: `#/tasks/${stage}`, class: "stage" }, h("b", {}, credits(count)), stage),
      h("ul", { class: "chips" }, newest.map((item) => h("li", { "data-key": item.id,
        class: store.changed.has(item.id) ? "new" : null }, task(item.id)))));
  }));
}

/** The newest tasks; `stage` and `cursor` come from the address. */
export async function tasks(store, stage = "", cursor = "") {
  const known = STAGES.includes(stage) ? stage : null;
  const page = await get("/v1/history/tasks", { committee: store.committee, state: known, limit: PAGE,
    cursor: cursor || null });
  const caption = `${known ? `Tasks that are ${known}` : "Tasks"}, newest first`;
  return [h("h1", {}, "Tasks"), orderPanel(store), panel("By state", taskFlow(store)), panel("Tasks",
    known ? h("p", {}, link("tasks", "show all")) : null, table(caption, [
      ["task", (row) => task(row.id)], ["state", (row) => [state(row.state), " ", waiting(row)]],
      ["capability", (row) => [capabilityTitle(row.capability), " ", packing(row)]], ["buyer", (row) => account(row.requester)],
      ["seller", (row) => account(row.executor)], ["budget", (row) => credits(row.budget), true],
      ["price", (row) => credits(row.price), true], ["grade", (row) => state(row.grade)],
      ["opened", (row) => time(row.opened_ms)],
      ["took", (row) => duration(row.ended_ms ? row.ended_ms - row.opened_ms : null), true],
    ], page.tasks, known ? "none" : "no task was opened yet", (row) => row.id),
    page.next ? h("p", {}, link(`tasks/${known ?? "all"}/${page.next}`, "older")) : null)];
}

/** How many items a pack has, and whether only a sample of a task is checked. */
function packing(item) {
  const notes = [item.items && `${credits(item.items)} items`, item.checks.startsWith("spot") && "spot checks"];
  return notes.some(Boolean) ? h("span", { class: "soft why" }, notes.filter(Boolean).join(", ")) : null;
}

/** Why nobody works on a task yet, and until when; of one that failed, why that is. */
function waiting(item) {
  if (item.state === "failed") return h("span", { class: "soft why" }, told(item.reason));
  if (!item.waiting) return null;
  return h("span", { class: "warn why" }, item.waiting,
    item.waiting_until_ms ? ` until ${time(item.waiting_until_ms)}` : null);
}

/** The address may name the task's committee. Under `main`, the node also finds tasks of grown ones. */
export async function taskDetail(shown, id, named = "") {
  const asked = decodeURIComponent(named) || shown.committee;
  const found = await get(`/v1/tasks/${id}`, { committee: asked });
  const at = { committee: found.committee ?? asked };
  const store = shown.at(at.committee);
  const story = await get(`/v1/history/about/${found.id}`, { ...at, limit: STORY });
  const name = `${found.id.slice(0, 8)}.proof`;
  return [h("h1", {}, "Task ", h("code", {}, found.id.slice(0, 16))), h("div", { class: "grid" },
    resultPanel(store, found), panel("Details", figures([
      ["state", state(found.state)], ["capability", capabilityTitle(found.capability)],
      ["buyer", account(found.requester)], ["seller", account(found.executor)],
      ["checkers", found.verifiers.length ? found.verifiers.flatMap((peer) => [account(peer), " "]) : null],
      ...(found.items ? [["items", credits(found.items)]] : []),
      ...(found.needs ? [["needs", found.needs]] : []),
      ["verification", found.verification], ["checks", `${found.checks}: ${CHECKS[found.checks]}`],
      ...(found.checks.endsWith("tolerance") ? [["tolerance", `${found.tolerance ?? "unknown"}`]] : []),
      ...(found.outvoted?.length ? [["outvoted", found.outvoted.flatMap((peer) => [account(peer), " "])]] : []),
      ["progress", `${Math.round(found.progress_ppm / 10000)} %`],
      ["budget", credits(found.budget)], ["price", credits(found.price)],
      ["grade", state(found.grade)], ["round", found.round],
      ["input", `${credits(found.input_bytes)} bytes`],
      ["output", found.output ? `${credits(found.output_bytes ?? 0)} bytes` : null],
      [found.verification === "votes" ? "sure, in %" : "judges' median", found.score], ["deadline", time(found.deadline_ms)],
      ["took", duration(found.ended_ms ? found.ended_ms - found.opened_ms : null)],
    ]), found.waiting ? h("p", {}, h("b", {}, "It waits: "), waiting(found)) : null,
    found.reason && found.reason !== found.waiting && found.state !== "failed" ? h("p", { class: "warn" }, found.reason) : null,
    h("p", { class: "id soft" }, found.id)),
    found.ended_ms === null ? panel("Proof", h("p", { class: "soft" },
      "A certificate is available once the task has ended."))
      : proofPanel({ name, what: "A file that proves how this task ended.",
      command: `econode ledger verify --light ${name} --genesis genesis.json`,
      load: () => getBytes(`/v1/tasks/${found.id}/proof`, at) }),
    wide("Bids", bidTable(story.facts)),
    wide("Its way", timeline(story.facts, store), story.next
      ? h("p", { class: "soft" }, `The first ${STORY} facts; all: `,
        h("code", {}, `econode trace ${found.id.slice(0, 8)}${inCommittee(store)}`)) : null))];
}

/** Bids of a task's rounds: sealed until they are opened. */
function bidTable(items) {
  const rows = new Map();
  for (const { fact, position } of items) {
    const name = `${fact.round} ${fact.bidder}`;
    if (fact.kind === "bid_committed") {
      rows.set(name, { ...fact, position, said: fact.commitment ? "sealed" : "passed", price: null });
    }
    if (fact.kind === "bid_revealed" && rows.has(name)) {
      Object.assign(rows.get(name), { said: "opened", price: fact.price });
    }
    const won = fact.kind === "awarded" && rows.get(`${fact.round} ${fact.winner}`);
    if (won) Object.assign(won, { said: "won", paid: fact.price });
    const billed = fact.kind === "metered" && rows.get(`${fact.round} ${fact.party}`);
    if (billed && billed.said === "won") billed.paid = fact.price;
  }
  return table("Bids are shown once they are revealed", [
    ["round", (row) => row.round, true], ["bidder", (row) => account(row.bidder)],
    ["bid", (row) => credits(row.price) ?? row.said, true], ["result", (row) => state(row.said)],
    ["paid", (row) => credits(row.paid), true], ["entry", (row) => entry(row.position), true],
  ], [...rows.values()], "nobody has bid yet");
}
