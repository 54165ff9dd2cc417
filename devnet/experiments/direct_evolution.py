"""An evolutionary test of whether cheating pays when buyers call sellers directly.

This is a model around the real checking policy, `compute_check_interval`; no ledger runs. Sellers
take packs (batches of inputs) in turn, and are paid by time before any check. A liar sleeps instead
of working, so it bills the honest time at no cost. After delivery the buyer has a second seller
repeat a random sample, and settles any difference on its own machine. A check looks like any other
call, so no strategy treats checks differently.

A seller that is caught is avoided, and returns in the next generation under a new key. The key
costs the fees of an invitation, a bond and an offer. No rule takes the old bond, which is assumed
to be free again by then; that favours cheats. Cheats do not collude.

In each generation the seller that earned least copies the strategy of the one that earned most
(`selection.py`). A seller is outvoted when a check proves its result wrong.
"""

import random
from dataclasses import dataclass
from statistics import fmean

from devnet.experiments.selection import (
    CHECK_FEE,
    COSTS,
    HONEST,
    LIAR,
    MEMBERS,
    TASKS,
    Course,
    imitate,
)
from econode.functions.scheduling.check_rate import CHECK_INTERVAL_MAX, compute_check_interval
from protocols.genesis import Parameters

PATIENT = "lies once trusted"
SEEDS = 10
PRICE = CHECK_FEE
"""The pay for one call. It equals the fee for a check in the experiment with auctions,
`evolution`.
"""
KEY_COST = 5 * Parameters().operation_fee
"""The fees for returning under a new key, which takes five operations: the invitation, its claim,
the old bond's release, the new bond and the offer.
"""


@dataclass(frozen=True, slots=True)
class DirectSetting:
    """The conditions of one experiment. A generation has `packs` packs of `pack_calls` calls.

    `cheat` is the dishonest strategy. With `has_policy`, how often a seller is checked depends on
    its record; without it, one result in `CHECK_INTERVAL_MAX` is checked. With `is_traced`, the
    buyer sees that an outvoted account invited a new key, and treats that key as suspect. (A light
    node cannot see that, and an inviter with a clean record hides it.) A patient liar works
    honestly until it is checked at the lowest rate, and for at least `honest_calls` calls under
    each key.
    """

    cheat: str
    packs: int = TASKS
    pack_calls: int = 1
    has_policy: bool = True
    is_traced: bool = True
    honest_calls: int = 0

    @property
    def calls(self) -> int:
        return self.packs * self.pack_calls


_POLICIES = {"flat": (False, True), "by record": (True, True), "untraced": (True, False)}
DIRECT_SETTINGS = {
    f"direct, {packs * calls} calls, {cheat}, {name}": DirectSetting(cheat, packs, calls, *policy)
    for packs, calls in ((TASKS, 1), (120, 25))
    for cheat in (LIAR, PATIENT)
    for name, policy in _POLICIES.items()
}
# If all sellers are checked at the same rate, the patient liar lies at once. This control makes it
# wait as long as it would have to as a newcomer under the real policy.
DIRECT_SETTINGS[f"direct, 3000 calls, {PATIENT}, flat, waits"] = DirectSetting(
    PATIENT, 120, 25, has_policy=False, honest_calls=310
)


@dataclass(slots=True, eq=False)
class _Seller:
    """One key: its owner's strategy and gain in this generation, and the buyer's record of it."""

    strategy: str = HONEST
    gain: int = 0
    calls: int = 0
    passed: int = 0
    is_suspect: bool = False
    is_avoided: bool = False


class _Market:
    def __init__(self, setting: DirectSetting, rng: random.Random) -> None:
        self._setting = setting
        self._rng = rng
        self.sellers = [_Seller() for _ in range(MEMBERS)]

    def run_generation(self, strategies: list[str]) -> int:
        """Replace the avoided keys and buy all packs. Return the number of right results."""
        for at, strategy in enumerate(strategies):
            if self.sellers[at].is_avoided:
                self.sellers[at] = _Seller(strategy, -KEY_COST, is_suspect=self._setting.is_traced)
            else:
                self.sellers[at].strategy = strategy
                self.sellers[at].gain = 0
        turns = self._rng.sample(self.sellers, MEMBERS)
        right = 0
        left = self._setting.packs
        while left and (turns := [each for each in turns if not each.is_avoided]):
            seller = turns.pop(0)
            turns.append(seller)
            is_right = self._buy_pack(seller)
            if not seller.is_avoided:
                right = right + is_right
                left = left - 1
        return (right + left) * self._setting.pack_calls  # the buyer runs the rest itself

    def _buy_pack(self, seller: _Seller) -> bool:
        """Pay for one pack, then check a sample of it. Return whether its results are right."""
        calls = self._setting.pack_calls
        one_in = self._find_one_in(seller)
        is_right = self._run(seller, calls)
        drawn = sum(self._rng.randrange(one_in) == 0 for _ in range(calls))
        if not drawn:
            return is_right
        others = [each for each in self.sellers if each is not seller and not each.is_avoided]
        if others and not self._run(checker := self._rng.choice(others), drawn):
            self._outvote(checker)
        if is_right:
            seller.passed += drawn
        else:
            self._outvote(seller)
        return is_right

    def _find_one_in(self, seller: _Seller) -> int:
        if not self._setting.has_policy:
            return CHECK_INTERVAL_MAX
        return compute_check_interval(seller.passed, seller.is_suspect)

    def _run(self, seller: _Seller, calls: int) -> bool:
        """Pay the seller for the time of `calls` calls. Return whether it did the work."""
        is_trusted = self._find_one_in(seller) == CHECK_INTERVAL_MAX
        waits = not is_trusted or seller.calls < self._setting.honest_calls
        works = seller.strategy == HONEST or (seller.strategy == PATIENT and waits)
        seller.calls += calls
        seller.gain += calls * (PRICE - works * self._rng.randint(*COSTS))
        return works

    def _outvote(self, seller: _Seller) -> None:
        """Avoid a seller that was caught. By then it has run one more pack, which is paid but
        unused.
        """
        self._run(seller, self._setting.pack_calls)
        seller.is_avoided = True


def evolve_direct(setting: DirectSetting, generations: int = 100, seed: int = 0) -> Course:
    """Run the generations, starting with one cheat among honest sellers that are all newcomers."""
    rng = random.Random(seed)
    course = Course()
    strategies = [setting.cheat, *[HONEST] * (MEMBERS - 1)]
    market = _Market(setting, rng)
    for _ in range(generations):
        right = market.run_generation(strategies)
        gains = [each.gain for each in market.sellers]
        course.add(strategies, gains, setting.calls, right)
        imitate(strategies, gains, (HONEST, setting.cheat), rng)
    return course


def describe_direct(setting: DirectSetting, generations: int = 100) -> str:
    """Describe the mean outcome of `SEEDS` runs in one line; single runs differ too much."""
    courses = [evolve_direct(setting, generations, seed) for seed in range(SEEDS)]
    honest = [len(each.gained) / generations / MEMBERS for each in courses]
    right = fmean(fmean(each.right) for each in courses) / setting.calls
    return f"{fmean(honest):.0%} honest ({min(honest):.0%} to {max(honest):.0%}); {right:.1%} right"
