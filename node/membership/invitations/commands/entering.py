"""The first half of `econode join`: reaches the network, makes the home, and claims the credits."""

import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any

from node.commands.admin.home import choose_listening, make_files, put_genesis
from node.commands.asking import is_attended
from node.commands.common import hint
from node.membership.invitations.commands.opening import settle_stun
from node.membership.invitations.commands.replying import prepare_reply, tell_reply
from node.membership.invitations.commands.roles import name_after_machine
from node.problem import Problem
from node.text.shell import render_command

if TYPE_CHECKING:
    from node.home.folder import Home
    from protocols.membership.invitation import Invitation


def enter(
    home: Home,
    invitation: Invitation,
    listen: list[str],
    as_json: bool,
    stun: bool | None = None,
) -> int:
    """Set the home up for the invitation's network, and claim the credits. Returns the account's
    balance."""
    from node.home.contacts import REPLY_VALID_MS, add_contacts
    from node.home.folder import check_member_addresses

    is_set_up = _is_set_up(home, invitation)
    listen = choose_listening(home, listen)
    if not is_set_up:
        _check_not_expired(invitation)
        hint(f"network {invitation.name}: contacting its nodes", as_json)
    # These imports take seconds on a slow machine.
    from node.membership.invitations.genesis import LISTEN, fetch_genesis, list_contacts

    def make_home() -> None:
        if not home.is_initialised():
            make_files(home, listen, False, light=invitation.light, owner_first=True)
            name_after_machine(home, as_json)
        settle_stun(home, stun)

    can_reply = stun or (is_attended() and not as_json)
    listen_addresses: Sequence[str] = (LISTEN,)
    try:
        # Fetching it again shows whether a reply is needed.
        is_known = is_set_up and not can_reply
        genesis = home.load_genesis() if is_known else _run(fetch_genesis, invitation)
    except Problem as unreachable:
        if unreachable.type != "unreachable" or not can_reply:
            raise
        make_home()
        listen_addresses = _print_reply(home, invitation, unreachable, may_ask=stun is None)
        genesis = _run(fetch_genesis, invitation, listen_addresses, REPLY_VALID_MS / 1000)
    check_member_addresses(genesis, home.genesis_path)
    make_home()
    if not is_set_up:
        put_genesis(home, genesis)
    _check_light(home, invitation)
    hint(f"network {genesis.name}: it matches the invitation", as_json)
    from node.membership.invitations.claim import claim

    add_contacts(home.path, list_contacts(invitation))
    credits = _run(claim, invitation, genesis, home.load_public_key(), listen_addresses)
    hint(f"you have {credits:,} credits, which pay for the work of others' machines", as_json)
    return credits


def _print_reply(
    home: Home, invitation: Invitation, unreachable: Problem, *, may_ask: bool
) -> Sequence[str]:
    """Print a reply, and return where to listen for the inviter. Raises Problem if none helps."""
    from node.home.config_file import load_config

    try:
        line = prepare_reply(home, invitation, may_ask=may_ask)
    except Problem as obstacle:
        raise Problem(
            "unreachable",
            f"no node responds at the invitation's addresses, and {obstacle.detail}",
            where=unreachable.where,
            remedy=f"check that the inviter's node runs. If it does, {obstacle.remedy}",
            status=504,
        ) from None
    if line is None:
        raise unreachable
    tell_reply(line)
    hint("waiting up to an hour for the inviter; Ctrl-C stops, and you can run this again", False)
    return load_config(home.config_path).network.listen


def _run[T](function: Callable[..., Awaitable[T]], *arguments: Any) -> T:
    """Run an async function in trio, and reduce an exception group to the error that matters to the
    user. The libraries' log lines about single attempts are suppressed."""
    import trio

    logging.getLogger().addHandler(logging.NullHandler())
    try:
        return trio.run(function, *arguments)
    except (BaseExceptionGroup, OSError, RuntimeError) as error:
        from node.main import pick_error

        raise pick_error(error) from None


def _is_set_up(home: Home, invitation: Invitation) -> bool:
    """Whether an earlier attempt has set the home up with this genesis, without running the node.
    Raises Problem if the home has joined already, or belongs to another network."""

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
            remedy=render_command("up", home=home.path),
            status=409,
        )
    return home.is_initialised()


def _check_light(home: Home, invitation: Invitation) -> None:
    """Raise Problem if a light node is wanted but config.toml says otherwise. An existing
    config.toml is the owner's, and is not rewritten."""
    from node.home.config_file import load_config

    if invitation.light and not load_config(home.config_path).network.light:
        raise Problem(
            "already-configured",
            "this home is to be a light node, but its config.toml does not say so",
            where=str(home.config_path),
            remedy="write `light = true` under [network], and run the same command again",
            status=409,
        )


def _check_not_expired(invitation: Invitation) -> None:
    from node.machine.clock import read_clock_ms
    from node.machine.local_time import tell_clock

    now_ms = read_clock_ms()
    if now_ms >= invitation.expires_ms:
        raise Problem(
            "expired-invitation",
            f"this invitation expired at {tell_clock(invitation.expires_ms, now_ms)}; this "
            f"machine's clock says {tell_clock(now_ms, now_ms)}",
            remedy="correct the clock if it is wrong, or ask for another invitation",
            status=410,
        )
