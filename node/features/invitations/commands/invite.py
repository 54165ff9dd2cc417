"""econode invite, invite list, invite remove: create and manage invitations."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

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
from node.commands.member import confirm_growth
from node.features.invitations.commands.mine import (
    USES,
    InviteMineOption,
    UsesOption,
    finish_inviting,
)
from node.home.credits import (
    INVITED_MAX,
    INVITED_PART,
    POOL_INVITED,
    has_pool_defaults,
    limit_invitation,
)
from node.machine.local_time import tell_day

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.features.invitations.schemas import Invitation, InvitationLine
    from protocols.genesis import Genesis

CREDITS_MAX = (1 << 63) - 1
SPENDABLE = 500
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
        now = client.members()
        me = client.info.peer_id
        if member and now.gatekeeper in (None, me):
            confirm_growth(now, None, yes)
        may_consent = now.seats_by_consent and any(each.peer_id == me for each in now.members)
        withholds = may_consent and (no_seat or light)
        made = client.invitations.make(credits, duration_ms, member, seat=not withholds)
    made = _make_light(made) if light else made
    show(made, json, lambda: [made.line])
    hint(
        "whoever has this line can take the credits: send it to one person, who runs "
        f"`econode join LINE{' --member' * member}` on the other machine",
        json,
    )
    if may_consent and not withholds:
        hint(SEAT_NOTICE, json)


def _invite_own(
    credits: int | None, uses: int, duration_ms: int, home: Path | None, as_json: bool
) -> None:
    node_home = open_home(home)
    with open_client(home) as client:
        if credits is None:
            usual = choose_credits(node_home.load_genesis())
            credits = max(1, _fit_credits(uses * usual, client, as_json) // uses)
        made = client.invitations.make(uses * credits, duration_ms, machines=uses)
        show(made, as_json, lambda: [made.line])
        finish_inviting(node_home, client, made, as_json)


def _fit_credits(usual: int, client: "NodeClient", as_json: bool) -> int:
    """Choose an invitation's credits: `usual`, or less if the account has few free credits."""
    own = client.status().own
    if own is None or own.free < SPENDABLE:
        return usual
    credits = limit_invitation(usual, own.free)
    if credits == usual:
        return usual
    hint(
        f"the invitation carries {credits} of your {own.free} free credits: see --credits", as_json
    )
    return credits


def _make_light(made: "InvitationLine") -> "InvitationLine":
    from msgspec.structs import replace

    from protocols.invitation import read_line, write_line

    return replace(made, line=write_line(replace(read_line(made.line), light=True)))


def choose_credits(genesis: "Genesis") -> int:
    """The default of `--credits`: POOL_INVITED in a new network of `econode up`, and elsewhere the
    minimum bond that a seller needs, plus credits to spend.

    The amount to spend is SPENDABLE. In networks founded with version 5 of the rules or later, it
    is a share of the founder's initial credits if that is more.
    """
    from protocols.named_rules import get_rules

    if has_pool_defaults(genesis):
        return POOL_INVITED
    is_new = get_rules(genesis.semantics or 0).check_fees
    share = min(genesis.members[0].free // INVITED_PART, INVITED_MAX) if is_new else 0
    return genesis.parameters.bond_min + max(SPENDABLE, share)


@app.command("list")
def list_invitations(home: HomeOption = None, json: JsonOption = False) -> None:
    """List your invitations, and whether each newcomer has claimed the credits you gave.

    \b
    Example:
      econode invite list
    """
    with open_client(home) as client:
        found = client.invitations.list()
    head = ("id", "state", "credits", "left", "returned", "expires")
    rows = [
        (
            each.id,
            each.state,
            each.credits,
            each.left,
            each.returned,
            tell_day(each.expires_ms),
        )
        for each in found.invitations
    ]
    show(found, json, lambda: render_table(head, rows) if rows else ["no invitations"])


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
    with open_client(home) as client:
        found = client.invitations.show(id_.strip().lower())
    found = _make_light(found) if light else found
    show(found, json, lambda: [found.line])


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
    with open_client(home) as client:
        ended = client.invitations.take_back(id_.strip().lower())
    show(ended, json, lambda: _describe(ended))


def _describe(ended: "Invitation") -> list[str]:
    return render_pairs(
        [("id", ended.id), ("state", ended.state), ("returned", f"{ended.returned} credits")]
    )
