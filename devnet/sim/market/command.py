"""The command `econode sim market`, which tests whether cheating pays in a simulated market."""

from typing import TYPE_CHECKING, Annotated

import msgspec
import typer

from devnet.sim.progress import open_progress
from node.commands.common import JsonOption, render_pairs, render_table, show

if TYPE_CHECKING:
    from devnet.sim.defects.search import DefectReport
    from devnet.sim.market.report import MarketReport, SeedVerdict

SEEDS_DEFECTS = 1_000
_PacksOption = Annotated[
    bool,
    typer.Option(
        "--packs", help="Run markets of packs with spot checks instead, each with every attack."
    ),
]
_PollsOption = Annotated[
    bool, typer.Option("--polls", help="Run one poll of 10,000 voters for each cheat instead.")
]
_TimesOption = Annotated[
    bool, typer.Option("--times", help="Run a market for each cheat on run times instead.")
]
_RatingsOption = Annotated[
    bool, typer.Option("--ratings", help="Run each cheat on the ratings of direct work instead.")
]


def market(
    seeds: Annotated[int, typer.Option(min=1, max=10_000_000, help="How many.")] = 100,
    start: Annotated[int, typer.Option(min=0, help="The first seed.")] = 0,
    jobs: Annotated[int, typer.Option(min=1, max=64, help="Processes.")] = 1,
    replay: Annotated[
        int | None,
        typer.Option(
            min=0, metavar="SEED", help="Run this seed and print everything that happens in it."
        ),
    ] = None,
    defects: Annotated[
        bool,
        typer.Option(
            "--defects",
            help="Inject known defects into the market instead, and search for a seed that detects"
            " each.",
        ),
    ] = False,
    json: JsonOption = False,
    packs: _PacksOption = False,
    polls: _PollsOption = False,
    times: _TimesOption = False,
    ratings: _RatingsOption = False,
) -> None:
    """Test whether cheating pays in the market, with cheats of every kind and independent judges.

    Each seed is a world in which anybody may cheat, and an attack that runs twice: with honest
    attackers and with attacking ones. Exits with 1 if an invariant is violated, or a defect is not
    found.

    \b
    Example:
      econode sim market --seeds 1000 --jobs 2
      econode sim market --replay 17
      econode sim market --packs --seeds 1000 --jobs 2
    """
    if polls:
        _run_polls(start, json)
    if times:
        _run_times(start, json)
    if ratings:
        _run_ratings(start, json)
    if packs:
        if defects or replay is not None:
            raise typer.BadParameter(
                "--packs takes neither --defects nor --replay; use --start SEED --seeds 1"
            )
        _run_packs(start, seeds, jobs, json)
    if replay is not None:
        _replay(replay, json)
    if defects:
        _find_defects(seeds, jobs, json)
    from devnet.sim.market.trial import run_market_seeds

    with open_progress("seeds", seeds, json) as advance:
        report = run_market_seeds(start, seeds, jobs, advance)
    show(report, json, lambda: _render(report))
    raise typer.Exit(1 if report.violations else 0)


def _find_defects(seeds: int, jobs: int, json: bool) -> None:
    from devnet.sim.market.defects import DEFECTS, find_market_defects

    with open_progress("defects", len(DEFECTS), json) as advance:
        found = find_market_defects(min(seeds, SEEDS_DEFECTS), jobs, advance)
    show(found, json, lambda: _render_defects(found))
    raise typer.Exit(1 if found.missed else 0)


def _run_polls(seed: int, as_json: bool) -> None:
    from crdt.facts.polls import VOTERS_MAX
    from devnet.sim.market.decisions import CHEATS, run_poll

    found = [run_poll(seed, VOTERS_MAX, cheat) for cheat in CHEATS]
    heads = ("a third of the carriers", "counted", "right", "operations", "cheats' gain")
    show(found, as_json, lambda: render_table(heads, list(map(msgspec.structs.astuple, found))))
    raise typer.Exit(any(not each.is_right or each.cheats_gain > 0 for each in found))


def _run_times(seed: int, as_json: bool) -> None:
    from devnet.sim.market.times import CHEATS, run_cheat

    found = [run_cheat(seed, cheat) for cheat in CHEATS]
    heads = ("cheat", "honest price of the runs", "gain", "violation")
    show(found, as_json, lambda: render_table(heads, list(map(msgspec.structs.astuple, found))))
    raise typer.Exit(any(each.violation for each in found))


def _run_ratings(seed: int, as_json: bool) -> None:
    from devnet.sim.market.ratings import CALLS, CHEATS, GAIN_TOLERATED, run_cheat

    found = [run_cheat(seed, cheat) for cheat in CHEATS]
    heads = ("cheat", f"calls of {CALLS} without it", "gain", "gain, weighting off")
    show(found, as_json, lambda: render_table(heads, list(map(msgspec.structs.astuple, found))))
    raise typer.Exit(any(each.gain > GAIN_TOLERATED for each in found))


def _run_packs(start: int, seeds: int, jobs: int, as_json: bool) -> None:
    from devnet.sim.market.packs.trial import SEEDS_MIN, run_pack_seeds

    with open_progress("seeds", seeds, as_json) as advance:
        report = run_pack_seeds(start, seeds, jobs, advance)
    gaining = ", ".join(report.gaining) or "no attack"
    pairs = [
        ("seeds", f"{seeds} from {start}"),
        ("violations", len(report.violations)),
        ("clear gain on average", gaining if seeds >= SEEDS_MIN else f"needs {SEEDS_MIN} seeds"),
        ("verifiers' runs for an item", f"{report.runs_per_item:.3f}"),
    ]
    heads = ["attack", "gain, mean", "error", "without lost business", "error"]
    rows = [
        (each.name, *map(round, (each.gain, each.gain_error, each.balance, each.balance_error)))
        for each in report.attacks
    ]
    lines = [*render_pairs(pairs), "", *render_table(heads, rows), *report.violations]
    show(report, as_json, lambda: lines)
    raise typer.Exit(1 if report.violations or report.gaining else 0)


def _replay(seed: int, as_json: bool) -> None:
    from devnet.sim.market import story

    lines, verdict = story.tell(seed)
    document = {"verdict": msgspec.to_builtins(verdict), "story": lines}
    show(document, as_json, lambda: [*lines, *_render_seed(verdict)])
    raise typer.Exit(1 if verdict.violations else 0)


def _render_seed(verdict: SeedVerdict) -> list[str]:
    pairs = [
        ("attack", verdict.attack),
        ("gain", f"{verdict.gain} credits by attacking"),
        ("honest", f"{verdict.honest_no_worse} of {verdict.honest_parties} no worse off"),
    ]
    return ["", *render_pairs(pairs), *(f"VIOLATION {text}" for text in verdict.violations)]


def _render(report: MarketReport) -> list[str]:
    lines = render_pairs(
        [
            ("seeds", f"{report.seeds} from {report.first_seed}"),
            ("worlds by version", ", ".join(f"{v}: {n}" for v, n in report.worlds.items())),
            ("violations", report.violations),
            ("clear gain on average", ", ".join(report.gaining) or "no attack"),
            ("fines of sound machines", report.fines_of_sound),
            (
                "attacks that paid",
                (
                    f"{report.attacks_paid} of {report.attacks}, "
                    f"below {report.paid_ppm_max / 10_000:.2f} % (95 %)"
                ),
            ),
            ("draws included", f"{report.attacks_paid_with_draws} of {report.attacks}"),
            ("gambles that paid", f"{len(report.gambles_paid)} of {report.gambles}, on average"),
            (
                "honest, no worse",
                (
                    f"{report.honest_no_worse} of {report.honest_parties}: "
                    f"{report.honest_no_worse_ppm / 10_000:.2f} %, "
                    f"above {report.honest_no_worse_ppm_min / 10_000:.2f} % (95 %)"
                ),
            ),
            (
                "the same without fees",
                (
                    f"{report.honest_no_worse_but_fees}: "
                    f"{report.honest_no_worse_but_fees_ppm / 10_000:.2f} %"
                ),
            ),
            ("tasks", report.tasks),
            ("auctions", report.auctions),
            ("batches", f"{report.batches}, {report.operations} operations"),
            ("view changes", report.view_changes),
        ]
    )
    if keys := report.many_keys:
        told = (
            f"{'VIOLATION: an' if keys.has_paid else 'An'} owner with many keys gets "
            f"{keys.with_many:.2f} invitations an auction with {keys.keys} keys, and "
            f"{keys.with_one:.2f} with one (error {keys.error:.2f})."
        )
        lines += ["", told]
    lines += [
        f"{'VIOLATION: a' if each.has_paid else 'A'} primary that tries {each.tries} {each.lever}s "
        f"for each draw of bidders gains {each.gain:.0f} credits a task (error {each.error:.0f})."
        for each in report.grinding
    ]
    lines += _render_tables(report)
    for failure in report.failures:
        lines += ["", f"seed {failure.seed}: {failure.violations[0]}", f"  {failure.replay}"]
    if not report.violations:
        lines += ["", f"A seed fails with a probability below {report.bound_p_95:.2g} (95 %)."]
    return lines


def _render_tables(report: MarketReport) -> list[str]:
    roles = [(each.role, each.agents, each.no_worse, each.cost, each.gain) for each in report.roles]
    lines = ["", *render_table(["honest", "agents", "no worse", "cost of runs", "gain"], roles)]
    rows = [
        (
            a.name,
            a.counts,
            a.tried,
            a.paid,
            round(a.gain_mean),
            round(a.gain_error),
            a.gain_median,
            a.gain_max,
        )
        for a in report.by_attack
    ]
    heads = ["attack", "counts", "tried", "paid", "gain, mean", "error", "median", "at most"]
    return [*lines, "", *render_table(heads, rows)]


def _render_defects(report: DefectReport) -> list[str]:
    rows = [(found.name, found.first_seed, found.violation) for found in report.defects]
    table = render_table(["defect", "first seed", "breach"], rows)
    return [*table, "", f"{report.found} found, {report.missed} missed"]
