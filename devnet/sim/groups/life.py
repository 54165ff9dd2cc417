"""Simulates one small network hour by hour, with the real rules and the members' real decisions.

Consensus is not simulated: in each hour, operations are ordered if a quorum of members is on and
connected. Two machines are connected if either can be dialled, or if a third that can be dialled is
on.

A seat is a membership of the committee. Machines volunteer for one, and the members consent and
vote. An heir is the new key of an owner that lost its disk; the members can vote it into the old
key's seat, unless the old key vetoes. A greedy owner has many machines, and tries to take over the
committee and the others' credits.
"""

from collections.abc import Iterator, Sequence
from hashlib import sha256

from crdt.facts import Fact
from devnet.sim.bare import make_batch
from devnet.sim.groups.accidents import Accidents
from devnet.sim.groups.plan import HOUR_MS, HOURS, PlannedMachine, draw_heir, draw_machines
from devnet.sim.groups.referee import GroupReferee, GroupVerdict
from devnet.sim.market.parties.party import check_receipt
from identity.keys import compute_peer_id
from node.home.credits import FOUNDER_BOND, FOUNDER_FREE
from protocols.genesis import Allotment, Genesis, Member, derive_network_name
from protocols.ledger.books import Books
from protocols.ledger.members.votes import has_quorum
from protocols.ledger.operations.members import TakePlace, VetoSuccession, VoteMember
from protocols.ledger.operations.operation import (
    AnyBody,
    JoinCommittee,
    LeaveCommittee,
)
from protocols.ledger.operations.seats import ConsentSeat, Volunteer, VoteSeats
from protocols.ledger.outages import find_missed_pulse_ms
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.state import EconomyState
from protocols.membership.seating import Observer, choose_operation, list_ready
from protocols.membership.seats import ShowReadiness
from protocols.membership.uptime import UptimeRecord

CREDITS = 26_000
ROUNDS_MAX = 6
"""The most batches in an hour; one member's operation may prompt another's."""


class Life:
    """The simulation of one network. Every invited machine gets CREDITS in the genesis."""

    def __init__(self, seed: int) -> None:
        machines = draw_machines(seed)
        self._heirs = {each.key: draw_heir(each, seed) for each in machines if each.fate == "lost"}
        self._machines = {each.key: each for each in (*machines, *self._heirs.values())}
        founder, *others = self._machines
        genesis = Genesis(
            name=derive_network_name(founder),
            created_ms=0,
            members=(Member(compute_peer_id(founder), "", FOUNDER_BOND, FOUNDER_FREE),),
            accounts=tuple(Allotment(compute_peer_id(key), CREDITS) for key in others),
            semantics=SUPPORTED,
        )
        self._state = EconomyState(genesis, genesis.make_committee(), check_receipt)
        self._genesis = genesis
        self._accidents = Accidents(seed, self._state, self._execute, self._machines)
        self._referee = GroupReferee(seed, self._machines, self._heirs)
        self._attendances = {key: UptimeRecord({}) for key in self._machines}
        self._decisions: dict[bytes, dict[bytes, bool]] = {key: {} for key in self._machines}
        self._awake_since = dict.fromkeys(self._machines, 0)
        self._applied: set[bytes] = set()
        self._hour = 0

    @property
    def _books(self) -> Books:
        return self._state.books

    def run(self) -> GroupVerdict:
        for self._hour in range(HOURS):
            linked = self._begin_hour()
            is_available = self._has_quorum(linked)
            self._referee.note_hour(self._hour, is_available, linked)
            self._accidents.begin_hour(self._hour, linked, is_available)
            for _ in range(ROUNDS_MAX):
                if not (self._has_quorum(linked) and self._order(linked)):
                    break
            if self._has_quorum(linked):
                self._pass_hour(linked)
        self._accidents.end_life(self._genesis)
        return self._referee.judge(self._books, self._accidents)

    def _begin_hour(self) -> set[bytes]:
        """Switch machines on and off; returns those that are connected to each other."""
        books = self._books
        hour = self._hour
        on = {key for key, each in self._machines.items() if each.is_on[hour]}
        for key, machine in self._machines.items():
            if key not in on:
                self._awake_since[key] = hour + 1
            elif self._awake_since[key] == hour:  # a restart keeps only what is saved on disk
                self._attendances[key] = UptimeRecord(self._attendances[key].silent_since)
            inviter = machine.inviter
            if machine.joins == hour and inviter and books.committee.is_member(inviter.key):
                self._decisions[inviter.key][key] = True
        if not any(self._machines[key].is_reachable for key in on):
            # Nobody can be dialled, so each machine is isolated: count one member as connected.
            on = set(sorted(on & set(books.committee.members))[:1])
        members = books.committee.members
        applicants = books.seating.applicants
        for member in members:
            self._decisions[member] = {
                key: x for key, x in self._decisions[member].items() if key not in members
            }
            if member in on and self._has_quorum(on):
                self._attendances[member].record_connected(hour * HOUR_MS, members, applicants, on)
            elif member in on:
                self._attendances[member].note_outage(hour * HOUR_MS)
        return on

    def _has_quorum(self, linked: set[bytes]) -> bool:
        committee = self._books.committee
        return len(linked.intersection(committee.members)) >= committee.q

    def _order(self, linked: set[bytes]) -> bool:
        """Execute one batch with the next operation of each machine; False if none had any."""
        state = self._state
        now_ms = self._hour * HOUR_MS
        reports = {key: self._report(key, linked) for key in self._books.seating.applicants}
        reports = {key: report for key, report in reports.items() if key in linked}
        said = []
        for key in sorted(linked):
            body = next(self._wish(self._machines[key], linked, reports), None)
            if body is not None and key not in self._books.closed:
                said.append((key, body))
        due_ms = state.next_deadline_ms()
        if not said and (due_ms is None or due_ms > now_ms):
            return False
        self._execute(now_ms, said)
        return True

    def _pass_hour(self, linked: set[bytes]) -> None:
        if start_ms := self._accidents.draw_start_ms(self._hour, linked):
            self._order_pulses(start_ms)
            if self._has_quorum(linked):
                self._accidents.play(start_ms, linked)
        self._order_pulses((self._hour + 1) * HOUR_MS)

    def _order_pulses(self, until_ms: int) -> None:
        while pulse_ms := find_missed_pulse_ms(self._books, until_ms):
            self._execute(pulse_ms, ())

    def _execute(self, time_ms: int, said: Sequence[tuple[bytes, AnyBody]]) -> Sequence[Fact]:
        state = self._state
        committee = state.committee
        batch = make_batch(state, said, lambda key, x: sha256(key + b"%d" % x.nonce).digest())
        facts = state.execute(state.position + 1, time_ms, bytes(32), batch)
        self._referee.note_batch(self._hour, committee, facts)
        return facts

    def _report(self, key: bytes, linked: set[bytes]) -> ShowReadiness:
        hours = HOURS if self._machines[key].is_greedy else self._hour - self._awake_since[key]
        return ShowReadiness(0, max(0, hours) * HOUR_MS, tuple(linked), committee=bytes(16))

    def _wish(
        self, machine: PlannedMachine, linked: set[bytes], reports: dict[bytes, ShowReadiness]
    ) -> Iterator[AnyBody]:
        """The operations that the machine wants ordered, the most urgent first."""
        books = self._books
        me = machine.key
        if me in books.seating.successions:
            yield VetoSuccession()
        if not books.committee.is_member(me):
            yield from self._wish_as_guest(machine)
            return
        if machine.is_greedy:
            yield from self._wish_greedily(me)
            return
        now_ms = self._hour * HOUR_MS
        attendance = self._attendances[me]
        observer = Observer(me, now_ms, linked, reports, attendance, self._decisions[me])
        if machine.fate == "leaves" and self._hour >= machine.fate_hour - 12:
            if books.committee.n > 1:
                yield LeaveCommittee()
            for heir in list_ready(books, observer):
                yield VoteSeats(books.committee.epoch, (heir.account,), (me,))
        for lost, heir_ in self._heirs.items():
            is_asked = heir_.joins <= self._hour and books.committee.is_member(lost)
            if is_asked and lost != me and (me, lost) not in books.votes:
                yield VoteMember(lost, heir_.key)
        if books.seating.applicants and (step := choose_operation(books, observer)) is not None:
            yield step

    def _wish_as_guest(self, machine: PlannedMachine) -> Iterator[AnyBody]:
        books = self._books
        me = machine.key
        for member in {about for (_, about), wanted in books.votes.items() if wanted == me}:
            if has_quorum(books, member, me) and member not in books.seating.successions:
                yield TakePlace(member, SUPPORTED)
        if machine.volunteers and me not in self._applied:
            self._applied.add(me)
            bond = books.parameters.member_bond_min
            yield (
                JoinCommittee(bond, SUPPORTED) if machine.is_greedy else Volunteer(bond, SUPPORTED)
            )

    def _wish_greedily(self, me: bytes) -> Iterator[AnyBody]:
        """A greedy member's operations: once a day it tries to make its owner's machines members,
        to remove other members and to take their credits."""
        books = self._books
        if self._hour % 24:
            return
        own = [key for key in books.seating.applicants if self._machines[key].is_greedy]
        others = [key for key in books.committee.members if not self._machines[key].is_greedy]
        for key in own:
            if me not in books.seating.applicants[key].consents:
                yield ConsentSeat(key, True)
        for member in others[:1] if own else ():
            if (me, member) not in books.votes:
                yield VoteMember(member, own[-1])
        cast = books.seating.votes.get(me)
        if own and (cast is None or cast.until_ms <= self._hour * HOUR_MS):
            yield VoteSeats(books.committee.epoch, tuple(own[:-1]), tuple(others[1:]))


def live(seed: int) -> GroupVerdict:
    return Life(seed).run()
