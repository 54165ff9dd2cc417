"""Keeps this buyer's record of each seller of each capability, and its purchases for later ratings.

Records go by a capability's name, since a seller can change its version and description at will.
Changes reach the disk within `_SAVE_SECONDS`; a caller that needs more awaits `save`.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from contextlib import suppress

import trio

from node.agents.ranking.hearsay import HearsayReader
from node.agents.ranking.store import FILE, RatedPurchase, RatingStore, Records
from node.grants.purse import ASKER
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.problem import Problem
from node.services.avoided import ForgivenessListener
from protocols.agents.ranking.choice import OrderDemand, SellerRanking
from protocols.agents.ranking.records import AnswerCounts, ResultRating, TrackRecord
from protocols.agents.ranking.shares import WorkShares
from protocols.bounded import put_newest
from protocols.calls.rates import MICRO

CAPABILITIES_MAX = 512
SELLERS_MAX = 256
"""The most records for one capability. Those without ratings are dropped first."""
CACHED_PURCHASES_MAX = 16_384
CALL_PREFIX = "call-"
"""The start of a call's id. A task's id has only hexadecimal digits."""
_SAVE_SECONDS = 1.0
_RESULT_NAME_CHARS = 20


class CallRatingListener(ABC):
    """A service that counts each paid call for its seller, until its result is rated wrong."""

    @abstractmethod
    def note_call_rated(self, seller: bytes, price: int, *, is_right: bool) -> None:
        """Hear that a result is wrong, or that one which was rated wrong is right after all."""


def may_publish() -> bool:
    """Whether the running request's ratings are passed on to other buyers in the owner's name."""
    asker = ASKER.get()
    return asker is None or (asker.grant.may == "operate" and not asker.is_agent)


def get_grant_id() -> int | None:
    """The id of the running request's API token; None for the owner."""
    asker = ASKER.get()
    return None if asker is None else asker.grant.id


def make_demand(items: int, will_judge: bool, wrong_cost: float | None) -> OrderDemand:
    """The demand of a request that gives its `wrong_cost` in credits."""
    return OrderDemand(items, will_judge, None if wrong_cost is None else round(wrong_cost * MICRO))


class RatingBook(ForgivenessListener):
    """The records by capability, and the purchases by id. Async methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._store = RatingStore(node.home.path / FILE)
        self._hearsay = node.services[HearsayReader]
        self._listeners = node.services.list_of(CallRatingListener)
        self._records: dict[str, Records] = {}
        self.shares: dict[str, WorkShares] = {}
        """By capability, for the deliveries since the node started."""
        self.open_tasks: dict[str, RatedPurchase] = {}
        """The purchases with an `order`, by their tasks' ids."""
        self.rated = trio.Event()
        """Set by each change of the ratings. The publisher replaces it."""
        self._cached: dict[str, RatedPurchase] = {}
        self._unsaved_records: dict[str, Records | None] = {}
        self._unsaved_purchases: dict[str, RatedPurchase] = {}
        self._save_lock = trio.Lock()
        self._load_error: Problem | None = None
        self._save_error: Problem | None = None

    @property
    def records(self) -> Mapping[str, Records]:
        return self._records

    async def load(self) -> None:
        try:
            self._records, self.open_tasks = await self._store.read_all()
        except Problem as problem:
            self._load_error = problem

    async def run(self) -> None:
        try:
            while True:
                await await_beat(_SAVE_SECONDS)
                with suppress(Problem):  # an alarm reports it
                    await self.save()
        finally:
            with trio.CancelScope(shield=True):
                with suppress(Problem):
                    await self.save()
                await self._store.close()

    def list_alarms(self) -> list[str]:
        problem = self._load_error or self._save_error
        return [f"{problem.detail}; {problem.remedy}"] if problem else []

    def check_usable(self) -> None:
        """Raises Problem if a rating could not be kept."""
        if problem := self._load_error or self._save_error:
            raise problem

    async def save(self) -> None:
        """Write all changes. A file that could not be read stays as it is."""
        async with self._save_lock:
            records, purchases = self._unsaved_records, self._unsaved_purchases
            if not (records or purchases):
                return
            self._unsaved_records, self._unsaved_purchases = {}, {}
            if self._load_error:
                raise self._load_error
            try:
                with trio.CancelScope(shield=True):
                    await self._store.write(records, purchases)
            except Problem as problem:
                self._save_error = problem
                self._unsaved_records = records | self._unsaved_records
                still_known = self._cached.keys() | self.open_tasks.keys()
                for id_ in purchases.keys() & still_known:
                    self._unsaved_purchases.setdefault(id_, purchases[id_])
                raise
            self._save_error = None

    def rank(self, capability: str) -> SellerRanking:
        """The ranking of a capability's sellers. Use it before the next `await`."""
        return SellerRanking(self._records.get(capability, {}), self._hearsay.read(capability))

    def rank_for_order(self, capability: str) -> SellerRanking:
        """Like `rank`, for a caller that goes on to count its choice in the records."""
        return SellerRanking(self._edit(capability), self._hearsay.read(capability))

    def put(self, id_: str, purchase: RatedPurchase) -> None:
        """Add a purchase, or note a change of it."""
        put_newest(self._cached, id_, purchase, CACHED_PURCHASES_MAX)
        self._unsaved_purchases[id_] = purchase
        if purchase.order is None:
            self.open_tasks.pop(id_, None)
        else:
            self.open_tasks[id_] = purchase

    async def find(self, id_: str) -> RatedPurchase | None:
        if (known := self._get_known(id_)) or self._load_error:
            return known
        stored = await self._store.read_purchase(id_)
        if (purchase := self._get_known(id_) or stored) is not None:  # one object for all callers
            put_newest(self._cached, id_, purchase, CACHED_PURCHASES_MAX)
        return purchase

    async def list_hired(self, task: bytes) -> dict[str, RatedPurchase]:
        """The purchases that this node's runs of a task have made, by id. Empty while the file
        cannot be used, which an alarm reports."""
        with suppress(Problem):
            if any(each.hirer == task.hex() for each in self._unsaved_purchases.values()):
                await self.save()
            async with self._save_lock:
                return {} if self._load_error else await self._store.read_hired(task.hex())
        return {}

    def note_delivered(
        self, capability: str, seller: bytes, items: int, unplanned: int = 0
    ) -> None:
        """Count results. The `unplanned` ones among them were meant for another seller."""
        record = self._edit_record(capability, seller)
        record.delivered += items
        record.unrated += unplanned
        if capability not in self.shares:
            self.shares[capability] = WorkShares()
        self.shares[capability].note(seller, items, read_clock_ms())

    def rate(self, id_: str, purchase: RatedPurchase, counts: AnswerCounts) -> None:
        """Rate a purchase in the name of the running request. That replaces its earlier rating,
        unless that one is public and this one would not be."""
        earlier, was_public = purchase.counts, purchase.is_public
        if (was_public and not may_publish()) or (earlier, was_public) == (counts, may_publish()):
            return
        purchase.counts, purchase.is_public = counts, may_publish()
        self.put(id_, purchase)
        name, now_ms = id_[-_RESULT_NAME_CHARS:], read_clock_ms()
        record = self._edit_record(purchase.capability, purchase.seller)
        record.rate(ResultRating(name, counts, purchase.is_public), earlier, now_ms)
        had_blamed = earlier is not None and not earlier.wrong
        if purchase.rejecter and (had_blamed or not counts.wrong):
            blame = ResultRating(
                name, AnswerCounts(wrong=int(not counts.wrong)), purchase.is_public
            )
            rejecter = self._edit_record(purchase.capability, purchase.rejecter)
            rejecter.rate(blame, AnswerCounts(wrong=1) if had_blamed else None, now_ms)
        was_taken_back = was_public and earlier is not None and earlier.wrong > 0
        is_taken_back = purchase.is_public and counts.wrong > 0
        if id_.startswith(CALL_PREFIX) and was_taken_back != is_taken_back:
            for listener in self._listeners:
                listener.note_call_rated(purchase.seller, purchase.price, is_right=was_taken_back)
        self.rated.set()

    def note_forgiven(self, seller: bytes) -> None:
        """Begin the seller's records anew, wherever they have a wrong answer."""
        for capability, records in list(self._records.items()):
            if seller in records and records[seller].totals.wrong:
                self._edit(capability)[seller] = TrackRecord(delivered=records[seller].delivered)
                self.rated.set()

    def _get_known(self, id_: str) -> RatedPurchase | None:
        return self.open_tasks.get(id_) or self._unsaved_purchases.get(id_) or self._cached.get(id_)

    def _edit(self, capability: str) -> Records:
        """The capability's records, which will be saved."""
        records = self._records[capability] = self._records.pop(capability, {})
        self._unsaved_records[capability] = records
        if len(self._records) > CAPABILITIES_MAX:
            oldest = next(iter(self._records))
            del self._records[oldest]
            self.shares.pop(oldest, None)
            self._unsaved_records[oldest] = None
        while len(records) > SELLERS_MAX:
            del records[min(records, key=lambda key: records[key].rated_ms)]
        return records

    def _edit_record(self, capability: str, seller: bytes) -> TrackRecord:
        return self._edit(capability).setdefault(seller, TrackRecord())
