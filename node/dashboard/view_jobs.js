// This node's jobs, and one with a timeline of its tasks and direct calls over the machines.

import { actionButton } from "./actions.js";
import { get, post } from "./api.js";
import { BackgroundReader } from "./background.js";
import { capabilityTitle } from "./capabilities.js";
import { key, lineChart } from "./charts.js";
import { account, cost, counted, credits, duration, figures, foreign, h, lines, link, panel, s, state, table, task, time, told } from "./dom.js";
import { allQueues, priceCharts } from "./queues.js";
import { reveal } from "./text.js";

const PAGE = 50;
const TASKS_DRAWN = 1000;
const [LANE_WIDTH, ROW_HEIGHT, ROWS_MAX, LANES_MAX] = [1000, 10, 12, 40];
const OWN = "this machine";
export const RESUME_ADVICE = "Repeat its `econode exec` line with `--resume`, which runs only the failed inputs.";
const KINDS = { open: "busy", settled: "good", failed: "bad", cancelled: "soft", mixed: "warn" };
const MACHINES_NAMED = 3;
const [MIB, GIB] = [2 ** 20, 2 ** 30];
const usageReader = new BackgroundReader();
const logReader = new BackgroundReader();
const failureReader = new BackgroundReader();

export async function jobs(store, cursor = "") {
  const page = await get("/v1/jobs", { limit: PAGE, cursor: cursor || null });
  return [h("h1", {}, "Jobs"), ...(cursor ? [] : [panel("Queues", allQueues(store)), ...priceCharts()]),
    panel("The last 30 days", jobTable(store, page.jobs),
    page.next ? h("p", {}, link(`jobs/${page.next}`, "older")) : null)];
}

export function jobTable(store, rows) {
  return table("Jobs", [
    ["job", (row) => h("a", { href: `#/job/${row.id}` }, foreign(jobTitle(row)))],
    ["state", (row) => [jobState(row), " ", why(row)]], ["on", nameMachines], ["done", progress], ["time left", timeLeft],
    ["paid", jobCost, true], ["begun", (row) => time(row.created_ms)],
    ["", (row) => h("span", { class: "row-actions" }, row.command && store.mayActOn(row) ? link(`job/${row.id}`, "log") : null, cancelButton(store, row, "Cancel"))],
  ], rows, "None yet. Each econode exec, Executor, map and graph is a job.", (row) => row.id);
}

/** In `paid`, the sum of the direct calls is rounded up. */
function jobCost({ paid, machines }) {
  const direct = Math.round(1e6 * machines.reduce((sum, machine) => sum + machine.paid, 0)) / 1e6;
  return cost(paid - Math.ceil(direct) + direct);
}

function jobState(job) {
  if (job.state === "running") return state(job.chain ?? job.run_state ?? job.state);
  return [state(job.state), job.unfetched ? [" ", state("unfetched")] : null];
}

function jobTitle({ name, id }) {
  return capabilityTitle(name) || id.slice(0, 8);
}

export function isSweep({ kind, command, total }) {
  return kind === "exec" && !command && total > 1;
}

function nameMachines({ ran_on: sellers }) {
  if (sellers.length > MACHINES_NAMED) return `${sellers.length} machines`;
  return sellers.length ? sellers.map((seller, index) => [index ? ", " : "", account(seller) ?? OWN]) : null;
}

function why({ command, failed, reason, redone_by, state: now, waits }) {
  if (redone_by) return h("span", { class: "soft why" }, "redone by ", link(`job/${redone_by}`, redone_by.slice(0, 12)));
  if (waits && !command) return h("span", { class: "warn why" }, told(waits));
  if ((!failed && now !== "failed") || (command && now === "cancelled")) return null;
  return h("span", { class: "bad why" }, failed && !command ? `${credits(failed)} failed${reason ? ": " : ""}` : null, told(reason));
}

function progress({ command, done, failed, total, state: now }) {
  if (command) return null;
  if (total === null) return credits(done);
  return [now === "running" ? [h("progress", { value: done + failed, max: total || 1, "aria-label": "progress" }), " "] : null,
    `${credits(done)} of ${credits(total)}`];
}

function timeLeft({ command, state: now, left_ms, waits }) {
  if (now !== "running") return null;
  if (waits) return h("span", { class: "warn" }, "it waits");
  if (command) return null;
  return left_ms === null ? "not known yet" : `about ${duration(Math.max(left_ms, 10_000))}`;
}

/** The address may name the index of a failed input, whose log is then shown. */
export async function jobDetail(store, id, index = "") {
  const job = await get(`/v1/jobs/${id}`);
  const skipped = Math.max(0, job.tasks - TASKS_DRAWN);
  const { tasks } = await get(`/v1/jobs/${job.id}/tasks`, { limit: TASKS_DRAWN, cursor: skipped });
  const failed = tasks.filter((each) => each.state === "failed").reverse();
  const machines = job.machines.filter(({ seller, paid }) => job.command || paid || job.ran_on.includes(seller));
  const bars = [...tasks, ...machines.flatMap((machine) => listSpans(job, machine))];
  return [h("h1", {}, "Job ", foreign(jobTitle(job))),
    panel("Progress", figures([
      ["state", jobState(job)],
      ...(job.command ? [["on", account(job.command.seller)], ["exit code", job.command.exit_code]]
        : [["on", nameMachines(job)], ["done", progress(job)], ["failed", credits(job.failed)], ["time left", timeLeft(job)], ["tasks", credits(job.tasks)]]),
      ["paid", jobCost(job)], ["held", credits(job.held)], ["budget", credits(job.budget)], ["begun", time(job.created_ms)],
    ]), job.reason ? h("p", { class: "bad" }, "The last failure: ", told(job.reason)) : null,
    job.waits ? h("p", { class: "warn" }, "It does not get on: ", told(job.waits)) : null,
    job.unfetched ? h("p", {}, "To fetch the results: ", h("code", {}, `econode job fetch ${job.id.slice(0, 12)}`)) : null,
    job.notes.map((note) => h("p", { class: "soft" }, told(note))),
    h("p", { class: "actions", "data-key": "cancel" }, cancelButton(store, job, "Cancel the job"))),
    ...(job.command ? [panel("Log", commandLog(store, job)), ...usageCharts(store, job)] : []),
    ...(isSweep(job) && job.failed ? [panel("Failed inputs", ...failedInputs(store, job, index))] : []),
    panel("Timeline", bars.length ? timeline(bars, job.open_tasks ? Date.now() : 0) : h("p", { class: "soft" }, "nothing yet"),
      skipped ? h("p", { class: "soft" }, `The newest ${credits(tasks.length)} of ${credits(job.tasks)} tasks.`) : null),
    ...(machines.length && !job.command ? [panel("Machines", table("Direct calls, by machine", [
      ["machine", (row) => account(row.seller) ?? OWN], ["calls", (row) => credits(row.calls), true],
      ["run time", (row) => duration(row.run_ms), true], ["paid", (row) => cost(row.paid), true],
    ], machines, "none", (row) => row.seller ?? OWN))] : []),
    ...(failed.length ? [panel("Failed tasks", table("Each task's page says why", [
      ["task", (row) => task(row.id)], ["inputs", (row) => credits(row.items), true],
      ["seller", (row) => account(row.seller)], ["paid", (row) => credits(row.paid), true],
    ], failed, "none", (row) => row.id))] : [])];
}

function failedInputs(store, job, chosen) {
  if (!store.mayActOn(job)) return [h("p", { class: "soft" }, "This token cannot read the job's inputs.")];
  const { response, error } = failureReader.read(`/v1/jobs/${job.id}/sweep?failed=true`, !["running", "stopped"].includes(job.state));
  if (!response) return [h("p", { class: "soft" }, error ? told(error.message) : "Reading the inputs…")];
  const name = (input) => foreign(input.text) ?? `at index ${input.index}`;
  const logLink = (input) => (job.detached ? link(`job/${job.id}/${input.index}`, "log") : null);
  const opened = job.detached ? response.inputs.find((input) => String(input.index) === chosen) : null;
  const unlisted = job.failed - response.inputs.length;
  return [opened ? h("div", {}, h("p", {}, "The log of the input ", name(opened), ":"), commandLog(store, job, opened)) : null,
    table("Failed inputs", [
      ["input", name], ["on", (input) => account(input.seller) ?? OWN], ["exit code", (input) => input.exit_code, true],
      ["failure", (input) => (input.failure ? [input.is_machines_failure ? "the machine's: " : null, told(input.failure)] : null)],
      ["", logLink],
    ], response.inputs, "None of them has run.", (input) => `input ${input.index}`),
    unlisted > 0 ? h("p", { class: "soft" }, `And ${credits(unlisted)} more: `, h("code", {}, `econode job show ${job.id.slice(0, 12)}`)) : null,
    job.detached ? null : h("p", { class: "soft" }, "Their output went to the terminal that ran the sweep."),
    job.state === "running" ? null : h("p", {}, job.redone_by ? why(job) : told(RESUME_ADVICE))];
}

/** The log of a single command, or of one `input` of a sweep. */
function commandLog(store, job, input = null) {
  if (!store.mayActOn(job)) return h("p", { class: "soft" }, "This token cannot read the command's output.");
  const { response: log, error } = logReader.read(`/v1/jobs/${job.id}/log${input ? `?index=${input.index}` : ""}`);
  if (job.state === "running") store.refreshSoon();
  const withoutText = job.state === "running" ? "No output so far." : "No output.";
  // A carriage return begins its line again, as progress bars expect.
  const text = log?.text.split("\n").map((line) => line.split("\r").findLast(Boolean) ?? "").join("\n");
  return [text ? h("pre", { class: "command log", tabindex: 0, role: "region", "aria-label": "Log" }, h("div", {}, lines(text))) : null,
    log && !text ? h("p", { class: "soft" }, told(log.phase || withoutText)) : null,
    error ? h("p", { class: "warn" }, "The log cannot be fetched from ", account((input ?? job.command).seller), ": ", told(error.message)) : null,
    log || error ? null : h("p", { class: "soft" }, "Asking the machine…")];
}

function usageCharts(store, job) {
  if (!store.mayActOn(job)) return [];
  const { response: usage, error } = usageReader.read(`/v1/jobs/${job.id}/usage`);
  const obstacle = error?.message || usage?.obstacle;
  if (obstacle) return [panel("CPU and memory", h("p", { class: "soft" }, "Unknown: ", told(obstacle)))];
  if (!usage?.cores.length) return [];
  const options = { now_ms: usage.ran_ms, top: 1, formatTime: (ms) => (ms ? `${duration(ms)} of run time` : "start") };
  const chart = (title, label, values, format) => {
    const points = values.map((value, index) => [index * usage.step_ms, value]);
    return panel(title, lineChart(title, new Map([[label, points]]), format, options));
  };
  return [h("div", { class: "grid charts" },
    chart("CPU", "busy cores", usage.cores, (cores) => cores.toFixed(1)),
    chart("Memory", "peak use", usage.memory_bytes, memorySize))];
}

function memorySize(bytes) {
  return bytes < GIB ? `${(bytes / MIB).toFixed(bytes < 10 * MIB ? 1 : 0)} MiB` : `${(bytes / GIB).toFixed(1)} GiB`;
}

/** The times at which a machine ran calls without a task, in the shape of tasks. */
function listSpans(job, { seller, spans }) {
  return spans.map(([opened_ms, ended_ms]) => ({ seller: seller ?? OWN, opened_ms, ended_ms, state: spanState(job), items: 0 }));
}

/** A span merges many calls, so it has the outcome of its whole job. */
function spanState({ state: now, done, failed }) {
  if (now === "running") return "open";
  if (now === "cancelled") return now;
  if (!failed) return "settled";
  return done ? "mixed" : "failed";
}

function cancelButton(store, job, label) {
  if (!store.mayActOn(job) || !["running", "stopped"].includes(job.state)) return null;
  const cancel = async () => {
    await post(`/v1/jobs/${job.id}/cancel`, {});
    await store.refresh();
  };
  const question = `Cancel the job “${reveal(jobTitle(job))}”? You pay for the work done so far.`;
  return actionButton(label, cancel, { subject: job.id, question });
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
  key([["good", "done"], ["busy", "running, or being checked"], ["faint", "waiting"], ["bad", "failed"], ["warn", "partly failed"], ["soft", "cancelled"]]),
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
      height: ROW_HEIGHT - 1 }, s("title", {}, bar.id ? `task ${bar.id.slice(0, 8)}: ${counted(bar.items, "input")}, ${bar.state}` : "direct calls"));
  });
  const items = bars.reduce((sum, bar) => sum + bar.items, 0);
  const tasks = bars.filter((bar) => bar.id).length;
  const height = ends.length * ROW_HEIGHT;
  return s("svg", { class: "lane", viewBox: `0 0 ${LANE_WIDTH} ${height}`, preserveAspectRatio: "none", role: "img",
    style: `height: ${height}px`, "aria-label": tasks ? `${counted(items, "input")} in ${counted(tasks, "task")}` : "direct calls" }, drawn);
}
