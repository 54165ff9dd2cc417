"""Offers the capabilities that are marked `on_demand` while they are wished for or in use.

A wish is a buyer's public request for a capability that lacks sellers. An offer is withdrawn after
its `linger` time has passed without a wish or a task.
"""

import logging
from collections import defaultdict

from econode.text.quantities import read_duration, render_duration
from identity.keys import compute_peer_id
from node.agents.capabilities import SoldCapabilities
from node.home.config_trade import LINGER
from node.logger.lines import about
from node.machine.beat import await_beat, read_trio_ms
from node.pbft.driver import read_clock_ms
from node.place import NodeContext, Place
from node.tasks.wishes.board import get_free_credits, read_wishes
from protocols.agents.strategies import compute_ask
from protocols.step import BatchToStore, Certified, Transferred
from protocols.tasks.wishes import OnDemandOffer, Wish, find_objection

logger = logging.getLogger("econode.wishes")

_POLL_SECONDS = 1.0
_WORK_DUTIES = frozenset({"work", "judge", "answer", "sample"})
_Wishes = list[tuple[Place, bytes, Wish]]


class OnDemand:
    """Keeps `SoldCapabilities.without_demand` up to date: the on-demand capabilities that are not
    offered now.

    A wish can only switch on a capability that the owner has configured.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._offers = node.services[SoldCapabilities]
        self._idle_timers: dict[bytes, OnDemandOffer] = {}
        self._add_idle_timers()
        self._ignored: dict[bytes, tuple[bytes, str] | None] = {}
        """For each capability, the buyer whose wish was last ignored and the reason, so that the
        same case is not logged again.
        """
        self._me = node.key.public
        self._began_ms = read_clock_ms()
        self._resumed: set[bytes] = set()
        """The capabilities offered again for a task from before the restart; each only once."""

    def _add_idle_timers(self) -> None:
        """Give each on-demand capability a timer that measures how long it has been idle.

        This is called repeatedly, because capabilities for other Python versions are added after
        startup.
        """
        for id_, item in self._offers.on_demand.items():
            if id_ not in self._idle_timers:
                self._idle_timers[id_] = OnDemandOffer(read_duration(item.linger or LINGER))

    def on_executed(self, executed: BatchToStore) -> None:
        """Note which on-demand capabilities have tasks on this node. This is done after each batch,
        because a short task may begin and end between two polls.
        """
        if self._idle_timers and (place := self._node.places.get(executed.committee)):
            self._note_work(place)

    def on_transferred(self, transferred: Transferred) -> None:
        """Nothing to do: the next poll reads the new state."""

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: only executed batches change this node's work."""

    async def run(self) -> None:
        while self._idle_timers:
            await await_beat(_POLL_SECONDS)
            self._add_idle_timers()
            wishes: dict[str, _Wishes] = defaultdict(list)
            for place in self._node.places.values():
                self._note_work(place)
                for buyer, wish in read_wishes(place):
                    if buyer != self._me:
                        wishes[wish.capability].append((place, buyer, wish))
            for id_, item in self._offers.on_demand.items():
                names = (item.name, f"{item.name}@{item.version}", id_.hex())
                matching = [entry for name in names for entry in wishes[name]]
                wisher = self._choose_wishing_buyer(id_, matching)
                self._update_offer(id_, wisher or self._claim_waiting_buyer(id_))

    def _claim_waiting_buyer(self, id_: bytes) -> bytes | None:
        """Return the buyer of a task for this capability that has waited for a seller since before
        this node started; None if there is none.

        Such a task counts as a wish. Its buyer stopped wishing when it opened the task, perhaps
        relying on an offer of this node that the restart then withdrew.
        """
        if id_ not in self._offers.without_demand or id_ in self._resumed:
            return None
        for place in self._node.places.values():
            for task in place.chain.state.books.tasks.values():
                is_waiting = task.capability == id_ and task.executor is None
                predates_start = task.opened_ms < self._began_ms and task.requester != self._me
                if is_waiting and predates_start and self._offers.serves(id_, task.requester):
                    self._resumed.add(id_)
                    return task.requester
        return None

    def _note_work(self, place: Place) -> None:
        for duty in place.chain.state.duties(self._me):
            if duty.kind in _WORK_DUTIES and duty.capability in self._idle_timers:
                self._idle_timers[duty.capability].note_work(read_trio_ms())

    def _choose_wishing_buyer(self, id_: bytes, wishes: _Wishes) -> bytes | None:
        price = compute_ask(self._offers.costs[id_], 0)
        ignored = None
        for place, buyer, wish in wishes:
            is_served = self._offers.serves(id_, buyer)
            objection = find_objection(
                wish, price, get_free_credits(place, buyer), is_served=is_served
            )
            if not objection:
                return buyer
            ignored = ignored or (buyer, objection)
        if ignored and ignored != self._ignored.get(id_):
            buyer, objection = ignored
            logger.info(
                "capability %s ignores the wish of %s: %s",
                self._offers.get_name(id_),
                compute_peer_id(buyer),
                objection,
                extra=about("wish_ignored", capability=id_),
            )
        self._ignored[id_] = ignored
        return None

    def _update_offer(self, id_: bytes, buyer: bytes | None) -> None:
        linger = self._idle_timers[id_]
        offers = self._offers
        stay_ms = linger.offer_duration_ms
        if not linger.advance(read_trio_ms(), is_wished=buyer is not None):
            return
        if buyer is None:
            offers.without_demand.add(id_)
            logger.info(
                "capability %s is offered no longer: it had no wish and no task for %s",
                offers.get_name(id_),
                render_duration(stay_ms),
                extra=about("demand_ended", capability=id_),
            )
        else:
            offers.without_demand.discard(id_)
            logger.info(
                "offering capability %s: %s wishes for it, and can pay its price",
                offers.get_name(id_),
                compute_peer_id(buyer),
                extra=about("demand_began", capability=id_),
            )
        offers.note_change()
