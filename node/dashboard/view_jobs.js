// This node's jobs, and one with a timeline of its tasks and direct calls over the machines.

import { get, post } from "./api.js";
import { key } from "./charts.js";
import { account, credits, duration, figures, foreign, h, link, panel, s, state, table, task, time, told } from "./dom.js";
import { attempt } from "./order.js";

const PAGE = 50;
const TASKS_DRAWN = 1000;
const [LANE_WIDTH, ROW_HEIGHT, ROWS_MAX, LANES_MAX] = [1000, 10, 12, 40];
const OWN = "own machine";
const KINDS = { open: "busy", settled: "good", failed: "bad", cancelled: "soft" };

export async function jobs(store, cursor = "") {
  const page = await get("/v1/jobs", { limit: PAGE, cursor: cursor || null });
  return [h("h1", {}, "Jobs"), panel("The last 30 days", jobTable(page.jobs),
    page.next ? h("p", {}, link(`jobs/${page.next}`, "older")) : null)];
}

export function jobTable(rows) {
  return table("Jobs, newest first", [
    ["job", (row) => h("a", { href: `#/job/${row.id}` }, foreign(row.name || row.id.slice(0, 8)))],
    ["state", (row) => [state(row.state), " ", why(row)]], ["done", progress], ["time left", timeLeft],
    ["paid", (row) => credits(row.paid), true], ["begun", (row) => time(row.created_ms)],
  ], rows, "None yet. Each map, Executor, graph and econode task submit is a job.", (row) => row.id);
}

function why({ failed, reason, state: now }) {
  if (!failed && now !== "failed") return null;
  return h("span", { class: "bad why" }, failed ? `${credits(failed)} failed ` : null, told(reason));
}

function progress({ done, failed, total, state: now }) {
  if (total === null) return credits(done);
  return [now === "running" ? [h("progress", { value: done + failed, max: total || 1, "aria-label": "progress" }), " "] : null,
    `${credits(done)} of ${credits(total)}`];
}

function timeLeft({ state: now, left_ms, waits }) {
  if (now !== "running") return null;
  if (waits) return h("span", { class: "warn" }, "it waits");
  return left_ms === null ? "not known yet" : `about ${duration(Math.max(left_ms, 10_000))}`;
}

export async function jobDetail(store, id) {
  const job = await get(`/v1/jobs/${id}`);
  const skipped = Math.max(0, job.tasks - TASKS_DRAWN);
  const { tasks } = await get(`/v1/jobs/${job.id}/tasks`, { limit: TASKS_DRAWN, cursor: skipped });
  const failed = tasks.filter((each) => each.state === "failed").reverse();
  const bars = [...tasks, ...job.machines.flatMap(listSpans)];
  return [h("h1", {}, "Job ", foreign(job.name || job.id.slice(0, 8))),
    panel("Progress", figures([
      ["state", state(job.state)], ["done", progress(job)], ["failed", credits(job.failed)], ["time left", timeLeft(job)],
      ["paid", credits(job.paid)], ["held", credits(job.held)], ["budget", credits(job.budget)],
      ["tasks", credits(job.tasks)], ["begun", time(job.created_ms)],
    ]), job.reason ? h("p", { class: "bad" }, "The last failure: ", told(job.reason)) : null,
    job.waits ? h("p", { class: "warn" }, "It does not get on: ", told(job.waits)) : null,
    ["running", "stopped"].includes(job.state) ? canceller(store, job) : null),
    ...(job.command ? [panel("Log", await commandLog(job))] : []),
    panel("Timeline", bars.length ? timeline(bars, job.open_tasks ? Date.now() : 0) : h("p", { class: "soft" }, "no task yet"),
      skipped ? h("p", { class: "soft" }, `The newest ${credits(tasks.length)} of ${credits(job.tasks)} tasks.`) : null),
    ...(job.machines.length ? [panel("Calls without a task", table("By machine", [
      ["machine", (row) => account(row.seller) ?? OWN], ["calls", (row) => credits(row.calls), true],
      ["run time", (row) => duration(row.run_ms), true], ["paid", (row) => row.paid.toFixed(2), true],
    ], job.machines, "none", (row) => row.seller ?? OWN))] : []),
    ...(failed.length ? [panel("Failed tasks", table("Each task's page says why", [
      ["task", (row) => task(row.id)], ["inputs", (row) => credits(row.items), true],
      ["seller", (row) => account(row.seller)], ["paid", (row) => credits(row.paid), true],
    ], failed, "none", (row) => row.id))] : [])];
}

async function commandLog(job) {
  try {
    const { text, phase } = await get(`/v1/jobs/${job.id}/log`);
    return text ? h("pre", {}, text) : h("p", { class: "soft" }, told(phase || "no output so far"));
  } catch (error) {
    return h("p", { class: "warn" }, "The log is at the seller: ", told(error.message));
  }
}

/** The times at which a machine ran calls without a task, in the shape of tasks. */
function listSpans({ seller, spans }) {
  return spans.map(([began_ms, ended_ms]) => ({ seller: seller ?? OWN, opened_ms: began_ms, ended_ms, state: "settled", items: 0 }));
}

function canceller(store, job) {
  const said = h("span", { role: "status" });
  const cancel = (event) => confirm("Cancel this job? Tasks that have begun cost a share of their price.") &&
    attempt(event.target, said, () => post(`/v1/jobs/${job.id}/cancel`, {}).then(() => store.refresh()));
  return h("p", { class: "actions", "data-keep": true, "data-key": job.id },
    h("button", { type: "button", onclick: cancel }, "Cancel the job"), said);
}

/** A lane for each seller, and a bar for each task from its award to its end. Open ones last until `now_ms`. */
function timeline(tasks, now_ms) {
  const start = Math.min(...tasks.map((each) => each.opened_ms));
  const end = Math.max(start + 1, now_ms, ...tasks.map((each) => each.ended_ms ?? each.awarded_ms ?? 0));
  const x = (ms) => (LANE_WIDTH * (ms - start)) / (end - start);
  const lanes = new Map();
  for (const each of tasks) {
    const bar = { ...each, from: x(each.seller ? each.awarded_ms ?? each.opened_ms : each.opened_ms), to: x(each.ended_ms ?? end) };
    lanes.set(each.seller, [...(lanes.get(each.seller) ?? []), bar]);
  }
  const busiest = [...lanes].sort((a, b) => b[1].length - a[1].length).slice(0, LANES_MAX).sort();
  return h("figure", {}, h("div", { class: "lanes" },
    busiest.map(([seller, bars]) => [seller === OWN ? h("span", {}, OWN) : account(seller) ?? h("span", { class: "soft" }, "no seller"), lane(bars)]),
    h("div", { class: "axis" }, h("span", {}, time(start)), h("span", {}, `${duration(end - start)} later`))),
  key([["good", "done"], ["busy", "running, or being checked"], ["faint", "waiting"], ["bad", "failed"], ["soft", "cancelled"]]),
  lanes.size > LANES_MAX ? h("figcaption", {}, `The busiest ${LANES_MAX} of ${lanes.size} sellers.`) : null);
}

/** Tasks that a seller holds at one time lie in rows below each other. */
function lane(bars) {
  const ends = [];
  const drawn = bars.sort((a, b) => a.from - b.from).map((bar) => {
    const free = ends.findIndex((end) => end <= bar.from);
    const row = free >= 0 ? free : ends.length < ROWS_MAX ? ends.length : ends.indexOf(Math.min(...ends));
    ends[row] = bar.to;
    const kind = bar.state === "open" && !bar.seller ? "faint" : KINDS[bar.state];
    return s("rect", { class: kind, x: bar.from, y: row * ROW_HEIGHT, width: Math.max(2, bar.to - bar.from),
      height: ROW_HEIGHT - 1 }, s("title", {}, bar.id ? `task ${bar.id.slice(0, 8)}: ${credits(bar.items)} inputs, ${bar.state}` : "calls without a task"));
  });
  const items = bars.reduce((sum, bar) => sum + bar.items, 0);
  const tasks = bars.filter((bar) => bar.id).length;
  const height = ends.length * ROW_HEIGHT;
  return s("svg", { class: "lane", viewBox: `0 0 ${LANE_WIDTH} ${height}`, preserveAspectRatio: "none", role: "img",
    style: `height: ${height}px`, "aria-label": tasks ? `${credits(items)} inputs in ${credits(tasks)} tasks` : "calls without a task" }, drawn);
}
