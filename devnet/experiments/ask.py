"""Compares the accuracy and cost of `ask` with those of each fixed way to verify results.

    python -m devnet.experiments.ask

`ask` chooses a verification mode and sellers for each request. All policies get the same requests
in the same simulated markets (`ask_town.py`), and the same limit on a request's total cost. If a
job is not offered in a fixed policy's mode, the policy takes the first of FALLBACKS that is
offered. Each fixed policy runs twice: with the default terms and the whole budget, as a user would
submit it, and priced as `ask` does, which isolates the value of choosing the mode and the sellers.
The last policy always takes the panel that the built-in rules prefer.
"""

import argparse
import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from statistics import mean, stdev

from crdt.facts import TaskTerms, Verification
from devnet.experiments.ask_town import FORM, AskTown, TownJob
from node.home.ask_rules import load_rules
from node.problem import Problem
from node.schemas.task_options import PLAIN
from protocols.extras.ask.choice import AskRequest, Unfit, Way, choose, fit_budget
from protocols.extras.ask.past import deserves_another, select_recent
from protocols.extras.ask.rules import RULES, AskRule
from protocols.tasks.quotes import add_check_fee

TOWNS = 20
REQUESTS = 50
FIRST_SEED = 2_000
"""The first town's seed. Lower seeds were used to design `ask`, so they would be no fair test."""
FALLBACKS: tuple[Verification, ...] = ("exact", "judged", "votes", "accepted")
Policy = Callable[[AskTown, TownJob, AskRequest], tuple[TaskTerms, int]]
"""Returns a task's terms and budget for a request. Raises Unfit if it finds none."""


@dataclass(frozen=True, slots=True)
class AskResult:
    """The share of requests with the right result, and the mean cost of a request. The errors are
    standard errors, over towns, of the difference from `ask`."""

    policy: str
    right: float
    right_error: float
    cost: float
    cost_error: float


def list_ways(town: AskTown, job: TownJob) -> list[Way]:
    state = town.state
    hints = town.list_hints()
    rows = town.rows.values()
    return [
        Way(
            "main",
            state,
            each,
            hints,
            select_recent(rows, each.id, state.time_ms),
            town.get_supply(each.id),
        )
        for each in job.offered
    ]


def by_rules(
    rules: Sequence[AskRule], town: AskTown, job: TownJob, request: AskRequest
) -> tuple[TaskTerms, int]:
    choice, _ = choose(rules, request, list_ways(town, job))
    return choice.terms, choice.budget


def by_hand(
    mode: Verification, town: AskTown, job: TownJob, request: AskRequest
) -> tuple[TaskTerms, int]:
    offered = {each.verification for each in job.offered}
    mode = next(each for each in (mode, *FALLBACKS) if each in offered)
    votes = PLAIN.make_votes(FORM, len(town.agents)) if mode == "votes" else None
    supply = town.get_supply(job.offered[0].id)
    terms = add_check_fee(town.state, supply, request.input_bytes, PLAIN.make_terms(mode, votes))
    return terms, fit_budget(town.state, terms, request.budget)


def list_policies(rules: Sequence[AskRule]) -> dict[str, Policy]:
    policies: dict[str, Policy] = {"ask": partial(by_rules, rules)}
    for mode in FALLBACKS:
        fixed = [AskRule(m, m, agents=5 if m == "votes" else None) for m in (mode, *FALLBACKS)]
        policies[mode] = partial(by_hand, mode)
        policies[f"{mode}, priced"] = partial(by_rules, fixed)
    seven = [AskRule("seven", "judged", agents=7), *(AskRule(m, m) for m in FALLBACKS)]
    policies["7 judges, priced"] = partial(by_rules, seven)
    return policies


def run(policy: Policy, seed: int, requests: int) -> tuple[float, float]:
    """Run a policy in a new town (market); return its share of right results, and its mean cost."""
    town = AskTown(seed)
    right = 0
    cost = 0
    for _ in range(requests):
        job, request = town.draw_request()
        is_right, paid = _try_twice(policy, town, job, request)
        if paid > request.budget:
            raise RuntimeError(f"{paid} credits were paid for {request}")
        right = right + is_right
        cost = cost + paid
    return right / requests, cost / requests


def _try_twice(
    policy: Policy, town: AskTown, job: TownJob, request: AskRequest
) -> tuple[bool, int]:
    """Run a request, and try once more where `ask` would, so that all policies get a second chance.

    Returns whether the result was right, and the total cost. If the policy finds no terms for the
    request, it counts as wrong.
    """
    is_right = False
    paid = 0
    with suppress(Unfit):
        is_right, paid = town.run(job, request, *policy(town, job, request))
        row = next(reversed(town.rows.values()))
        if deserves_another(row):
            left = replace(
                request,
                budget=request.budget - paid,
                duration_ms=row.deadline_ms - town.state.time_ms,
            )
            is_right, more = town.run(job, left, *policy(town, job, left))
            paid += more
    return is_right, paid


def compare(rules: Sequence[AskRule], seeds: range, requests: int) -> list[AskResult]:
    policies = list_policies(rules).items()
    runs = {name: [run(policy, seed, requests) for seed in seeds] for name, policy in policies}

    def sum_up(name: str, column: int) -> tuple[float, float]:
        own, asked = ([each[column] for each in runs[n]] for n in (name, "ask"))
        error = stdev(a - b for a, b in zip(own, asked, strict=True)) / len(seeds) ** 0.5
        return round(mean(own), 4), round(error, 4)

    return [AskResult(name, *sum_up(name, 0), *sum_up(name, 1)) for name in runs]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--towns", type=int, default=TOWNS)
    parser.add_argument("--requests", type=int, default=REQUESTS, help="requests per town")
    parser.add_argument("--seed", type=int, default=FIRST_SEED, help="seed of the first town")
    parser.add_argument("--rules", type=Path, help="an ask.toml instead of the built-in rules")
    parser.add_argument("--json", action="store_true")
    given = parser.parse_args()
    if given.towns < 2 or given.requests < 1:
        parser.error("give at least 2 towns and 1 request")
    if given.rules and not given.rules.exists():
        parser.error(f"there is no file {given.rules}")
    try:
        rules = load_rules(given.rules) if given.rules else RULES
    except Problem as problem:
        parser.exit(1, problem.render() + "\n")
    results = compare(rules, range(given.seed, given.seed + given.towns), given.requests)
    if given.json:
        print(json.dumps([asdict(result) for result in results], indent=1))
        return
    print(f"{'policy':18}{'right':>8}{'+-':>7}{'credits':>9}{'+-':>6}")
    for each in results:
        right = f"{each.right:8.1%}{each.right_error:7.1%}"
        print(f"{each.policy:18}{right}{each.cost:9.1f}{each.cost_error:6.1f}")


if __name__ == "__main__":
    main()
