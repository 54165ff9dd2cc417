"""Moves the credits that an inviter set aside for a newcomer to the account of the node that joins
with the invitation.

The invitation's line of text holds the key of the invitation's account. The transfer must be signed
with that key. An ordinary node with the key would publish a log and a profile, which all peers
would keep. So this module runs a minimal, temporary node, which only follows the founding committee
and makes the transfer.
"""

import tempfile
from collections.abc import Sequence
from pathlib import Path

import trio

from identity.errors import EconodeError
from identity.keys import PrivateKey
from node.agents.work.executor import CapabilityExecutor, read_limits
from node.home.config import Config, NetworkConfig
from node.home.folder import Home
from node.ledger.ledger import Ledger
from node.ledger.light.following import TICK_SECONDS
from node.membership.invitations.genesis import LISTEN, list_contacts
from node.network.peers.finder import PeerFinder
from node.pbft.vote_log import VoteLog
from node.place import NodeContext, Place, open_place
from node.problem import Problem
from node.schemas.refusals import Rejection, explain_refusal
from protocols.genesis import MAIN_COMMITTEE, Genesis
from protocols.ledger.operations.operation import Transfer
from protocols.membership.invitation import Invitation

STUCK_SECONDS_MAX = 60.0
"""The claim fails after this long without a new batch in the committee's log."""
POLL_SECONDS = 0.05


async def claim(
    invitation: Invitation, genesis: Genesis, to: bytes, listen: Sequence[str] = (LISTEN,)
) -> int:
    """Transfer the invitation's credits, less the fee, to the account `to`.

    Returns the free credits of `to`; they are there already if an earlier attempt was interrupted
    after the transfer. Raises Problem, possibly in an exception group, if somebody else took the
    credits.
    """
    with tempfile.TemporaryDirectory(prefix="econode-join-") as folder:
        credits = await _claim_with_temporary_node(
            invitation, genesis, to, Home(Path(folder)), listen
        )
    if not credits:
        raise Problem(
            "used-invitation",
            "this invitation was already used or revoked",
            remedy="if you have joined by it before, your key and credits are in that home, or in"
            " that container's volume. Otherwise ask for another one",
            status=410,
        )
    return credits


async def _claim_with_temporary_node(
    invitation: Invitation, genesis: Genesis, to: bytes, home: Home, listen: Sequence[str]
) -> int:
    key = PrivateKey(invitation.seed)
    network = invitation.network
    config = Config(network=NetworkConfig(listen=tuple(listen), ipv6=False, light=invitation.light))
    executor = CapabilityExecutor([], read_limits(config), 1, home.path)
    async with Ledger.open(home.ledger_path, network) as ledger:
        vote_log = VoteLog(home.votes_path, network, key.public)
        try:
            node = NodeContext(home, config, key, genesis, ledger, vote_log, executor)
            place = await open_place(node, MAIN_COMMITTEE, genesis, genesis.make_committee())
            node.places[place.id] = place
            node.driver.add_listener(place.id, place.account)
            if place.light is not None:
                node.driver.set_other(place.light)
            node.set_contacts(list_contacts(invitation))
            finder = PeerFinder(node)
            await place.join()
            async with trio.open_nursery() as nursery:
                await nursery.start(node.transport.run)
                node.update_peers()
                nursery.start_soon(finder.run)
                nursery.start_soon(_keep_updating_peers, node)
                nursery.start_soon(node.driver.run)
                nursery.start_soon(place.account.run)
                if place.light is not None:
                    nursery.start_soon(place.light.run)
                    nursery.start_soon(place.light.logs.refresh_cards)
                share = invitation.credits if invitation.mine else None
                credits = await _move_credits(place, key.public, to, share)
                nursery.cancel_scope.cancel()
            return credits
        finally:
            vote_log.close()


async def _move_credits(place: Place, source: bytes, to: bytes, share: int | None) -> int:
    """Transfer all credits of `source` to `to`, or one `share` of them, and return the latter's
    balance. Raises Problem."""
    position = -1
    deadline = 0.0
    while True:
        state = place.chain.state
        if place.chain.get_position() != position:
            position = place.chain.get_position()
            deadline = trio.current_time() + STUCK_SECONDS_MAX
        if state.stake.has(source) and not place.seat.catch_up.is_behind():
            free = state.stake.get(source, "free")
            amount = min(free, share or free) - state.parameters.operation_fee
            if amount <= 0 or (share and state.stake.has(to)):
                return await _read_free_credits(place, to)
            with trio.move_on_at(deadline):
                await _transfer(place, to, amount)
        if place.light and (alarm := next(iter(place.light.list_alarms()), None)) is not None:
            raise Problem("not-following", alarm, status=503)
        if trio.current_time() >= deadline:
            raise Problem(
                "no-progress",
                f"the network's log has been stuck at position {position} for"
                f" {STUCK_SECONDS_MAX:.0f} s, and the invitation's credits have not arrived (the"
                " starting balance that the inviter gave this node)",
                remedy="run the same command again; if that fails, ask the person who invited you"
                " whether enough members are running",
                status=504,
            )
        await trio.sleep(POLL_SECONDS)


async def _keep_updating_peers(node: NodeContext) -> None:
    """Keep updating the peers to dial, so that members who joined after the network was founded are
    dialled as soon as the log shows them.
    """
    while True:
        await trio.sleep(TICK_SECONDS)
        node.update_peers()


async def _read_free_credits(place: Place, account: bytes) -> int:
    if place.light is None:
        return place.chain.state.stake.get(account, "free")
    record = await place.light.read_account(account)
    return record.balances[0] if record else 0


async def _transfer(place: Place, to: bytes, amount: int) -> None:
    transfer = await place.account.submit(Transfer(to, amount))
    try:
        await transfer.wait()
    except Rejection as rejection:
        raise explain_refusal(rejection) from None
    except EconodeError:
        return  # somebody else used the invitation first; the caller rereads the balance
