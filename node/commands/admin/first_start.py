"""Sets up a node's home (data directory) from environment variables, before `econode start` runs.

So a container or a service needs no other command before its first start. Once the node has run,
the same variables change nothing but the configuration.
"""

import os
from pathlib import Path
from typing import TYPE_CHECKING

from node.commands.admin.home import close_to_group, make_files, put_genesis
from node.commands.common import hint
from node.machine.interrupts import begin_service
from node.membership.invitations.commands.join import enter, read_invitation
from node.membership.invitations.commands.mine import check_mine
from node.membership.invitations.commands.roles import name_after_machine

if TYPE_CHECKING:
    from node.home.folder import Home


def prepare(home: Home) -> None:
    """Create the home, or its missing files, from the environment's variables. Raises Problem."""
    from identity.keys import PrivateKey
    from node.home.given import is_given, read_given
    from node.home.passphrase import choose_passphrase

    has_setup_variables = is_given("CONFIG", "FOUNDERS", "GENESIS", "INVITATION", "KEY")
    if not has_setup_variables and not home.is_initialised():
        return
    begin_service()
    home.make_folder()
    with home.lock():
        close_to_group(home)
        if key := read_given("KEY"):
            _install_key(home, key)
        home.check_key_kept()
        if is_given("PASSPHRASE") and not home.key_path.exists():
            home.write_key(PrivateKey.generate(), choose_passphrase())
        if config := read_given("CONFIG"):
            _install_config(home, config)
        if has_setup_variables and not home.has_history():
            _enter_network(home)


def _install_config(home: Home, text: str) -> None:
    from econode.machine.syncing import write_atomic

    if not home.config_path.exists() or home.config_path.read_bytes() != text.encode():
        write_atomic(home.config_path, text.encode())


def _install_key(home: Home, text: str) -> None:
    from econode.machine.syncing import write_atomic
    from identity import keys
    from identity.errors import InvalidKey
    from node.home.key_copy import note_key_copied
    from node.machine.files import PRIVATE_MODE
    from node.problem import Problem

    where = "ECONODE_KEY or ECONODE_KEY_FILE"
    try:
        public = keys.load_public_key(text)
    except InvalidKey as error:
        remedy = "give the whole text of a node.key"
        raise Problem("invalid-key", str(error), where=where, remedy=remedy) from None
    if not home.key_path.exists():
        write_atomic(home.key_path, text.encode(), mode=PRIVATE_MODE)
        note_key_copied(home)
    elif home.load_public_key() != public:
        raise Problem(
            "other-key",
            f"the key belongs to {keys.compute_peer_id(public)}, but {home.path} belongs to"
            f" {home.load_peer_id()}",
            where=where,
            remedy="give this home's key, omit the key, or use another home",
            status=409,
        )


def _enter_network(home: Home) -> None:
    """Join a network by invitation, found one, or install a given genesis.

    A founder needs no invitation, so the invitation's file may be missing if founders are named.
    """
    from node.home.folder import check_member_addresses, read_genesis_text
    from node.home.given import is_given, read_given

    founders = read_given("FOUNDERS")
    file = os.environ.get("ECONODE_INVITATION_FILE")
    has_invitation = is_given("INVITATION")
    if has_invitation and founders and file:
        has_invitation = Path(file).exists()
    if has_invitation:
        invitation = read_invitation(read_given("INVITATION") or "")
        check_mine(home, invitation, mine=False)
        enter(home, invitation, [], as_json=False)
        return
    if not home.is_initialised():
        make_files(home, [], seal=False)
        name_after_machine(home, as_json=False)
    if founders:
        _found_network(home, founders)
    elif text := read_given("GENESIS"):
        where = "ECONODE_GENESIS or ECONODE_GENESIS_FILE"
        genesis = read_genesis_text(text, where)
        check_member_addresses(genesis, Path(where))
        put_genesis(home, genesis)


def _found_network(home: Home, text: str) -> None:
    """Found the network with the other founders in `text`.

    Raises Problem if this node's address is not among the founders'.
    """
    import trio

    from node.home.addresses import is_websocket, list_dialable
    from node.home.config_file import load_config
    from node.membership.invitations.founding import Meeting, read_founders
    from node.problem import Problem

    founders = read_founders(text)
    network = load_config(home.config_path).network
    own_addresses = set(network.announce or list_dialable(network.listen)).intersection(
        founders.addresses
    )
    if len(own_addresses) != 1:
        raise Problem(
            "no-founder",
            "this node is not a founder, and has no invitation, so it cannot join the network",
            where="ECONODE_FOUNDERS",
            remedy="create one on a node of the network (econode invite) and pass it in"
            " ECONODE_INVITATION or the file named by ECONODE_INVITATION_FILE; a founder sets its"
            " own address in [network] announce",
        )
    meeting = Meeting(home, founders, own_addresses.pop(), lambda line: hint(line, as_json=False))
    try:
        trio.run(meeting.run, min(network.listen, key=is_websocket))
    except (BaseExceptionGroup, OSError) as error:
        from node.main import pick_error  # imported late, because that is slow

        raise pick_error(error) from None
