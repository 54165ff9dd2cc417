"""One member's files on a simulated disk: the vote log and the ledger.

Synced data survives a power loss. Of unsynced data nothing survives, except perhaps the first part
of one write (a torn write). The vote log holds the member's consensus votes as rows, as
`node/pbft/vote_log.py` does. The ledger is synced less often, so it may lag behind. It stores
executed batches, snapshots of the state, and the chunks of a state that is being fetched from
peers, in the order of their arrival.
"""

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from types import MappingProxyType

from identity import schema
from protocols.ledger.proofs.light import EpochEnd
from protocols.messages import GiveState, OfferState
from protocols.pbft.state_server import give_chunks
from protocols.state_tree import StateTree, cut, hash_chunks
from protocols.step import (
    BatchToStore,
    ChunkFetched,
    History,
    Persist,
    ServeChunks,
    ServeOffer,
    StateSnapshot,
    TransferBegun,
    Transferred,
)

SNAPSHOTS_MAX = 2
VIEW_KIND = "view"
"""The kind of the row that holds the current view. Checkpoints never delete that row."""


class DiskFull(Exception):
    """Nothing can be written; existing data remains."""


class MemberDisk:
    """A member's disk, which outlives the member's process."""

    def __init__(self) -> None:
        self.is_full = False
        self.batches: list[BatchToStore] = []
        self.snapshots: dict[int, StateSnapshot] = {}
        self.coming: TransferBegun | None = None
        self.chunks: dict[int, bytes] = {}
        self.begins: dict[int, Transferred] = {}
        """The states that were fetched from peers, by log position. Stored batches resume after
        each.
        """
        self._history: list[History] = []
        self._synced = 0
        self._rows: dict[tuple[bytes, int, str, int], Persist] = {}
        self.certificates: dict[int, bytes] = {}
        """Certificates of the positions that ended an epoch."""
        self.durable = 0
        """The log position up to which the ledger is synced."""

    # --- the vote log -------------------------------------------------------------------------

    def write_rows(self, rows: Sequence[Persist]) -> None:
        """Write rows to the vote log and sync them. Raises DiskFull, and then writes nothing."""
        if self.is_full:
            raise DiskFull
        if any(row.kind in ("stable", "epoch") for row in rows):
            self.sync_ledger()  # these rows delete old votes, so the ledger must be durable first
        for row in rows:
            self._rows[row.committee, row.epoch, row.kind, row.seq] = row
            if row.kind == "stable":
                self._forget(row)
            elif row.kind == "epoch":
                for key in [key for key in self._rows if key[1] < row.epoch]:
                    del self._rows[key]

    def read_rows(self) -> list[Persist]:
        """All rows of the vote log, in the order in which the real vote log returns them."""
        return sorted(self._rows.values(), key=lambda row: (row.epoch, row.seq, row.kind))

    def count_rows(self) -> int:
        return len(self._rows)

    def _forget(self, stable: Persist) -> None:
        old = [
            key
            for key in self._rows
            if key[:2] == (stable.committee, stable.epoch)
            and key[3] <= stable.seq
            and key[2] not in (VIEW_KIND, "epoch")
            and key[2:] != ("stable", stable.seq)
        ]
        for key in old:
            del self._rows[key]

    # --- the ledger ---------------------------------------------------------------------------

    def append(self, event: History, *, sync: bool) -> None:
        """Append an event to the ledger; with `sync`, all appended events become durable."""
        self._history.append(event)
        self._apply(event)
        if sync:
            self.sync_ledger()

    def sync_ledger(self) -> None:
        if self.is_full:
            raise DiskFull
        self._synced = len(self._history)
        self.durable = self._get_position()

    def find_batches(self, start: int, count_max: int) -> list[BatchToStore]:
        """Consecutive batches from `start` on; none if the first one is not stored."""
        at = bisect_left(self.batches, start, key=lambda batch: batch.position)
        found = self.batches[at : at + count_max]
        return [b for i, b in enumerate(found) if b.position == start + i]

    def answer(self, serve: ServeOffer | ServeChunks) -> list[OfferState | GiveState]:
        """A node's answer to a peer that asks for a state."""
        return answer_from(self.snapshots, serve)

    def _apply(self, event: History) -> None:
        match event:
            case BatchToStore():
                self.batches.append(event)
            case StateSnapshot():
                self.snapshots[event.position] = event
            case TransferBegun():
                self.coming = event
                self.chunks = {}
            case ChunkFetched():
                self.chunks[event.chunk] = event.data
            case Transferred():
                state = b"".join(data for _, data in sorted(self.chunks.items()))
                certified = (event.committee, event.position, event.certificate)
                self.snapshots[event.position] = StateSnapshot(*certified, state)
                self.begins[event.position] = event
                self.coming = None
                self.chunks = {}
        for old in sorted(self.snapshots)[:-SNAPSHOTS_MAX]:
            del self.snapshots[old]

    def _get_position(self) -> int:
        executed = self.batches[-1].position if self.batches else 0
        return max(executed, *self.begins, 0)

    # --- faults -------------------------------------------------------------------------------

    def lose_power(self, torn: Sequence[Persist] = ()) -> None:
        """Drop all unsynced data. `torn` holds the rows of an interrupted write that do survive."""
        if len(self._history) > self._synced:
            del self._history[self._synced :]
            self.batches = []
            self.snapshots = {}
            self.begins = {}
            self.coming = None
            self.chunks = {}
            for event in self._history:
                self._apply(event)
        if torn and not self.is_full:
            self.write_rows(torn)


def answer_from(
    snapshots: Mapping[int, StateSnapshot],
    serve: ServeOffer | ServeChunks,
    ends: Mapping[int, EpochEnd] = MappingProxyType({}),
) -> list[OfferState | GiveState]:
    """Answer a peer that is behind: offer it the newest snapshot, or give it the chunks it asks
    for.

    `snapshots` are by log position. `ends` holds, by epoch, the proofs of membership changes that
    an offer may need to include.
    """
    position = max(snapshots, default=0) if isinstance(serve, ServeOffer) else serve.position
    held = snapshots.get(position)
    chunks = {} if held is None else dict(enumerate(cut(held.state)))
    tree = StateTree(hash_chunks(list(chunks.values()))) if chunks else None
    if isinstance(serve, ServeChunks):
        return [*give_chunks(serve, tree, chunks)]
    epochs = [] if serve.epoch is None else [e for n, e in sorted(ends.items()) if n >= serve.epoch]
    if held is None or tree is None or (position <= serve.after and not epochs):
        return []
    return [
        OfferState(
            committee=serve.committee,
            certificate=held.certificate,
            size=len(held.state),
            root=tree.root,
            epochs=tuple(map(schema.encode, epochs)),
        )
    ]
