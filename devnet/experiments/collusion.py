"""Measures how much reputation an attacker's sellers (sybils) gain, and what that costs.

Run it with `python -m devnet.experiments.collusion`. Every scenario of `attacks.py` runs with every
seed under the ledger's real rules. Each scheme (a way to compute reputation, `schemes.py`) scores
the same history. An attack's gain is the difference from its control: the run with the same seed
and no attack. docs/development/collusion.md has the results.
"""

import argparse
import json
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from statistics import fmean, median

import msgspec

from devnet.experiments.attacks import (
    HONEST,
    SLOTS,
    AttackedTown,
    AttackScenario,
    get_control,
    list_scenarios,
)
from devnet.experiments.collusion_results import (
    STRIDE,
    AttackResult,
    CollusionRun,
    SeedSpread,
    spread,
)
from devnet.experiments.population import count_spent
from devnet.experiments.schemes import SCHEMES, RatingHistory, Scores, count_wins

EPOCHS = 12
SEEDS = 30


def run_scenario(
    scenario: AttackScenario, seed: int, epochs: int = EPOCHS, honest: int = HONEST
) -> CollusionRun:
    """Play one scenario in a new network, and record the scores under every scheme."""
    town = AttackedTown(scenario, seed, honest=honest)
    history = RatingHistory()
    history.add(town.population.facts, ())
    sybils: dict[str, list[float]] = {scheme: [] for scheme in SCHEMES}
    others: dict[str, list[float]] = {scheme: [] for scheme in SCHEMES}
    won = dict.fromkeys(SCHEMES, 0)
    sold = dict.fromkeys(SCHEMES, 0)
    spent = 0
    scores: Mapping[str, Scores] = {scheme: {} for scheme in SCHEMES}
    for epoch in range(epochs):
        worked = town.work()
        if 2 * epoch >= epochs:
            for scheme in SCHEMES:
                counts = count_wins(worked.auctions, scores[scheme], town.attackers)
                won[scheme] += counts[0]
                sold[scheme] += counts[1]
        attacked = town.attack()
        spent += count_spent(attacked.facts, town.attackers)
        for phase in (worked, attacked):
            history.add(phase.facts, phase.ratings)
        history.add(town.end_epoch(worked), ())
        if epoch % STRIDE == STRIDE - 1:
            scores = history.compute_scores(town)
            for scheme in SCHEMES:
                sybils[scheme].append(fmean(scores[scheme].get(key, 0) for key in town.slots))
                others[scheme].append(fmean(scores[scheme].get(key, 0) for key in town.honest))
    return CollusionRun(
        scenario=scenario.name,
        seed=seed,
        bonded=town.bonded,
        spent=spent,
        snapshots=town.reputation.number,
        sybils=sybils,
        honest=others,
        wins={scheme: won[scheme] / max(1, sold[scheme]) for scheme in SCHEMES},
    )


def summarize(runs: Sequence[CollusionRun]) -> list[AttackResult]:
    """Compare the runs with their controls; return one result for each scenario and scheme."""
    found = {(run.scenario, run.seed): run for run in runs}
    results = []
    for scenario in list_scenarios():
        mine = [run for run in runs if run.scenario == scenario.name]
        pairs = [(run, found[get_control(scenario), run.seed]) for run in mine]
        if pairs:
            results += [_compare(scenario, scheme, pairs) for scheme in SCHEMES]
    return results


def _compare(
    scenario: AttackScenario, scheme: str, pairs: Sequence[tuple[CollusionRun, CollusionRun]]
) -> AttackResult:
    def over(measure: Callable[[CollusionRun, CollusionRun], float]) -> SeedSpread:
        return spread([measure(run, control) for run, control in pairs])

    def gain(run: CollusionRun, control: CollusionRun) -> float:
        return run.sybils[scheme][-1] - control.sybils[scheme][-1]

    is_paid = all(run.spent > 0 for run, _ in pairs)
    return AttackResult(
        scenario=scenario.name,
        scheme=scheme,
        bonded=round(median(run.bonded for run, _ in pairs)),
        rater_bond=scenario.rater_bond,
        spent=over(lambda run, _: run.spent),
        snapshots=over(lambda run, _: run.snapshots),
        sybils=over(lambda run, _: run.sybils[scheme][-1]),
        gained=over(gain),
        gained_per_bonded=over(lambda run, c: SLOTS * gain(run, c) / run.bonded),
        gained_per_spent=(
            over(lambda run, c: SLOTS * gain(run, c) / run.spent) if is_paid else None
        ),
        honest=over(lambda run, _: run.honest[scheme][-1]),
        honest_lost=over(lambda run, c: c.honest[scheme][-1] - run.honest[scheme][-1]),
        wins=over(lambda run, _: run.wins[scheme]),
        wins_gained=over(lambda run, c: run.wins[scheme] - c.wins[scheme]),
    )


def main(arguments: Sequence[str] | None = None) -> None:
    """Run the experiment, print a table or JSON, and draw the figure if asked to."""
    parser = argparse.ArgumentParser(
        prog="python -m devnet.experiments.collusion",
        description="What sybils gain in reputation by rating each other, and what it costs them.",
    )
    parser.add_argument("--seeds", type=int, default=SEEDS, help="runs of each scenario [30]")
    parser.add_argument("--epochs", type=int, default=EPOCHS, help="epochs of each run [12]")
    parser.add_argument("--first-seed", type=int, default=1, help="the first seed [1]")
    parser.add_argument(
        "--scenario", action="append", help="run only this one and its control; repeatable"
    )
    parser.add_argument("--json", action="store_true", help="print runs and results as JSON")
    parser.add_argument(
        "--load",
        type=Path,
        nargs="+",
        help="read runs from earlier --json files instead of new ones",
    )
    parser.add_argument("--plot", type=Path, help="draw this SVG (needs `make setup-dev`)")
    given = parser.parse_args(arguments)
    if given.seeds < 1 or given.epochs < STRIDE:
        parser.error(f"at least 1 seed and {STRIDE} epochs")
    if given.load:
        loaded = [run for path in given.load for run in _load(path)]
        runs = list({(run.scenario, run.seed): run for run in loaded}.values())
    else:
        seeds = range(given.first_seed, given.first_seed + given.seeds)
        runs = _run_all(_choose(given.scenario, parser), seeds, given.epochs)
    results = summarize(runs)
    if given.plot:
        from devnet.experiments.plot import draw_results

        draw_results(runs, results, given.plot)
    if given.json:
        text = msgspec.json.encode({"runs": runs, "results": results})
        print(msgspec.json.format(text, indent=1).decode())
    else:
        print("\n".join(render(results)))


def _choose(
    names: Sequence[str] | None, parser: argparse.ArgumentParser
) -> tuple[AttackScenario, ...]:
    scenarios = list_scenarios()
    if names is None:
        return scenarios
    known = {scenario.name: scenario for scenario in scenarios}
    if unknown := sorted(set(names) - known.keys()):
        parser.error(f"no scenario {unknown[0]!r}; there are {', '.join(known)}")
    wanted = {*names, *(get_control(known[name]) for name in names)}
    return tuple(scenario for scenario in scenarios if scenario.name in wanted)


def _load(path: Path) -> list[CollusionRun]:
    return msgspec.convert(json.loads(path.read_text(encoding="utf-8"))["runs"], list[CollusionRun])


def _run_all(scenarios: Sequence[AttackScenario], seeds: range, epochs: int) -> list[CollusionRun]:
    runs = []
    for seed in seeds:
        print(f"... seed {seed} of {seeds[0]} to {seeds[-1]}", file=sys.stderr)
        runs += [run_scenario(scenario, seed, epochs) for scenario in scenarios]
    return runs


def render(results: Sequence[AttackResult]) -> list[str]:
    """Format a table with a row for each scenario and scheme. It shows medians over the seeds, and
    for the gain also the 5th and 95th percentiles.
    """
    titles = f"{'scenario':17}{'scheme':11}{'bonded':>8}{'spent':>7}{'snaps':>6}{'agents':>8}"
    titles += f"{'gained (5 % to 95 %)':>28}{'per bonded':>11}{'honest lost':>12}"
    lines = [titles + f"{'wins':>7}{'won more':>9}"]
    for each in results:
        gained = f"{_points(each.gained.median)} ({_points(each.gained.low)} to "
        gained += f"{_points(each.gained.high)})"
        lines.append(
            f"{each.scenario:17}{each.scheme:11}{each.bonded:8}{each.spent.median:7.0f}"
            f"{each.snapshots.median:6.0f}{_points(each.sybils.median):>8}{gained:>28}"
            f"{each.gained_per_bonded.median:11.1f}{_points(each.honest_lost.median):>12}"
            f"{each.wins.median:7.1%}{each.wins_gained.median:9.1%}"
        )
    return lines


def _points(ppm: float) -> str:
    return f"{ppm / 1e6:.3f}"


if __name__ == "__main__":
    main()
