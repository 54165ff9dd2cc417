"""The option --mine of `econode invite` and `econode join`, for one owner's machines."""

from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import hint
from node.membership.invitations.commands.sharing import share_with_own

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.home.folder import Home
    from node.membership.invitations.schemas import InvitationLine
    from protocols.membership.invitation import Invitation
    from protocols.membership.machines.messages import MachineTicket

USES = 8
InviteMineOption = Annotated[
    bool,
    typer.Option(
        "--mine",
        help="One line for several machines of your own, which then trust each other and work for"
        " each other without credits.",
    ),
]
UsesOption = Annotated[
    int | None,
    typer.Option(min=1, max=32, help=f"With --mine: the most machines that may join. [{USES}]"),
]
JoinMineOption = Annotated[
    bool,
    typer.Option(
        "--mine",
        help="You have made the line yourself, by `econode invite --mine`. Your other machines may"
        " then run any code as you on this one.",
    ),
]


def finish_inviting(home: Home, client: NodeClient, issued: InvitationLine, as_json: bool) -> None:
    """Let the inviter work for the new machines, and print the next steps."""
    from node.machine.local_time import tell_clock

    share_with_own(home)
    hint(
        f"run `econode join LINE --mine` on up to {issued.invitation.machines} of your machines, by"
        f" {tell_clock(issued.invitation.expires_ms)}, while this node runs. Give"
        " the line to nobody:"
        " whoever joins by it can run code as you",
        as_json,
    )
    if [member.peer_id for member in client.members().members] == [client.info.peer_id]:
        hint(
            "this machine alone keeps the ledger; if it is often off, then hand that to one that"
            " stays on: econode member leave --to PEERID",
            as_json,
        )


def check_mine(home: Home, invitation: Invitation, mine: bool) -> None:
    """Raise Problem unless both sides or neither have said --mine, and the home can do as asked."""
    from node.problem import Problem

    if invitation.mine is None and mine:
        raise Problem(
            "invalid-invitation",
            "--mine needs a line from `econode invite --mine`, and this is an ordinary invitation",
            remedy="make such a line on a machine of yours, or omit --mine",
        )
    if invitation.mine is not None and not mine:
        raise Problem(
            "invalid-invitation",
            "this line is for its maker's own machines, on which its maker can run any code",
            remedy="if somebody sent it, ask for an ordinary invitation; use join --mine only if"
            " you have made it yourself",
        )
    if invitation.mine is not None:
        _check_home(home, invitation.mine, invitation.light)


def _check_home(home: Home, ticket: MachineTicket, is_light: bool) -> None:
    from node.home.config_file import load_config
    from node.membership.machines.file import read_machines
    from node.membership.machines.rights import list_other_machines
    from node.problem import Problem

    if is_light or (home.config_path.exists() and load_config(home.config_path).network.light):
        raise typer.BadParameter("--mine needs a node that holds the log, not a light node")
    _, roster = read_machines(home)
    if roster is None:
        return
    me = home.load_public_key()
    if me == ticket.inviter:
        detail = "this home has made the line"
        remedy = "run the command on your other machines"
    elif roster.group == ticket.group and me in roster.removed:
        detail = "this home was removed from those machines for good"
        remedy = "give another folder with --home"
    elif roster.group != ticket.group and list_other_machines(roster, me):
        detail = "this home belongs to other machines than those of the line"
        remedy = f"leave them first: econode peers --remove {home.load_peer_id()}"
    else:
        return
    raise Problem("already-joined", detail, where=str(home.path), remedy=remedy, status=409)


def settle_mine(home: Home, invitation: Invitation, share: bool | None, as_json: bool) -> None:
    """Store the invitation's ticket, if it has one, for the node to present. Raises Problem."""
    from node.machine.local_time import tell_clock
    from node.membership.machines.file import write_ticket

    if invitation.mine is None:
        return
    write_ticket(home, invitation.mine)
    if share is not False:
        share_with_own(home)
    hint(
        "this becomes one of your machines when its node reaches the inviter, which must be by"
        f" {tell_clock(invitation.expires_ms)}; see `econode peers --mine`",
        as_json,
    )
