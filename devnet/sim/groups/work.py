"""Plays a group's tasks second by second, while its machines sleep, reboot or show a wrong year."""

import hashlib
import random
from collections.abc import Callable, Collection, Iterator, Sequence

from crdt.facts import Fact, Settled, TaskTerms
from devnet.sim.bare import SALT, answer_duties
from devnet.sim.market.parties.party import CAPABILITIES
from identity import cbor
from protocols.genesis import PPM
from protocols.ledger.members import clocks
from protocols.ledger.operations import operation as op
from protocols.ledger.operations.members import ReportClock
from protocols.ledger.operations.receipts import compute_digest_with_files
from protocols.ledger.operations.tasks import AcceptWork, Beat, Heartbeat
from protocols.ledger.state import EconomyState

Execute = Callable[[int, Sequence[tuple[bytes, op.AnyBody]]], Sequence[Fact]]
"""Orders these signers' operations at a time."""

RUN_MS = 20_000
_STEP_MS = 1_000
_BEAT_MS = 5_000
_REDIAL_MS_MAX = 15_000
_DURATION_MS = 300_000
_PRICE = 50
_WRONG_MS = 10 * 365 * 86_400_000
_CAPABILITY = CAPABILITIES["accepted"]
_BLOB = hashlib.sha256(b"group").digest()


class TaskLife:
    """One task from its opening to its end. `violations` names each penalty of a machine that was
    on all the time."""

    def __init__(
        self, state: EconomyState, execute: Execute, rng: random.Random, now_ms: int
    ) -> None:
        self._state = state
        self._execute = execute
        self._rng = rng
        self.now_ms = now_ms
        self._lead_ms = 0
        self._blameless: set[bytes] = set()
        self._connected_ms: dict[bytes, int] = {}
        self.violations: list[str] = []
        self.is_paid = False

    def open(self, buyer: bytes, present: Collection[bytes]) -> None:
        books = self._state.books
        self._blameless = set(present)
        self._connected_ms = dict.fromkeys(sorted(present), 0)
        said: list[tuple[bytes, op.AnyBody]] = []
        for key in self._connected_ms:
            if not books.get_standing_bond(key):
                said.append((key, op.Bond(books.parameters.bond_min)))
            if self._state.get_offer(key) is None:
                said.append((key, op.Offer((_CAPABILITY,))))
        terms = TaskTerms(verification="accepted", accept_ms=60_000)
        spec = op.TaskSpec(_CAPABILITY.id, _BLOB, 100, 2 * _PRICE, _DURATION_MS, terms)
        self._order([*said, (buyer, op.OpenTasks((spec,), self._list_receipts()))])

    def note_running(self, running: Collection[bytes]) -> None:
        self._blameless.intersection_update(running)

    def resume(self, now_ms: int, present: Collection[bytes]) -> None:
        """Go on after a time without batches. Partners redial with a pause that grew meanwhile."""
        pause_ms = min(now_ms - self.now_ms, _REDIAL_MS_MAX)
        is_member = self._state.committee.is_member
        self.now_ms = now_ms
        self._connected_ms = {
            key: now_ms if is_member(key) else now_ms + self._rng.randint(0, pause_ms)
            for key in sorted(present)
        }

    def reboot(self, key: bytes, down_ms: int) -> None:
        committee = self._state.committee
        self._blameless.discard(key)
        if sum(map(committee.is_member, self._connected_ms.keys() - {key})) >= committee.q:
            self._connected_ms[key] = self.now_ms + down_ms
        else:
            self.resume(self.now_ms + down_ms, self._connected_ms)

    def show_wrong_year(self) -> None:
        """A quorum's clocks are far ahead for one batch, and the agreed time goes on from there."""
        self._lead_ms = _WRONG_MS
        self._order([])

    def play(self, until_ms: int) -> None:
        state = self._state
        while state.books.tasks and self.now_ms + _STEP_MS <= until_ms:
            self.now_ms += _STEP_MS
            present = [key for key, at_ms in self._connected_ms.items() if at_ms <= self.now_ms]
            said = [(key, body) for key in present for body in self._answer(key)]
            if said or (state.next_deadline_ms() or 0) <= self.now_ms + self._lead_ms:
                self._order(said)

    def finish(self) -> None:
        books = self._state.books
        self.play(self.now_ms + 3 * _DURATION_MS)
        if books.tasks:
            self.violations.append("a task never ended")
        if books.rules.corrected_time and clocks.is_far_behind(books, self.now_ms):
            members = filter(books.committee.is_member, self._connected_ms)
            self._order([(key, ReportClock(self.now_ms)) for key in members])
        if books.time_ms > self.now_ms:
            self.violations.append("a wrong year stayed in the ledger")

    def _answer(self, key: bytes) -> Iterator[op.AnyBody]:
        state = self._state
        (task,) = state.books.tasks.values()
        agreed_ms = self.now_ms + self._lead_ms
        has_run = agreed_ms >= task.awarded_ms + RUN_MS
        yield from answer_duties(state, key, _PRICE, _BLOB, has_run=lambda *_: has_run)
        is_awaited = key in task.waiting
        if is_awaited and task.stage == "delivery":
            opening = op.WorkOpening(task.id, task.round, _BLOB, 10, SALT)
            yield op.RevealWork((opening,), self._list_receipts())
        elif is_awaited and task.stage == "acceptance":
            yield AcceptWork(task.id, task.round, PPM)
        elif is_awaited and task.stage == "lease":
            if not has_run and agreed_ms >= task.beat_ms + _BEAT_MS:
                yield Heartbeat((Beat(task.id, task.round, 0),))
        elif task.overdue and state.committee.is_member(key) and key not in task.inventories:
            assert task.stage != "queued"
            yield op.Inventory((op.Held(task.id, task.round, task.stage, ()),))

    def _list_receipts(self) -> tuple[bytes, ...]:
        held = [_BLOB, compute_digest_with_files(_BLOB)]
        committee = self._state.committee
        return tuple(cbor.encode([key, held]) for key in committee.members[: committee.f + 1])

    def _order(self, said: Sequence[tuple[bytes, op.AnyBody]]) -> None:
        for fact in self._execute(self.now_ms + self._lead_ms, said):
            fined = {move.source for move in fact.moves if move.target_bucket == "burned"}
            if fined & self._blameless:
                self.violations.append("a machine was fined for another's absence")
            if isinstance(fact, Settled):
                self.is_paid |= fact.price > 0
                is_present = fact.executor in self._blameless & self._connected_ms.keys()
                if fact.grade == "poor" and is_present:
                    self.violations.append("a seller lost its task by another's absence")
