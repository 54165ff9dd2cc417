"""Cores that hear a stream of frames, from their first to their last: what a peer could send them.

Each input meets a fresh core, so that it fails alone as it did among others.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from crdt.antientropy import AntiEntropy
from crdt.directory import Directory
from crdt.exchange import AntiEntropyMessage
from crdt.replica import MergeEffect
from devnet.vectors.fixtures.places import CLIENT, MEMBERS
from devnet.vectors.traces.consensus_traces import GENESIS, HERO
from devnet.vectors.traces.party import TracedMember
from identity.errors import InvalidBytes
from node.network.links.framing import FrameSplitter
from protocols.messages import CommitteeMessage
from protocols.network.blob_messages import (
    CHUNK_BYTES,
    Action,
    BlobOfferAnswer,
    Complete,
    Lookup,
    Measure,
    ReadBlobPart,
)
from protocols.network.blob_messages import Message as BlobMessage
from protocols.network.blobs import BlobTransfers
from protocols.router import decode_frame
from protocols.step import Step
from tests.crdt.logs import KEYS, make_replica

NOW_MS = GENESIS.created_ms + 1_000
FRAME_MS, TIMER_FRAMES = 20, 16
"""Time between two frames, and how many come between two timers."""
SENDERS = [key.public for key in (*MEMBERS, CLIENT) if key is not MEMBERS[HERO]]
BLOB, HELD = bytes(32), bytes([1]) * 32
"""Blobs that the node fetches, and holds."""
ACTIONS_MAX = 1_000


def deliver(stream: bytes, kind: Any, handle: Callable[[int, Any], object]) -> None:
    """Hand over the messages of a kind in a stream, numbered. One that is refused is a fault of its
    sender, and the next one comes all the same. Raises FrameViolation."""
    for number, frame in enumerate(FrameSplitter().feed(stream)):
        with suppress(InvalidBytes):
            message = decode_frame(frame)
            if isinstance(message, kind):
                handle(number, message)


def hear(party: TracedMember, stream: bytes) -> None:
    """Let members, and one who is none, send these frames in turn."""

    def handle(number: int, message: Any) -> None:
        now_ms = NOW_MS + number * FRAME_MS
        step = party.router.handle(SENDERS[number % len(SENDERS)], message, now_ms)
        for executed in step.executed:
            party.seat.on_durable(executed.position, now_ms)
        if number % TIMER_FRAMES == 0:
            party.router.on_timer(now_ms)

    deliver(stream, CommitteeMessage, handle)
    party.router.on_timer(NOW_MS + 10_000)


def hear_consensus(stream: bytes) -> None:
    """A member at the beginning of its committee."""
    party = TracedMember(GENESIS, MEMBERS[HERO])
    party.seat.restore((), NOW_MS)
    hear(party, stream)


def hear_state(stream: bytes) -> None:
    """A member that is far behind, and looks for a state."""
    party = TracedMember(GENESIS, MEMBERS[HERO])
    party.seat.restore((), NOW_MS)
    party.seat.catch_up.transfer.seek(1, NOW_MS, Step())
    hear(party, stream)


def hear_logs(stream: bytes) -> None:
    """A peer that holds no logs yet, and folds those that it is given into its directory."""
    directory, replica = Directory(), make_replica()

    def fold(change: MergeEffect) -> None:
        if change.begun is not None:
            author = change.begun.entry.header.author
            directory.begin(author, replica.get_start(author))
        for proven in change.entries:
            directory.apply(proven.entry)
        if change.fork is not None:
            directory.freeze(change.fork.author, replica.iterate(change.fork.author))

    node = AntiEntropy(replica, fold, bytes(8))
    peers = [key.public for key in KEYS[:2]]
    for peer in peers:
        node.add_peer(peer)
    deliver(stream, AntiEntropyMessage, lambda i, message: node.handle(peers[i % 2], message))
    node.tick()


def hear_blobs(stream: bytes) -> None:
    """A node that wants every blob, and holds one."""
    transfers, peer = BlobTransfers(), KEYS[0].public
    transfers.fetch(BLOB, CHUNK_BYTES + 1, [peer], NOW_MS)
    transfers.offer(peer, HELD, 1, NOW_MS)

    def handle(number: int, message: Any) -> None:
        _serve(transfers, transfers.handle(peer, message, NOW_MS + number))

    deliver(stream, BlobMessage, handle)
    _serve(transfers, transfers.on_timer(NOW_MS + 60_000))


def _serve(transfers: BlobTransfers, actions: list[Action]) -> None:
    """Do what the core asks of its host; a store that finds every blob damaged comes last."""
    todo, done = list(actions), 0
    while todo and done < ACTIONS_MAX:
        done += 1
        match todo.pop(0):
            case Lookup(peer, digest):
                todo += transfers.looked_up(peer, digest, BlobOfferAnswer.WANTED, NOW_MS)
            case ReadBlobPart(peer, digest, offset, size):
                data = b"x" if digest == HELD else None
                todo += transfers.read_done(peer, digest, offset, size, data)
            case Measure(peer, digest):
                todo += transfers.measured(peer, digest, 1 if digest == HELD else None)
            case Complete(digest):
                if digest == BLOB:
                    todo += transfers.corrupt(digest, NOW_MS)
                else:
                    todo += transfers.stored(digest)
    assert not todo, f"the core asked for {done} actions, and for more"
