"""Estimates from sellers' bills how long one function's calls take. It does no I/O.

The estimate sets the size of a direct pack (a batch of calls for one seller) and its allowance, the
time that it may run. The bills also reveal a seller that costs far more than the others.

Sellers bill by time, and nobody can tell a slow machine from one that delays on purpose. So a
seller's cost is judged only by comparison with other machines.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from heapq import heappush, heappushpop
from statistics import median

PACK_SECONDS = 0.25
PACK_CALLS_MAX = 4_096
LONG_SECONDS = 60.0
"""Longer calls become auctioned tasks if all are checked, or if their seller keeps no runs."""
FIRST_ALLOWANCE_SECONDS = 600.0
"""A pack's allowance before any call was timed."""
ALLOWANCE_SECONDS_MIN = 30.0
ALLOWANCE_FACTOR = 10
"""Above the minimum, a pack's allowance is this multiple of the longest call so far."""
COST_FACTOR_MAX, LONE_COST_FACTOR_MAX = 3, 10
"""A seller is too expensive if its calls cost `COST_FACTOR_MAX` times the other sellers' median.

A lone seller is compared with the buyer's machine instead. That may well be a few times faster, so
the larger `LONE_COST_FACTOR_MAX` applies.
"""
_PACKS_MIN = 4
_EXCESS_CREDITS_MIN = 2.0


@dataclass(slots=True)
class _Bills:
    """The sums of one seller's bills. The first pack of each of its worker processes is left out,
    because that pack's time includes imports; `cold_packs` counts those packs."""

    cold_packs: int = 0
    packs: int = 0
    results: int = 0
    credits: float = 0.0
    costliest: list[tuple[float, int]] = field(default_factory=list)
    """A heap of (credits, number of results) for the seller's most expensive packs. It holds as
    many packs as the seller can have in flight."""

    def compute_excess(self, usual: float) -> tuple[float, float]:
        """Return the factor by which the seller exceeds the `usual` cost per call, and the excess
        in credits.

        The seller's most expensive packs are left out, because it may just have got a few long
        calls that no other seller has finished yet.
        """
        credits = self.credits - sum(cost for cost, _ in self.costliest)
        results = max(1, self.results - sum(count for _, count in self.costliest))
        return credits / results / usual, credits - usual * results


class Timing:
    """The timing of one function. `call_s` is the expected time of a call; None before any bill."""

    def __init__(self) -> None:
        self.call_s: float | None = None
        self.local_call_s: float | None = None
        """The time of a call on the buyer's machine, lately."""
        self.checks = 0
        self.check_seconds = 0.0
        """The number of passed checks on the buyer's machine, and their total time."""
        self._own_runs = 0
        self._longest_s = self._overrun_s = 0.0
        self._is_warm = False
        self._bills: dict[str, _Bills] = {}

    @property
    def is_long(self) -> bool:
        return max(self._longest_s, self.local_call_s or 0.0) > LONG_SECONDS

    @property
    def pack_calls_max(self) -> int:
        """The most calls to put into one pack."""
        if self.call_s is None:
            return 1
        return max(1, int(min(PACK_CALLS_MAX, PACK_SECONDS / max(self.call_s, 1e-6))))

    @property
    def allowance_s(self) -> float:
        if self.call_s is None:
            return max(FIRST_ALLOWANCE_SECONDS, ALLOWANCE_FACTOR * self._overrun_s)
        return max(ALLOWANCE_SECONDS_MIN, ALLOWANCE_FACTOR * self._longest_s)

    @property
    def allowance_min_s(self) -> float:
        """The smallest allowance with which it is worth sending a pack.

        With less time, a pack would probably be billed without finishing.
        """
        return max(1.0, 2 * self._overrun_s, 1.5 * (self.call_s or 0))

    def has_run_at(self, seller: str) -> bool:
        return seller in self._bills

    def note_local_run(self, seconds: float) -> None:
        self._own_runs += 1
        # The plain mean of the first four runs, and a moving average from then on.
        weight = max(1 / self._own_runs, 0.25)
        self.local_call_s = weight * seconds + (1 - weight) * (self.local_call_s or 0.0)

    def note_check(self, seconds: float) -> None:
        self.checks += 1
        self.check_seconds += seconds

    def note_overrun(self, seconds: float) -> None:
        """Record that a call was stopped after `seconds`, at the end of its allowance."""
        self._overrun_s = max(self._overrun_s, seconds)
        self._longest_s = max(self._longest_s, seconds)

    def note_pack_time(self, calls: int, seconds: float) -> None:
        """Update the estimate from a pack that completed `calls` calls in `seconds`."""
        mean_s = seconds / calls
        # A seller starts no further call after a pack's first second. So the time beyond the first
        # seconds was spent on a single call.
        self._longest_s = max(self._longest_s, mean_s, seconds - 2)
        was_cold = self.call_s is None or (not self._is_warm and mean_s < self.call_s)
        self._is_warm = self.call_s is not None
        self.call_s = mean_s if was_cold else (mean_s + (self.call_s or 0)) / 2

    def note_bill(self, seller: str, slots: int, results: int, credits: float) -> None:
        bills = self._bills.setdefault(seller, _Bills())
        if bills.cold_packs < slots and results:
            bills.cold_packs += 1
            return
        bills.packs += 1
        bills.results += results
        bills.credits += credits
        is_full = len(bills.costliest) >= 2 * slots
        if is_full:
            heappushpop(bills.costliest, (credits, results))
        else:
            heappush(bills.costliest, (credits, results))

    def find_excess_cost_factor(
        self, seller: str, working: Collection[str], own_credits: float | None
    ) -> float | None:
        """The seller's cost per call as a multiple of the usual cost; None unless it is far too
        high.

        The usual cost is the median of the other sellers that are still `working`. Sellers that
        stopped earlier are ignored, since a job's later calls may be longer. Without other sellers
        the usual cost is `own_credits`: the time that a call takes on the buyer's machine, priced
        at this seller's rate.
        """
        bills = self._bills.get(seller)
        other_bills = (
            self._bills[peer] for peer in working if peer != seller and peer in self._bills
        )
        # Free work says nothing about prices.
        paid = (other for other in other_bills if other.credits)
        other_costs = [
            other.credits / max(1, other.results) for other in paid if other.packs >= _PACKS_MIN
        ]
        usual = median(other_costs) if other_costs else own_credits
        factor_max = COST_FACTOR_MAX if other_costs else LONE_COST_FACTOR_MAX
        if bills is None or bills.packs < _PACKS_MIN or not usual:
            return None
        factor, credits = bills.compute_excess(usual)
        if factor > factor_max and credits >= _EXCESS_CREDITS_MIN:
            return factor
        return None
