"""econode member join, leave, list, remove, replace, keep: who the members of the committee are."""

from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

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
    show,
)
from node.commands.reading import read_peer

if TYPE_CHECKING:
    from node.schemas.service import CommitteeMember

BOND_MAX = (1 << 63) - 1

app = make_app("The members: join, leave, vote.")

MemberArgument = Annotated[
    str, typer.Argument(metavar="PEERID", help="The member.", parser=read_peer)
]


@app.command("list")
def list_members(
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show the members, and the epoch that they belong to.

    \b
    Example:
      econode member list
    """
    with open_client(home, committee) as client:
        now = client.members()
    head = ("member", "bonded", "connected", "address")
    rows = [
        (member.peer_id, member.bonded, "yes" if member.connected else "no", member.address)
        for member in now.members
    ]
    sums = [
        ("epoch", f"{now.epoch}, after position {now.start}"),
        ("committee", f"n = {now.n}, f = {now.f}, q = {now.q}"),
    ]
    sums += [
        (f"about {each.peer_id}", text) for each in now.members for text in _count(each, now.q)
    ]
    show(now, json, lambda: [*render_table(head, rows), "", *render_pairs(sums)])


def _count(member: "CommitteeMember", needed: int) -> list[str]:
    """The votes about a member, in words."""
    wanted = Counter(vote.successor for vote in member.votes)
    return [
        f"{count} of {needed} votes: " + ("remove it" if key is None else f"replace it by {key}")
        for key, count in wanted.items()
    ]


@app.command("join")
def join(
    bond: Annotated[
        int | None,
        typer.Option(
            "--bond",
            min=0,
            max=BOND_MAX,
            metavar="N",
            help="Free credits to bond. [what is missing to the least bond]",
        ),
    ] = None,
    replaces: Annotated[
        str | None,
        typer.Option(
            metavar="PEERID",
            help="Take the place and the credits of this member, whose key is lost.",
            parser=read_peer,
        ),
    ] = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Make this node a member.

    It must have credits and run, from then on without a break: a committee of n members survives
    the absence of f = (n - 1) // 3. Returns when the change is ordered.

    \b
    Example:
      econode member join --bond 10000
    """
    with open_client(home, committee) as client:
        done = client.join_committee(bond, replaces)
    pairs: list[tuple[str, object]] = [("joined after position", done.position)]
    pairs += [("bonded", done.fact["bond"])] if replaces is None else [("in place of", replaces)]
    show(done, json, lambda: render_pairs(pairs))
    hint("see `econode member list`; `econode status` shows the role", json)


@app.command("leave")
def leave(
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """End this node's membership.

    It continues as an observer; its bond stays bonded. Members of a committee of four cannot leave.
    Returns when the change is ordered.

    \b
    Example:
      econode member leave
    """
    with open_client(home, committee) as client:
        done = client.leave_committee()
    show(done, json, lambda: render_pairs([("left after position", done.position)]))


@app.command("remove")
def remove(
    member: MemberArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Vote out a member that is gone for good.

    Each other member votes by its own node. With the votes of a quorum it is a member no longer; it
    keeps its credits, and may join again. A committee of four goes on with three, and should have a
    newcomer join: until then it survives no member that lies.

    \b
    Example:
      econode member remove 12D3KooWA…
    """
    _vote(member, None, committee, home, json)


@app.command("replace")
def replace(
    member: MemberArgument,
    successor: Annotated[
        str, typer.Argument(metavar="NEW", help="Its owner's new PeerId.", parser=read_peer)
    ],
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Vote that a new key takes the place of a member whose key is lost or stolen.

    Make sure by another way that the same owner has both. Once a quorum has voted, the new node
    runs `econode member join --replaces PEERID`, and gets the credits of the old key as well.

    \b
    Example:
      econode member replace 12D3KooWA… 12D3KooWB…
    """
    _vote(member, successor, committee, home, json)


@app.command("keep")
def keep(
    member: MemberArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Take this node's vote about a member back.

    \b
    Example:
      econode member keep 12D3KooWA…
    """
    _vote(member, member, committee, home, json)


def _vote(
    member: str, successor: str | None, committee: str, home: Path | None, json: bool
) -> None:
    with open_client(home, committee) as client:
        done = client.vote_member(member, successor)
    show(done, json, lambda: render_pairs([("voted at position", done.position)]))
    hint("see `econode member list`", json)
