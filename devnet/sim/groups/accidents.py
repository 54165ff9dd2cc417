"""Draws the accidents of a group's life, each with a task under way, and takes the ways back."""

import random
from collections import Counter
from collections.abc import Collection, Mapping

from crdt.facts import Paid
from devnet.sim.bare import make_batch
from devnet.sim.groups.disks import LogPublisher
from devnet.sim.groups.plan import HOUR_MS, HOURS, PlannedMachine
from devnet.sim.groups.work import RUN_MS, Execute, TaskLife
from devnet.sim.market.parties.party import check_receipt
from protocols.genesis import Genesis
from protocols.ledger.operations.operation import Transfer
from protocols.ledger.state import EconomyState
from protocols.ledger.successor.founding import check_successor, compare_holdings, make_successor

_CHANCE_PER_HOUR = 1 / 120
_CHANCE_AT_BEDTIME = 1 / 10
_KINDS = ("reboots", "failed_writes", "old_snapshots", "wrong_years")
_DOWN_SECONDS = (3, 8, 12, 25, 120)
_TASK_MS = RUN_MS + 5_000


class Accidents:
    def __init__(
        self,
        seed: int,
        state: EconomyState,
        execute: Execute,
        machines: Mapping[bytes, PlannedMachine],
    ) -> None:
        self._rng = random.Random(f"accidents {seed}")
        self._state = state
        self._execute = execute
        self._machines = machines
        self._publishers: dict[bytes, LogPublisher] = {}
        self._work: TaskLife | None = None
        self.counts = Counter[str]()
        self.violations: list[str] = []

    def begin_hour(self, hour: int, linked: Collection[bytes], has_quorum: bool) -> None:
        """Go on with the task that was under way when a member went off."""
        if (work := self._work) is None:
            return
        work.note_running([key for key, each in self._machines.items() if each.is_on[hour]])
        if has_quorum:
            work.resume(hour * HOUR_MS, linked)
            self._finish(work)

    def draw_start_ms(self, hour: int, linked: Collection[bytes]) -> int | None:
        """When a task begins in this hour, if one does: just before a member sleeps, or halfway."""
        if len(linked) < 2 or hour + 1 == HOURS or self.violations:
            return None
        members = filter(self._state.committee.is_member, linked)
        is_bedtime = any(not self._machines[key].is_on[hour + 1] for key in members)
        if is_bedtime and self._rng.random() < _CHANCE_AT_BEDTIME:
            return (hour + 1) * HOUR_MS - self._rng.randrange(1, _TASK_MS)
        if self._rng.random() < _CHANCE_PER_HOUR:
            return hour * HOUR_MS + HOUR_MS // 2
        return None

    def play(self, start_ms: int, linked: Collection[bytes]) -> None:
        present = sorted(key for key in linked if key not in self._state.books.closed)
        work = self._work = TaskLife(self._state, self._execute, self._rng, start_ms)
        work.open(self._rng.choice(present), present)
        end_ms = (start_ms // HOUR_MS + 1) * HOUR_MS
        if end_ms - start_ms < _TASK_MS:
            self.counts["sleeps"] += 1
            work.play(end_ms)
            return
        work.play(start_ms + self._rng.randrange(_TASK_MS))
        self._strike(work, present)
        self._finish(work)

    def _strike(self, work: TaskLife, present: list[bytes]) -> None:
        kind = self._rng.choice(_KINDS)
        self.counts[kind] += 1
        if kind == "wrong_years":
            work.show_wrong_year()
            return
        members = list(filter(self._state.committee.is_member, present))
        key = self._rng.choice(members if kind == "reboots" else present)
        work.reboot(key, 1_000 * self._rng.choice(_DOWN_SECONDS))
        if key not in self._publishers:
            self._publishers[key] = LogPublisher(self._rng)
        publisher = self._publishers[key]
        if kind == "failed_writes":
            publisher.fail_write()
        elif kind == "old_snapshots":
            publisher.restore_snapshot()
        if not publisher.is_heard():
            self.violations.append("a machine was silenced")

    def _finish(self, work: TaskLife) -> None:
        work.finish()
        self.violations += work.violations
        self.counts["paid_tasks"] += work.is_paid
        self._work = None

    def end_life(self, genesis: Genesis) -> None:
        """If the quorum is lost for good, let a survivor found a successor and pay in it."""
        books = self._state.books
        if any(map(books.is_banned, self._machines)):
            self.violations.append("a machine was banned")
        alive = [key for key, each in self._machines.items() if each.fate in ("stays", "restored")]
        if not alive or sum(map(books.committee.is_member, alive)) >= books.committee.q:
            return
        founder = alive[0]
        now_ms = HOURS * HOUR_MS
        offered = make_successor(genesis, books, bytes(32), founder, "/ip4/192.0.2.1/tcp/1", now_ms)
        check_successor(offered, genesis, books, bytes(32), now_ms)
        state = EconomyState(offered, offered.make_committee(), check_receipt)
        if compare_holdings(books, state.books):
            self.violations.append("a successor changed balances")
        batch = make_batch(state, [(alive[-1], Transfer(founder, 1))], lambda *_: bytes(32))
        if not any(isinstance(fact, Paid) for fact in state.execute(1, now_ms, bytes(32), batch)):
            self.violations.append("a successor orders nothing")
        self.counts["successors"] += 1
