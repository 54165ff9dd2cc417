"""The states that a node of the tests' world keeps, as its ledger would."""

from crdt.facts import find_epoch_began
from devnet.sim.disk import answer_from
from identity import schema
from identity.certificate import Certificate
from protocols.ledger.proofs.light import EpochEnd, prove_items, read_ended
from protocols.messages import Checkpoint, GiveState, OfferState
from protocols.pbft.application import Application
from protocols.state_tree import digest_state
from protocols.step import (
    BatchToStore,
    ChunkFetched,
    EndsProven,
    Persist,
    ServeChunks,
    ServeOffer,
    StateSnapshot,
    TransferBegun,
    Transferred,
)


class States:
    """The states that one node keeps: its snapshots, and the one that it fetches."""

    def __init__(self) -> None:
        self.snapshots: dict[int, StateSnapshot] = {}
        self.coming: TransferBegun | None = None
        self.chunks: dict[int, bytes] = {}
        self.ends: dict[int, EpochEnd] = {}
        """By the epoch that ended."""

    def note_certified(self, executed: BatchToStore, certificate: bytes) -> None:
        """Keep what shows others who came after the members that certified this batch."""
        header, items = executed.entry.header, executed.entry.items
        if find_epoch_began(items) is not None:
            end = EpochEnd(prove_items(header, items, [len(items) - 1]), certificate)
            self.ends[read_ended(end)] = end

    def keep(
        self, event: StateSnapshot | TransferBegun | ChunkFetched | Transferred | EndsProven
    ) -> None:
        match event:
            case EndsProven():
                self.ends |= {read_ended(end): end for end in event.ends}
            case StateSnapshot():
                self.snapshots[event.position] = event
                for old in sorted(self.snapshots)[:-2]:
                    del self.snapshots[old]
            case TransferBegun():
                self.coming, self.chunks = event, {}
            case ChunkFetched():
                assert self.coming is not None
                assert self.coming.position == event.position
                self.chunks[event.chunk] = event.data
            case Transferred():
                state = b"".join(data for _, data in sorted(self.chunks.items()))
                assert len(state) == event.size
                certified = (event.committee, event.position, event.certificate)
                self.snapshots[event.position] = StateSnapshot(*certified, state)
                self.ends |= {read_ended(end): end for end in event.epochs}
                self.coming, self.chunks = None, {}

    def load(self, application: Application) -> list[Persist]:
        """Begin from the newest; the row of its stable checkpoint."""
        if not self.snapshots:
            return []
        newest = self.snapshots[max(self.snapshots)]
        certificate = Certificate.decode(newest.certificate, bytes(32), size_max=1 << 16)
        checkpoint = schema.decode(certificate.payload, Checkpoint, size_max=1 << 10)
        assert checkpoint.state == digest_state(newest.state)
        application.load_state(newest.state, newest.position, checkpoint.head)
        epoch = certificate.context.epoch
        row = (newest.committee, "stable", 0, newest.position)
        return [Persist(*row, newest.certificate, epoch)]

    def answer(self, serve: ServeOffer | ServeChunks) -> list[OfferState | GiveState]:
        return answer_from(self.snapshots, serve, self.ends)
