"""An evolutionary test of whether cheating pays under the ledger's rules.

    python -m devnet.experiments.evolution [FIGURE.svg]

After every 30 tasks, the seller that earned least copies the strategy of the one that earned most,
sometimes with a mutation. Seven members run the real planner under the real rules. Each generation
has a new ledger, so fines count but strikes and bans do not last; that favours cheats. Cheats do
not collude. `direct_evolution.py` adds the settings for direct calls, which the figure leaves out.
"""

import hashlib
import random
import sys
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from msgspec import UNSET

from crdt.facts import Fact, Settled, SpotChecked, TaskEnded, TaskTerms
from devnet.experiments.direct_evolution import DIRECT_SETTINGS, describe_direct
from devnet.experiments.selection import (
    CHECK_FEE,
    COSTS,
    HONEST,
    LAZY,
    LIAR,
    MEMBERS,
    REFUSER,
    STRATEGIES,
    TASKS,
    Course,
    imitate,
)
from devnet.sim.market.crowd import CAPABILITY, HonestMarket
from econode.formats.pack_format import OUTPUT
from identity import cbor
from protocols.agents import spot
from protocols.agents.findings import Findings, HeldOutput, Outcome, RunFailure
from protocols.agents.plan import Planner
from protocols.agents.strategies import Cost, cost_plus
from protocols.ledger.checking.tolerance import list_dissents
from protocols.ledger.duties import Duty
from protocols.ledger.named_rules import get_rules
from protocols.ledger.operations.operation import AnyBody
from protocols.ledger.operations.receipts import compute_digest_with_files
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.task_model import Task
from protocols.tasks.shunning import add_avoided

BUDGET = 200
PROBATION, PROBED = 8, 0.25
"""A seller is a newcomer until the buyer has probed (specially checked) PROBATION of its results.
Each result is probed with the probability PROBED.
"""
_RIGHT = hashlib.sha256(b"right").digest()


@dataclass(frozen=True, slots=True)
class ExperimentSetting:
    """The conditions of one experiment. `cheats` are the dishonest strategies at its start.

    `semantics` is the version of the rules. With `is_unfined`, results are checked by samples
    within a tolerance, so a wrong one carries no fine. With a `memory`, the buyer avoids sellers
    that checkers have outvoted; with "new keys" they return as newcomers in the next generation.
    `probes` are extra checks of newcomers. A "shown" probe is a full check, which the seller can
    see in the task's terms. In a "hidden" probe the buyer runs the task itself.
    """

    cheats: tuple[str, ...]
    semantics: int = SUPPORTED
    is_unfined: bool = False
    memory: Literal["", "lasting", "new keys"] = ""
    probes: Literal["", "shown", "hidden"] = ""


SETTINGS = {
    "version 4, one refuser": ExperimentSetting((REFUSER,), 4),
    "one refuser": ExperimentSetting((REFUSER,)),
    "four refusers": ExperimentSetting((REFUSER,) * 4),
    "three liars": ExperimentSetting((LIAR,) * 3),
    "all kinds": ExperimentSetting((REFUSER, REFUSER, LAZY, LIAR)),
    "no fines": ExperimentSetting((LIAR,), is_unfined=True),
    "no fines, memory": ExperimentSetting((LIAR,), is_unfined=True, memory="lasting"),
    "no fines, memory, new keys": ExperimentSetting((LIAR,), SUPPORTED, True, "new keys"),
    "the same, shown probes": ExperimentSetting((LIAR,), SUPPORTED, True, "new keys", "shown"),
    "the same, hidden probes": ExperimentSetting((LIAR,), SUPPORTED, True, "new keys", "hidden"),
}


class _Generation(HonestMarket):
    def __init__(
        self, setting: ExperimentSetting, strategies: list[str], rng: random.Random
    ) -> None:
        super().__init__(None, rng.getrandbits(32), MEMBERS, setting.semantics)
        self.strategies = dict(zip(self.members, strategies, strict=True))
        self._rng = rng
        self.spent = Counter[bytes]()
        self._ran = set[bytes]()
        self._costs: dict[bytes, int] = {}
        self._planners: dict[bytes, Planner] = {}

    def buy(self, terms: TaskTerms) -> list[Fact]:
        """Run one task to its end."""
        facts = list[Fact]()
        self._ran = set()
        self.on_facts = facts.extend
        self._costs = {key: self._rng.randint(*COSTS) for key in self.members}
        for key, cost in self._costs.items():
            bid = Cost(cost * 9 // 10 if self._lies(key, terms) else cost)
            given = (self._rng.randbytes(8), cost_plus, {CAPABILITY.id: bid})
            self._planners[key] = Planner(self.state.committee, key, *given)
        self.open(1, BUDGET, terms)
        while self.state.books.tasks:
            self._asked = dict.fromkeys(self.members)
            if not self.answer():
                self.run([], wait_ms=60_000)
        return facts

    def _lies(self, key: bytes, terms: TaskTerms) -> bool:
        return self.strategies[key] == LIAR and terms.checks != "all_within_tolerance"

    def _work(self, key: bytes, task: Task) -> bytes | None:
        """The digest of this member's result; None if it refuses to work."""
        is_check = key != task.executor
        strategy = self.strategies[key]
        if is_check and strategy == REFUSER:
            return None
        if strategy == LAZY if is_check else self._lies(key, task.terms):
            return key
        self.spent[key] += self._costs[key] * (key not in self._ran)
        self._ran.add(key)
        return _RIGHT

    def _sample(self, key: bytes, task: Task, duty: Duty) -> spot.SpotSample | RunFailure:
        if not self._planners[key].list_sampled(self.state, duty):
            return spot.SpotSample((), finding=spot.SpotFinding())
        if (found := self._work(key, task)) is None:
            return RunFailure("crashed")
        leaf = OUTPUT.to_bytes() + task.input + found
        differs = found != duty.output
        near = next((x.party for x in list_dissents(task) if differs and x.found == leaf), None)
        return spot.SpotSample((leaf,), finding=spot.SpotFinding((0,) * differs, 0, 1, near))

    def _plan(self, key: bytes) -> list[AnyBody]:
        outcomes = dict[bytes, Outcome]()
        samples = {}
        receipts = {}
        if not (duties := self.state.duties(key)):
            return []
        for duty in duties:
            task = self.state.books.tasks[duty.task]
            if duty.kind in ("sample", "open_sample"):
                samples[spot.make_run_key(task)] = self._sample(key, task, duty)
            elif duty.kind in ("work", "reveal_work", "deliver"):
                found = self._work(key, task)
                outcomes[task.id] = HeldOutput(found, 1) if found else RunFailure("crashed")
                held = [found, compute_digest_with_files(found or b"")]
                signers = self.members if duty.kind == "deliver" else ()
                receipts[task.id] = tuple(cbor.encode([each, held]) for each in signers)
        findings = Findings(receipts=receipts, samples=samples)
        return self._planners[key].plan_operations(self.state, outcomes, findings=findings)

    def count_wealth(self) -> list[int]:
        stake = self.state.stake
        return [stake.get(x, "free") + stake.get(x, "bonded") - self.spent[x] for x in self.members]


class _Buyer:
    def __init__(self, setting: ExperimentSetting, rng: random.Random) -> None:
        self._setting = setting
        self._rng = rng
        self.outvoted = dict[bytes, int]()
        self.checked = Counter[bytes]()

    def buy(self, crowd: _Generation) -> bytes | None:
        """Buy one task; return the digest of its result, or None."""
        setting = self._setting
        books = crowd.state.books
        probe = setting.probes if self._rng.random() < PROBED else ""
        terms = TaskTerms(check_fee=CHECK_FEE if get_rules(setting.semantics).check_fees else UNSET)
        if setting.is_unfined:
            is_full = probe == "shown" and any(self.checked[x] < PROBATION for x in crowd.members)
            terms = TaskTerms(
                check_fee=CHECK_FEE,
                tolerance=0,
                checks="all_within_tolerance" if is_full else "spot_within_tolerance",
            )
            terms = add_avoided(books, CAPABILITY.id, crowd.buyer, terms, self.outvoted)
        output = None
        executor = b""
        for fact in crowd.buy(terms):
            if isinstance(fact, SpotChecked) and setting.memory:
                self.outvoted |= dict.fromkeys(fact.outvoted or (), books.time_ms)
            executor = fact.executor if isinstance(fact, Settled) else executor
            output = fact.output if isinstance(fact, TaskEnded) else output
        if probe and output and self.checked[executor] < PROBATION:
            self.checked[executor] += 1
            if probe == "hidden" and output != _RIGHT:
                self.outvoted[executor] = books.time_ms
                output = _RIGHT
        return output

    def forget(self, keys: list[bytes]) -> None:
        """Forget the outvoted sellers among `keys`, as if they had returned as newcomers."""
        for key in keys:
            if self.outvoted.pop(key, None):
                del self.checked[key]


def evolve(setting: ExperimentSetting, generations: int = 100, seed: int = 0) -> Course:
    rng = random.Random(seed)
    course = Course()
    strategies = [*setting.cheats, *[HONEST] * (MEMBERS - len(setting.cheats))]
    buyer = _Buyer(setting, rng)
    for _ in range(generations):
        crowd = _Generation(setting, strategies, rng)
        before = crowd.count_wealth()
        results = [buyer.buy(crowd) for _ in range(TASKS)]
        gains = [now - then for now, then in zip(crowd.count_wealth(), before, strict=True)]
        course.add(strategies, gains, TASKS - results.count(None), results.count(_RIGHT))
        imitate(strategies, gains, STRATEGIES, rng)
        buyer.forget(crowd.members if setting.memory == "new keys" else [])
    return course


def draw(courses: dict[str, Course], path: Path) -> None:
    import matplotlib

    matplotlib.use("svg")
    import matplotlib.pyplot as plt

    with plt.rc_context({"svg.hashsalt": "econode", "svg.fonttype": "none", "font.size": 9}):
        figure, axes = plt.subplots(2, 5, figsize=(12, 4.5), layout="constrained", sharey=True)
        for each, (name, course) in zip(axes.flat, courses.items(), strict=True):
            rows = ([share[way] for share in course.shares] for way in STRATEGIES)
            colors = ("#0072b2", "#e69f00", "#cc79a7", "#d55e00")
            areas = each.stackplot(range(len(course.shares)), *rows, colors=colors)
            each.set(title=name, xlabel="generation", xmargin=0, ylim=(0, MEMBERS))
        figure.supylabel("agents")
        figure.legend(areas, STRATEGIES, loc="outside lower center", ncols=len(STRATEGIES))
        figure.savefig(path, metadata={"Date": None, "Creator": None})


def main(figure: str = "", generations: int = 100) -> None:
    courses = {}
    for name, setting in SETTINGS.items():
        courses[name] = evolve(setting, generations)
        print(f"{name}: {courses[name].describe()}", flush=True)
    for name, direct in DIRECT_SETTINGS.items():
        print(f"{name}: {describe_direct(direct, generations)}", flush=True)
    if figure:
        draw(courses, Path(figure))


if __name__ == "__main__":
    main(sys.argv[1] if sys.argv[1:] else "")
