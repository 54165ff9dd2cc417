// The queues of commands on this machine and at its partners: who runs, who waits, and why.

import { actionButton } from "./actions.js";
import { post } from "./api.js";
import { BackgroundReader } from "./background.js";
import { lineChart } from "./charts.js";
import { account, counted, credits, duration, foreign, h, link, panel, shortPeer, state, table, told } from "./dom.js";
import { reveal } from "./text.js";

const JOBS_SHOWN = 50;
const COMMAND_CHARS = 80;
const ALL_PATH = "/v1/queue?prices=true";
const DAY_AND_TIME = { weekday: "short", hour: "2-digit", minute: "2-digit", hourCycle: "h23" };
const allReader = new BackgroundReader();
const ownReader = new BackgroundReader();

export function allQueues(store) {
  const { response, error } = allReader.read(ALL_PATH);
  if (error) return h("p", { class: "warn" }, "The queues cannot be read: ", told(error.message));
  if (!response) return h("p", { class: "soft" }, "Asking the machines…");
  const { own, sellers } = response;
  const machines = own.jobs.length || !sellers.length ? [own, ...sellers] : sellers;
  return machines.map((queue) => machineQueue(store, queue));
}

/** Charts of the machines' prices and loads; none while no machine has any. */
export function priceCharts() {
  const { response } = allReader.read(ALL_PATH);
  // A chart with too many series keeps the last ones.
  const machines = response ? [...response.sellers, response.own].filter((queue) => queue.prices.length) : [];
  if (!machines.length) return [];
  const options = { now_ms: Date.now(), top: 1, formatTime: (ms) => new Date(ms).toLocaleString([], DAY_AND_TIME),
    name: (peer) => (peer === response.own.peer ? "this machine" : shortPeer(peer)) };
  const chart = (title, read, format) => {
    const series = machines.map(({ peer, prices }) => [peer, prices.map((point) => [point.time_ms, read(point)])]);
    return panel(title, lineChart(title, new Map(series), format, options));
  };
  return [h("div", { class: "grid charts" },
    chart("Price of a core-hour", (point) => 3600 * point.rate, (price) => credits(Math.round(price))),
    chart("Load, with waiting jobs", (point) => point.load, (load) => `${credits(Math.round(100 * load))} %`))];
}

/** This machine's queue, or null while it is empty. */
export function ownQueue(store) {
  const { response } = ownReader.read("/v1/queue?local=true");
  return response?.own.jobs.length ? machineQueue(store, response.own) : null;
}

function machineQueue(store, queue) {
  const load = `${queue.free_cores} of ${counted(queue.cores, "core")} free${queue.jobs.length ? "" : "; no jobs"}`;
  const startedFirst = [...queue.jobs].sort((a, b) => !a.started - !b.started);
  const shown = startedFirst.slice(0, JOBS_SHOWN);
  const hidden = queue.omitted + queue.jobs.length - shown.length;
  return h("div", { "data-key": queue.peer },
    h("p", {}, account(queue.peer), ": ", queue.obstacle ? told(queue.obstacle) : load),
    shown.length ? table("Started jobs, then waiting ones", [
      ["job", (job) => (isOwn(store, job) ? link(`job/${job.job}`, shortId(job)) : shortId(job))],
      ["who", (job) => account(job.buyer)],
      ["command", (job) => job.command && foreign(shortCommand(job))],
      ["cores", describeCores],
      ["age", (job) => (job.age_ms < 10_000 ? "new" : duration(job.age_ms))],
      ["state", describeState],
      ["", (job) => cancelButton(store, queue, job)],
    ], shown, "", (job) => `${job.buyer}/${job.job}`) : null,
    hidden ? h("p", { class: "soft" }, `And ${credits(hidden)} more.`) : null);
}

function isOwn(store, job) {
  return job.buyer === store.status.peer_id;
}

function shortId({ job }) {
  return job.slice(0, 12);
}

function shortCommand({ command }) {
  return command.length > COMMAND_CHARS ? `${command.slice(0, COMMAND_CHARS)}…` : command;
}

function describeCores({ cores, borrows, gpus }) {
  return [borrows ? `${cores} and idle ones` : `${cores}`, gpus ? `, ${gpus} GPU${gpus > 1 ? "s" : ""}` : null];
}

function describeState(job) {
  const counts = job.started + job.waiting > 1 ? `${credits(job.started)} started, ${credits(job.waiting)} waiting` : "";
  return [state(job.stopping ? "stopping" : job.state), " ", h("span", { class: "soft why" }, told([counts, job.waits].filter(Boolean).join("; ")))];
}

/** A token that may trade sees only its own jobs' commands. One that may operate sees all, but can cancel only its own. */
function mayCancelOwn(store) {
  return store.may("owner") || store.right === "trade";
}

function cancelButton(store, queue, job) {
  const isGuest = queue.peer === store.status.peer_id;
  const mayCancel = isGuest ? store.may("operate") : isOwn(store, job) && mayCancelOwn(store);
  if (!mayCancel || !job.command || job.stopping) return null;
  const cancel = async () => {
    await post(isGuest ? `/v1/queue/${job.job}/cancel` : `/v1/jobs/${job.job}/cancel`, {});
    allReader.expire();
    ownReader.expire();
    await store.refresh();
  };
  const effect = isGuest ? "If it runs, it gets a minute to save its work." : "You pay for the work done so far.";
  const question = `Cancel the job ${shortId(job)}, “${reveal(shortCommand(job))}”? ${effect}`;
  return actionButton("Cancel", cancel, { subject: job.job, question });
}
