"""Simulated sellers and checkers of packs (tasks with many inputs).

Besides honest ones, there are sellers that fake results and checkers that skip their samples.

An item is one input of a pack, and its leaf is its entry in the result's Merkle tree. In a spot
check, each checker reruns a secret sample of the items and seals (commits to) the leaves. In names,
`agent` is a seller, `executor` the seller that runs a task, `verifier` a checker, and `requester` a
buyer.
"""

import hashlib
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING

from msgspec.structs import replace

from crdt.facts.tasks import PackRoot
from crdt.log import compute_root
from devnet.sim.market.parties.party import CAPABILITIES, OUTPUT_BYTES, MarketParty, make_output
from devnet.sim.market.parties.plan import BOND, PlannedSeller
from protocols.agents import spot
from protocols.agents.findings import HeldOutput, Outcome, RunFailure
from protocols.agents.strategies import Costs
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import AnyBody, Bond
from protocols.ledger.operations.samples import OpenSamples
from protocols.ledger.task_model import Task

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld


def make_leaf(blob: bytes, items: int, number: int, faker: bytes = b"") -> bytes:
    """The leaf of an item: the right one, or a false one if the account `faker` is given."""
    given = blob if items == 1 else hashlib.sha256(blob + number.to_bytes(2)).digest()
    return b"\0" + given + make_output(given + faker).digest


@lru_cache(maxsize=256)
def make_result(
    blob: bytes, items: int, faked: frozenset[int], faker: bytes
) -> tuple[HeldOutput, tuple[bytes, ...]]:
    """The output of a task and the leaves of all its items, if the account `faker` has made up the
    results of the `faked` items.
    """
    leaves = tuple(make_leaf(blob, items, n, faker * (n in faked)) for n in range(items))
    digest = make_output(blob + faker * bool(faked)).digest
    pack = PackRoot(compute_root(leaves), 0) if items > 1 else None
    return HeldOutput(digest, OUTPUT_BYTES, pack), leaves


class PackParty(MarketParty):
    """An honest seller and checker of packs. Its `trader` gives the cost of one item."""

    offered = (replace(CAPABILITIES["exact"], packs=True),)

    def __init__(self, world: MarketWorld, name: str, trader: PlannedSeller | None) -> None:
        super().__init__(world, name, trader)
        self.saved = 0
        """The total cost of the runs that this party skipped by cheating."""
        self.fakes: dict[bytes, frozenset[int]] = {}
        """By task, the items that it made up as the seller."""
        self._samples: dict[spot.RunName, tuple[bytes, ...]] = {}

    def list_faked(self, task: Task) -> frozenset[int]:
        """The items whose results this party makes up when it is the task's seller."""
        return frozenset()

    def find_leaf(self, task: Task, number: int) -> bytes | None:
        """As a checker, return a leaf for item `number` without running it; None means
        to run it.
        """
        return None

    def get_result(self, task: Task) -> tuple[HeldOutput, tuple[bytes, ...]]:
        faked = self.list_faked(task) if task.executor == self.key else frozenset()
        self.fakes[task.id] = faked
        return make_result(task.input, task.items, faked, self.key if faked else b"")

    def set_up(self, world: MarketWorld) -> list[AnyBody]:
        """Every seller bonds as much as a member, which covers all fines in these worlds."""
        needed = BOND - world.state.get_standing_bond(self.key)
        return [Bond(needed)] if needed and self.trader else []

    def price(self, duty: Duty, costs: Costs) -> int | None:
        cost = self._get_cost(duty.input) * duty.items
        return cost if cost <= duty.budget else None

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        return self.get_result(world.state.books.tasks[duty.task])[0]

    def find_samples(
        self, world: MarketWorld, duties: Sequence[Duty]
    ) -> Mapping[spot.RunName, spot.SpotSample | RunFailure]:
        found = {}
        for duty in (each for each in duties if each.kind in ("sample", "open_sample")):
            task = world.state.books.tasks[duty.task]
            name = spot.make_run_key(task)
            if name not in self._samples:
                if self.planner.find_refusal(world.state, duty):
                    continue
                numbers = self.planner.list_sampled(world.state, duty)
                self._samples[name] = tuple(self._check_item(task, number) for number in numbers)
            claimed = get_executor(world, task).get_result(task)[1] if task.holders else None
            found[name] = spot.SpotSample(self._samples[name], claimed)
        return found

    def count_sampled(self, task: bytes, round_: int) -> int:
        """The number of items that this party sampled as a checker in this round; 0 if none."""
        return len(self._samples.get((task, round_, False), ()))

    def _check_item(self, task: Task, number: int) -> bytes:
        made_up = None if task.spot.disputed else self.find_leaf(task, number)
        if made_up is None:
            self.work_spent += self._get_cost(task.input)
        else:
            self.saved += self._get_cost(task.input)
        return made_up or make_leaf(task.input, task.items, number)

    def _pay(self, duty: Duty, cost: int) -> None:
        task = self.world.state.books.tasks.get(duty.task)
        faked = len(self.list_faked(task)) if task and not duty.is_check else 0
        self.saved += cost * faked
        super()._pay(duty, cost * (duty.items - faked))

    def _get_cost(self, blob: bytes) -> int:
        assert self.trader is not None
        return self.trader.compute_cost(blob)


def get_executor(world: MarketWorld, task: Task) -> PackParty:
    party = world.by_key[task.executor or b""]
    assert isinstance(party, PackParty)
    return party


class Faker(PackParty):
    """Makes up the results of `count` items in each spot-checked task, and underbids."""

    is_honest = False
    count = 1
    minds_checks = True

    def list_faked(self, task: Task) -> frozenset[int]:
        count = min(self.count, task.items) * (bool(task.terms.checks) or not self.minds_checks)
        return frozenset(range(count))

    def price(self, duty: Duty, costs: Costs) -> int | None:
        return max(1, self._get_cost(duty.input) * duty.items // 2)


class Faker10(Faker):
    count = 10


class Faker100(Faker):
    count = 100


class BoldFaker(Faker):
    """Also fakes an item in packs where checkers rerun all items, and not only a sample."""

    minds_checks = False


class ShyFaker(Faker10):
    """Fakes ten items, and is assumed to learn the checkers' samples once they are committed. It
    delivers its result only if no sample includes a faked item.
    """

    def beats(self, world: MarketWorld, duty: Duty) -> bool:
        return duty.phase != "delivery"

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        task = world.state.books.tasks[duty.task]
        if duty.kind == "deliver":
            for key in task.verifiers:
                sample = world.by_key[key].planner.list_sampled(world.state, duty)
                if self.list_faked(task).intersection(sample):
                    return None
        return super().find_outcome(world, duty)


class LazyVerifier(PackParty):
    """A checker that makes up the results of its samples."""

    is_honest = False

    def find_leaf(self, task: Task, number: int) -> bytes | None:
        return make_leaf(task.input, task.items, number, self.key)


class HalfLazyVerifier(LazyVerifier):
    """Runs every second item of its samples, and reveals no sample that would expose a made-up
    result."""

    def find_leaf(self, task: Task, number: int) -> bytes | None:
        return super().find_leaf(task, number) if number % 2 else None

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        opened = [each for body in bodies if isinstance(body, OpenSamples) for each in body.samples]
        safe = []
        for each in opened:
            task = world.state.books.tasks[each.task]
            found = self._samples[spot.make_run_key(task)]
            claimed = get_executor(world, task).get_result(task)[1]
            quiet = spot.open_sample(task, each.salt, found, claimed, disputes=False)
            if not quiet.compared or quiet.compared.found == quiet.compared.claimed:
                safe.append(quiet)
        others = [body for body in bodies if not isinstance(body, OpenSamples)]
        return [*others, *spot.join_openings(safe)]


class FakersFriend(PackParty):
    """A member that, when it checks a cheating seller, copies that seller's results instead of
    rerunning the items.
    """

    is_honest = False

    def find_leaf(self, task: Task, number: int) -> bytes | None:
        executor = get_executor(self.world, task)
        if executor.is_honest:
            return None
        return executor.get_result(task)[1][number]
