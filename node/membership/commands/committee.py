"""The commands of `econode committee`, which form and inspect committees.

A committee is a group of nodes that keeps one ledger. A network starts with one, and can form more.
"""

from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    make_app,
    open_client,
    parse_duration,
    render_pairs,
    render_table,
    shorten,
    show,
)
from node.commands.reading import read_id, read_peer

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.schemas.committees import Committee

BOND_DEFAULT = 1_000
FREE_DEFAULT = 1_000
CREDITS_MAX = (1 << 63) - 1

app = make_app("""Form and inspect committees.

A committee is a group of nodes that agree on one ledger of payments, tasks and auctions. A
network starts with one, and can form more.
""")

NameArgument = Annotated[
    str, typer.Argument(metavar="NAME", help="A committee's name or id.", parser=read_id)
]


@app.command("form")
def form(
    name: Annotated[str, typer.Argument(help="The committee's name: a-z 0-9 _ -.")],
    members: Annotated[
        list[str],
        typer.Option(
            "--member",
            metavar="PEERID",
            help="A member; repeat for at least four.",
            parser=read_peer,
        ),
    ],
    bond: Annotated[
        int,
        typer.Option(
            min=0, max=CREDITS_MAX, help="Each member's bond in the new committee, in credits."
        ),
    ] = BOND_DEFAULT,
    free: Annotated[
        int,
        typer.Option(
            min=0, max=CREDITS_MAX, help="Each member's free credits in the new committee."
        ),
    ] = FREE_DEFAULT,
    duration: Annotated[
        str, typer.Option(metavar="TIME", help="Time for the members to consent: 60s, 5m, 1h.")
    ] = "1h",
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Propose a new committee: a group of nodes that keeps its own ledger and runs its own tasks.

    The proposal is made in an existing committee, selected by --committee. The new committee starts
    once all its members have consented, including this node if it is one. Each member's security
    deposit (bond) and starting balance come from its account in the existing committee.

    \b
    Example:
      econode committee form work --member 12D3KooWA… --member 12D3KooWB… \\
        --member 12D3KooWC… --member 12D3KooWD…
    """
    duration_ms = parse_duration(duration)
    with open_client(home, committee) as client:
        result = client.form_committee(name, members, bond, free, duration_ms)
    pairs = [("proposed", name), ("id", result.fact["committee"]), ("position", result.position)]
    show(result, json, lambda: render_pairs(pairs))


@app.command("consent")
def consent(
    name: NameArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Consent to join a proposed committee (a group of nodes that keeps its own ledger).

    The proposal sets a security deposit (bond) and a starting balance for each member. Both move
    from this node's account to the new committee, so check the terms first: committee show NAME.

    \b
    Example:
      econode committee consent work
    """
    with open_client(home, committee) as client:
        proposal = _find(client, name, committee)
        result = client.consent_committee(proposal.id)
    state = "formed" if result.fact["kind"] == "committee_formed" else "waits for others"
    pairs = [("committee", proposal.name), ("state", state), ("position", result.position)]
    show(result, json, lambda: render_pairs(pairs))


@app.command("list")
def list_committees(home: HomeOption = None, json: JsonOption = False) -> None:
    """List the committees (groups of nodes with their own ledger) that this node knows of.

    It shows each one's workers, the tasks that wait in it, and this node's credits there.

    \b
    Example:
      econode committee list
    """
    with open_client(home) as client:
        listing = client.committees()
    head = ("name", "state", "members", "workers", "waiting", "this node", "credits", "id")
    rows = [
        (
            item.name,
            _describe_state(item),
            len(item.members),
            item.workers,
            item.waiting,
            item.role,
            item.own_credits,
            shorten(item.id),
        )
        for item in listing.committees
    ]
    show(listing, json, lambda: render_table(head, rows))


@app.command("show")
def show_committee(name: NameArgument, home: HomeOption = None, json: JsonOption = False) -> None:
    """Show a committee's members and settings, and who has agreed to join it.

    \b
    Example:
      econode committee show work
    """
    with open_client(home) as client:
        committee = _find(client, name)
    pairs = [
        ("name", committee.name),
        ("id", committee.id),
        ("state", _describe_state(committee)),
        ("parent", committee.parent or "the genesis"),
        ("this node", committee.role),
        ("bond", "see the genesis" if committee.bond is None else committee.bond),
        ("free", "see the genesis" if committee.free is None else committee.free),
    ]
    if committee.deadline_ms is not None:
        pairs.append(("deadline", f"{committee.deadline_ms} ms"))
    pairs += [("member", _describe_member(committee, peer)) for peer in committee.members]
    show(committee, json, lambda: render_pairs(pairs))


@app.command("reopen")
def reopen(
    name: NameArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Vote to resume stopped transfers of credits between two committees.

    A committee is a group of nodes with its own ledger. To accept credits from another committee,
    it keeps a list of that committee's members, whose signatures it checks (a bridge). If the list
    is not renewed for too long, it is no longer trusted, and transfers stop.

    This command votes for the current list, taken from this node's copy of the other committee's
    log. Once a quorum has voted for the same list, transfers resume and pending ones arrive.

    After a long absence, first confirm the members independently (econode member list on a machine
    you trust).

    \b
    Example:
      econode committee reopen work
    """
    from node.ledger.crossings import routes as crossing_routes
    from node.ledger.crossings.schemas import ReopenRequest

    with open_client(home, committee) as client:
        result = client.call(crossing_routes.REOPEN, ReopenRequest(neighbour=name))
    pairs = [
        (
            f"{bridge.committee} takes from {bridge.neighbour}",
            "again"
            if bridge.open
            else f"once {bridge.needed} members have attested; {bridge.words} have",
        )
        for bridge in result.borders
    ]
    show(result, json, lambda: render_pairs(pairs))


def _find(client: NodeClient, name: str, parent: str | None = None) -> Committee:
    """Find the committee with this name or id; with `parent`, the proposal made there."""
    from node.problem import not_found

    for item in client.committees().committees:
        if parent is None:
            names = [item.name, item.id]
        elif item.state == "proposed" and item.parent == parent:
            names = [item.name, item.name.rpartition("/")[2], item.id]
        else:
            continue
        if name in names:
            return item
    kind = "committee" if parent is None else "proposed committee"
    raise not_found(kind, name, "`econode committee list` shows all committees")


def _describe_state(committee: Committee) -> str:
    if committee.state == "standing":
        return "standing"
    return f"proposed ({len(committee.consented)} of {len(committee.members)} consented)"


def _describe_member(committee: Committee, peer: str) -> str:
    if committee.state == "standing":
        return peer
    return f"{peer}  {'consented' if peer in committee.consented else 'not yet'}"
