"""econode invite, invite list, invite remove: create and manage invitations."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from econode.text.quantities import format_count
from node.commands.asking import YesOption
from node.commands.common import (
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_client,
    open_home,
    parse_duration,
    render_pairs,
    render_table,
    show,
)
from node.home.credits import (
    SPENDABLE,
    choose_credits,
    limit_invitation,
)
from node.machine.local_time import tell_day
from node.membership.commands.member import confirm_growth
from node.membership.invitations.commands.mine import (
    USES,
    InviteMineOption,
    UsesOption,
    finish_inviting,
)
from node.membership.invitations.commands.opening import warn_of_bridge

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.membership.invitations.schemas import Invitation, InvitationLine

CREDITS_MAX = (1 << 63) - 1
SEAT_NOTICE = (
    "the invitation carries your consent to one seat in the committee, if that machine stays on;"
    " for one without: econode invite --no-seat"
)
IdArgument = Annotated[
    str, typer.Argument(metavar="ID", help="The invitation's id, from `econode invite list`.")
]
LightOption = Annotated[
    bool,
    typer.Option("--light", help="The newcomer becomes a light node: it holds no log."),
]
_CreditsOption = Annotated[
    int | None,
    typer.Option(
        "--credits",
        min=1,
        max=CREDITS_MAX,
        help="Credits for each newcomer. [5000000 in a new network of `econode up`, else"
        " usually 26000; at most a third of yours]",
    ),
]
_ExpiresOption = Annotated[
    str | None,
    typer.Option(
        "--expires",
        metavar="TIME",
        help="When the invitation expires and unclaimed credits return: 12h, at most 30d."
        " [7d; with --mine 1h]",
    ),
]

app = make_app("""Invite somebody to the network.

Prints one line that `econode join` takes on the other machine.

The invitation carries a starting balance of credits, which your node pays at once. Unclaimed
credits are returned, minus a fee, when the invitation expires or you remove it.

Where seats need consent, a member's invitation also carries that member's consent to one seat.

\b
Example:
  econode invite --expires 7d
  econode invite --mine
""")


@app.callback(invoke_without_command=True, no_args_is_help=False)
def invite(
    context: typer.Context,
    credits: _CreditsOption = None,
    expires: _ExpiresOption = None,
    home: HomeOption = None,
    json: JsonOption = False,
    light: LightOption = False,
    member: Annotated[
        bool, typer.Option("--member", help="Also admit the newcomer to a seat in the committee.")
    ] = False,
    yes: YesOption = False,
    no_seat: Annotated[
        bool, typer.Option("--no-seat", help="Do not consent to a seat for the newcomer.")
    ] = False,
    mine: InviteMineOption = False,
    uses: UsesOption = None,
) -> None:
    """Create an invitation and print its line, unless a subcommand was given."""
    if context.invoked_subcommand is not None:
        return
    if light and member:
        raise typer.BadParameter("a member needs the whole log: omit --light or --member")
    if no_seat and member:
        raise typer.BadParameter("--member admits the newcomer to a seat: omit it or --no-seat")
    if mine and (light or member):
        raise typer.BadParameter("--mine goes with neither --light nor --member")
    if uses and not mine:
        raise typer.BadParameter("an ordinary invitation is for one machine: omit --uses")
    duration_ms = parse_duration(("1h" if mine else "7d") if expires is None else expires)
    if mine:
        _invite_own(credits, uses or USES, duration_ms, home, json)
        return
    with open_client(home) as client:
        if credits is None:
            credits = _fit_credits(choose_credits(open_home(home).load_genesis()), client, json)
        committee = client.members()
        me = client.info.peer_id
        if member and committee.gatekeeper in (None, me):
            confirm_growth(committee, None, yes)
        may_consent = committee.seats_by_consent and any(
            seated.peer_id == me for seated in committee.members
        )
        withholds_consent = may_consent and (no_seat or light)
        issued = client.make_invitation(credits, duration_ms, member, seat=not withholds_consent)
    issued = _make_light(issued) if light else issued
    show(issued, json, lambda: [issued.line])
    warn_of_bridge(issued.line, json)
    options = " --member" if member else ""
    hint(
        "whoever has this line can take the credits: send it to one person, who runs "
        f"`econode join LINE{options}` on the other machine",
        json,
    )
    if may_consent and not withholds_consent:
        hint(SEAT_NOTICE, json)


def _invite_own(
    credits: int | None, uses: int, duration_ms: int, home: Path | None, as_json: bool
) -> None:
    node_home = open_home(home)
    with open_client(home) as client:
        if credits is None:
            default_credits = choose_credits(node_home.load_genesis())
            credits = max(1, _fit_credits(uses * default_credits, client, as_json) // uses)
        issued = client.make_invitation(uses * credits, duration_ms, machines=uses)
        show(issued, as_json, lambda: [issued.line])
        warn_of_bridge(issued.line, as_json)
        finish_inviting(node_home, client, issued, as_json)


def _fit_credits(default_credits: int, client: NodeClient, as_json: bool) -> int:
    """Choose an invitation's credits: the default, or less if the account has few free credits."""
    own = client.status().own
    if own is None or own.free < SPENDABLE:
        return default_credits
    credits = limit_invitation(default_credits, own.free)
    if credits == default_credits:
        return default_credits
    hint(
        f"the invitation carries {credits} of your {own.free} free credits: see --credits", as_json
    )
    return credits


def _make_light(issued: InvitationLine) -> InvitationLine:
    from msgspec.structs import replace

    from protocols.membership.invitation import read_line, write_line

    return replace(issued, line=write_line(replace(read_line(issued.line), light=True)))


@app.command("list")
def list_invitations(home: HomeOption = None, json: JsonOption = False) -> None:
    """List your invitations, and whether each newcomer has claimed the credits you gave.

    \b
    Example:
      econode invite list
    """
    from node.membership.invitations import routes

    with open_client(home) as client:
        listing = client.call_pages(routes.LIST, "invitations")
    head = ("id", "state", "credits", "left", "returned", "expires")
    rows = [
        (
            invitation.id,
            invitation.state,
            invitation.credits,
            invitation.left,
            invitation.returned,
            tell_day(invitation.expires_ms),
        )
        for invitation in listing.invitations
    ]
    show(listing, json, lambda: render_table(head, rows) if rows else ["no invitations"])


@app.command("show")
def show_line(
    id_: IdArgument,
    home: HomeOption = None,
    json: JsonOption = False,
    light: LightOption = False,
) -> None:
    """Print again the line of text with which an invited node joins.

    \b
    Example:
      econode invite show 0123456789abcdef0123456789abcdef
    """
    from node.membership.invitations import routes

    with open_client(home) as client:
        issued = client.call(routes.SHOW, id=id_.strip().lower())
    issued = _make_light(issued) if light else issued
    show(issued, json, lambda: [issued.line])
    warn_of_bridge(issued.line, json)


@app.command("remove")
def remove_invitation(
    id_: IdArgument,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Revoke an invitation, and take back the credits that the newcomer has not claimed.

    \b
    Example:
      econode invite remove 0123456789abcdef0123456789abcdef
    """
    from node.membership.invitations import routes

    with open_client(home) as client:
        revoked = client.call(routes.TAKE_BACK, id=id_.strip().lower())
    show(revoked, json, lambda: _describe(revoked))


def _describe(revoked: Invitation) -> list[str]:
    return render_pairs(
        [
            ("id", revoked.id),
            ("state", revoked.state),
            ("returned", format_count(revoked.returned, "credit")),
        ]
    )
