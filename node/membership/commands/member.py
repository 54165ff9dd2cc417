"""The commands of `econode member`, which list, admit, remove and replace a committee's members.

A seat is a membership of the committee. An applicant has asked for a seat. A candidate has been
admitted, but still waits for its seat.
"""

from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.asking import YesOption, confirm, is_attended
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
from node.commands.reading import read_peer, read_peer_part
from node.machine.local_time import tell_clock

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.schemas.members import Applicant, CommitteeMember, Members
    from node.schemas.operations import Executed

BOND_MAX = (1 << 63) - 1
_APPLICANT_LABELS = {"waiting": "asks for a seat", "admitted": "admitted", "refused": "refused"}
_RISKS_BY_SIZE = {
    2: "a committee of two stops whenever either member is off, and for good if one never returns:"
    " neither can remove the other.",
    3: "in a committee of three, any two members can order without the third, and vote it out."
    " It stops whenever two are off.",
}

app = make_app("""Join, leave and vote on the committee.

The committee is the group of nodes that keeps the ledger. Its members can vote to remove or
replace one of them.
""")

MemberArgument = Annotated[
    str, typer.Argument(metavar="PEERID", help="The member.", parser=read_peer)
]


@app.command("list")
def list_members(
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """List the current members of the committee, the group of nodes that keeps the ledger.

    Applicants and candidates follow, each with what it waits for.

    \b
    Example:
      econode member list
    """
    with open_client(home, committee) as client:
        membership = client.members()
    head = ("member", "bonded", "connected", "address")
    rows = [
        (member.peer_id, member.bonded, "yes" if member.connected else "no", member.address)
        for member in membership.members
    ]
    summary = [
        ("epoch", f"{membership.epoch}, after position {membership.start}"),
        ("committee", f"n = {membership.n}, f = {membership.f}, q = {membership.q}"),
    ]
    summary += [
        (f"about {member.peer_id}", text)
        for member in membership.members
        for text in _describe_votes(member, membership.q)
    ]
    if membership.gatekeeper:
        summary.append(("admits members", membership.gatekeeper))
    summary += [_describe_applicant(applicant, membership) for applicant in membership.applicants]
    summary += [
        (
            "being replaced",
            f"{change.peer_id} by {change.successor}, at {tell_clock(change.due_ms)}",
        )
        for change in membership.replacements
    ]
    show(membership, json, lambda: [*render_table(head, rows), "", *render_pairs(summary)])


def _describe_applicant(applicant: Applicant, membership: Members) -> tuple[str, str]:
    is_candidate = membership.seats_by_consent and applicant.state == "admitted"
    wait = f" waits for {applicant.waits_for}" if applicant.waits_for else ""
    label = "candidate" if is_candidate else _APPLICANT_LABELS[applicant.state]
    return label, applicant.peer_id + wait


def describe_seat(client: NodeClient, result: Executed) -> str:
    """Say whether this node is a member now, or a candidate and what it still waits for."""
    if result.fact["kind"] == "member_joined":
        return f"a member after position {result.position}"
    membership = client.members()
    for applicant in membership.applicants:
        if applicant.peer_id == client.info.peer_id:
            return f"a candidate, which gets its seat by itself; it waits for {applicant.waits_for}"
    return f"a member after position {membership.start}"


def _describe_votes(member: CommitteeMember, needed: int) -> list[str]:
    votes_by_successor = Counter(vote.successor for vote in member.votes)
    return [
        f"{count} of {needed} votes: " + ("remove it" if key is None else f"replace it by {key}")
        for key, count in votes_by_successor.items()
    ]


def confirm_growth(membership: Members, applicant: str | None, is_confirmed: bool) -> None:
    """Warn and ask for confirmation if one more member makes a fragile committee of two or three.

    Admitted applicants count as members. Raises Problem if the answer is no.
    """
    admitted = {other.peer_id for other in membership.applicants if other.state == "admitted"}
    members = {member.peer_id for member in membership.members}
    # Where seats need consent, candidates wait until there can be four members.
    if applicant in members or membership.seats_by_consent:
        return
    final_size = membership.n + len(admitted - {applicant}) + 1
    risky_sizes = [size for size in _RISKS_BY_SIZE if membership.n < size <= final_size]
    if risky_sizes:
        risk = " Then, ".join(_RISKS_BY_SIZE[size] for size in risky_sizes)
        advice = "Buying and selling need no seat. The first safe size is four members."
        confirm(f"{risk} {advice}", "Go on?", is_confirmed=is_confirmed)


@app.command("admit")
def admit(
    applicant: Annotated[
        str, typer.Argument(metavar="PEERID", help="The applicant.", parser=read_peer)
    ],
    refuse: Annotated[
        bool, typer.Option("--refuse", help="Refuse the request, or take an admission back.")
    ] = False,
    yes: YesOption = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Consent to a seat for an account.

    In a network made by `econode up`, a seat needs the consent of a quorum of the members. In other
    networks with one founder, and under rules before version 7, the founder decides until there are
    four members. The applicant runs `econode member join`, before or after this command. `econode
    member list` shows who has asked.

    \b
    Example:
      econode member admit 12D3KooWA…
    """
    from node.membership.seats import routes
    from node.membership.seats.schemas import Admission

    with open_client(home) as client:
        membership = client.members()
        if not refuse and membership.gatekeeper == client.info.peer_id:
            confirm_growth(membership, applicant, yes)
        result = client.call(routes.ADMIT, Admission(applicant, admitted=not refuse))
    show(result, json, lambda: render_pairs([("refused" if refuse else "admitted", applicant)]))
    if membership.seats_by_consent:
        hint(f"a seat needs {membership.q} of the members; see `econode member list`", json)
    elif membership.gatekeeper is None:
        hint("seats in this committee are open to every account with the bond", json)
    elif not refuse:
        hint(
            "if it has asked, it is seated now; else have its owner run `econode member join`",
            json,
        )


@app.command("join")
def join(
    bond: Annotated[
        int | None,
        typer.Option(
            "--bond",
            min=0,
            max=BOND_MAX,
            metavar="N",
            help="Free credits to bond. [enough to reach the minimum bond]",
        ),
    ] = None,
    replaces: Annotated[
        str | None,
        typer.Option(
            metavar="PEERID",
            help="Take over the seat and credits of this member, whose key is lost. From version 7"
            " of the rules on that waits a week, in which the old key can veto it.",
            parser=read_peer,
        ),
    ] = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
    yes: YesOption = False,
) -> None:
    """Make this node a voting member of the committee, the group of nodes that keeps the ledger.

    The node needs credits and must then stay online: a committee of n members tolerates only f = (n
    - 1) // 3 absent ones. Returns once the change is committed.

    Where seats need consent, an admitted node waits as a candidate until the committee can have
    four members. If it has yet to be admitted, the command fails, but the request stands.

    \b
    Example:
      econode member join --bond 10000
    """
    with open_client(home, committee) as client:
        if replaces is None and is_attended():
            confirm_growth(client.members(), client.info.peer_id, yes)
        result = client.join_committee(bond, replaces)
        pairs: list[tuple[str, object]] = [("joined after position", result.position)]
        if result.fact["kind"] == "seat_requested":
            pairs = [("this node is", describe_seat(client, result))]
        elif result.fact["kind"] == "succession_began":
            pairs = [("takes effect", f"at {tell_clock(result.fact['due_ms'])}, unless vetoed")]
        (account,) = client.stake(client.info.peer_id).accounts
    if replaces is None:  # the fact has only what this command added to an earlier bond
        pairs.append(("bonded", account.bonded))
    else:
        pairs.append(("in place of", replaces))
    show(result, json, lambda: render_pairs(pairs))
    hint("see `econode member list`; `econode status --all` shows the role", json)


@app.command("leave")
def leave(
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
    yes: YesOption = False,
    to: Annotated[
        str | None,
        typer.Option(
            metavar="PEERID",
            help="As the only member, hand the ledger to this machine of `econode peers --mine`.",
            parser=read_peer_part,
        ),
    ] = None,
) -> None:
    """End this node's membership of the committee.

    The node keeps following the ledger, but no longer votes. Its security deposit (bond) stays
    locked. A candidate that is ready takes the seat; the last member can leave only then. Under
    rules before version 7, members of a committee of four cannot leave. Returns when the change is
    committed. A node that still waits for a seat withdraws its request.

    \b
    Example:
      econode member leave
    """
    from node.commands.peers.machines import hand_over
    from node.problem import Problem
    from node.routes import core as core_routes

    with open_client(home, committee) as client:
        if to is not None:
            hand_over(client, to, yes, json)
            return
        _confirm_shrinking(client.members(), client.info.peer_id, yes)
        try:
            result = client.call(core_routes.LEAVE)
        except Problem as problem:
            if problem.type != "request-withdrawn":
                raise
            lines = [problem.detail]
            show({"withdrawn": True}, json, lambda: lines)
            return
    show(result, json, lambda: render_pairs([("left after position", result.position)]))


def _confirm_shrinking(membership: Members, me: str, is_confirmed: bool) -> None:
    """Warn and ask for confirmation if leaving makes the committee too small.

    Raises Problem on no.
    """
    has_candidate = membership.seats_by_consent and any(
        applicant.state == "admitted" for applicant in membership.applicants
    )
    if me not in [member.peer_id for member in membership.members]:
        return
    if membership.n == 1 and has_candidate:
        risk = "the first candidate that is ready would keep the ledger alone, your credits too."
        confirm(risk, "Leave?", is_confirmed=is_confirmed)
    elif membership.n - 1 in _RISKS_BY_SIZE and membership.seats_by_consent and not has_candidate:
        confirm(
            f"no candidate waits, and {_RISKS_BY_SIZE[membership.n - 1]}",
            "Leave?",
            is_confirmed=is_confirmed,
        )


@app.command("remove")
def remove(
    member: MemberArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Vote to remove a member that is permanently gone.

    Each member votes from its own node. Once a quorum has voted, the member is removed; it keeps
    its credits and may join again. A committee of four continues with three members, and tolerates
    no dishonest member until a new one joins.

    \b
    Example:
      econode member remove 12D3KooWA…
    """
    _vote(member, None, committee, home, json)


@app.command("replace")
def replace(
    member: MemberArgument,
    successor: Annotated[
        str,
        typer.Argument(
            metavar="NEW", help="The new PeerId of the member's owner.", parser=read_peer
        ),
    ],
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Vote to replace a member's lost or stolen key with a new one.

    First confirm independently that both keys have the same owner. Once a quorum has voted, the new
    node runs `econode member join --replaces PEERID` and also receives the old key's credits. From
    version 7 of the rules on that takes a week, in which a node with the old key vetoes it. To end
    the old key's seat meanwhile, vote `econode member remove` once that week has begun.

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
    """Withdraw this node's vote to remove or replace a member.

    \b
    Example:
      econode member keep 12D3KooWA…
    """
    # Naming a member as its own successor withdraws the vote against it.
    _vote(member, member, committee, home, json)


def _vote(
    member: str, successor: str | None, committee: str, home: Path | None, json: bool
) -> None:
    from node.routes import core as core_routes
    from node.schemas.members import Vote

    with open_client(home, committee) as client:
        result = client.call(core_routes.VOTE, Vote(member=member, successor=successor))
    show(result, json, lambda: render_pairs([("voted at position", result.position)]))
    hint("see `econode member list`", json)
