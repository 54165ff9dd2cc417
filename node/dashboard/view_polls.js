// Polls, the parameters that members may change, and allowances.

import { get } from "./api.js";
import { account, credits, foreign, h, table, wide } from "./dom.js";

export async function polls() {
  const [found, rules] = await Promise.all([get("/v1/polls"), get("/v1/rules")]);
  return [h("h1", {}, "Polls"),
    h("div", { class: "grid" },
      wide("Questions", table("Questions", [
        ["poll", (row) => row.id.slice(0, 12)], ["question", (row) => foreign(row.question)],
        ["state", (row) => (row.withdrawn ? "withdrawn" : row.state)],
        ["winner", (row) => row.winner && foreign(row.winner)],
        ["tally", (row) => foreign(row.options.map((each, at) => `${each}: ${row.tally[at]}`).join(", "))],
        ["voted", (row) => `${row.ballots + row.delegated} of ${row.voters}`, true], ["your ballot", ballot],
      ], found.polls, "none: econode poll open asks a question", (row) => row.id)),
      wide("Proposals", table("Proposals", [
        ["proposal", (row) => row.id.slice(0, 16)], ["change", change],
        ["consents", (row) => `${row.members.length} of ${row.needed}`, true],
      ], rules.proposals, "none", (row) => row.id)),
      wide("Parameters", table("Members may change these", [
        ["name", (row) => row.name], ["value", (row) => credits(row.value), true],
        ["in the genesis", (row) => credits(row.genesis), true],
      ], rules.parameters, "none", (row) => row.name)),
      wide("Allowances", table("Recurring payments", [
        ["from", (row) => (row.payer ? account(row.payer) : "the treasury")], ["to", (row) => account(row.terms.to)],
        ["at most", (row) => rate(row.terms), true],
      ], rules.allowances, "none", (row) => `${row.payer}/${row.terms.to}`)))];
}

function ballot(poll) {
  if (poll.ballot) return [foreign(poll.ballot.option), poll.ballot.counted ? ", counted" : ", not counted yet"];
  return poll.own_weight ? "you can vote" : null;
}

function change({ change: { values, allowances } }) {
  const paid = allowances.map((terms) => `${rate(terms)} to ${terms.to}`);
  return [...Object.entries(values).map((pair) => pair.join(" = ")), ...paid].join(", ");
}

function rate(terms) {
  return `${credits(terms.amount)} every ${+(terms.every_ms / 3_600_000).toFixed(1)} h`;
}
