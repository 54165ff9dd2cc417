"""Simulated markets whose results may differ within a tolerance, with cheats and a referee.

Such results (floating-point numbers, for example) can be right although their bytes differ. So each
simulated result has both a digest and a meaning, which stands for its approximate value. Two
results are within the tolerance if their meanings are equal.

A task has one or more items (inputs); a leaf is one item's result. Checkers rerun items, commit to
their leaves, and report whether the seller's differ. In names, `executor` is the seller, and a
world is one simulated market.
"""

import random
from collections import Counter
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from crdt.facts import (
    Accepted,
    DeliveryBegan,
    Fact,
    NotReproduced,
    Outvoted,
    SampleOpened,
    Settled,
    Slashed,
    SpotChecked,
    TaskEnded,
    VerifiersDrawn,
    WorkRevealed,
)
from crdt.facts.tasks import PackRoot
from crdt.log import compute_root
from crdt.subjects import TaskFact
from devnet.sim.market.packs.parties import PackParty, make_leaf
from devnet.sim.market.packs.referee import FOUND, PackReferee
from devnet.sim.market.parties.party import OUTPUT_BYTES
from devnet.sim.market.parties.plan import SIZES, Errand, MarketPlan, draw_traders
from devnet.sim.market.purse import compute_gain
from devnet.sim.market.referee.blame import UNFINED
from devnet.sim.market.referee.fold import Breach, LoggedTask
from devnet.sim.market.world import MarketWorld
from protocols.agents import spot
from protocols.agents.findings import HeldOutput, RunFailure
from protocols.agents.strategies import Costs
from protocols.ledger.checking.tolerance import list_dissents
from protocols.ledger.duties import Duty
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules.tolerance import list_pending_checks

_PAID = "W4 checks pay"
_RIGHT = b"right"
_ITEM_COST_MAX = 20
_FEE = 30
_ITEMS = (1, 8, 64)
_TASKS = 4
_WORKERS = 2


class _Party(PackParty):
    """An honest party. In every second task its results have the right meaning, but other digests
    than anybody else's.
    """

    world: ToleranceWorld
    is_lazy = False

    def mean(self, task: Task) -> bytes:
        """The meaning of this party's results for the task."""
        return self.key if self.world.is_tossing else _RIGHT

    def say_differs(self, own: bytes, other: bytes) -> bool:
        return self.world.meanings[own] != self.world.meanings[other]

    def run(self, task: Task, number: int) -> bytes:
        meaning = self.mean(task)
        drift = self.key * (self.world.errands[task.input].number % 2)
        leaf = make_leaf(task.input, task.items, number, meaning + drift)
        self.world.meanings[leaf] = meaning
        return leaf

    def get_result(self, task: Task) -> tuple[HeldOutput, tuple[bytes, ...]]:
        leaves = tuple(self.run(task, number) for number in range(task.items))
        if task.items == 1:
            return HeldOutput(leaves[0][-32:], OUTPUT_BYTES), leaves
        root = compute_root(leaves)
        return HeldOutput(root, OUTPUT_BYTES, PackRoot(root, 0)), leaves

    def answer(self, world: MarketWorld, duty: Duty) -> int | None:
        return None  # the real planner answers, from `find_samples`

    def find_samples(
        self, world: MarketWorld, duties: Sequence[Duty]
    ) -> Mapping[spot.RunName, spot.SpotSample | RunFailure]:
        found = {}
        for duty in (each for each in duties if each.kind in ("sample", "open_sample", "accept")):
            task = world.state.books.tasks[duty.task]
            found[spot.make_run_key(task)] = self._check(task, duty)
        return found

    def _check(self, task: Task, duty: Duty) -> spot.SpotSample:
        numbers = self.planner.list_sampled(self.world.state, duty)
        if (name := spot.make_run_key(task)) not in self._samples:
            self._samples[name] = tuple(self.run(task, number) for number in numbers)
            if numbers and not self.is_lazy:
                self.work_spent += len(numbers) * self._get_cost(task.input)
        leaves = self._samples[name]
        executor = self.world.by_key[task.executor or b""]
        assert isinstance(executor, _Party)
        if not task.holders:
            return spot.SpotSample(leaves)
        claimed = executor.get_result(task)[1]
        if duty.kind == "accept":
            refused = (
                x for x in list_pending_checks(task) if self.say_differs(x.found, claimed[x.item])
            )
            return spot.SpotSample((), refused=tuple(sorted(each.party for each in refused)))
        if not numbers:
            return spot.SpotSample(leaves, claimed, spot.SpotFinding())
        differing = [at for at, n in enumerate(numbers) if self.say_differs(leaves[at], claimed[n])]
        at = spot.choose_item_to_prove(task, self.planner.derive_spot_salt(task), differing)
        others = (x for x in list_dissents(task) if x.item == numbers[at] and differing)
        near = next((x.party for x in others if not self.say_differs(x.found, leaves[at])), None)
        return spot.SpotSample(leaves, claimed, spot.SpotFinding(tuple(differing), at, 1, near))


class _LazyChecker(_Party):
    """A checker that commits to junk without a run, and claims that the seller's result is within
    the tolerance of it. It bids for nothing.
    """

    is_honest = False
    is_lazy = True

    def mean(self, task: Task) -> bytes:
        return self.key

    def say_differs(self, own: bytes, other: bytes) -> bool:
        return False

    def price(self, duty: Duty, costs: Costs) -> int | None:
        return None


class _LazyDissenter(_LazyChecker):
    """Commits to junk, and claims that the seller's result differs from it."""

    def say_differs(self, own: bytes, other: bytes) -> bool:
        return True


class _WrongExecutor(_Party):
    """A seller that underbids, and makes up the results of the tasks that it wins."""

    is_honest = False

    def mean(self, task: Task) -> bytes:
        return self.key if task.executor == self.key else _RIGHT

    def price(self, duty: Duty, costs: Costs) -> int | None:
        return duty.items


class _RefusingBuyer(_Party):
    """A buyer that disputes every check that it is asked to confirm."""

    is_honest = False

    def say_differs(self, own: bytes, other: bytes) -> bool:
        return True


class _TossingBuyer(_Party):
    """A buyer whose function is random, so that no two runs give results within the tolerance."""

    is_honest = False


ATTACKS: dict[str, tuple[str, type[_Party]]] = {
    "lazy_checker_says_close": ("m0", _LazyChecker),
    "lazy_checker_says_differs": ("m0", _LazyDissenter),
    "buyer_refuses_all_checks": ("r0", _RefusingBuyer),
    "buyer_tosses_coins": ("r0", _TossingBuyer),
    "wrong_beyond_tolerance": ("s0", _WrongExecutor),
}
"""By the attack's name: the name of the cheating party, and its class."""
DETERRED = tuple(ATTACKS)[:4]
"""The attacks that must gain nothing. A seller with wrong results is left out: it is caught, but
tasks with a tolerance have no fines to deter it.
"""


class _Referee(PackReferee):
    """Judges tasks with a tolerance: nobody is fined, honest runs are paid, junk is not, and no
    result is accepted that an honest checker contradicts."""

    def __init__(self, world: ToleranceWorld) -> None:
        super().__init__(world)
        self._runs: dict[tuple[bytes, int], Counter[bytes]] = {}

    def check_work_fact(self, fact: Fact, digest: bytes) -> None:
        if isinstance(fact, Outvoted | Slashed):
            raise Breach(UNFINED, "a task with a tolerance fines somebody")
        if not isinstance(fact, TaskFact) or fact.task not in self.fold.jobs:
            return
        job = self.fold.jobs[fact.task]
        runs = self._runs.setdefault((job.id, job.round.number), Counter())
        if any(m.target_bucket == "burned" and m.source_bucket != "escrow" for m in fact.moves):
            raise Breach(UNFINED, f"{type(fact).__name__} burns a seller's credits")
        match fact:
            case VerifiersDrawn():
                job.round.verifiers += fact.verifiers
                for key in fact.verifiers:
                    self._seals[job.id, fact.round].pop(key, None)
            case SampleOpened():
                runs[fact.party] += fact.sampled
                place = {"task": fact.task, "round": fact.round, "party": fact.party}
                self.room.apply(WorkRevealed(**place, output=b"", output_bytes=0))  # type: ignore[arg-type]
            case SpotChecked():
                self._check_fees_paid(fact, job, runs)
            case Accepted() | NotReproduced():
                self._check_outcome(fact, job, runs)
            case Settled() if self._is_honest(fact.executor) and fact.price != job.round.price:
                raise Breach(_PAID, f"an honest executor gets {fact.price} of {job.round.price}")
            case Settled() | DeliveryBegan() | TaskEnded():
                pass
            case _:
                super(PackReferee, self).check_work_fact(fact, digest)

    def _is_honest(self, key: bytes | None) -> bool:
        return self.world.by_key[key or b""].is_honest

    def _check_fees_paid(self, fact: SpotChecked, job: LoggedTask, runs: Counter[bytes]) -> None:
        paid: Counter[bytes] = Counter()
        for move in fact.moves:
            paid[move.target] += move.amount
        for key, count in runs.items():
            party = self.world.by_key[key]
            assert party.trader is not None
            if party.is_honest and paid[key] < count * party.trader.compute_cost(job.input):
                raise Breach(_PAID, f"{party.name} gets {paid[key]} for {count} runs")
            if isinstance(party, _LazyChecker) and paid[key]:
                raise Breach(_PAID, f"{party.name} gets {paid[key]} for junk")

    def _check_outcome(
        self, fact: Accepted | NotReproduced, job: LoggedTask, runs: Counter[bytes]
    ) -> None:
        is_tossed = isinstance(self.world.by_key[job.requester], _TossingBuyer)
        is_wrong = is_tossed or not self._is_honest(job.round.executor)
        is_seen = is_wrong and any(count and self._is_honest(key) for key, count in runs.items())
        if isinstance(fact, Accepted) and is_seen:
            raise Breach(FOUND, "a result is accepted against an honest verifier's run")
        if isinstance(fact, NotReproduced) and not is_wrong and self._is_honest(job.requester):
            raise Breach("V2 honest work is accepted", "a right result is not reproducible")


class ToleranceWorld(MarketWorld):
    """A world of tasks with a tolerance, in which `attack` is one of `ATTACKS`, or None."""

    def __init__(self, plan: MarketPlan, attack: str | None = None) -> None:
        self._cast = dict([ATTACKS[attack]]) if attack else {}
        self.is_tossing = _TossingBuyer in self._cast.values()
        self.meanings: dict[bytes, bytes] = {}
        """The meaning of each leaf."""
        super().__init__(replace(plan, cheats=tuple((name, attack or "") for name in self._cast)))
        self.referee = _Referee(self)

    def _make_parties(self) -> None:
        traders = {trader.name: trader for trader in self.plan.traders}
        for name in (*traders, *self.plan.requesters):
            party = self._cast.get(name, _Party)(self, name, traders.get(name))
            self.parties[name] = self.by_key[party.key] = party


def make_tolerance_plan(seed: int) -> MarketPlan:
    rng = random.Random(f"market/{seed}/tolerance")
    n = rng.choice(SIZES)
    errands = []
    for number in range(_TASKS):
        items = rng.choice(_ITEMS)
        errand = Errand("r0", 0, 3 * _ITEM_COST_MAX * items // 2, 0, number, tolerance=1)
        is_spot = items == max(_ITEMS)
        errands.append(replace(errand, check_fee=_FEE * items, items=items, is_spot=is_spot))
    traders = draw_traders(rng, n, _WORKERS, _ITEM_COST_MAX, 0)
    return MarketPlan(seed, n, 1, traders, ("r0",), (), tuple(errands), (), (), (), (), None, True)


def run_tolerance_seed(seed: int) -> tuple[list[str], dict[str, int]]:
    """The violations in all worlds of a seed, and the gain of each attack in `DETERRED`."""
    plan = make_tolerance_plan(seed)
    honest = ToleranceWorld(plan).run()
    violations = [f"tolerance: {each}" for each in honest.referee.violations]
    gains = {}
    for attack, (name, _) in ATTACKS.items():
        world = ToleranceWorld(plan, attack).run()
        violations += [f"{attack}: {each}" for each in world.referee.violations]
        if attack in DETERRED:
            gains[attack] = compute_gain(world, [name]) - compute_gain(honest, [name])
    return violations, gains
