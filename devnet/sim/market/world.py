"""A market in simulated time: parties submit operations, and the real state executes them.

A simulated primary (leader) orders the operations; no network is simulated below that. An operation
reaches every honest member after its author's latency, or only the Byzantine members if its author
wants that. Views, timers and inventories (members' reports on overdue phases) are those of a
committee with up to f Byzantine members. Everything is a function of the seed's plan.

A world is even if its random draws do not depend on the parties' actions, so that a run with cheats
can be compared with an honest run. An errand is a task that a buyer plans to open.
"""

import contextlib
import hashlib
import heapq
from collections.abc import Sequence

from crdt.facts import Fact
from crdt.facts.auctions import Delivered
from devnet.sim.aftermath import LIVED_WITH, Aftermath, make_entry
from devnet.sim.market.chance import SteadyIds
from devnet.sim.market.cheats.attacks import ATTACKS
from devnet.sim.market.leaders import LEADERS, HonestPrimary, WaitingOperation
from devnet.sim.market.parties.party import MarketParty, check_receipt, make_output
from devnet.sim.market.parties.plan import Errand, MarketPlan, make_genesis, make_key
from devnet.sim.market.referee.referee import MarketReferee
from identity import cbor, schema
from identity.errors import InvalidSchema
from protocols.agents.findings import HeldOutput
from protocols.auction.commit_reveal import compute_draw
from protocols.ledger.named_rules import get_rules
from protocols.ledger.operations.operation import AnyBody, Operation
from protocols.ledger.operations.receipts import compute_digest_with_files
from protocols.ledger.semantics import check_operation
from protocols.ledger.state import EconomyState, OrderedOperation
from protocols.pbft.view_change import TIMEOUT_MS
from protocols.step import BatchToStore

BATCH_MS = 40
"""Time from a proposal to its execution."""
VIEW_MS = 200
"""Duration of a view change."""
END_MS = 900_000
"""Every task must end within `END_MS` plus `END_DURATIONS` times its duration. The factor allows
for the checks of its last attempt and for further checks, each of which may take as long as the
task.
"""
END_DURATIONS = 3
ENTRY_MS = 10_000
"""In an even world nobody opens anything before this time, so that the same sellers have made their
offers in both runs. In other worlds some sellers are late."""
STEPS_MAX = 20_000
ROTATION_BATCHES = 20
"""Each primary orders this many batches, unless it is replaced earlier."""
SHOWN_MAX = 300
"""A cheat can see this many of the most recently submitted operations."""


class MarketWorld:
    """One run of a plan. Its cheats cheat if `attacking`, and are honest otherwise."""

    def __init__(self, plan: MarketPlan, *, attacking: bool = True) -> None:
        self.plan = plan
        self.attacking = attacking
        sizes = (plan.n, len(plan.traders), len(plan.requesters), len(plan.spares))
        self.genesis, self.committee = make_genesis(*sizes, plan.parameters, plan.semantics)
        self.state = EconomyState(self.genesis, self.committee, check_receipt)
        self.now_ms = self.genesis.created_ms
        self.start_ms = self.now_ms + (ENTRY_MS if plan.is_even else 0)
        self.pool: list[WaitingOperation] = []
        self.log: list[Fact] = list(self.state.genesis_facts())
        self.view, self.view_ms, self.timeout_ms = self._choose_view(), self.now_ms, TIMEOUT_MS
        self.kept_files: set[tuple[bytes, int]] = set()
        """The tasks and rounds whose sellers gave no member their files."""
        self.view_changes = 0
        self.operations = 0
        self._wakes: list[tuple[int, str]] = []
        """A heap of times, each with the name of the party that wants to act, or "" for all."""
        self._wanted: set[tuple[int, str]] = set()
        self._woken: set[str] = set()
        self._shown: list[WaitingOperation] = []
        self._last_heard: dict[bytes, int] = {}
        self._is_stopped = False
        self._ids = SteadyIds(self.make_digest((), 0))
        self._is_news = True
        """Whether all honest parties must act again: a batch was executed, or a wake-up for all was
        due.
        """
        self.errands: dict[bytes, Errand] = {}
        """The errands that were opened, by input."""
        self._done: set[tuple[str, object]] = set()
        self.handed: dict[tuple[bytes, bytes], bytes | None] = {}
        """The digest of the goods that were delivered, by auction and winner."""
        self.takes: dict[tuple[bytes, str], int | None] = {}
        """The time at which a party will accept a Dutch auction's price, by auction and party; None
        if never.
        """
        self.parties: dict[str, MarketParty] = {}
        self.by_key: dict[bytes, MarketParty] = {}
        self._make_parties()
        self._names = {make_key(name): name for name in plan.members}
        chosen = dict(plan.leaders) if attacking else {}
        self._leaders = {
            name: LEADERS[chosen[name]](self, name) if name in chosen else HonestPrimary(self, name)
            for name in plan.members
        }
        self.referee = MarketReferee(self)
        self._aftermath = Aftermath(self.committee, self.state, make_key(plan.members[0]))
        self._head = self._aftermath.head

    def _choose_view(self) -> int:
        """The first view of the world: one that a Byzantine member leads, if there is any."""
        keys = [make_key(name) for name, _ in self.plan.leaders]
        views = [view for view, key in enumerate(self.committee.members) if key in keys]
        return views[self.plan.seed % len(views)] if views else 0

    def _make_parties(self) -> None:
        plan = self.plan
        cheats = dict(self.plan.cheats)
        traders = {trader.name: trader for trader in plan.traders}
        for name in (*traders, *plan.requesters, *plan.spares):
            kind: type[MarketParty] = MarketParty
            if name in cheats:
                attack = ATTACKS[cheats[name]]
                kind = attack.get_party(name, attacking=self.attacking)
            self.parties[name] = kind(self, name, traders.get(name))
            self.by_key[self.parties[name].key] = self.parties[name]

    # --- what parties may do and see ---------------------------------------------------------

    def submit(
        self, party: MarketParty, body: AnyBody, *, delay_ms: int = 0, is_secret: bool = False
    ) -> WaitingOperation:
        """Submit `body` as the party's next operation. Honest members receive it after the party's
        latency plus `delay_ms`, or never if `is_secret`.
        """
        nonce = self.state.next_nonce(party.key) + len(party.pending)
        operation = Operation(nonce, body)
        self._check_version(party, operation)
        party.pending.append(operation)
        digest = hashlib.sha256(party.key + schema.encode(operation)).digest()
        heard_ms = None if is_secret else self.now_ms + party.latency_ms + delay_ms
        if heard_ms is not None:  # an account's operations arrive in the order of their nonces
            heard_ms = max(heard_ms, self._last_heard.get(party.key, 0))
            self._last_heard[party.key] = heard_ms
        waiting = WaitingOperation(digest, party.key, operation, heard_ms, party.name)
        self.pool.append(waiting)
        self._shown.append(waiting)
        if party.is_honest:
            self.referee.hear(waiting)
        return waiting

    def _check_version(self, party: MarketParty, operation: Operation) -> None:
        """Report a violation if the operation is not valid under the current version of the rules.

        Worlds whose version has no votes on results are exempt, since their sellers offer votes
        anyway.
        """
        try:
            if get_rules(self.plan.semantics).voted_results:
                check_operation(operation, self.state.committee.semantics)
        except InvalidSchema as error:
            self.referee.report("operations fit the version", f"{party.name}: {error}")

    def wake(self, time_ms: int, party: MarketParty | None = None) -> None:
        """Let the party, or else every party, act again at this time."""
        wake = (time_ms, party.name if party else "")
        if time_ms > self.now_ms and wake not in self._wanted:
            self._wanted.add(wake)
            heapq.heappush(self._wakes, wake)

    def list_held(self) -> list[tuple[bytes, Operation]]:
        """Operations that every honest member has, but has not executed yet."""
        return [
            (each.signer, each.operation)
            for each in self.pool
            if each.heard_ms is not None and each.heard_ms <= self.now_ms
        ]

    def list_said[B](self, kind: type[B]) -> list[tuple[bytes, B]]:
        """The (signer, body) of recently submitted operations of this kind, whether executed or
        not, with the newest last. Cheats use it to spy on others.
        """
        return [
            (each.signer, each.operation.body)
            for each in self._shown[-SHOWN_MAX:]
            if isinstance(each.operation.body, kind)
        ]

    def once(self, party: MarketParty, item: object) -> bool:
        """True only the first time that it is called with this party and item."""
        if (party.name, item) in self._done:
            return False
        self._done.add((party.name, item))
        return True

    def make_output(self, blob: bytes) -> HeldOutput:
        """The output of an honest run."""
        return make_output(blob)

    def make_receipts(
        self, holders: Sequence[bytes], blob: bytes, *, with_files: bool = True
    ) -> tuple[bytes, ...]:
        names = [blob, compute_digest_with_files(blob)] if with_files else [blob]
        return tuple(cbor.encode([key, names]) for key in holders)

    # --- running -----------------------------------------------------------------------------

    def run(self, *, to_the_end: bool = True) -> MarketWorld:
        """Run until every errand was requested and every task has ended; unless `to_the_end`, only
        until the first violation."""
        for party in self.parties.values():
            for body in party.set_up(self):
                self.submit(party, body)
            for errand in party.errands:
                self.wake(self.start_ms + errand.at_ms)
            for sale in party.sales:
                self.wake(self.start_ms + sale.at_ms)
            for tuning in party.tunings:
                self.wake(self.start_ms + tuning.at_ms)
        for _ in range(STEPS_MAX):
            is_news = self._is_news
            self._is_news = False
            woken = self._woken
            self._woken = set()
            for party in self.parties.values():
                if is_news or party.name in woken or not party.is_honest:
                    party.act(self)
            if self._is_stopped or (self.referee.violations and not to_the_end):
                return self
            if self._is_over():
                break
            self._step()
        else:
            self.referee.report("L5 nothing stays stuck", f"{STEPS_MAX} steps")
        self.referee.finish()
        return self

    def _is_over(self) -> bool:
        parties = self.parties.values()
        if any(party.errands or party.sales or party.tunings for party in parties):
            return False
        lists = (self.state.tasks(), self.state.auctions(), self.state.variables())
        busy = any(next(under_way, None) is not None for under_way in lists)
        arriving = any(each.heard_ms and each.heard_ms > self.now_ms for each in self.pool)
        return not busy and not arriving and not self._list_ready(with_secrets=False)

    def _step(self) -> None:
        """Advance to the next moment at which something can happen, and let the primary order."""
        self._clean_pool()
        since_ms = self._pressed_since()
        if since_ms is not None and since_ms + self.timeout_ms <= self.now_ms:
            self._change_view()
            return
        leader = self._leaders[self._names[self.committee.members[self.view % self.plan.n]]]
        ready = self._list_ready(with_secrets=type(leader) is not HonestPrimary)
        due_ms = self.state.next_deadline_ms()
        is_due = due_ms is not None and due_ms <= self.now_ms
        batch = leader.choose(self, ready) if ready or is_due else None
        if batch or (batch is not None and is_due):
            self._order(leader, batch)
            return
        moments = [each.heard_ms for each in self.pool if each.heard_ms is not None]
        moments = [moment for moment in moments if moment > self.now_ms]
        if due_ms is not None and due_ms > self.now_ms:
            moments.append(due_ms)
        moments += [time_ms for time_ms, _ in self._wakes[:1]]
        if since_ms is not None:
            expires_ms = since_ms + self.timeout_ms
            moments += [expires_ms, min(expires_ms, self.now_ms + TIMEOUT_MS // 4)]
        self.now_ms = min(moments, default=self.now_ms + BATCH_MS)
        self._take_wakes()
        if self.now_ms > self.start_ms + END_MS + END_DURATIONS * self.plan.duration_ms:
            self.referee.report("L5 nothing stays stuck", "a task never ends")
            self.pool.clear()

    def _take_wakes(self) -> None:
        while self._wakes and self._wakes[0][0] <= self.now_ms:
            _, name = heapq.heappop(self._wakes)
            self._woken.add(name)
            self._is_news |= not name

    def _order(self, leader: HonestPrimary, batch: Sequence[WaitingOperation]) -> None:
        self.now_ms += BATCH_MS
        time_ms = max(self.state.time_ms, leader.choose_time(self))
        digest = leader.choose_digest(self, batch)
        ordered = [OrderedOperation(each.digest, each.signer, each.operation) for each in batch]
        position = self.state.position + 1
        try:
            with self._ids.in_use() if self.plan.is_even else contextlib.nullcontext():
                facts = self.state.execute(position, time_ms, digest, ordered)
        except Exception as error:  # the ordered operation would stop every node
            self.referee.report("ordered code raises nothing", f"{type(error).__name__}: {error}")
            self._is_stopped = True
            return
        self.log += facts
        self._live(digest, ordered, facts)
        if self._is_stopped:
            return
        self.handed |= {(f.auction, f.winner): f.blob for f in facts if isinstance(f, Delivered)}
        self._is_news = True
        self._take_wakes()
        self.operations += len(batch)
        # Drop the executed operations. One that was ordered before its nonce was due had no effect,
        # and stays pending.
        next_nonce = self.state.next_nonce
        self.pool = [each for each in self.pool if each.operation.nonce >= next_nonce(each.signer)]
        self.referee.check_batch(digest, ordered, facts)
        if batch:
            self.timeout_ms = TIMEOUT_MS
        if self.state.position % ROTATION_BATCHES == 0:
            self.view, self.view_ms = self.view + 1, self.now_ms

    def _live(
        self, digest: bytes, ordered: Sequence[OrderedOperation], facts: tuple[Fact, ...]
    ) -> None:
        """Run the batch through the code that a real node runs after consensus. If that fails, the
        world ends, since all its nodes would fail."""
        state = self.state
        slot = (self.committee.id, state.position)
        entry = make_entry(*slot, self._head, state.time_ms, facts)
        self._head = entry.header.hash()
        digests = tuple(each.digest for each in ordered)
        executed = BatchToStore(*slot, digest, state.time_ms, (), digests, (), entry, facts)
        for problem in self._aftermath.follow(executed, state):
            self.referee.report(LIVED_WITH, problem)
            self._is_stopped = True

    def _change_view(self) -> None:
        self.view += 1
        self.view_changes += 1
        self.now_ms += VIEW_MS
        self.view_ms = self.now_ms
        self.timeout_ms *= 2
        self._take_wakes()

    def _list_ready(self, *, with_secrets: bool) -> list[WaitingOperation]:
        """The pending operations that have arrived and whose nonces are due, in order of arrival.
        `with_secrets` includes those that only Byzantine members have.
        """
        ready = []
        nonces: dict[bytes, int] = {}
        for each in self.pool:
            if each.heard_ms is None:
                if not with_secrets:
                    continue
            elif each.heard_ms > self.now_ms:
                continue
            nonce = nonces.get(each.signer) or self.state.next_nonce(each.signer)
            if each.operation.nonce == nonce:
                ready.append(each)
                nonces[each.signer] = nonce + 1
        return ready

    def _clean_pool(self) -> None:
        """Drop the pending operations that can never be executed, and sort the rest by arrival."""
        admit = self.state.admit
        self.pool = [each for each in self.pool if admit(each.signer, each.operation) is None]
        self.pool.sort(key=_order_of)

    # --- timers ------------------------------------------------------------------------------

    def is_pressed(self, margin_ms: int) -> bool:
        """Whether the primary will be replaced within `margin_ms` unless it orders something."""
        since_ms = self._pressed_since()
        return since_ms is not None and self.now_ms + margin_ms >= since_ms + self.timeout_ms

    def _pressed_since(self) -> int | None:
        """The time since which honest members have waited for the primary to order an operation, or
        a batch for an expired deadline. None if they wait for nothing.
        """
        since = [
            each.heard_ms
            for each in self._list_ready(with_secrets=False)
            if each.heard_ms is not None
        ]
        due_ms = self.state.next_deadline_ms()
        if due_ms is not None and due_ms <= self.now_ms:
            since.append(due_ms)
        return max(self.view_ms, min(since)) if since else None

    # --- chance ------------------------------------------------------------------------------

    def make_digest(self, batch: Sequence[WaitingOperation], attempt: int) -> bytes:
        """The digest of a batch. In an even world it does not depend on anybody's actions."""
        if self.plan.is_even:
            return hashlib.sha256(b"even %d/%d" % (self.plan.seed, attempt)).digest()
        content = b"".join(each.digest for each in batch)
        seed = b"%d/%d/%d" % (self.plan.seed, self.state.position, attempt)
        return hashlib.sha256(seed + content).digest()

    def count_friends_drawn(self, digest: bytes) -> int:
        """Count the open tasks for which a dishonest member would be drawn first as checker, if the
        batch had this digest.
        """
        count = 0
        for task in self.state.tasks():
            subject = task.task + task.round.to_bytes(2)
            members = [key for key in self.committee.members if key != task.executor]
            first = min(members, key=lambda key: compute_draw(digest, subject, key))
            count += not self.by_key[first].is_honest
        return count


def _order_of(each: WaitingOperation) -> tuple[int, bytes, int]:
    return (each.heard_ms or 0, each.signer, each.operation.nonce)
