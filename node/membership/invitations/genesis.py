"""Fetches the genesis (the file that defines a network) from the nodes that are listed in an
invitation to join that network."""

import contextlib
import tempfile
from collections.abc import Sequence
from pathlib import Path

import trio

from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.home.contacts import KeptContact
from node.home.distance import find_distance
from node.machine.clock import read_clock_ms, read_timer_ms
from node.network.links.host import NO_STREAM
from node.network.links.transport import LinkInfo, PeerAddress, Transport
from node.network.replication.async_blob_store import AsyncBlobStore
from node.network.replication.blob_store import BlobStore
from node.network.replication.blobs import BlobExchange
from node.network.router import WAYS_OUT
from node.problem import Problem
from protocols.genesis import GENESIS_BYTES_MAX, Genesis, InvalidGenesis, decode_genesis
from protocols.ledger.operations.operation import BLOB_BYTES_MAX
from protocols.membership.invitation import Invitation
from protocols.network.blob_messages import BlobWant, Message
from protocols.router import decode_frame, encode_frame

LISTEN = "/ip4/127.0.0.1/tcp/0"
"""The address at which the temporary node listens while it fetches the genesis. Loopback is enough:
nobody dials that node, and peers answer on the connections that it opens.
"""
CONNECT_SECONDS = 8.0
FETCH_SECONDS_MAX = 30.0
ASK_SECONDS = 1.0
POLL_SECONDS = 0.05


def list_contacts(invitation: Invitation) -> list[KeptContact]:
    """The invitation's contacts, in the form in which a node stores them."""
    now_ms = read_clock_ms()
    return [KeptContact(contact.peer, contact.address, now_ms) for contact in invitation.contacts]


async def fetch_genesis(
    invitation: Invitation, listen: Sequence[str] = (LISTEN,), connect_s: float | None = None
) -> Genesis:
    """The genesis whose digest is the invitation's network id. Raises Problem.

    A newcomer whom the inviter is to dial gives its own `listen`, and waits up to `connect_s`.
    """
    with tempfile.TemporaryDirectory(prefix="econode-join-") as folder:
        result = await _fetch(invitation, Path(folder), listen, connect_s or CONNECT_SECONDS)
    if isinstance(result, Problem):
        raise result
    try:
        return decode_genesis(result)
    except InvalidGenesis as error:
        raise Problem(
            "invalid-genesis",
            f"this program cannot read the network's genesis: {error}",
            remedy="install the release that the network's members run",
        ) from None


async def _fetch(
    invitation: Invitation, folder: Path, listen: Sequence[str], connect_s: float
) -> bytes | Problem:
    """Ask the invitation's nodes for the genesis, until it arrives or time is up. Returns its
    bytes, or the Problem that explains the failure.
    """
    contacts = [contact.peer for contact in invitation.contacts]
    transport = Transport(
        invitation.seed, list(listen), network_id=invitation.network, allow=contacts.__contains__
    )
    nearest_first = sorted(invitation.contacts, key=lambda contact: find_distance(contact.address))
    transport.set_peers(PeerAddress(contact.peer, contact.address) for contact in nearest_first)

    def send(peer: bytes, message: Message) -> None:
        transport.send(peer, encode_frame(message))

    store = AsyncBlobStore(BlobStore(folder, bytes_max=GENESIS_BYTES_MAX))
    blobs = BlobExchange(store, send, read_timer_ms)

    async def receive() -> None:
        async for inbound in transport.inbound:
            with contextlib.suppress(InvalidBytes):  # from a later release, or a dishonest peer
                message = decode_frame(inbound.frame)
                if isinstance(message, Message) and message.digest == invitation.network:
                    blobs.handle(inbound.peer, message)

    async def ask() -> None:
        """Keep asking each contact for the genesis; a contact that has it replies with an offer,
        which begins the transfer. The request is repeated because a node ignores it until it has
        seen the invitation's account in the ledger.
        """
        want = BlobWant(digest=invitation.network, offset=BLOB_BYTES_MAX, size=1)
        while True:
            for peer in contacts:
                send(peer, want)
            await trio.sleep(ASK_SECONDS)

    async with trio.open_nursery() as nursery:
        await nursery.start(transport.run)
        for task in (blobs.run, receive, ask):
            nursery.start_soon(task)
        is_reached = False
        with trio.move_on_after(connect_s) as scope:
            while not store.store.has(invitation.network):
                if not is_reached and any(map(transport.list_connections, contacts)):
                    is_reached = True
                    scope.relative_deadline = FETCH_SECONDS_MAX
                await trio.sleep(POLL_SECONDS)
        links = transport.links()
        nursery.cancel_scope.cancel()
    if store.store.has(invitation.network):
        return store.store.get(invitation.network)
    return explain_silence(links)


def explain_silence(links: list[LinkInfo]) -> Problem:
    """Return the Problem that says why none of these connections delivered the genesis."""
    if any(link.frames_in for link in links):
        return Problem(
            "no-genesis",
            "the invitation's nodes respond, but none provides the network's genesis",
            remedy="ask the person who invited you for genesis.json: econode init --genesis FILE",
            status=502,
        )
    if any(link.frames_out or link.last_error.startswith(NO_STREAM) for link in links):
        return Problem(
            "unknown-invitation",
            "the network refuses this invitation: its credits never arrived there (an invitation"
            " must carry a starting balance for the new node)",
            remedy="ask for another invitation; or try again later, if its nodes have no room",
            status=403,
        )
    tried = "; ".join(
        f"{compute_peer_id(link.peer)[-8:]}: {link.last_error or 'no answer'}" for link in links
    )
    return Problem(
        "unreachable",
        f"no node responds at the invitation's addresses: {tried}",
        where=", ".join(link.multiaddr for link in links),
        remedy="ask the inviter to start the node, and run this again. If it runs behind a router,"
        " the inviter runs `econode up --open-port --stun` (or --address HOST:PORT, for a port"
        " forwarded by hand) and sends a new invitation, which you join with --stun. If that fails,"
        f" too, {WAYS_OUT}",
        status=504,
    )
