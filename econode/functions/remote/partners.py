"""Tracks an Executor's partners: the sellers that take its calls directly, without an auction.

The node supplies the list. Calls go to a partner in batches, called packs.
"""

import time
from typing import Any

from econode.client.caller import ApiCaller
from econode.errors import Refused
from econode.functions.dispatcher import Dispatcher
from econode.functions.remote.market import TaskMarket
from econode.functions.remote.sellers import REFRESH_SECONDS
from econode.functions.scheduling.events import ListedSeller, SellersListed
from econode.tasks.feeder import is_unanswered

PATH = "/v1/functions/sellers"


class PartnerUpdates:
    """Passes the node's list to the scheduler. `has_available` says whether any takes direct
    calls."""

    def __init__(self, caller: ApiCaller, market: TaskMarket, dispatcher: Dispatcher) -> None:
        self._caller = caller
        self._market = market
        self._dispatcher = dispatcher
        self._records = dispatcher.scheduler.records
        self._ever_available: set[str] = set()
        self._next_refresh_s = 0.0
        self.missing: dict[str, str] = {}
        """The sellers that took direct calls earlier in this job but take none now, each with the
        node's explanation."""
        self.has_available = False
        """Whether the node has ever returned a list of sellers."""
        self.needs = (0, 0)
        """The cores and the bytes of memory that each call needs."""

    def drop_all(self) -> None:
        """Stop using the partners until the node lists them again."""
        self.has_available = False
        self._next_refresh_s = min(self._next_refresh_s, time.monotonic() + REFRESH_SECONDS / 4)
        self._dispatcher.tell(SellersListed(()))

    @property
    def has_had_sellers(self) -> bool:
        """Whether any seller has been able to take this job's direct calls."""
        return bool(self._ever_available)

    async def refresh(self, *, is_due: bool = False) -> None:
        """Refresh the list if it is stale or `is_due`, and report the results of checks to the
        node.

        Raises Error while the node is unreachable.
        """
        if not (is_due or time.monotonic() >= self._next_refresh_s):
            return
        terms = self._market.terms
        with self._dispatcher.changed:
            check_results = self._records.make_report()
        body = {"capability": self._market.capability, "needs": terms.get("needs"), **check_results}
        try:
            response = await self._caller.ask_json("POST", PATH, body=body)
        except Refused as refused:
            if is_unanswered(refused):
                raise
            # The network's rules are too old for direct calls, or nobody offers the capability. If
            # that is a real problem, opening a task will report it.
            self.drop_all()
        else:
            with self._dispatcher.changed:
                self._records.update(check_results, response["sellers"])
            self._apply_listing(response, terms.get("avoid", ()))
        self._next_refresh_s = time.monotonic() + REFRESH_SECONDS

    def _apply_listing(self, response: Any, avoided: Any) -> None:
        quotes = [
            ListedSeller(
                seller["peer"],
                seller["slots"],
                seller["rate"],
                seller["note"],
                seller["avoided"],
                seller["rank"],
                seller["bytes_per_s"],
            )
            for seller in response["sellers"]
            if seller["peer"] not in avoided
        ]
        self._ever_available.update(quote.peer for quote in quotes if quote.slots)
        self.missing = {
            quote.peer: quote.note
            for quote in quotes
            if not quote.slots and (quote.peer in self._ever_available or not response["trading"])
        }
        self.has_available = any(quote.slots for quote in quotes)
        self.needs = response["cores"], response["memory_bytes"]
        self._market.is_trading = response["trading"]
        self._dispatcher.tell(SellersListed(quotes, response["trading"]))
