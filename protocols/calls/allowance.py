"""Divides limited credits among the direct packs (batches of function calls) that run at once.

A pack's allowance is the most run time that its buyer pays for. While the pack is under way, it
holds the price of that time in each of its funds: the job's budget, the API token's limit, and the
cover prepaid at its seller. Amounts are in millionths of a credit.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from protocols.calls.rates import Rates

_RAISE_MS_MIN = 10_000


class Fund(NamedTuple):
    """Credits that several packs share.

    `left` is the unspent amount, including the part that is `held` by work under way. `slots` is
    the number of packs that could run at once on this fund.
    """

    left: int
    held: int
    slots: int


def plan_ceiling_raise_ms(rate: int, ahead_ms: int, funds: Sequence[Fund]) -> int:
    """The milliseconds to add to the ceiling of a run that has `ahead_ms` left, at `rate` each.

    The runs share three quarters of each fund, so that further calls can still begin.
    """
    share_ms = min(fund.left // max(1, fund.slots) for fund in funds) // rate
    target_ms = max(_RAISE_MS_MIN, share_ms * 3 // 4)
    if ahead_ms > target_ms // 2:
        return 0
    free_ms = min(fund.left - fund.held for fund in funds) // rate
    return max(0, min(target_ms - ahead_ms, free_ms))


def fit_allowance(
    rates: Rates, size: int, asked_ms: int, least_ms: int, funds: Iterable[Fund]
) -> int | None:
    """The allowance of a pack of `size` bytes: `asked_ms`, lowered to one slot's share of each
    fund, but not below `least_ms`.

    Returns None if the pack must wait for work that holds credits, and 0 if a fund cannot pay for
    `least_ms` even after that work has ended. A pack waits rather than take less than half of its
    share, because a call that outlasts its allowance is billed without a result.
    """
    price_min = rates.compute_price(size, min(least_ms, asked_ms))
    share = free = rates.compute_price(size, asked_ms)
    for fund in funds:
        if fund.left < price_min:
            return 0
        share = min(share, fund.left // max(1, fund.slots))
        free = min(free, fund.left - fund.held)
    if free < max(price_min, share // 2):
        return None
    if not rates.per_output:
        return asked_ms
    price = max(price_min, min(share, free))
    return (price - rates.compute_price(size, 0)) // rates.per_output
