// Actors: this node's deployments and those that it hosts, where each runs and how busy it is.

import { get } from "./api.js";
import { account, credits, foreign, h, state, table, wide } from "./dom.js";

let asking = null; // hosts that are away take longer to miss than the page takes to draw again

export async function actors() {
  asking ??= get("/v1/actors").finally(() => { asking = null; });
  const { deployments } = await asking;
  const rows = deployments.flatMap((each) => each.groups.map((group, number) => ({ ...each, ...group, number })));
  const figure = (name) => (row) => (row.holder ? credits(row[name]) : null);
  return [h("h1", {}, "Actors"), h("div", { class: "grid" },
    wide("Deployments", table("Groups of actors", [
      ["name", (row) => foreign(row.name)], ["owner", (row) => account(row.owner)],
      ["runs on", place], ["copies", copies], ["messages a minute", figure("per_minute"), true],
      ["backlog", figure("backlog"), true], ["awake", figure("awake"), true],
    ], rows, "none: `econode actor deploy` makes one", (row) => `${row.owner}/${row.name}/${row.number}`)))];
}

function place(row) {
  if (row.holder) return account(row.holder);
  return row.state === "running" ? h("span", { class: "bad" }, "no host answers") : state(row.state);
}

function copies(row) {
  const whole = row.copies.length === row.hosts.length;
  return row.holder ? h("span", { class: whole ? null : "warn" }, `${row.copies.length} of ${row.hosts.length}`) : null;
}
