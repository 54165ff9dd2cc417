"""Tracks an Executor's partners: the sellers that take its calls directly, without an auction.

The node supplies the list. Calls go to a partner in batches, called packs.
"""

import time
from dataclasses import dataclass
from typing import Any

from econode.client.caller import Caller
from econode.errors import Refused
from econode.jobs.feeder import is_away
from econode.pool.remote.market import Market
from econode.pool.remote.sellers import LOOK_SECONDS
from econode.pool.scheduling.records import Records

PATH = "/v1/functions/sellers"
_PATIENCE_SECONDS, _PATIENCE_SECONDS_MAX = 2.0, 600.0


@dataclass(slots=True, eq=False)
class Partner:
    """A seller of direct calls.

    `rate` is its price per second, in credits. `packs` counts this Executor's packs in flight
    there.
    """

    peer: str
    slots: int = 0
    rate: float = 0.0
    packs: int = 0
    is_avoided: bool = False
    """Whether other runs recently contradicted a result of this seller.

    The seller then gets calls only as a last resort.
    """
    refused_until_s: float = 0.0
    """The seller gets no packs until this time, because the buyer's node refused to buy from it,
    for example for lack of credits.
    """
    busy_until_s: float = 0.0
    busy_turns: int = 0
    """The number of consecutive packs for which the seller had no free worker process."""

    @property
    def patience_s(self) -> float:
        """How long a pack may wait at the seller for a free worker process. The time doubles with
        each pack that the seller was too busy for, so that a pack eventually gets its turn at a
        seller with a queue of long tasks."""
        return min(_PATIENCE_SECONDS * (1 << min(self.busy_turns, 16)), _PATIENCE_SECONDS_MAX)


class Partners:
    """The list of partners.

    `able` are the sellers that take direct calls now. `has_others` is True if some sellers take
    only tasks.
    """

    def __init__(self, caller: Caller, market: Market, records: Records) -> None:
        self._caller, self._market, self._records = caller, market, records
        self._all: dict[str, Partner] = {}
        self._due_s = 0.0
        self.able: list[Partner] = []
        self.missing: dict[str, str] = {}
        """The sellers that took direct calls earlier in this job but take none now, each with the
        node's explanation."""
        self.has_others = self.is_listed = False
        self.is_trading = True
        self.needs = (0, 0)
        """The cores and the bytes of memory that each call needs."""

    def drop(self, partner: Partner | None = None) -> None:
        """Stop using a partner, or all partners, until the node lists them again."""
        self.able = [each for each in self.able if partner not in (None, each)]
        self._due_s = min(self._due_s, time.monotonic() + LOOK_SECONDS / 4)

    @property
    def has_known(self) -> bool:
        """Whether any seller has been able to take this job's direct calls."""
        return bool(self._all)

    async def look(self, *, is_due: bool = False) -> None:
        """Refresh the list if it is stale or `is_due`, and report the results of checks to the
        node.

        Raises Error while the node is unreachable.
        """
        if not (is_due or time.monotonic() >= self._due_s):
            return
        news, terms = self._records.read_news(), self._market.terms
        body = {"capability": self._market.capability, "needs": terms.get("needs"), **news}
        try:
            found = await self._caller.ask_json("POST", PATH, body=body)
        except Refused as refused:
            if is_away(refused):
                raise
            # The node or the network's rules are too old for direct calls, or nobody offers the
            # capability. If that is a real problem, opening a task will report it.
            self.able, self.has_others = [], False
        else:
            self._records.update(news, found["sellers"])
            self._take(found, terms.get("avoid", ()))
        self._due_s = time.monotonic() + LOOK_SECONDS

    def _take(self, found: Any, avoided: Any) -> None:
        listed = [each for each in found["sellers"] if each["peer"] not in avoided]
        able = []
        for each in (each for each in listed if each["slots"]):
            partner = self._all.setdefault(each["peer"], Partner(each["peer"]))
            partner.slots, partner.rate = each["slots"], each["rate"]
            partner.is_avoided = each["avoided"]
            able.append(partner)
        gone = (each for each in listed if each["peer"] in self._all and not each["slots"])
        self.missing = {each["peer"]: each["note"] for each in gone}
        self.has_others = any(not (each["slots"] or each["avoided"]) for each in listed)
        # Avoided sellers are used only if no other seller can work. Sellers that take only tasks
        # cannot work while the committee, which auctions tasks, is down.
        last_resort = [] if self.has_others and found["trading"] else able
        self.able = [each for each in able if not each.is_avoided] or last_resort
        self.needs, self.is_trading = (found["cores"], found["memory_bytes"]), found["trading"]
        self.is_listed = True
