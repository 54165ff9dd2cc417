"""econode join: sets up and starts a node from an invitation. The node's data directory is called
its home."""

import sys
import unicodedata
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple

import typer

from econode.plain_text import to_utf8
from node.commands.admin.home import (
    ListenOption,
    avoid_busy_port,
    describe_home,
)
from node.commands.common import (
    BuyersOption,
    HomeOption,
    JsonOption,
    hint,
    open_home,
    render_pairs,
    show,
)
from node.commands.empty import CheckedVerb
from node.machine.interrupts import has_terminal
from node.membership.invitations.commands.entering import enter
from node.membership.invitations.commands.mine import JoinMineOption, check_mine, settle_mine
from node.membership.invitations.commands.opening import (
    OpenPortOption,
    StunOption,
    settle_opening,
    settle_stun,
)
from node.membership.invitations.commands.roles import (
    take_roles,
)
from node.membership.invitations.commands.service import ServiceOption, require_manager
from node.membership.invitations.commands.sharing import (
    ShareOption,
    describe_sharing,
    serves_only_own,
    settle_sharing,
)
from node.membership.invitations.commands.starting import NodeStart, start_node
from node.membership.invitations.commands.volunteering import (
    VolunteerOption,
    has_volunteered,
    record_volunteer_choice,
)
from node.text.shell import render_command

if TYPE_CHECKING:
    from node.home.folder import Home
    from protocols.membership.invitation import Invitation


_QUOTES = "\"'`\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00bb"
LineArgument = Annotated[
    str | None,
    typer.Argument(
        metavar="LINE",
        help="The line that `econode up` or `econode invite` printed; - reads it from standard"
        " input, which keeps it out of your shell's history."
        " [list the networks on the local network]",
        show_default=False,
    ),
]
OfferOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME",
        help="Offer a built-in capability, such as file-stats; repeatable. The invitation pays the"
        " bond.",
    ),
]
MemberOption = Annotated[
    bool,
    typer.Option(
        "--member",
        help="Become a member of the committee, if the credits suffice and the founder agrees.",
    ),
]
LightOption = Annotated[
    bool,
    typer.Option(
        "--light",
        help="Hold no log: the node starts within seconds, and only buys and sells tasks.",
    ),
]
NoStartOption = Annotated[
    bool, typer.Option("--no-start", help="Do not start the node; use `econode up` later.")
]


class _Roles(NamedTuple):
    """The options that say what the new node does for others."""

    offer: list[str]
    buyers: str | None = None
    member: bool = False
    share: bool | None = None
    volunteer: bool | None = None
    open_port: bool | None = None
    stun: bool | None = None


class _JoinVerb(CheckedVerb):
    """Puts a line together again that a mail program has broken, and the shell has then split."""

    def make_parser(self, ctx: Any) -> Any:
        parser = super().make_parser(ctx)
        parse = parser.parse_args

        def parse_joined(args: list[str]) -> Any:
            values, rest, order = parse(args=args)
            if rest:
                values["line"] = " ".join([values["line"], *rest])
            return values, [], order

        parser.parse_args = parse_joined
        return parser


def join(
    line: LineArgument = None,
    listen: ListenOption = None,
    offer: OfferOption = None,
    member: MemberOption = False,
    no_start: NoStartOption = False,
    home: HomeOption = None,
    json: JsonOption = False,
    light: LightOption = False,
    buyers: BuyersOption = None,
    share: ShareOption = None,
    volunteer: VolunteerOption = None,
    open_port: OpenPortOption = None,
    stun: StunOption = None,
    service: ServiceOption = False,
    mine: JoinMineOption = False,
) -> None:
    """Join a network with an invitation.

    Creates a home, downloads the network's genesis, claims the invitation's credits, and runs the
    node as `econode up` does. If interrupted, the command can safely be run again. On a
    terminal it asks whether to share this machine, and whether it may help to keep the ledger;
    if so, also whether to open a port on the router. Later, `econode up` or the same `join` starts
    the node again. Such a `join` changes no setting or right, whatever its options are.

    From a new line, a home that has joined already takes only the addresses, and starts nothing.
    The invitation may be used or expired, and keeps its credits. With --mine and a valid
    line, it also becomes one of your machines.

    Without an invitation, lists the networks found on the local network.

    \b
    Example:
      econode join
      econode join econode1-...
      econode join econode1-... --share
      econode join econode1-... --offer file-stats
      econode join econode1-... --light
      econode join econode1-... --mine
      econode join -
    """
    from node.membership.invitations.commands.refresh import is_running
    from node.membership.invitations.joined_lines import is_known_line, note_line

    roles = _Roles(offer or [], buyers, member, share, volunteer, open_port, stun)
    has_options = bool(listen or light or service) or roles != _Roles([], stun=stun)
    if line is None:
        return _list_nearby(has_options or no_start or mine, json)
    _check_roles(roles.offer, buyers, member, no_start, share)
    if service:
        _check_service(no_start)
    if line == "-":
        line = to_utf8(sys.stdin.buffer.read()).decode(errors="replace")
    typed = read_invitation(line)
    invitation = _choose_light(typed, light, member or bool(volunteer))
    node_home = open_home(home)
    start = NodeStart(node_home, json, service)
    has_joined = _has_joined(node_home, invitation)
    if has_joined and is_known_line(node_home.path, typed):
        note_line(node_home.path, typed)  # an earlier release has left no record
        if no_start or is_running(node_home):
            _refresh(node_home, invitation, has_options, stun, json)
            return None
        has_settings = bool(listen or light) or roles != _Roles([])
        return _start_again(start, invitation, has_settings)
    check_mine(node_home, invitation, mine)
    if has_joined:
        settle_mine(node_home, invitation, share, json)
        if _refresh(node_home, invitation, has_options, stun, json):
            note_line(node_home.path, typed)
        return None
    credits, offer = _set_up(node_home, invitation, listen or [], roles, no_start, json)
    note_line(node_home.path, typed)
    if no_start:
        return _show_joined(node_home, credits, json)
    _print_notes(node_home, bool(offer), json)
    roles_step = partial(take_roles, node_home, credits, offer, member, json)
    return _start(start._replace(take_roles=roles_step), {"credits": credits})


def _set_up(
    home: Home,
    invitation: Invitation,
    listen: list[str],
    roles: _Roles,
    no_start: bool,
    as_json: bool,
) -> tuple[int, list[str]]:
    """Create the node's data directory, and store the owner's choices in it. Returns the account's
    credits and the capabilities to offer."""
    from node.home.built_in import add_offers, list_new_offers, price_offers

    offer = roles.offer
    new_offers = list_new_offers(home.config_path, offer, roles.buyers) if offer else []
    home.make_folder()
    with home.lock():
        home.check_key_kept()
        if not listen and not no_start:
            listen = avoid_busy_port(home)
        credits = enter(home, invitation, listen, as_json, roles.stun)
        if new_offers:
            add_offers(home.config_path, price_offers(new_offers, home))
        may_ask = not (offer or roles.member or no_start or as_json or invitation.mine)
        if settle_sharing(home, roles.share, roles.buyers, may_ask=may_ask):
            offer = list(dict.fromkeys([*offer, "native"]))
        record_volunteer_choice(home, roles.volunteer, may_ask=may_ask)
        settle_opening(home, roles.open_port, may_ask=may_ask and has_volunteered(home))
    settle_mine(home, invitation, roles.share, as_json)
    return credits, offer


def _list_nearby(has_options: bool, as_json: bool) -> None:
    if has_options:
        raise typer.BadParameter(
            "give the invitation: the line that `econode invite` printed", param_hint="LINE"
        )
    from node.membership.invitations.commands.nearby import list_networks

    list_networks(as_json)


def _refresh(
    home: Home, invitation: Invitation, has_options: bool, stun: bool | None, as_json: bool
) -> bool:
    """Take the line's addresses. False if the user was told to repeat the command."""
    from node.membership.invitations.commands.refresh import refresh_addresses

    settle_stun(home, stun)
    return refresh_addresses(home, invitation, has_options, as_json)


def _show_joined(home: Home, credits: int, as_json: bool) -> None:
    hint(describe_sharing(home), as_json)
    document = {**describe_home(home), "credits": credits}
    show(document, as_json, lambda: render_pairs([*document.items(), ("home", home.path)]))
    hint(f"next: {render_command('up', home=home.path)}", as_json)


def _start_again(start: NodeStart, invitation: Invitation, has_settings: bool) -> None:
    """Start the node with the settings and rights that it has now, whatever the options say."""
    from node.membership.invitations.commands.refresh import add_addresses

    add_addresses(start.home, invitation)
    unchanged = ", with its present settings: options such as --share count only for `econode up`"
    started = "this home has joined already, so its node is started"
    hint(started + unchanged if has_settings else started, start.as_json)
    _start(start, {})


def _start(start: NodeStart, fields: dict[str, int]) -> None:
    document = describe_home(start.home) | fields
    code = start_node(start)
    if not start.is_service:
        document |= {"stopped": True, "exit_code": code}
    show(document, start.as_json, list)
    raise typer.Exit(code)


def _check_service(no_start: bool) -> None:
    if no_start:
        raise typer.BadParameter("--service starts the node: omit it or --no-start")
    require_manager()


def _check_roles(
    offer: list[str], buyers: str | None, member: bool, no_start: bool, share: bool | None
) -> None:
    from node.home.buyers import split_buyers

    if share is False and "native" in offer:
        raise typer.BadParameter("--offer native shares this machine: omit it or --no-share")
    if (member or offer) and no_start:
        raise typer.BadParameter("--offer and --member need a running node: omit --no-start")
    if buyers is not None and not offer and not share:
        raise typer.BadParameter("--buyers says whom an offer serves: add --offer NAME or --share")
    if buyers is not None:
        split_buyers([buyers])


def _print_notes(home: Home, is_selling: bool, as_json: bool) -> None:
    if serves_only_own(home):
        return
    if len(home.load_genesis().members) == 1:
        hint(
            "one founder began this network: while it is the only member, you trust it with"
            " your credits, and only direct calls work while it is off (docs/credits.md)",
            as_json,
        )
    if not is_selling and not has_terminal():  # a person was told of `econode share on`
        hint("to sell work: econode share on", as_json)


def read_invitation(text: str) -> Invitation:
    """Parse an invitation's line, and check its addresses. Raises Problem."""
    from econode.text.quantities import Unclear
    from node.home.addresses import read_address
    from node.problem import Problem
    from protocols.membership.invitation import InvalidInvitation, read_line
    from protocols.network.rendezvous import REPLY_PREFIX

    if text.strip().startswith(REPLY_PREFIX):
        remedy = "the inviter runs `econode invite accept REPLY`"
        raise Problem("invalid-invitation", "this is a reply to an invitation", remedy=remedy)
    try:
        invitation = read_line(_clean_line(text))
        for contact in invitation.contacts:
            is_relayed = contact.address.endswith("/p2p-circuit")
            address = contact.address.rpartition("/p2p/")[0] if is_relayed else contact.address
            if read_address(address) != address:
                raise Unclear(
                    f"the invitation's address {contact.address!r} is not a multiaddr, such as"
                    " /ip4/192.0.2.7/tcp/4710"
                )
    except (InvalidInvitation, Unclear) as error:
        raise Problem(
            "invalid-invitation",
            str(error),
            where="LINE",
            remedy="copy the whole line once more, or ask for another invitation",
        ) from None
    return invitation


def _clean_line(text: str) -> str:
    """Undo what chat programs and word processors do to a line, which has a checksum."""
    visible = "".join(char for char in text if unicodedata.category(char) != "Cf")
    unquoted = visible.strip(f" \t\r\n.,{_QUOTES}").removeprefix("econode join")
    return unquoted.strip(f" {_QUOTES}").replace("\N{EM DASH}", "--")


def _choose_light(invitation: Invitation, light: bool, member: bool) -> Invitation:
    from msgspec.structs import replace

    if light and member:
        raise typer.BadParameter(
            "a member needs the whole log: omit --light, or --member and --volunteer"
        )
    return replace(invitation, light=light or (invitation.light and not member))


def _has_joined(home: Home, invitation: Invitation) -> bool:
    """Whether the home's node has run in the invitation's network."""
    has_run = home.genesis_path.exists() and home.has_history()
    return has_run and home.load_genesis().compute_network_id() == invitation.network


def register(app: typer.Typer) -> None:
    app.command("join", cls=_JoinVerb)(join)
