"""econode poll: opens polls, votes in them, and shows their results."""

import re
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import (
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
from node.commands.reading import parse_duration, parse_peer, parse_percent, read_id, read_peer
from node.machine.local_time import tell_clock

if TYPE_CHECKING:
    from node.extras.polls.schemas import Poll

app = make_app("""Decide a question together.

Ballots are signed, public and final. Anybody can verify a result offline.
""")
_Id = Annotated[
    str, typer.Argument(metavar="ID", parser=read_id, help="The first digits of the poll's id.")
]
_FILE_BYTES = 4 << 20


@app.command("open")
def _open(
    question: Annotated[str, typer.Argument(metavar="QUESTION", help="Up to 512 characters.")],
    options: Annotated[str, typer.Option(metavar="A,B", help="2 to 16 answers.")] = "yes,no",
    voter: Annotated[
        list[str] | None,
        typer.Option(
            metavar="PEERID",
            parser=read_peer,
            help="A voter; repeatable. [all bonded accounts, by bond]",
        ),
    ] = None,
    voters: Annotated[
        Path | None, typer.Option(metavar="FILE", help="A file of the voters' PeerIds.")
    ] = None,
    threshold: Annotated[
        str, typer.Option(metavar="SHARE", help="What the winner needs of the votes.")
    ] = "50%",
    turnout: Annotated[
        str, typer.Option(metavar="SHARE", help="How much of all weight must vote.")
    ] = "0%",
    time: Annotated[str, typer.Option("--for", metavar="TIME", help="From 10s to 30d.")] = "1d",
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Open a poll. It ends early once all have voted.

    \b
    Example:
      econode poll open "Raise the fee?" --options yes,no --threshold 70% --for 1d
    """
    from node.extras.polls import routes, schemas

    answers = tuple(filter(None, map(str.strip, options.split(","))))
    limits = parse_percent(threshold), parse_percent(turnout), parse_duration(time, least_ms=10_000)
    named = [
        *(parse_peer(text, "--voter") for text in ",".join(voter or ()).split(",") if text),
        *(_read_voters(voters) if voters else ()),
    ]
    with open_client(home) as client:
        wanted = schemas.PollOrder(question, answers, tuple(dict.fromkeys(named)) or None, *limits)
        poll = client.call(routes.OPEN, wanted)
    show(poll, json, lambda: _render(poll))
    hint(f"voters now run: econode poll vote {shorten(poll.id)} OPTION", json)


def _read_voters(path: Path) -> list[str]:
    """Read PeerIds from a file, separated by spaces, commas or lines; # starts a comment."""
    from node.text.files import read_text

    found: list[str] = []
    for number, line in enumerate(read_text(path, _FILE_BYTES).splitlines(), 1):
        try:
            found += map(read_peer, re.findall(r'[^\s,;"]+', line.partition("#")[0]))
        except (ValueError, typer.BadParameter) as error:
            raise typer.BadParameter(f"line {number}: {error}", param_hint="--voters") from None
    if not found:
        raise typer.BadParameter("the file names no voter", param_hint="--voters")
    return found


@app.command("vote")
def _vote(
    id_: _Id,
    option: Annotated[str, typer.Argument(metavar="OPTION", help="One of the poll's options.")],
    now: Annotated[bool, typer.Option("--now", help="Wait for no representative.")] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Cast your ballot, at no cost.

    \b
    Example:
      econode poll vote 3f9a yes
    """
    from node.extras.polls import routes, schemas

    with open_client(home) as client:
        poll = client.call(routes.VOTE, schemas.BallotOrder(option, now), poll=id_)
    show(poll, json, lambda: _render(poll))


@app.command("withdraw")
def _withdraw(id_: _Id, home: HomeOption = None, json: JsonOption = False) -> None:
    """Take back your poll before its first ballot.

    Its deposit comes back, but not its fees.

    \b
    Example:
      econode poll withdraw 3f9a
    """
    from node.extras.polls import routes

    with open_client(home) as client:
        poll = client.call(routes.WITHDRAW, poll=id_)
    show(poll, json, lambda: _render(poll))


@app.command("delegate")
def _delegate(
    peer: Annotated[
        str | None, typer.Argument(metavar="[PEERID]", parser=read_peer, help="Your delegate.")
    ] = None,
    undo: Annotated[bool, typer.Option("--undo", help="Have no delegate.")] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Follow another's ballot wherever you cast none.

    \b
    Example:
      econode poll delegate 12D3KooW...
    """
    from node.extras.polls import routes, schemas

    if bool(peer) == undo:
        raise typer.BadParameter("give either a PeerId or --undo")
    with open_client(home) as client:
        done = client.call(routes.DELEGATE, schemas.DelegateOrder(peer))
    show(done, json, lambda: render_pairs([("delegate", peer), ("log position", done.position)]))


@app.command("show")
def _show(id_: _Id, home: HomeOption = None, json: JsonOption = False) -> None:
    """Show a poll's tally, and whether your ballot counted.

    \b
    Example:
      econode poll show 3f9a
    """
    from node.extras.polls import routes

    with open_client(home) as client:
        poll = client.call(routes.SHOW, poll=id_)
    show(poll, json, lambda: _render(poll))
    if poll.state == "ended":
        hint(f"to keep a proof: econode proof get poll {shorten(poll.id)}", json)


@app.command("list")
def _list(home: HomeOption = None, json: JsonOption = False) -> None:
    """List open polls, and the last results.

    \b
    Example:
      econode poll list
    """
    from node.extras.polls import routes

    with open_client(home) as client:
        found = client.call(routes.LIST)
    rows = [(shorten(x.id), _tell_state(x), _tell_ballot(x), x.question) for x in found.polls]
    show(found, json, lambda: render_table(("poll", "state", "your ballot", "question"), rows))
    if found.delegate:
        hint(f"your delegate: {found.delegate}", json)


def _render(poll: Poll) -> list[str]:
    voted = sum(poll.tally)
    threshold = poll.threshold_ppm / 10_000
    turnout = poll.turnout_ppm / 10_000
    needs = f"{threshold:g}% of the votes, a turnout of {turnout:g}%"
    voters = f"{poll.voters} by {poll.by}: {poll.ballots} voted, {poll.delegated} through delegates"
    pairs = [("poll", poll.id), ("opened by", poll.opener), ("question", poll.question)]
    pairs += [("state", _tell_state(poll)), ("needs", needs), ("voters", voters)]
    pairs += [
        ("turnout", f"{voted / max(1, poll.weight):.1%}"),
        ("your ballot", _tell_ballot(poll)),
    ]
    rows = [
        (x, n, f"{n / max(1, voted):.1%}") for x, n in zip(poll.options, poll.tally, strict=True)
    ]
    return [*render_pairs(pairs), "", *render_table(("option", "weight", "share"), rows)]


def _tell_state(poll: Poll) -> str:
    if poll.state != "ended":
        if poll.state == "open" and poll.ends_ms is not None:
            return f"open until {tell_clock(poll.ends_ms)}"
        return "naming voters"
    if poll.withdrawn:
        return "withdrawn by its opener"
    if poll.winner is not None:
        return f"decided: {poll.winner}"
    if not poll.ballots or sum(poll.tally) * 1_000_000 < poll.weight * poll.turnout_ppm:
        return "undecided: too few voted"
    if poll.tally.count(max(poll.tally)) > 1:
        return "undecided: a tie"
    return "undecided: below the threshold"


def _tell_ballot(poll: Poll) -> str:
    if (ballot := poll.ballot) is None:
        if poll.own_weight == 0:
            return "you are not a voter"
        return "none of your own"
    if ballot.counted:
        return f"{ballot.option}, counted" + f" at position {ballot.position}" * bool(
            ballot.position
        )
    return f"{ballot.option}, " + (
        "not counted" if poll.state == "ended" else "waits to be carried"
    )


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="poll")
