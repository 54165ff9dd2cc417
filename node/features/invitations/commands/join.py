"""econode join: sets up and starts a node from an invitation. The node's data directory is called
its home."""

import logging
import sys
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple, TypeVar

import typer

from node.commands.common import (
    BuyersOption,
    HomeOption,
    JsonOption,
    hint,
    open_home,
    render_pairs,
    show,
)
from node.commands.home import (
    ListenOption,
    avoid_busy_port,
    choose_listening,
    describe_home,
    load_for_start,
    make_files,
    put_genesis,
    run_home,
)
from node.features.invitations.commands.opening import OpenPortOption, settle_opening, tell_opening
from node.features.invitations.commands.roles import (
    name_after_machine,
    take_roles,
    tell_dashboard,
    wait_for_node,
)
from node.features.invitations.commands.service import ServiceOption, require_systemd, start_service
from node.features.invitations.commands.sharing import ShareOption, describe_sharing, settle_sharing
from node.features.invitations.commands.volunteering import (
    VolunteerOption,
    has_volunteered,
    settle_volunteering,
)
from node.text.shell import render_command

if TYPE_CHECKING:
    from node.home.folder import Home
    from protocols.invitation import Invitation

T = TypeVar("T")

LineArgument = Annotated[
    str | None,
    typer.Argument(
        metavar="LINE",
        help="The line that `econode up` or `econode invite` printed; - reads it from standard"
        " input, which hides it from other users of this machine."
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
    bool, typer.Option("--no-start", help="Do not start the node; use `econode start` later.")
]


class _Roles(NamedTuple):
    """The options that say what the new node does for others."""

    offer: list[str]
    buyers: str | None = None
    member: bool = False
    share: bool | None = None
    volunteer: bool | None = None
    open_port: bool | None = None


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
    service: ServiceOption = False,
) -> None:
    """Join a network with an invitation.

    Creates a home, downloads the network's genesis, claims the invitation's credits, and runs the
    node as `econode start` does. If interrupted, the command can safely be run again. On a
    terminal it asks whether to share this machine, and whether it may help to keep the ledger;
    if so, also whether to open a port on the router. Later, `econode up` starts the same node.

    A home that has joined already takes only the invitation's addresses, whether its node runs or
    not. The invitation may be used or expired, and keeps its credits.

    Without an invitation, lists the networks found on the local network.

    \b
    Example:
      econode join
      econode join econode1-...
      econode join econode1-... --share
      econode join econode1-... --offer file-stats
      econode join econode1-... --light
      econode join -
    """
    roles = _Roles(offer or [], buyers, member, share, volunteer, open_port)
    has_options = bool(listen or light or service) or roles != _Roles([])
    if line is None:
        return _list_nearby(has_options or no_start, json)
    _check_roles(roles.offer, buyers, member, no_start, share)
    if service and no_start:
        raise typer.BadParameter("--service starts the node: omit it or --no-start")
    if service:
        require_systemd()
    invitation = read_invitation(sys.stdin.read() if line == "-" else line)
    invitation = _choose_light(invitation, light, member or bool(volunteer))
    node_home = open_home(home)
    if _has_joined(node_home, invitation):
        return _refresh(node_home, invitation, has_options, json)
    credits, offer = _set_up(node_home, invitation, listen or [], roles, no_start, json)
    if no_start:
        return _show_joined(node_home, credits, "up" if share else "start", json)
    start = _start_service if service else _start
    return start(node_home, credits, offer, member, json)


def _set_up(
    home: "Home",
    invitation: "Invitation",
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
        listen = listen or ([] if no_start else avoid_busy_port(home))
        credits = enter(home, invitation, listen, as_json)
        if new_offers:
            add_offers(home.config_path, price_offers(new_offers, home))
        may_ask = not (offer or roles.member or no_start or as_json)
        if settle_sharing(home, roles.share, roles.buyers, may_ask=may_ask):
            offer = list(dict.fromkeys([*offer, "native"]))
        settle_volunteering(home, roles.volunteer, may_ask=may_ask)
        settle_opening(home, roles.open_port, may_ask=may_ask and has_volunteered(home))
    hint(describe_sharing(home), as_json)
    return credits, offer


def _list_nearby(has_options: bool, as_json: bool) -> None:
    if has_options:
        raise typer.BadParameter(
            "give the invitation: the line that `econode invite` printed", param_hint="LINE"
        )
    from node.features.invitations.commands.nearby import list_networks

    list_networks(as_json)


def _refresh(home: "Home", invitation: "Invitation", has_options: bool, as_json: bool) -> None:
    from node.features.invitations.commands.refresh import refresh_addresses

    refresh_addresses(home, _choose_contacts(invitation), has_options, as_json)


def _show_joined(home: "Home", credits: int, next_verb: str, as_json: bool) -> None:
    document = {**describe_home(home), "credits": credits}
    show(document, as_json, lambda: render_pairs([*document.items(), ("home", home.path)]))
    hint(f"next: {render_command(next_verb, home=home.path)}", as_json)


def _start(home: "Home", credits: int, offer: list[str], member: bool, as_json: bool) -> None:
    document = {**describe_home(home), "credits": credits}
    _hint_next(home, bool(offer), as_json)
    threading.Thread(target=_greet, args=(home, as_json), daemon=True).start()
    take_roles(home, credits, offer, member, as_json)
    code = run_home(home, load_for_start(home, []))
    show({**document, "stopped": True, "exit_code": code}, as_json, list)
    raise typer.Exit(code)


def _start_service(
    home: "Home", credits: int, offer: list[str], member: bool, as_json: bool
) -> None:
    start_service(home)
    _greet(home, as_json)
    if (roles := take_roles(home, credits, offer, member, as_json)) is not None:
        roles.join()
    _hint_next(home, bool(offer), as_json)
    show({**describe_home(home), "credits": credits}, as_json, list)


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


def _greet(home: "Home", as_json: bool) -> None:
    from node.problem import Problem

    with wait_for_node(home) as client, suppress(Problem):  # the node may stop meanwhile
        tell_dashboard(home, as_json)
        tell_opening(client, as_json)


def _hint_next(home: "Home", is_selling: bool, as_json: bool) -> None:
    hint(
        "next, in another terminal, run your functions with econode.Executor (docs/pool.md)",
        as_json,
    )
    if len(home.load_genesis().members) == 1:
        hint(
            "one founder began this network: while it is the only member, you trust it with"
            " your credits, and only direct calls work while it is off (docs/credits.md)",
            as_json,
        )
    if not is_selling:
        bond = home.load_genesis().parameters.bond_min
        hint(f"or sell work: econode stake bond {bond}, then econode serve", as_json)


def read_invitation(text: str) -> "Invitation":
    """Parse an invitation's line, and check its addresses. Raises Problem."""
    from node.home.addresses import read_address
    from node.problem import Problem
    from node.text.quantities import Unclear
    from protocols.invitation import InvalidInvitation, read_line

    try:
        invitation = read_line(text)
        for contact in invitation.contacts:
            if read_address(contact.address) != contact.address:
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


def _choose_light(invitation: "Invitation", light: bool, member: bool) -> "Invitation":
    from msgspec.structs import replace

    if light and member:
        raise typer.BadParameter(
            "a member needs the whole log: omit --light, or --member and --volunteer"
        )
    return replace(invitation, light=light or (invitation.light and not member))


def enter(home: "Home", invitation: "Invitation", listen: list[str], as_json: bool) -> int:
    """Set the home up for the invitation's network, and claim the credits. Returns the account's
    balance."""
    from node.home.contacts import add_contacts
    from node.home.folder import check_member_addresses

    is_begun = _is_begun(home, invitation)
    listen = choose_listening(home, listen)
    invitation = _choose_contacts(invitation)
    if is_begun:
        genesis = home.load_genesis()
    else:
        _check_time(invitation)
        hint(f"network {invitation.name}: asking its nodes for the genesis", as_json)
        from node.features.invitations.genesis import (
            fetch_genesis,  # takes seconds on a slow machine
        )

        genesis = _run(fetch_genesis, invitation)
        check_member_addresses(genesis, home.genesis_path)
        if not home.is_initialised():
            make_files(home, listen, False, light=invitation.light, owner_first=True)
            name_after_machine(home, as_json)
        put_genesis(home, genesis)
    _check_light(home, invitation)
    hint(f"network {genesis.name}: genesis checked", as_json)
    from node.features.invitations.claim import claim
    from node.features.invitations.genesis import list_contacts

    add_contacts(home.path, list_contacts(invitation))
    credits = _run(claim, invitation, genesis, home.load_public_key())
    hint(f"{credits} credits", as_json)
    return credits


def _choose_contacts(invitation: "Invitation") -> "Invitation":
    """Return the invitation with only one address for each node. If it lists several for a node,
    they are tried, and one that answers is kept.
    """
    if len({each.peer for each in invitation.contacts}) == len(invitation.contacts):
        return invitation
    from node.features.invitations.genesis import choose_contacts

    return _run(choose_contacts, invitation)


def _has_joined(home: "Home", invitation: "Invitation") -> bool:
    """Whether the home's node has run in the invitation's network."""
    has_run = home.genesis_path.exists() and home.has_history()
    return has_run and home.load_genesis().compute_network_id() == invitation.network


def _run(function: Callable[..., Awaitable[T]], *arguments: Any) -> T:
    """Run an async function in trio, and reduce an exception group to the error that matters to the
    user. The libraries' log lines about single attempts are suppressed."""
    import trio

    logging.getLogger().addHandler(logging.NullHandler())
    try:
        return trio.run(function, *arguments)
    except (BaseExceptionGroup, OSError, RuntimeError) as error:
        from node.main import pick_error

        raise pick_error(error) from None


def _is_begun(home: "Home", invitation: "Invitation") -> bool:
    """Whether an earlier attempt has set the home up with this genesis, without running the node.
    Raises Problem if the home has joined already, or belongs to another network."""
    from node.problem import Problem

    if not home.genesis_path.exists():
        home.check_no_history()
        return False
    genesis = home.load_genesis()
    if genesis.compute_network_id() != invitation.network:
        raise Problem(
            "other-network",
            f"this home belongs to another network, {genesis.name}",
            where=str(home.path),
            remedy="give another folder with --home",
            status=409,
        )
    if home.has_history():
        raise Problem(
            "already-joined",
            f"this home (the node's folder) belongs to network {genesis.name} already",
            where=str(home.path),
            remedy=render_command("start", home=home.path),
            status=409,
        )
    return home.is_initialised()


def _check_light(home: "Home", invitation: "Invitation") -> None:
    """Raise Problem if a light node is wanted but config.toml says otherwise. An existing
    config.toml is the owner's, and is not rewritten."""
    from node.home.config_file import load_config
    from node.problem import Problem

    if invitation.light and not load_config(home.config_path).network.light:
        raise Problem(
            "already-configured",
            "this home is to be a light node, but its config.toml does not say so",
            where=str(home.config_path),
            remedy="write `light = true` under [network], and run the same command again",
            status=409,
        )


def _check_time(invitation: "Invitation") -> None:
    from node.machine.clock import read_clock_ms
    from node.machine.local_time import tell_clock
    from node.problem import Problem

    now_ms = read_clock_ms()
    if now_ms >= invitation.expires_ms:
        raise Problem(
            "expired-invitation",
            f"this invitation expired at {tell_clock(invitation.expires_ms, now_ms)}; this "
            f"machine's clock says {tell_clock(now_ms, now_ms)}",
            remedy="correct the clock if it is wrong, or ask for another invitation",
            status=410,
        )


def register(app: typer.Typer) -> None:
    app.command("join")(join)
