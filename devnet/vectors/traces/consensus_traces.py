"""Makes and replays test traces of PBFT consensus: all that one member receives and sends.

Four members run the real consensus cores in a `TracedCommittee`. Frames arrive in the order in
which they were sent, one each millisecond; nothing is random. Each function in `TABLES` plays one
scenario, and its docstring is published as the trace's description; there, "this member" is the
recorded one.
"""

import hashlib
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import replace

import msgspec

from devnet.vectors.fixtures.places import CLIENT, CREATED_MS, MEMBERS, Seal, digest
from devnet.vectors.form import InvalidVectors
from devnet.vectors.traces.economy_traces import describe_difference
from devnet.vectors.traces.party import TracedMember
from devnet.vectors.traces.trace_form import TRACE_FORMAT, ConsensusTrace, MemberStep
from identity import keys, schema
from identity.errors import EconodeError
from identity.keys import PrivateKey
from protocols.genesis import Allotment, Genesis, Member, Parameters
from protocols.ledger.operations.operation import (
    OPERATION_KIND,
    STATEMENT_EPOCH,
    Operation,
    Transfer,
)
from protocols.messages import (
    FRAME_BYTES_MAX,
    NEW_VIEW_KIND,
    VIEW_CHANGE_KIND,
    Assigned,
    CarryNewView,
    CarryViewChange,
    Commit,
    NewView,
    Prepare,
    PrePrepare,
    Propose,
    Submit,
    ViewChange,
    Votes,
    compute_batch_digest,
)
from protocols.router import encode_frame
from protocols.step import Send

TICK_MS = 300
TICKS_MAX = 100
GENESIS = Genesis(
    name="vectors-consensus",
    created_ms=CREATED_MS,
    members=tuple(
        Member(keys.compute_peer_id(key.public), "/ip4/192.0.2.1/tcp/4710", 10_000, 10_000)
        for key in MEMBERS
    ),
    accounts=(Allotment(keys.compute_peer_id(CLIENT.public), 10_000),),
    parameters=Parameters(checkpoint_batches=10),
)
PLACE = GENESIS.make_committee()
HERO = 1
"""The member whose trace is recorded: a backup in view 0, the primary of view 1."""


class TracedCommittee:
    """A simulated committee: four members, the frames in transit, and one member's trace."""

    def __init__(self, silent: frozenset[int] = frozenset()) -> None:
        self.parties = [TracedMember(GENESIS, key) for key in MEMBERS]
        self.silent = silent
        """The indexes of the members that neither receive nor send anything."""
        self.now_ms = CREATED_MS + 1_000
        self.record: list[MemberStep] = []
        self.nonce = 0
        self._queue: deque[tuple[int, MemberStep]] = deque()
        for index in range(len(self.parties)):
            self.put(index, MemberStep("start", self.now_ms))
        self.settle()

    def put(self, index: int, step: MemberStep) -> None:
        if index not in self.silent:
            self._queue.append((index, step))

    def send(self, index: int, peer: bytes, frame: bytes) -> None:
        self.put(index, MemberStep("frame", 0, peer=peer.hex(), frame=frame.hex()))

    def settle(self) -> None:
        """Run until no frame is in transit."""
        while self._queue:
            index, step = self._queue.popleft()
            self.now_ms += 1
            party = self.parties[index]
            found, sends = party.feed(msgspec.structs.replace(step, now_ms=self.now_ms))
            if index == HERO:
                self.record.append(found)
            for send in sends:
                self._post(index, send)
            if found.executed:
                at = found.position_after
                self.put(index, MemberStep("durable", 0, position=at))

    def _post(self, source: int, send: Send) -> None:
        frame = encode_frame(send.message)
        public = self.parties[source].public
        for index, party in enumerate(self.parties):
            if index != source and send.to in (None, party.public):
                self.send(index, public, frame)

    def tick(self, ticks: int = 1) -> None:
        for _ in range(ticks):
            self.now_ms += TICK_MS
            for index in range(len(self.parties)):
                self.put(index, MemberStep("timer", 0))
            self.settle()

    def submit(self) -> None:
        """Send every member the client's next payment, and run until no frame is in transit."""
        self.nonce += 1
        payload = schema.encode(Operation(self.nonce, Transfer(MEMBERS[0].public, self.nonce)))
        context = (OPERATION_KIND, PLACE.network, PLACE.id, STATEMENT_EPOCH)
        data = Seal(CLIENT, payload, *context).encode()
        frame = encode_frame(Submit(committee=PLACE.id, operations=(data,)))
        for index in range(len(self.parties)):
            self.send(index, CLIENT.public, frame)
        self.settle()

    def until(self, is_done: Callable[[], bool]) -> None:
        for _ in range(TICKS_MAX):
            if is_done():
                return
            self.tick()
        raise AssertionError(f"not done after {TICKS_MAX} ticks")


def seal(key: PrivateKey, kind: str, payload: msgspec.Struct) -> Seal:
    return Seal(key, schema.encode(payload), kind, PLACE.network, PLACE.id, PLACE.epoch)


def propose(pre_prepare: bytes) -> bytes:
    """Encode a frame that proposes an empty batch, with the given bytes as its PRE-PREPARE."""
    return encode_frame(
        Propose(committee=PLACE.id, pre_prepare=pre_prepare, time_ms=0, operations=(), clock=())
    )


def say(*statements: bytes) -> bytes:
    return encode_frame(Votes(committee=PLACE.id, statements=statements))


def normal_case() -> TracedCommittee:
    """Members ask for their earlier statements, then order a first batch for its clock readings,
    and a payment."""
    table = TracedCommittee()
    table.tick()
    table.submit()
    table.until(lambda: table.parties[HERO].chain.get_next_nonce(CLIENT.public) > 1)
    return table


def checkpoint() -> TracedCommittee:
    """Ten batches, and the checkpoint after them becomes stable."""
    table = normal_case()
    party = table.parties[HERO]
    while party.chain.get_position() < 10:
        table.submit()
    table.until(lambda: party.seat.core.checkpoints.low == 10)
    return table


def view_change() -> TracedCommittee:
    """The primary falls silent: its backups leave the view, and this member leads the next one."""
    table = normal_case()
    table.silent = frozenset((0,))
    table.submit()
    core = table.parties[HERO].seat.core
    table.until(lambda: table.parties[HERO].chain.get_next_nonce(CLIENT.public) > 2)
    assert core.view > 0
    return table


def lying_primary() -> TracedCommittee:
    """All others leave for view 2. NEW-VIEWs that do not follow from their VIEW-CHANGEs, or come
    from another member, are refused and change nothing; the right one begins the view."""
    table = TracedCommittee()
    table.tick()
    others = [index for index in range(len(MEMBERS)) if index != HERO]
    table.silent = frozenset(others)
    leave = ViewChange(2, 0, b"", ())
    changes = {i: seal(MEMBERS[i], VIEW_CHANGE_KIND, leave).encode() for i in others}
    named = tuple(hashlib.sha256(data).digest() for data in changes.values())
    for index, data in changes.items():
        carried = CarryViewChange(committee=PLACE.id, statement=data)
        table.send(HERO, MEMBERS[index].public, encode_frame(carried))
    for index, message in (
        (2, NewView(2, named, (Assigned(1, digest("never prepared")),))),
        (2, NewView(2, named[:2], ())),
        (3, NewView(2, named, ())),
        (2, NewView(2, named, ())),
    ):
        statement = seal(MEMBERS[index], NEW_VIEW_KIND, message).encode()
        carry = CarryNewView(committee=PLACE.id, statement=statement)
        table.send(HERO, MEMBERS[index].public, encode_frame(carry))
    table.settle()
    assert table.parties[HERO].seat.core.views.is_active
    return table


def equivocation() -> TracedCommittee:
    """The primary proposes two batches at one position, and a backup votes twice: this member keeps
    the first ones, and stores the evidence."""
    table = normal_case()
    position = table.parties[HERO].chain.get_position() + 1
    for found in (compute_batch_digest(0, ()), digest("other")):
        statement = seal(MEMBERS[0], "pre_prepare", PrePrepare(0, position, found)).encode()
        table.send(HERO, MEMBERS[0].public, propose(statement))
    for kind, struct in (("prepare", Prepare), ("commit", Commit)):
        more = (CREATED_MS,) if struct is Commit else ()
        votes = (struct(0, position, digest(text), *more) for text in ("one", "other"))
        said = [seal(MEMBERS[2], kind, each).encode() for each in votes]
        table.send(HERO, MEMBERS[2].public, say(*said))
    table.settle()
    return table


def faults() -> TracedCommittee:
    """Frames that no honest peer sends: each is refused and changes nothing."""
    table = normal_case()
    position = table.parties[HERO].chain.get_position() + 1
    commit = seal(MEMBERS[2], "commit", Commit(0, position, digest("batch"), CREATED_MS))
    good = commit.encode()
    for frame in (
        b"\xff",
        b"\x00",
        b"\xa0",
        say(good[:-1]),
        say(replace(commit, committee=bytes(16)).encode()),
        say(replace(commit, kind="operation").encode()),
        propose(good),
    ):
        table.send(HERO, MEMBERS[2].public, frame)
    table.settle()
    return table


TABLES: dict[str, Callable[[], TracedCommittee]] = {
    "normal-case": normal_case,
    "checkpoint": checkpoint,
    "view-change": view_change,
    "lying-primary": lying_primary,
    "equivocation": equivocation,
    "faults": faults,
}


def make_traces() -> Iterator[ConsensusTrace]:
    for name, make in TABLES.items():
        yield ConsensusTrace(
            format=TRACE_FORMAT,
            version=1,
            name=name,
            about=" ".join((make.__doc__ or "").split()),
            genesis=schema.encode(GENESIS).hex(),
            seed=MEMBERS[HERO].seed.hex(),
            steps=tuple(make().record),
        )


def replay(trace: ConsensusTrace) -> str | None:
    """Give a trace's inputs to a new member, and describe the first output that differs.

    Returns None if all outputs are as recorded. Raises InvalidVectors.
    """
    try:
        data = bytes.fromhex(trace.genesis)
        genesis = schema.decode(data, Genesis, size_max=FRAME_BYTES_MAX)
        party = TracedMember(genesis, PrivateKey(bytes.fromhex(trace.seed)))
    except (EconodeError, ValueError) as error:
        raise InvalidVectors(f"{trace.name}: {error}") from None
    for number, step in enumerate(trace.steps):
        found, _ = party.feed(step)
        if found != step:
            return f"step {number}: {describe_difference(step, found)}"
    return None
