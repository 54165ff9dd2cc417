// The machines of the pool with their load, and the owner's buttons that pause this one.

import { actionButton } from "./actions.js";
import { put } from "./api.js";
import { BackgroundReader } from "./background.js";
import { account, credits, foreign, foreignList, h, link, state, table, told, wide } from "./dom.js";

const HOUR_MS = 3_600_000;
const GIB = 2 ** 30;
const RELATIONS = { this: "this machine", own: "yours" };
const poolReader = new BackgroundReader();

export function machinesPanel(store) {
  const { response: pool, error } = poolReader.read("/v1/pool");
  return wide("Machines",
    h("div", {}, pool ? machineTable(pool) : h("p", { class: "soft" }, "Asking the machines…"),
      error ? h("p", { class: "warn" }, "No news of the machines: ", told(error.message)) : null),
    store.may("owner")
      ? h("p", { class: "actions" }, h("a", { class: "button", href: "#/invite" }, "Invite somebody"), pauseButtons(store))
      : h("p", { class: "soft" }, "Inviting and pausing need the owner's token: ", h("code", {}, "econode dashboard")));
}

function machineTable({ machines, count }) {
  return [table("Machines", [
    ["machine", (row) => [account(row.peer_id), "\u00a0", h("span", { class: "soft relation" }, RELATIONS[row.relation])]],
    ["state", describeState], ["load", describeLoad], ["processor", (row) => row.processor || null],
    ["memory", (row) => (row.memory_bytes ? `${(row.memory_bytes / GIB).toFixed(1)}\u00a0GiB` : null), true],
    ["GPUs", (row) => row.gpus || null, true],
    ["offers", describeOffers],
  ], machines, "none", (row) => row.peer_id),
  count > machines.length ? h("p", {}, link("accounts", `all ${credits(count)}`)) : null];
}

function describeState({ online, blocked, link: route, obstacle }) {
  return [state(online ? "online" : "offline"), blocked ? [" ", state("blocked")] : null,
    route === "relayed" ? h("span", { class: "soft" }, " through a relay") : null,
    obstacle ? h("span", { class: "warn why" }, foreign(obstacle)) : null];
}

function describeOffers({ offers, obstacle, runs_commands, commands_obstacle }) {
  if (!offers.length) return "nothing";
  return [runs_commands ? "commands, " : null, foreignList(offers),
    commands_obstacle && !obstacle ? h("span", { class: "soft why" }, "no commands: ", foreign(commands_obstacle)) : null];
}

function describeLoad({ cores, busy_cores }) {
  if (!cores) return null;
  const size = `${credits(cores)} ${cores === 1 ? "core" : "cores"}`;
  if (busy_cores === null) return h("span", { class: "soft" }, `not known; ${size}`);
  return [h("progress", { value: busy_cores, max: cores, "aria-label": "busy cores" }), ` ${credits(busy_cores)} of ${size}`];
}

function pauseButtons(store) {
  const { sharing, partners } = store.status;
  const button = (label, order) => actionButton(label, async () => {
    await put("/v1/sharing/pause", {}, JSON.stringify(order));
    poolReader.expire();
    await store.refresh();
  });
  if (sharing.paused) return button("Resume sharing", { paused: false });
  const hasSomethingToPause = sharing.functions || sharing.absence || partners?.own_offers.length;
  if (!hasSomethingToPause) return null;
  return [button("Pause sharing", { paused: true }), button("Pause for an hour", { paused: true, duration_ms: HOUR_MS })];
}
