"""Counts calls against the spending limits of API tokens.

The limits are in whole credits, while the prices of calls are in millionths of a credit.

Before a call, the most that it may cost is reserved from its token's limit. Afterwards the
reservation is released, and the actual price is charged.
"""

from contextlib import suppress
from dataclasses import dataclass

import trio

from node.grants.book import GRANTS_MAX
from node.grants.purse import Asker
from node.machine.clock import read_clock_ms
from node.problem import Problem
from protocols.bounded import put_newest
from protocols.calls.rates import MICRO, round_up

_FLUSH_SECONDS = 0.1


@dataclass(slots=True)
class _TokenBalance:
    reserved: int = 0
    """The whole credits that are reserved from the token's limit for `reserved_micro`."""
    reserved_micro: int = 0
    """The millionths that the token's calls under way may cost."""
    change: int = 0
    """The unused millionths of the last whole credit that was charged to the token."""

    def count_credits(self, amount: int) -> int:
        """The whole credits that it takes, beside the change, to pay `amount` millionths."""
        return round_up(max(0, amount - self.change))


class Spending:
    """Reserves and charges credits for each API token's calls.

    The prices of a token's calls are summed before they are rounded up to whole credits, so many
    cheap calls are not each charged a credit. `asker` is the request's token; None means the owner,
    who has no limit.
    """

    def __init__(self) -> None:
        self._balances: dict[int, _TokenBalance] = {}
        self._last_spender: Asker | None = None
        self._needs_flush = trio.Event()

    async def run(self) -> None:
        """Write the tokens' spending to disk as it changes, until cancelled."""
        while True:
            await self._needs_flush.wait()
            self._needs_flush = trio.Event()
            if self._last_spender is not None:
                with suppress(Problem):  # it is logged, and tokens spend nothing meanwhile
                    await self._last_spender.book.flush()
            await trio.sleep(_FLUSH_SECONDS)

    def find_remaining_micro(self, asker: Asker | None) -> int | None:
        """The millionths of a credit that the token may still spend, ignoring the reservations of
        its calls under way. None if it has no limit.
        """
        if asker is None or asker.grant.limit is None:
            return None
        grant = asker.grant
        grant.begin_period(read_clock_ms())
        balance = self._get_balance(asker)
        reserved_elsewhere = grant.reserved - balance.reserved
        return max(0, asker.grant.limit - grant.spent - reserved_elsewhere) * MICRO + balance.change

    def find_reserved_micro(self, asker: Asker | None) -> int:
        return 0 if asker is None else self._get_balance(asker).reserved_micro

    def raise_limit_reached(self, asker: Asker | None, price_max: int) -> None:
        """Raise the spending-limit Problem for a call that may cost more than
        `find_remaining_micro`."""
        assert asker is not None
        asker.book.reserve(asker.grant, round_up(price_max))

    def reserve(self, asker: Asker | None, price_max: int, *, grows: bool = False) -> bool:
        """Reserve `price_max`, the highest possible price of a call, from the token's limit. The
        caller has checked it against `find_remaining_micro`. A call whose price `grows` leaves a
        quarter of the limit to the growth of those under way.

        Returns False if the token's other calls must end first. Raises Problem if the token has
        expired or was revoked.
        """
        if asker is None:
            return True
        balance = self._get_balance(asker)
        remaining = self.find_remaining_micro(asker)
        if remaining is not None and grows and price_max:
            remaining -= remaining // 4
        if (
            remaining is not None
            and balance.reserved_micro
            and balance.reserved_micro + price_max > remaining
        ):
            return False
        credits = balance.count_credits(balance.reserved_micro + price_max) - balance.reserved
        asker.book.reserve(asker.grant, credits)
        balance.reserved += credits
        balance.reserved_micro += price_max
        return True

    def settle(self, asker: Asker | None, price_max: int, price: int) -> None:
        """Release the reservation `price_max` of a call that has ended, and charge its actual price
        to the token.
        """
        if asker is None:
            return
        balance = self._get_balance(asker)
        credits = balance.count_credits(price)
        balance.change += credits * MICRO - price
        balance.reserved_micro -= price_max
        released = balance.reserved - balance.count_credits(balance.reserved_micro)
        asker.book.release(asker.grant, released)
        balance.reserved -= released
        if credits:
            asker.book.spend(asker.grant, credits)
            self._last_spender = asker
            self._needs_flush.set()

    def _get_balance(self, asker: Asker) -> _TokenBalance:
        balance = self._balances.get(asker.grant.id) or _TokenBalance()
        put_newest(self._balances, asker.grant.id, balance, 4 * GRANTS_MAX)
        return balance
