"""Stands in for the buyer's node and the sellers: runs packs and tasks, and bills them."""

import heapq
from dataclasses import dataclass
from math import inf
from typing import NamedTuple, cast

from devnet.sim.pool.plan import RATE, ExecutorPlan, SellerPlan
from econode.functions.scheduling.actions import SendPack
from econode.functions.scheduling.events import ListedSeller, PackEnded, PackFailed, PackFault
from econode.functions.scheduling.model import WorkItem
from protocols.calls.allowance import Fund, fit_allowance
from protocols.calls.rates import MICRO, Rates

_RATES = Rates(0, 0, round(RATE * MICRO / 1_000))
_PACK_SECONDS = 1.0
"""A seller begins no further call of a pack after this time."""
_TASK_DELAY_SECONDS = 0.5
_STALL_FACTOR = 10


@dataclass(slots=True, eq=False)
class SimulatedCall(WorkItem):
    number: int
    seconds: float
    size: int = 0

    def measure_bytes(self) -> tuple[int, int]:
        return 0, self.size

    def count_unshared_bytes(self, other: WorkItem) -> int:
        return 0 if other is self else self.size


class SimulatedResult(NamedTuple):
    """Liars do not collude: each has a wrong `value` of its own."""

    peer: str
    value: str = "right"


class SimulatedSellers:
    def __init__(self, plan: ExecutorPlan) -> None:
        self.sellers = {each.peer: each for each in plan.sellers}
        self.spent = self.held = 0.0
        self.under_way = 0
        self._budget = plan.budget
        self._free_s = {each.peer: [0.0] * each.slots for each in plan.sellers}
        self._ready_s: dict[str, float] = {}
        self._link_free_s = dict.fromkeys(self.sellers, 0.0)
        self.gone: set[str] = set()

    @property
    def free(self) -> float:
        return self._budget - self.spent - self.held

    def list_quotes(self) -> list[ListedSeller]:
        return [
            ListedSeller(x.peer, x.slots, RATE, bytes_per_s=x.bytes_per_s)
            for x in self.sellers.values()
            if x.peer not in self.gone
        ]

    def _find_start(self, seller: SellerPlan, now: float) -> float:
        ready_s = self._ready_s.setdefault(seller.peer, now + seller.start_s)
        return max(now + seller.round_trip_s / 2, ready_s, self._free_s[seller.peer][0])

    def fit_allowance(self, send: SendPack) -> float | None:
        """The seconds that the budget allows a pack; None if too few are free."""
        if self._budget == inf:
            return send.allowance_s
        slots = sum(each.slots for each in self.sellers.values())
        fund = Fund(int((self._budget - self.spent) * MICRO), round(self.held * MICRO), slots)
        asked_ms = int(1_000 * send.allowance_s)
        least_ms = int(1_000 * send.least_s)
        allowance_ms = fit_allowance(_RATES, 0, asked_ms, least_ms, [fund])
        return allowance_ms / 1_000 if allowance_ms else None

    def run_pack(self, send: SendPack, allowance_s: float, now: float) -> tuple[float, PackEnded]:
        """Return when a pack ends at the buyer, and how."""
        pack = send.pack
        seller = self.sellers[pack.account.seller.peer]
        kind = seller.kind if now >= seller.turns_s else "honest"
        sending_s = sum(item.measure_bytes()[1] for item in pack.items) / seller.bytes_per_s
        self._link_free_s[seller.peer] = max(now, self._link_free_s[seller.peer]) + sending_s
        start_s = self._find_start(seller, self._link_free_s[seller.peer])
        answers: list[SimulatedResult | PackFailed | None] = [None] * len(pack.items)
        if kind == "busy" or self._free_s[seller.peer][0] > now + send.patience_s:
            return now + send.patience_s, PackEnded(pack, answers)
        if kind in ("leaves", "stalls"):
            end_s = start_s + allowance_s * (kind == "stalls")
            return end_s, PackEnded(pack, PackFailed(PackFault.LEFT, "the connection was lost"))
        if kind == "garbles":
            return start_s, PackEnded(pack, PackFailed(PackFault.GARBLED))
        if kind in ("crashes", "unfit"):
            answers[0] = PackFailed(PackFault.ITEM if kind == "crashes" else PackFault.UNFIT)
            return start_s, PackEnded(pack, answers)
        billed_s = 0.0
        for index, call in enumerate(cast(list[SimulatedCall], pack.items)):
            billed_s += call.seconds * seller.slowness
            answers[index] = _compute(seller, kind)
            if billed_s > allowance_s and not seller.keeps_runs:
                billed_s = allowance_s
                answers[index] = PackFailed(PackFault.OVERRUN)
            if billed_s >= min(_PACK_SECONDS, allowance_s):
                break
        heapq.heapreplace(self._free_s[seller.peer], start_s + billed_s)
        ended = PackEnded(pack, answers, billed_s * RATE, billed_s, allowance_s)
        return start_s + billed_s + seller.round_trip_s / 2, ended

    def find_bidder(self, excluded: set[str], now: float) -> SellerPlan | None:
        for seller in self.sellers.values():
            is_busy = seller.kind == "busy" or self._free_s[seller.peer][0] > now
            if not (is_busy or seller.peer in excluded or seller.peer in self.gone):
                return seller
        return None

    def run_task(
        self, seller: SellerPlan, call: SimulatedCall, now: float
    ) -> tuple[float, SimulatedResult | None]:
        """Return when a task ends, and its result; None if its seller is lost."""
        kind = seller.kind if now >= seller.turns_s else "honest"
        seconds = call.seconds * (_STALL_FACTOR if kind == "stalls" else seller.slowness)
        end_s = self._find_start(seller, now) + _TASK_DELAY_SECONDS + seconds
        heapq.heapreplace(self._free_s[seller.peer], end_s)
        return end_s, _compute(seller, kind) if kind in ("honest", "lies", "unfit") else None


def _compute(seller: SellerPlan, kind: str) -> SimulatedResult:
    if kind == "lies":
        return SimulatedResult(seller.peer, seller.peer)
    return SimulatedResult(seller.peer)
