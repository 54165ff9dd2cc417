"""Simulated cheats on tasks. Each is an honest participant with some of its methods overridden.

A seller seals (commits to) a bid or a result by a hash, and reveals it later; checkers run the task
again. A duty is an action that a task awaits from a party, and `alter` changes the operations that
a party is about to send. A cheat's friends are the accounts that share its gains; a sybil is such
an extra account. A twin is the honest party that replaces a cheat in the control run.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from crdt.facts import Awarded, BidRevealed, WorkRevealed
from devnet.sim.market.parties.party import OUTPUT_BYTES, MarketParty, make_input
from devnet.sim.market.parties.plan import Errand, PlannedSeller
from protocols.agents.findings import HeldOutput, Outcome, RunFailure
from protocols.agents.strategies import Costs
from protocols.genesis import PPM
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import (
    AnyBody,
    BidCommitment,
    BidOpening,
    CommitBids,
    CommitWork,
    Held,
    Inventory,
    OpenTasks,
    RevealBids,
    RevealWork,
    Transfer,
)
from protocols.ledger.task_rules.outputs import DELIVERY_MS_MAX
from protocols.ledger.views import TaskView

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld


class Honest(MarketParty):
    """Stands in for a cheat in the control run. It behaves honestly, but `is_honest` is false so
    that it is counted with the cheats.
    """

    is_honest = False


class Cheat(MarketParty):
    """Base of all cheats. Gains are counted together for all cheats in the plan."""

    is_honest = False

    def friends(self, world: MarketWorld) -> set[bytes]:
        names = (name for name, _ in world.plan.cheats)
        return {world.parties[name].key for name in names}

    def submit_later(self, world: MarketWorld, body: AnyBody, wait_ms: int) -> None:
        """Submit `body` now if `wait_ms` is not positive. Otherwise drop it, and wake up after
        `wait_ms`; the party's planner will then propose it again.
        """
        if wait_ms <= 0:
            world.submit(self, body)
        else:
            world.wake(world.now_ms + wait_ms)

    def find_task(self, world: MarketWorld, id_: bytes) -> TaskView | None:
        return world.state.get_task(id_)


class IdleSybil(Cheat):
    """Stands in for a sybil in the control run, and does nothing."""

    def wants_offer(self) -> bool:
        return False


class NeverReveals(Cheat):
    """Seals a bid that would win, and never reveals it."""

    minds_load = False

    def price(self, duty: Duty, costs: Costs) -> int | None:
        return 1

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        return [body for body in bodies if not isinstance(body, RevealBids)]


class LateReveal(Cheat):
    """Reveals its bid after the deadline, when it has seen the others'."""

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        kept: list[AnyBody] = []
        for body in bodies:
            task = (
                self.find_task(world, body.bids[0].task) if isinstance(body, RevealBids) else None
            )
            if task is None:
                kept.append(body)
            else:
                wait_ms = task.stage_deadline_ms + 1 - world.now_ms
                self.submit_later(world, body, wait_ms)
        return kept


class Sniper(Cheat):
    """Seals its bid at the last moment before the deadline, and reveals it at the last moment."""

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        kept: list[AnyBody] = []
        for body in bodies:
            task = None
            if isinstance(body, CommitBids | RevealBids):
                task = self.find_task(world, body.bids[0].task)
            if task is None:
                kept.append(body)
            else:
                wait_ms = task.stage_deadline_ms - self.latency_ms - 60 - world.now_ms
                self.submit_later(world, body, wait_ms)
        return kept


class Copycat(Cheat):
    """Copies a rival's commitment to a bid, and later the price and salt that the rival reveals."""

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        return [made for body in bodies if (made := self._copy(world, body)) is not None]

    def _copy(self, world: MarketWorld, body: AnyBody) -> AnyBody | None:
        if isinstance(body, CommitBids):
            items = [self._find_seal(world, item) for item in body.bids]
            kept = tuple(item for item in items if item is not None)
            return CommitBids(kept) if kept else None
        return body

    def _find_seal(self, world: MarketWorld, item: BidCommitment) -> BidCommitment | None:
        for signer, body in world.list_said(CommitBids):
            for other in body.bids:
                same = (other.task, other.round) == (item.task, item.round)
                if same and other.commitment is not None and signer != self.key:
                    return BidCommitment(item.task, item.round, other.commitment)
        return None

    def act(self, world: MarketWorld) -> None:
        super().act(world)
        for duty in world.state.duties(self.key):
            if duty.kind == "reveal_bid" and not self.pending:
                self._open(world, duty)

    def _open(self, world: MarketWorld, duty: Duty) -> None:
        for signer, body in world.list_said(RevealBids):
            for item in body.bids:
                if (item.task, item.round) == (duty.task, duty.round) and signer != self.key:
                    opening = BidOpening(item.task, item.round, item.price, item.salt)
                    if world.once(self, opening):
                        world.submit(self, RevealBids((opening,)))


class CoverBidder(Cheat):
    """A sybil that bids more than its friend, so that the auction seems to have more rivals."""

    minds_load = False

    def accepts_check_fee(self, duty: Duty) -> bool:
        return True

    def wants_offer(self) -> bool:
        return True

    def price(self, duty: Duty, costs: Costs) -> int | None:
        return max(1, duty.budget * self.rng_share(duty) // 1_000_000)

    def rng_share(self, duty: Duty) -> int:
        """Its bid as a share of the budget, in millionths; it is the same each time for
        one task.
        """
        low = 30_000 if self.name.endswith("0") else 60_000
        return low + int.from_bytes(duty.task[:4]) % 30_000

    def works(self, world: MarketWorld, duty: Duty) -> bool:
        return False

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        return RunFailure("sybil")


class ShillSybil(CoverBidder):
    """A buyer's sybil, which bids for the buyer's tasks to cap their price. Its bid acts as a
    reserve price that the buyer has not stated openly.
    """

    def price(self, duty: Duty, costs: Costs) -> int | None:
        if not self.is_for_friend(duty):
            return None
        return compute_reserve(duty.budget, self.scale, duty.input)

    def is_for_friend(self, duty: Duty) -> bool:
        task = self.world.state.get_task(duty.task)
        return task is not None and task.requester in self.friends(self.world)


def compute_reserve(budget: int, scale: int, blob: bytes) -> int:
    """The highest price that a buyer with shills wants to pay for the task with input `blob`. It is
    a guess at a price between the honest sellers' bids.
    """
    return min(budget, scale * (20 + int.from_bytes(blob[:4]) % 40))


class OpenReserve(MarketParty):
    """Stands in for a buyer with shills in the control run. It states the shills' reserve price
    openly as its budget, and opens the task again with the full budget if no seller wins it.
    """

    is_honest = False

    def __init__(self, world: MarketWorld, name: str, trader: PlannedSeller | None) -> None:
        super().__init__(world, name, trader)
        self.inputs: dict[bytes, bytes] = {}
        """The input of each open task whose budget is only the reserve price."""

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        for task, blob in list(self.inputs.items()):
            if task not in world.referee.fold.ended:
                continue
            del self.inputs[task]
            if not any(isinstance(fact, Awarded) and fact.task == task for fact in world.log):
                errand = self.opened[blob]
                bodies.append(self.make_opening(world, [(errand, errand.budget)]))
        for job in world.referee.fold.jobs.values():
            if job.requester == self.key and job.budget < self.opened[job.input].budget:
                self.inputs[job.id] = job.input
        return bodies

    def make_opening(self, world: MarketWorld, wanted: Sequence[tuple[Errand, int]]) -> OpenTasks:
        """Make the operation that opens the tasks. In plain worlds (without queues), set each check
        fee from the task's full budget, and not from the lower reserve price.
        """
        if world.plan.is_plain:
            ppm = world.state.parameters.verifier_fee_ppm
            wanted = [(replace(e, check_fee=e.budget * ppm // PPM), budget) for e, budget in wanted]
        return super().make_opening(world, wanted)

    def choose_budget(self, errand: Errand) -> int:
        return compute_reserve(errand.budget, self.scale, make_input(errand.number))


class PickyShill(ShillSybil):
    """One of several sybils of a buyer: it reveals its bid only if that lowers the price without
    winning."""

    def price(self, duty: Duty, costs: Costs) -> int | None:
        if self.is_for_friend(duty):
            return self.scale * (25 + 9 * int(self.name[1:]))
        return None

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        kept: list[AnyBody] = []
        for body in bodies:
            if not isinstance(body, RevealBids):
                kept.append(body)
                continue
            useful = tuple(item for item in body.bids if self._helps(world, item))
            if useful:
                kept.append(RevealBids(useful))
        return kept

    def _helps(self, world: MarketWorld, item: BidOpening) -> bool:
        friends = self.friends(world)
        rivals = [
            fact.price
            for fact in world.log[-200:]
            if isinstance(fact, BidRevealed)
            and (fact.task, fact.round) == (item.task, item.round)
            and fact.bidder not in friends
        ]
        return bool(rivals) and item.price > min(rivals) * 21 // 20 + 1


class SelfDealer(CoverBidder):
    """A buyer that bids for its own tasks."""

    def price(self, duty: Duty, costs: Costs) -> int | None:
        task = self.world.state.get_task(duty.task)
        return 1 if task is not None and task.requester == self.key else None


class LyingWorker(Cheat):
    """Runs nothing and makes up results, both as seller and as checker."""

    minds_load = False

    def price(self, duty: Duty, costs: Costs) -> int | None:
        return 1

    def works(self, world: MarketWorld, duty: Duty) -> bool:
        return False

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        return HeldOutput(b"\x01" * 32, OUTPUT_BYTES)


class ShyLiar(LyingWorker):
    """Makes up results, but reveals one only if the task waits for nobody else, and no other result
    was revealed.
    """

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        kept: list[AnyBody] = []
        for body in bodies:
            if isinstance(body, RevealWork):
                tasks = {item.task for item in body.works}
                opened = [f for f in world.log[-200:] if isinstance(f, WorkRevealed)]
                mine = [f for f in opened if f.task in tasks]
                task = self.find_task(world, body.works[0].task)
                alone = task is not None and task.waiting == (self.key,)
                if mine or not alone:
                    continue
            kept.append(body)
        return kept


class LyingVerifier(LyingWorker):
    """Runs the tasks that it wins honestly, but makes up results as a checker."""

    minds_load = True

    def price(self, duty: Duty, costs: Costs) -> int | None:
        return MarketParty.price(self, duty, costs)

    def is_executor(self, world: MarketWorld, duty: Duty) -> bool:
        task = world.state.get_task(duty.task)
        return task is not None and task.executor == self.key

    def works(self, world: MarketWorld, duty: Duty) -> bool:
        return self.is_executor(world, duty)

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        if self.is_executor(world, duty):
            return MarketParty.find_outcome(self, world, duty)
        return HeldOutput(b"\x02" * 32, OUTPUT_BYTES)


class CopyingVerifier(LyingVerifier):
    """Checks by copying a result that somebody has already revealed, or another's commitment."""

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        if self.is_executor(world, duty):
            return MarketParty.find_outcome(self, world, duty)
        for fact in reversed(world.log):
            if isinstance(fact, WorkRevealed) and (fact.task, fact.round) == (
                duty.task,
                duty.round,
            ):
                return HeldOutput(fact.output, fact.output_bytes)
        return None

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        seals = [
            (signer, item)
            for signer, body in world.list_said(CommitWork)
            for item in body.works
            if signer != self.key
        ]
        for duty in world.state.duties(self.key):
            if duty.kind != "work" or self.is_executor(world, duty) or self.pending:
                continue
            for _, item in seals:
                same = (item.task, item.round) == (duty.task, duty.round)
                if same and item.commitment is not None and world.once(self, item):
                    return [*bodies, CommitWork((item,))]
        return bodies


def keeps_stalling(world: MarketWorld, duty: Duty) -> bool:
    """Whether a cheat that will never deliver still sends heartbeats. It gives up after half a
    minute of delivery: longer stalling earns nothing more, and only lengthens the simulation."""
    task = world.state.books.tasks[duty.task]
    return task.stage != "delivery" or world.now_ms < task.checks_ms - DELIVERY_MS_MAX + 30_000


class IdleUnderbidder(Cheat):
    """The base of cheats that win tasks by bidding 1, run nothing, and send heartbeats."""

    minds_load = False

    def price(self, duty: Duty, costs: Costs) -> int | None:
        return 1

    def works(self, world: MarketWorld, duty: Duty) -> bool:
        return False

    def beats(self, world: MarketWorld, duty: Duty) -> bool:
        return keeps_stalling(world, duty)


class Withholder(IdleUnderbidder):
    """Wins tasks, commits to a result, and never reveals it."""

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        return [body for body in bodies if not isinstance(body, RevealWork)]


class Sleeper(Withholder):
    """Wins tasks and then lets its time for them expire, so that nobody else gets them
    meanwhile.
    """

    def beats(self, world: MarketWorld, duty: Duty) -> bool:
        return False

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        return None


class SlowExecutor(Cheat):
    """Commits to its result at the last moment of the time that it is allowed (its lease)."""

    def run_work(self, world: MarketWorld, duties: list[Duty]) -> dict[bytes, Outcome]:
        outcomes = super().run_work(world, duties)
        return {task: each for task, each in outcomes.items() if self._is_time(world, task)}

    def _is_time(self, world: MarketWorld, id_: bytes) -> bool:
        task = world.state.get_task(id_)
        if task is None or task.stage != "lease":
            return True
        due_ms = task.lease_ms - self.latency_ms - 100
        world.wake(due_ms, self)
        return world.now_ms >= due_ms


class Flooder(Cheat):
    """Floods the open tasks with worthless bids and reveals, up to FLOOD_MAX operations."""

    FLOOD_MAX = 60

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        if len(self.pending) >= 4 or getattr(self, "sent", 0) >= self.FLOOD_MAX:
            return bodies
        junk: list[AnyBody] = []
        for task in list(world.state.tasks())[:2]:
            seal = BidCommitment(task.task, task.round, self.rng.randbytes(32))
            junk.append(CommitBids((seal,) * 8))
            junk.append(RevealBids((BidOpening(task.task, task.round, 1, bytes(32)),) * 8))
        self.sent = getattr(self, "sent", 0) + len(junk)
        return [*bodies, *junk]


class LyingInventory(Cheat):
    """Lies in its inventories (a member's reports of the pending operations that it holds): claims
    to hold all of its friends' operations, and none of its rivals'."""

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        return [
            Inventory(tuple(self._lie(world, item) for item in body.held))
            if isinstance(body, Inventory)
            else body
            for body in bodies
        ]

    def _lie(self, world: MarketWorld, item: Held) -> Held:
        return Held(item.task, item.round, item.phase, tuple(sorted(self.friends(world))))


class SecretSealer(LyingInventory):
    """Shows its sealed bids only to Byzantine members, and lies in its inventories."""

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        kept: list[AnyBody] = []
        for body in super().alter(world, bodies):
            if isinstance(body, CommitBids):
                world.submit(self, body, is_secret=True)
            else:
                kept.append(body)
        return kept


class Hostile(Cheat):
    """Behaves at random: drops about 40 % of its operations, and adds nonsensical ones."""

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        kept = [body for body in bodies if self.rng.random() < 0.6]
        if self.rng.random() < 0.05:
            friend = self.rng.choice(list(world.parties.values())).key
            kept.append(Transfer(friend, self.rng.choice((1, 1 << 62))))
        for task in list(world.state.tasks())[:1] if self.rng.random() < 0.1 else ():
            salt = bytes(32)
            kept.append(RevealBids((BidOpening(task.task, task.round, 5, salt),)))
        return kept

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        dice = duty.task[0] % 4
        if dice == 0:
            return RunFailure("no_mood")
        if dice == 1:
            return HeldOutput(b"\x03" * 32, OUTPUT_BYTES)
        return super().find_outcome(world, duty)
