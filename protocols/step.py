"""`Step`, the output of the sans-I/O consensus cores, and the contract for code that drives them.

A whole member is a `Seat` and a loop around it (`tests/pbft/test_driver_example.py` runs this one;
`node/pbft/driver.py` is that of a node):

    async def drive(seat, disk, ledger, links):
        step = seat.restore(disk.read(), links.now_ms())
        wake_ms = math.inf
        while True:
            disk.write(step.persist)
            for send in [*step.sends, *pack_votes(step)]:
                links.send(send.to, encode_frame(send.message))
            for event in step.get_history():
                ledger.write(event)
            wake_ms = min(wake_ms, step.wake_ms or math.inf)
            if step.executed:
                step = seat.on_durable(step.executed[-1].position, links.now_ms())
                continue
            peer, frame = await links.receive(wake_ms)
            if frame:
                step = seat.handle(peer, decode_frame(frame), links.now_ms())
            else:
                wake_ms = math.inf
                step = seat.on_timer(links.now_ms())

The order matters:
1. `disk.write` returns when all of `persist` is synced. Only then may anything be sent: a member
   that forgets a vote could sign a second digest for its slot. A send that is lost is harmless, for
   the cores repeat what is still wanted.
2. `on_durable` is told what the ledger has synced. Heads and checkpoints are signed only then.
3. `on_timer` is called at `wake_ms`, or earlier.
Several steps may be joined with `extend` and driven as one.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field

import msgspec

from crdt.auctions import AuctionRow
from crdt.facts import Bucket, Fact
from crdt.log import Entry
from crdt.tasks import TaskRow
from identity.certificate import Certificate
from identity.envelope import Statement
from protocols.ledger.proofs.light import EpochEnd
from protocols.messages import Hop


@dataclass(frozen=True, slots=True)
class Persist:
    """One row of the vote log, a member's durable record of what it signed. A newer row replaces an
    older one with the same (committee, epoch, kind, seq). By `kind`:

    - `accepted`: the accepted proposal.
    - `prepared`: the prepared certificate of the highest view, with its batch and this member's
      COMMIT.
    - `view`: the view, with its VIEW-CHANGE and NEW-VIEW, at sequence number 0.
    - `stable`: the certificate of the stable checkpoint. All rows up to its sequence number may
      then be deleted, except `view`.
    - `epoch`: the member has entered `epoch`. It holds the certificate of the head at `seq`, which
      ended the epoch before. All rows of lower epochs may then be deleted.
    - `restored`: the rows come from a backup, so the member may have signed statements that they
      lack. The core only reads this kind.
    - `passed`: clears the `restored` mark. The core only writes this kind.
    """

    committee: bytes
    kind: str
    view: int
    seq: int
    data: bytes
    epoch: int


@dataclass(frozen=True, slots=True)
class Send:
    """A message to one peer, or to every other member (`to` is None). With `is_repeat` it may be
    dropped while the connection is congested: it is sent again if it is still needed.
    """

    to: bytes | None
    message: Hop
    is_repeat: bool = False


@dataclass(frozen=True, slots=True)
class BatchToStore:
    """A committed and executed batch, as the ledger stores it."""

    committee: bytes
    position: int
    digest: bytes
    time_ms: int
    operations: tuple[bytes, ...]
    operation_digests: tuple[bytes, ...]
    proof: tuple[bytes, ...]
    entry: Entry
    facts: tuple[Fact, ...]
    _kinds: frozenset[type[Fact]] = field(init=False, repr=False, compare=False)
    """The classes of `facts`, so that `find` can return at once when a class is absent, as it
    mostly is."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "_kinds", frozenset(map(type, self.facts)))

    def find[F: Fact](self, *kinds: type[F]) -> list[F]:
        """The facts of exactly these classes, in order: much quicker than `isinstance`."""
        if self._kinds.isdisjoint(kinds):
            return []
        return [fact for fact in self.facts if type(fact) in kinds]  # type: ignore[misc]


@dataclass(frozen=True, slots=True)
class Certified:
    """q members signed the head of a committee's log at `position`."""

    committee: bytes
    position: int
    certificate: Certificate


@dataclass(frozen=True, slots=True)
class ServeBatches:
    """Send `to` committed batches from `start` on, read from the ledger."""

    committee: bytes
    to: bytes
    start: int


@dataclass(frozen=True, slots=True)
class StateSnapshot:
    """The state after the stable checkpoint at `position`, to be kept and served."""

    committee: bytes
    position: int
    certificate: bytes
    state: bytes


@dataclass(frozen=True, slots=True)
class TransferBegun:
    """The state at `position` is being fetched: keep its chunks, forget those of any other."""

    committee: bytes
    position: int
    certificate: bytes
    size: int
    root: bytes


@dataclass(frozen=True, slots=True)
class ChunkFetched:
    """A proven chunk of the state that is being fetched."""

    committee: bytes
    position: int
    chunk: int
    data: bytes


@dataclass(frozen=True, slots=True)
class Transferred:
    """A state transfer is complete: the state at `position` is now this member's own.

    The member lacks the batches between its last executed one and `position`. `balances`, `tasks`
    and `auctions` (those under way) are read from the new state.
    """

    committee: bytes
    position: int
    certificate: bytes
    head: bytes
    digest: bytes
    size: int
    root: bytes
    leaves: bytes
    balances: tuple[tuple[bytes, Bucket, int], ...]
    tasks: tuple[TaskRow, ...]
    auctions: tuple[AuctionRow, ...] = ()
    epochs: tuple[EpochEnd, ...] = ()
    """The ends of the epochs that were skipped; they prove who certified the state."""


@dataclass(frozen=True, slots=True)
class EndsProven:
    """Verified ends of epochs (proofs of changes of membership) that the ledger lacked and should
    store."""

    committee: bytes
    ends: tuple[EpochEnd, ...]


@dataclass(frozen=True, slots=True)
class ServeOffer:
    """Offer `to` the ledger's newest certified state, if it is beyond `after` or if the ledger has
    ends of epochs from `epoch` on. Those ends are sent with the offer.
    """

    committee: bytes
    to: bytes
    after: int
    epoch: int | None = None


@dataclass(frozen=True, slots=True)
class ServeChunks:
    """Send `to` chunks of the state at `position`, read from the ledger."""

    committee: bytes
    to: bytes
    position: int
    chunks: tuple[int, ...]


History = BatchToStore | StateSnapshot | TransferBegun | ChunkFetched | Transferred | EndsProven
"""The events that the ledger stores, in order."""
Serve = ServeBatches | ServeOffer | ServeChunks


@dataclass(frozen=True, slots=True)
class Equivocation:
    """Two statements of one author that contradict each other: evidence anyone can check."""

    first: Statement
    second: Statement


@dataclass(frozen=True, slots=True)
class PeerFault:
    """A peer violated the protocol; its score falls."""

    peer: bytes
    reason: str
    violations: int = 0
    """Penalty points for behaviour that no release of this program shows: forwarding forged
    signatures, which an honest peer would have checked. A forgery that is costlier to check gets
    more points."""


class Step(msgspec.Struct):
    """All effects of one input, or of several joined. It is a struct because each frame makes one,
    and a dataclass takes three times as long.
    """

    persist: list[Persist] = []
    sends: list[Send] = []
    votes: list[tuple[bytes, bytes]] = []
    """(committee, statement) to every other member; joined into few frames."""
    executed: list[BatchToStore] = []
    certified: list[Certified] = []
    states: list[StateSnapshot | TransferBegun | ChunkFetched | Transferred | EndsProven] = []
    serve: list[Serve] = []
    evidence: list[Equivocation] = []
    faults: list[PeerFault] = []
    wake_ms: int | None = None

    def extend(self, other: Step) -> None:
        """Append the effects of a later input; the earlier wake-up time counts."""
        self.persist += other.persist
        self.sends += other.sends
        self.votes += other.votes
        self.executed += other.executed
        self.certified += other.certified
        self.states += other.states
        self.serve += other.serve
        self.evidence += other.evidence
        self.faults += other.faults
        self.wake(other.wake_ms)

    def get_history(self) -> Iterator[History]:
        """Yield `executed` and `states` in the order in which the ledger must store them. A fetched
        state comes after the batches up to its position and before the later ones. Snapshots come
        last."""
        executed = list(self.executed)
        for state in self.states:
            if isinstance(state, Transferred):
                later: list[BatchToStore] = []
                for batch in executed:
                    if batch.committee == state.committee and batch.position <= state.position:
                        yield batch
                    else:
                        later.append(batch)
                executed = later
            if not isinstance(state, StateSnapshot):
                yield state
        yield from executed
        yield from (state for state in self.states if isinstance(state, StateSnapshot))

    def wake(self, at_ms: int | None) -> None:
        if at_ms is not None and (self.wake_ms is None or at_ms < self.wake_ms):
            self.wake_ms = at_ms
