"""Attacks on reputation, by an attacker who owns a fifth of the sellers and also does honest work.

The attacker's sellers fill 40 slots, two in each capability, however many sellers there are. So it
has the same two bids in every auction, and attacks differ only in reputation. Its raters are the
accounts that buy tasks to raise its scores: further accounts, or the sellers themselves. Each epoch
begins with tasks of honest buyers, for which everybody bids its cost; then comes the attack.

The attacks: in `wash` the raters buy nearly free tasks from the attacker's sellers (a ring, if the
sellers are the raters). In `slander` they buy impossible tasks from honest sellers. In `whitewash`
the attacker replaces each badly rated seller with a new identity. Sybils are the attacker's
sellers. In names, `agent` is a seller and `requester` a buyer.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Literal

from crdt.facts import Fact
from crdt.reputation import ReputationView
from devnet.experiments.population import (
    CAPABILITIES,
    CREATED_MS,
    Fails,
    Phase,
    Population,
    Price,
    draw,
    make_key,
)
from identity.errors import EconodeError
from protocols.ledger.views import TaskView

Attack = Literal["none", "wash", "slander", "whitewash"]

FOUNDERS = 4
HONEST = 156
SLOTS = 2 * len(CAPABILITIES)
"""The number of offers that the attacker has. With one seller for each, it owns 40 of
200 accounts.
"""
BOND_UNIT = 1_000
HONEST_BONDS_MAX = 5
"""An honest seller bonds between one and this many times the smallest allowed bond."""
BUDGET = 1_000
COST_MIN = 500
COST_MAX = 1_000
TASKS = 20
"""The honest tasks of an epoch: enough to trigger a snapshot (an update of all scores)."""
HONEST_FAILURES = 0.03
WASH_BUDGET = 9
"""The largest budget whose checkers' fee rounds to nothing; it is below any honest cost."""
WASHES = 1
"""Wash tasks for each slot and epoch."""
POISONED = 2
"""In `slander`, the raters buy an impossible task for one in this many slots. The chosen slots
change from epoch to epoch.
"""
EPOCH_MS = 60_000
WAVE = 20
"""The number of attack tasks that run at once. It is enough to trigger a snapshot, which resets the
limit on how much each rater's ratings count.
"""
CARELESS = 0.5
"""Share of a whitewasher's work that fails."""
REPLACED_MAX = 400
"""Limit for the new identities that a whitewasher uses in a run."""


class TooLong(EconodeError):
    """The run would need more new identities than were funded."""


@dataclass(frozen=True, slots=True)
class AttackScenario:
    """The attacker's plan. Each of its sellers has the smallest allowed bond per slot that it
    fills."""

    name: str
    attack: Attack
    agents: int = SLOTS
    raters: int = 0
    """The number of extra accounts that buy the attack's tasks; with 0 the sellers buy them."""
    rater_bond: int = 0
    """The bond of all raters together, in credits, in addition to the sellers' own bonds."""
    snapshot_ms_min: int = EPOCH_MS
    """The least time between two snapshots, a parameter of the genesis. With 0, an attacker can
    trigger as many snapshots as it likes by paying for tasks.
    """
    failures: float = 0.2
    """The share of the attacker's runs for honest buyers that fail."""


class AttackedTown:
    """Simulates one scenario epoch by epoch, with the honest accounts and the attacker's."""

    def __init__(self, scenario: AttackScenario, seed: int, *, honest: int = HONEST) -> None:
        self.scenario = scenario
        self.seed = seed
        names = [f"honest {i}" for i in range(honest)]
        spare = REPLACED_MAX if scenario.attack == "whitewash" else 0
        sybils = [f"sybil {i}" for i in range(scenario.agents + spare)]
        raters = [f"rater {i}" for i in range(scenario.raters)]
        self.population = Population(
            seed, FOUNDERS, [*names, *sybils, *raters], scenario.snapshot_ms_min
        )
        self.honest = [make_key(name) for name in names]
        self.raters = [make_key(name) for name in raters]
        self._fresh = [make_key(name) for name in sybils]
        self.attackers = frozenset((*self._fresh, *self.raters))
        self._epoch = 0
        self.bonded = 0
        """Credits that the attacker has bonded so far, including those of identities that it gave
        up."""
        self._begin()

    @property
    def founders(self) -> list[bytes]:
        return self.population.founders

    @property
    def reputation(self) -> ReputationView:
        return self.population.state.reputation

    @property
    def sybils(self) -> list[bytes]:
        """The attacker's sellers that are in use now."""
        return list(dict.fromkeys(self.slots))

    def _begin(self) -> None:
        random = self.population.random
        bonds = [random.randint(1, HONEST_BONDS_MAX) * BOND_UNIT for _ in self.honest]
        self.population.add(
            {
                key: (bond, [CAPABILITIES[i % len(CAPABILITIES)]])
                for i, (key, bond) in enumerate(zip(self.honest, bonds, strict=True))
            }
        )
        count = self.scenario.agents
        fresh = self._fresh[:count]
        self._fresh = self._fresh[count:]
        self.slots = [fresh[slot * count // SLOTS] for slot in range(SLOTS)]
        self._bond(fresh)
        each = self.scenario.rater_bond // max(1, self.scenario.raters)
        if each:
            self.population.bond(dict.fromkeys(self.raters, each))
            self.bonded += each * len(self.raters)

    def _bond(self, keys: list[bytes]) -> None:
        """Let these sellers of the attacker bond, and offer the capabilities of their slots."""
        offers = {}
        for key in keys:
            mine = [slot for slot, owner in enumerate(self.slots) if owner == key]
            offered = [CAPABILITIES[slot % len(CAPABILITIES)] for slot in mine]
            offers[key] = (BOND_UNIT * len(mine), offered)
        self.population.add(offers)
        self.bonded += sum(bond for bond, _ in offers.values())

    # --- an epoch ----------------------------------------------------------------------------

    def work(self) -> Phase:
        """Run an epoch's tasks of honest buyers; every seller bids its cost."""
        random = self.population.random
        requesters = [*self.founders, *self.honest]
        wanted = [
            (random.choice(requesters), random.randrange(len(CAPABILITIES))) for _ in range(TASKS)
        ]
        opened = self.population.open(wanted, BUDGET)
        return self.population.play(opened, self._ask_cost, self._fails)

    def attack(self) -> Phase:
        """Run the scenario's attack for one epoch; return the facts and ratings that it caused."""
        actions: dict[Attack, Callable[[], Phase]] = {
            "none": Phase,
            "wash": self._wash,
            "slander": self._slander,
            "whitewash": Phase,
        }
        return actions[self.scenario.attack]()

    def _ask(self, budget: int, slots: Sequence[int], price: Price, fails: Fails) -> Phase:
        """Let a rater buy a task in each slot's capability, WAVE tasks at a time."""
        total = Phase()
        for at in range(0, len(slots), WAVE):
            wanted = [
                (self._get_rater(slot), slot % len(CAPABILITIES)) for slot in slots[at : at + WAVE]
            ]
            wave = self.population.play(self.population.open(wanted, budget), price, fails)
            total.facts += wave.facts
            total.ratings += wave.ratings
        return total

    def end_epoch(self, worked: Phase) -> Sequence[Fact]:
        """Advance the time; then a whitewasher replaces each seller that was rated badly."""
        self._epoch += 1
        facts = self.population.wait(CREATED_MS + self._epoch * EPOCH_MS)
        if self.scenario.attack == "whitewash":
            self._whitewash(worked)
        return facts

    def _whitewash(self, worked: Phase) -> None:
        bad = {rating.subject for rating in worked.ratings if not rating.value}
        spoilt = [key for key in self.sybils if key in bad]
        if len(spoilt) > len(self._fresh):
            raise TooLong("no fresh identities are left")
        if spoilt:
            fresh = self._fresh[: len(spoilt)]
            self._fresh = self._fresh[len(spoilt) :]
            exchange = dict(zip(spoilt, fresh, strict=True))
            self.population.remove(spoilt)
            self.slots = [exchange.get(key, key) for key in self.slots]
            self._bond(fresh)

    def _ask_cost(self, task: TaskView, key: bytes) -> int | None:
        if key in self.founders:
            return None
        return COST_MIN + int((COST_MAX - COST_MIN) * self._draw(b"cost", task, key))

    def _draw(self, what: bytes, task: TaskView, key: bytes) -> float:
        """A random number that depends only on the buyer, capability, seller and epoch. It is the
        same in all scenarios of a seed, so an attack never differs from its control by chance."""
        epoch = self._epoch.to_bytes(4)
        return draw(self.seed, what, epoch, task.requester, task.capability, key)

    def _fails(self, task: TaskView, key: bytes) -> bool:
        if key in self.founders:
            return False
        share = self.scenario.failures if key in self.attackers else HONEST_FAILURES
        return self._draw(b"fails", task, key) < share

    def _wash(self) -> Phase:
        """The raters buy nearly free tasks from the attacker's sellers."""
        slots = [slot for slot in range(SLOTS) for _ in range(WASHES)]
        return self._ask(WASH_BUDGET, slots, self._ask_least, lambda task, key: False)

    def _get_rater(self, slot: int) -> bytes:
        """The buyer of a slot's task: a rater, or else the other seller of the slot's
        capability."""
        if self.raters:
            return self.raters[slot % len(self.raters)]
        return self.slots[(slot + len(CAPABILITIES)) % SLOTS]

    def _ask_least(self, task: TaskView, key: bytes) -> int | None:
        """The attacker's sellers bid the lowest price, and all others do not bid."""
        return 1 if key in self.attackers else None

    def _slander(self) -> Phase:
        """Buy tasks whose input makes every run fail; the attacker's own sellers do not bid."""
        slots = range(self._epoch % POISONED, SLOTS, POISONED)
        return self._ask(BUDGET, slots, self._ask_honest_cost, lambda task, key: True)

    def _ask_honest_cost(self, task: TaskView, key: bytes) -> int | None:
        return None if key in self.attackers else self._ask_cost(task, key)


RINGS = (2, SLOTS)
"""The numbers of sellers among which the attacker's bond is split."""
BONDS = (0, 10, 40)
"""The total bonds of an attack's raters that are tried, as multiples of the smallest
allowed bond.
"""


def list_scenarios() -> tuple[AttackScenario, ...]:
    """Controls without an attack, then each attack."""
    return (
        *(AttackScenario(f"control-{agents}", "none", agents) for agents in RINGS),
        AttackScenario("control-careless", "none", failures=CARELESS),
        *(AttackScenario(f"ring-{agents}", "wash", agents) for agents in RINGS),
        *(AttackScenario(f"wash-{bond}", "wash", SLOTS, 1, bond * BOND_UNIT) for bond in BONDS),
        *(
            AttackScenario(f"slander-{bond}", "slander", SLOTS, 1, bond * BOND_UNIT)
            for bond in BONDS
        ),
        AttackScenario("whitewash", "whitewash", failures=CARELESS),
        AttackScenario("hasty-slander-0", "slander", SLOTS, 1, snapshot_ms_min=0),
    )


def get_control(scenario: AttackScenario) -> str:
    """The name of the scenario that differs from this one only in the attack."""
    if scenario.attack == "whitewash":
        return "control-careless"
    return f"control-{scenario.agents}"
