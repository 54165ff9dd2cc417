// The front page, for the node's owner: what needs attention, the machines, jobs, credits, and what is sold.

import { listAlerts } from "./alerts.js";
import { get } from "./api.js";
import { auctionList } from "./awards.js";
import { capabilityTitle } from "./capabilities.js";
import { key } from "./charts.js";
import { account, cost, counted, credits, duration, figures, foreign, getNames, h, link, panel, table, time, told, wide } from "./dom.js";
import { holdingTable } from "./holdings.js";
import { machinesPanel } from "./machines.js";
import { ownQueue } from "./queues.js";
import { readStandings, recordList, reputationChart } from "./reputation.js";
import { sellerList } from "./sellers.js";
import { jobTable, RESUME_ADVICE, isSweep } from "./view_jobs.js";

const HOUR_MS = 3_600_000;
const HOURS = 24;
const [JOBS_READ, JOBS_SHOWN] = [100, 5];
const USES_SHOWN = 14;
const MARKETS_SHOWN = 2;
const YEAR_MS = 365 * 24 * HOUR_MS;
const BARS = [["good", "earned"], ["busy", "spent"], ["bad", "fined"]];

export async function overview(store) {
  const [own, { jobs }, { polls }, { uses, next }, { awards }, { standings, markets }, { jobs: unfetched }] = await Promise.all([get("/v1/overview"),
    get("/v1/jobs", { limit: JOBS_READ }), get("/v1/polls"), get("/v1/usage", { limit: USES_SHOWN }),
    get("/v1/awards", { limit: 1 }), readStandings(), get("/v1/jobs", { unfetched: true, limit: JOBS_SHOWN + 1 })]);
  if (own.counting) store.refreshSoon();
  const me = store.status.peer_id;
  const guests = ownQueue(store);
  const shown = jobs.filter((job, index) => index < JOBS_SHOWN || job.state === "running");
  return [h("h1", {}, "Overview"),
    h("p", { class: "soft" }, "This node is ", link(`account/${me}`, getNames().chosen[me] ?? "not named yet"),
      ", in the network ", foreign(store.status.network), "."),
    h("div", { class: "grid" }, wide("Attention", concerns(store, own, jobs, unfetched, polls)),
      machinesPanel(store),
      guests ? wide("Guests' jobs", guests) : null,
      wide("Your jobs", jobTable(store, shown), jobs.length > shown.length ? h("p", {}, link("jobs", "all jobs")) : null),
      markets.length ? wide("Agents", sellerList(store, markets, MARKETS_SHOWN), h("p", {}, link("market", "all agents and prices"))) : null,
      panel("Latest auction", auctionList(store, awards, standings, 1), h("p", {}, link("market", "prices and earlier auctions"))),
      panel("Reputation", recordList(standings), reputationChart(store, standings), h("p", {}, link("accounts", "records, and who vouches for whom"))),
      panel("Credits", money(own)), panel("What you sell", selling(own, store.status)),
      own.holdings.length ? wide("Credits that are not free", holdingTable(own.holdings)) : null,
      wide("Who ran what", usage(uses, next)))];
}

function concerns(store, own, jobs, unfetched, polls) {
  const item = (kind, title, text, to, words) => h("li", { class: kind }, h("b", {}, title), " ", h("span", {}, text), " ",
    link(to, words));
  const about = ({ committee, task }) => `task/${task.id}/${encodeURIComponent(committee)}`;
  const rest = (count, listed, kind, what, stage) => (count > listed.length
    ? [item(kind, "And more:", `${credits(count)} of your tasks ${what}.`, `tasks/${stage}`, "list them")] : []);
  const alerts = listAlerts(store).map((alert) => item(alert.bad ? "bad" : "warn", alert.bad ? "Alarm:" : "Note:",
    alert.text, alert.to, "more"));
  const failures = own.failures.filter(({ task }, at) =>
    at === own.failures.findIndex((each) => each.task.capability === task.capability && each.task.reason === task.reason));
  const recent = (isWanted) => jobs.filter((job) => job.changed_ms > Date.now() - HOURS * HOUR_MS && isWanted(job))
    .slice(0, JOBS_SHOWN);
  const isLeft = (job) => job.state === "stopped" && job.kind === "executor" && job === jobs.find((each) => each.name === job.name);
  const fetchLine = (argument) => h("code", {}, `econode job fetch ${argument}`);
  const items = [...alerts,
    ...unfetched.slice(0, JOBS_SHOWN).map((job) => item("warn", "Results are unfetched:",
      [foreign(job.name), `, ${job.state}. To fetch them: `, fetchLine(job.id.slice(0, 12))], `job/${job.id}`, "see the job")),
    ...(unfetched.length > JOBS_SHOWN ? [item("warn", "And more:", ["to fetch all: ", fetchLine("--all")], "jobs", "list them")] : []),
    ...recent((job) => job.waits && (job.chain === "paused" || job.done + job.failed > 0 || !["queued", "preparing"].includes(job.run_state))).map((job) => item("warn", "A job does not get on:", [foreign(job.name), ", ", told(job.waits)],
      `job/${job.id}`, "see the job")),
    ...recent(isLeft).map((job) => item("warn", "A job has stopped:", [foreign(job.name),
      `, whose program ended with ${credits(job.done)} of ${credits(job.total)} results.`], `job/${job.id}`, "see the job")),
    ...own.answers.map((each) => item("warn", "Your answer is awaited:", ["a result of ", foreign(capabilityTitle(each.task.capability)),
      ` costs ${credits(each.task.price)}, and nobody else checks it.`], about(each), store.mayActOn(each.task) ? "pay or reject it" : "details")),
    ...rest(own.awaiting, own.answers, "warn", "wait for your answer", "delivered"),
    ...polls.filter((poll) => poll.state === "open" && poll.own_weight && !poll.ballot).map((poll) =>
      item("warn", "A poll waits for your vote:", [foreign(poll.question), ` It ends in ${duration(Math.max(0, poll.ends_ms - Date.now()))}: `,
        h("code", {}, `econode poll vote ${poll.id.slice(0, 12)} OPTION`)], "polls", "see the options")),
    ...failures.map((each) => item("bad", `A task failed at ${time(each.task.ended_ms)}:`,
      [foreign(capabilityTitle(each.task.capability)), ", ", told(each.task.reason)], about(each), "details")),
    ...rest(own.failed, failures, "bad", "failed within the last day", "failed"),
    ...recent((job) => job.failed && job.state !== "cancelled" && !job.redone_by && !wasWatched(job))
      .filter((job) => !failures.some(({ task }) => job.reason && task.reason.startsWith(job.reason)))
      .map((job) => item("bad", ...describeFailure(job), `job/${job.id}`, "details"))];
  return items.length ? h("ul", { class: "plain concerns" }, items) : h("p", { class: "good" }, "Nothing needs your attention.");
}

/** A single command that nobody detached, or a refused sweep, has told its failure to whoever ran it. The table of jobs still has it. */
function wasWatched({ kind, total, ran_on, detached, foreign: isOthers }) {
  return kind === "exec" && (total === 1 || !ran_on.length) && !detached && !isOthers;
}

/** The title and the text of the concern about a job with failures. */
function describeFailure(job) {
  const { kind, total, failed, name, reason } = job;
  if (kind === "exec" && total === 1) return ["A command failed:", [foreign(name), reason ? [", ", told(reason)] : null]];
  return ["Inputs failed:", [`${credits(failed)} in the job `, foreign(name),
    isSweep(job) ? [". ", job.state === "running" ? "The others still run." : told(RESUME_ADVICE)] : reason ? [". The last: ", told(reason)] : ". The program that ran it was told why."]];
}

function money(own) {
  const unclaimed = { start_ms: Date.now(), earned: own.unclaimed_earned, spent: own.unclaimed_spent };
  const sum = (name, from, to = Infinity) => [...own.periods, unclaimed].reduce((total, each) =>
    total + (each.start_ms >= from && each.start_ms < to ? each[name] ?? 0 : 0), 0);
  const today = new Date().setHours(0, 0, 0, 0);
  const lasts = own.lasts_ms === null ? "no end in sight" : own.lasts_ms > YEAR_MS ? "over a year" : `about ${duration(own.lasts_ms)}`;
  const week = [...BARS.map(([, name]) => name), "received", "sent"].filter((name) => sum(name, 0));
  return [figures([["free", credits(own.free)], ["lasts", lasts], ["earned today", credits(sum("earned", today))],
    ["spent today", credits(sum("spent", today))],
    ...(sum("fined", today) ? [["fined today", h("span", { class: "bad" }, credits(sum("fined", today)))]] : [])]),
  explainToday((name) => sum(name, today)),
  hours(sum), h("p", { class: "soft" },
    unclaimed.earned ? `Your earnings include ${counted(unclaimed.earned, "credit")} still to be paid out. ` : null,
    week.length ? `In seven days: ${week.map((name) => `${credits(sum(name, 0))} ${name}`).join(", ")}. ` : null,
    "How long credits last assumes that each day costs what the last 24 hours did."),
  own.counting ? h("p", { class: "warn" }, "The node is still counting, so these sums are too low.") : null,
  own.whole_since_ms > Date.now() - 6 * HOURS * HOUR_MS ? h("p", { class: "warn" },
    `This node's log lacks entries before ${time(own.whole_since_ms)}, so sums may be too low.`) : null];
}

/** Why today's sums exceed what the jobs have cost. */
function explainToday(sum) {
  const parts = [["Earned", "earned"], ["Spent", "spent"]].filter(([, name]) => sum(name)).map(([title, name]) =>
    `${title}: ${credits(sum(name) - sum(`fees_${name}`))} for work, and ${credits(sum(`fees_${name}`))} in the ledger's fees. `);
  return parts.length ? h("p", { class: "soft" }, parts, "Work is rounded up to whole credits.") : null;
}

function hours(sum) {
  const first = new Date().setMinutes(0, 0, 0) - (HOURS - 1) * HOUR_MS;
  const rows = Array.from({ length: HOURS }, (_, index) => first + index * HOUR_MS)
    .map((from) => [from, BARS.map(([, name]) => sum(name, from, from + HOUR_MS))]);
  const most = Math.max(...rows.flatMap(([, amounts]) => amounts));
  const tell = (amounts) => BARS.map(([, name], at) => `${credits(amounts[at])} ${name}`).join(", ");
  if (!most) return null;
  return h("figure", {},
    h("div", { class: "hours", role: "img", "aria-label": `In the last 24 hours: ${tell(BARS.map(([, name]) => sum(name, first)))}` },
      rows.map(([from, amounts]) => h("div", { title: `From ${time(from)}: ${tell(amounts)}` }, amounts.map((amount, at) =>
        (amount ? h("i", { class: BARS[at][0], style: `height: max(2px, ${(100 * amount) / most}%)` }) : null))))),
    h("div", { class: "axis" }, h("span", {}, "24 h ago"), h("span", {}, `up to ${credits(most)} an hour`), h("span", {}, "now")),
    key(BARS));
}

function usage(uses, next) {
  return [table("Work", [
    ["day", (row) => row.day], ["partner", (row) => account(row.peer_id)],
    ["work", (row) => (row.role === "seller" ? "ran here" : "ran for you")],
    ["requests", (row) => credits(row.requests), true], ["run time", (row) => duration(Math.round(1000 * row.seconds)), true],
    ["credits", (row) => cost(row.credits), true],
  ], uses, "no work so far", (row) => `${row.day}/${row.peer_id}/${row.role}`),
  next ? h("p", { class: "soft" }, "Earlier days: ", h("code", {}, "econode peers --usage")) : null];
}

function selling(own, { own: trade, sharing }) {
  if (sharing.absence) {
    return h("p", { class: "warn" }, `Nothing now: sharing is ${sharing.absence}. `, h("code", {}, "econode share"), " changes that.");
  }
  if (!own.selling.length) {
    return h("p", { class: "soft" }, "Nothing. ", h("code", {}, "econode share on"), " sells this machine's time, and ",
      h("code", {}, "econode serve"), " sells a function, a command or a model.");
  }
  return [table("Offers", [
    ["offer", (row) => foreign(row.name)], ["tasks now", (row) => credits(row.tasks), true],
    ["workers busy", (row) => `${row.busy} of ${row.workers}`, true],
    ["a run takes", (row) => duration(row.run_ms), true],
  ], mergeByTitle(own.selling)), h("p", { class: "soft" }, `Tasks of others that it checks now: ${credits(trade.checking)}. `,
    link("calls", "Calls and models"))];
}

/** One row for the offers that differ only in how their results are checked. They share their workers. */
function mergeByTitle(offers) {
  const rows = new Map();
  for (const offer of offers) {
    const name = capabilityTitle(offer.name);
    const key = name === offer.name ? offer : name; // a model and a capability may have the same name
    const twin = rows.get(key);
    rows.set(key, { ...offer, name, tasks: offer.tasks + (twin?.tasks ?? 0), run_ms: offer.run_ms ?? twin?.run_ms });
  }
  return [...rows.values()];
}
