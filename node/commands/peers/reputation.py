"""The commands of `econode reputation`, which show sellers' scores and the ratings behind them."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_client,
    render_pairs,
    render_table,
    shorten,
    show,
)
from node.commands.peers.standings import fetch_standings, render_opinions, render_standings
from node.commands.reading import read_peer_part, resolve_peer
from node.schemas.views import SNAPSHOTS_EXPLAINED_MAX, Explanation, Reputation, Score, ScorePeriod

if TYPE_CHECKING:
    from node.monitoring.partners.schemas import Standing

TOP_MAX = 10_000
PEER_CHARS = 16
PPM = 1_000_000

app = make_app("""Show agents' reputation scores.

An agent is a node that runs tasks for pay. Its score comes from the ratings of its past work.
""")


@app.command("show")
def show_reputation(
    agent: Annotated[
        str | None,
        typer.Argument(
            metavar="[PEERID]",
            help="Show only this agent.",
            show_default=False,
            parser=read_peer_part,
        ),
    ] = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show each account's reputation, bond and record.

    Below are the scores from 0 to 1,000,000: the ledger's for tasks, and those for direct work
    (commands, functions and models), which come from buyers' summaries.

    \b
    Example:
      econode reputation show
    """
    with open_client(home, committee) as client:
        peer = None if agent is None else resolve_peer(client, agent)
        reputation = client.reputation(peer)
        standings = fetch_standings(client, peer) if committee == MAIN and not json else ()
    show(reputation, json, lambda: _render_scores(reputation, standings))


@app.command("top")
def top(
    limit: Annotated[
        int, typer.Option(min=1, max=TOP_MAX, help="Maximum number of agents to show.")
    ] = 10,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show the agents (nodes that run tasks) with the best reputation scores.

    \b
    Example:
      econode reputation top --limit 3
    """
    with open_client(home, committee) as client:
        reputation = client.reputation(limit=limit)
        standings = fetch_standings(client)[:limit] if committee == MAIN and not json else ()
    show(reputation, json, lambda: _render_scores(reputation, standings))


def _render_scores(reputation: Reputation, standings: Sequence[Standing]) -> list[str]:
    summary = [("snapshot", reputation.snapshot), ("root", reputation.root)]
    lines = [*_tabulate("agent", reputation.scores), "", *render_pairs(summary)]
    if reputation.direct:
        lines += ["", *_tabulate("seller of direct work", reputation.direct)]
    if standings:
        title = "The figures behind that (a founder begins with a score for tasks):"
        return [*render_standings("account", standings), "", title, *lines]
    return lines


def _tabulate(title: str, scores: tuple[Score, ...]) -> list[str]:
    rows = [
        (score.peer_id, score.score_ppm, score.good, score.bad, "yes" if score.banned else "no")
        for score in scores
    ]
    return render_table((title, "score ppm", "good", "bad", "banned"), rows)


@app.command("explain")
def explain(
    agent: Annotated[
        str,
        typer.Argument(
            metavar="PEERID", help="The agent whose score to explain.", parser=read_peer_part
        ),
    ],
    snapshots: Annotated[
        int,
        typer.Option(
            min=1, max=SNAPSHOTS_EXPLAINED_MAX, help="How many of the newest snapshots to explain."
        ),
    ] = 10,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show how a reputation score was computed from the ratings of past work.

    It begins with the buyers who have rated the node's commands, functions and models.
    For tasks, G and B are the accumulated weights of the node's good and bad results. Each
    receipt is the rating of one task, recorded in the committee's log at the position shown.

    \b
    Example:
      econode reputation explain 12D3KooW…
    """
    with open_client(home, committee) as client:
        peer = resolve_peer(client, agent)
        explanation = client.explain(peer, snapshots)
        standings = fetch_standings(client, peer) if committee == MAIN else ()
        direct = client.reputation(peer).direct if standings else ()
    document = msgspec.to_builtins(explanation)
    if standings:
        document |= msgspec.to_builtins({"standing": standings[0], "direct": direct})
    show(document, json, lambda: _render_both(explanation, standings, direct))
    if not explanation.whole:
        hint("older receipts are included in the starting weights: see --snapshots", json)


def _render_both(
    explanation: Explanation, standings: Sequence[Standing], direct: Sequence[Score]
) -> list[str]:
    """The scores for direct work and for tasks. Without tasks, there is no second one to derive."""
    if not standings:
        return _render(explanation)
    lines = [*render_opinions(standings[0], next(iter(direct), None)), ""]
    has_weights = any(x.receipts or x.before.good or x.before.bad for x in explanation.periods)
    if has_weights or explanation.banned:
        return [*lines, "tasks:", *_render(explanation)]
    return [*lines, "tasks: none has been rated"]


def _render(explanation: Explanation) -> list[str]:
    pairs = [
        ("agent", explanation.peer_id),
        ("score for tasks, ppm", explanation.score_ppm),
        ("weight of bids, ppm", explanation.weight_ppm),
        ("banned", "yes" if explanation.banned else "no"),
        ("after position", explanation.position),
    ]
    lines = render_pairs(pairs)
    for period in explanation.periods:
        lines += ["", *_render_period(period)]
    return lines


def _render_period(period: ScorePeriod) -> list[str]:
    title = "since then, counts at the next snapshot"
    if period.snapshot is not None:
        title = f"snapshot {period.snapshot} at position {period.position}"
    lines = [f"{title}: from G = {period.before.good}, B = {period.before.bad}"]
    head = ("position", "task", "round", "grade", "rater", "amount", "good", "bad", "counted ppm")
    rows = [
        (
            receipt.position,
            shorten(receipt.task),
            max(receipt.round, 0),
            receipt.grade,
            shorten(receipt.rater, PEER_CHARS),
            receipt.amount,
            receipt.good,
            receipt.bad,
            receipt.counted_ppm,
        )
        for receipt in period.receipts
    ]
    lines += [f"  {line}" for line in render_table(head, rows)] if rows else ["  no receipts"]
    lines += [
        f"  {shorten(rater.peer_id, PEER_CHARS)} gave ratings worth {rater.handed} in total, with"
        f" an allowance of {rater.allowance}: each counts at {rater.share_ppm} ppm"
        for rater in period.raters
    ]
    good = sum(receipt.good * receipt.counted_ppm // PPM for receipt in period.receipts)
    bad = sum(receipt.bad * receipt.counted_ppm // PPM for receipt in period.receipts)
    after = period.after
    return [
        *lines,
        f"  G = {period.before.good}*63//64 + {good} = {after.good}",
        f"  B = {period.before.bad}*255//256 + {bad} = {after.bad}",
        f"  score = 10^6*G // (G + B + 10^6) = {period.score_ppm}",
    ]
