"""The bids that the owner's code decides for one committee's tasks."""

from collections.abc import Callable, Container, Mapping
from dataclasses import replace

import trio

from crdt.facts import Awarded
from identity.keys import compute_peer_id
from node.agents.pricing.pricer import PRICE_SECONDS_MAX, Pricer
from node.place import Place
from protocols.agents.own_prices import make_bid
from protocols.agents.strategies import view_duty
from protocols.ledger.duties import Duty
from protocols.step import BatchToStore

_SECONDS_MIN = 0.05
"""With less time than this left for a price, the agent passes without asking."""


class OwnBids:
    """Asks for each bid once, in the background, and keeps it while its auction lasts.

    `wake` is called when a bid is decided. `pricers` are by capability.
    """

    def __init__(
        self, place: Place, pricers: Mapping[bytes, Pricer], wake: Callable[[], None]
    ) -> None:
        self._place = place
        self._pricers = pricers
        self._wake = wake
        self.decided: dict[tuple[bytes, int], int | None] = {}
        """The bids by task and round; None is a pass."""
        self.undecided: set[tuple[bytes, int]] = set()
        """The tasks and rounds for which the owner's code is being asked."""

    def start(
        self,
        nursery: trio.Nursery,
        is_wanted: Callable[[Duty], bool],
        postponed: Container[tuple[bytes, int]],
    ) -> None:
        """Begin to decide the bids that are due. The agent passes on those that are not wanted."""
        if not (self._pricers or self.decided):
            return
        state = self._place.chain.state
        for task_id, round_ in list(self.decided):
            task = state.books.tasks.get(task_id)
            if task is None or task.round != round_ or not task.stage.startswith("bid_"):
                del self.decided[task_id, round_]
        for duty in state.duties(self._place.node.key.public):
            key = (duty.task, duty.round)
            pricer = self._pricers.get(duty.capability)
            if duty.kind != "bid" or not pricer or key in self.decided or key in self.undecided:
                continue
            if key in postponed:
                continue
            # The other half of the time is for ordering the bid: a silent seller is paused.
            left_s = (duty.deadline_ms - self._place.estimate_agreed_ms()) / 1_000 / 2
            if left_s < _SECONDS_MIN or not is_wanted(duty):
                self.decided[key] = None
                continue
            self.undecided.add(key)
            is_first_price = state.books.tasks[duty.task].terms.mechanism == "first_price"
            is_alone = len(state.books.tasks[duty.task].invited) == 1
            pays_own_bid = is_first_price or (is_alone and duty.rules.lone_bid_pays_itself)
            seconds = PRICE_SECONDS_MAX if left_s >= PRICE_SECONDS_MAX else round(left_s, 2)
            nursery.start_soon(self._decide, pricer, duty, pays_own_bid, seconds)

    async def _decide(self, pricer: Pricer, duty: Duty, pays_own_bid: bool, seconds: float) -> None:
        view = view_duty(duty, pricer.cost)
        load = self._place.node.executor.get_load(duty.capability)
        job = replace(
            pricer.describe_job(pricer.tasks, load, view.worth[0].limit, view.worth[0].amount),
            kind="task",
            pays_own_bid=pays_own_bid,
            input_bytes=view.input_bytes,
            items=duty.items,
            buyer=compute_peer_id(duty.requester),
        )
        key = (duty.task, duty.round)
        try:
            self.decided[key] = make_bid(duty, await pricer.decide(job, duty.task, seconds))
        finally:
            self.undecided.discard(key)
        self._wake()

    def on_executed(self, executed: BatchToStore) -> None:
        """Show each pricer the awards of its name and version, whatever their descriptions."""
        state = self._place.chain.state
        me = self._place.node.key.public
        for award in executed.find(Awarded) if self._pricers else ():
            if (task := state.books.tasks.get(award.task)) is None:
                continue
            offers = state.get_offer(award.winner) or ()
            names = {(offer.name, offer.version) for offer in offers if offer.id == task.capability}
            bid = next((bid.price // task.items for bid in award.bids if bid.bidder == me), None)
            for id_, pricer in self._pricers.items():
                if id_ == task.capability or (pricer.spec.name, pricer.spec.version) in names:
                    price = max(1, award.price // task.items)
                    pricer.tasks.add(price, bid, has_won=award.winner == me)
