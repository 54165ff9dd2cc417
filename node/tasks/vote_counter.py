"""Decides the result of this node's tasks that are checked by majority vote.

Several sellers (the voters) answer such a task. This node, as the buyer, reads their answers, asks
for more voters while the outcome is unclear, and stores the combined result. A node that was a
voter and agreed with the majority stores the result too, so that anybody can fetch it.
"""

import logging
from functools import partial

import trio

from crdt.facts import AnswersCounted, WorkCommitted, WorkFailed
from identity.sealing import agree
from node.logger.lines import about
from node.network.replication.blob_store import BlobError, StoreFull
from node.pbft.listeners import Woken
from node.place import Place
from node.problem import Problem
from protocols.step import BatchToStore
from protocols.tasks.asking import plan_asking

logger = logging.getLogger("econode.teller")

POLL_SECONDS = 5.0
"""The longest time between two checks of the open votes. A new answer triggers a check at once; the
periodic check retries steps that failed before.
"""


class Teller(Woken):
    """Counts the answers that several nodes gave to one of this node's tasks, to decide the result
    by vote. It resumes after a restart."""

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._results: list[AnswersCounted] = []

    def on_executed(self, executed: BatchToStore) -> None:
        tasks = self._place.chain.state.books.tasks
        me = self._place.node.key.public
        for fact in executed.find(AnswersCounted, WorkCommitted, WorkFailed):
            if isinstance(fact, AnswersCounted):
                requesters = (move.source for move in fact.moves)
                if me in requesters or any(seat.party == me for seat in fact.seats):
                    self._results.append(fact)
                self._news.set()
            elif (task := tasks.get(fact.task)) and task.terms.votes and task.requester == me:
                self._news.set()
        if self._place.light is not None:  # a node without a ledger may not see every event
            self._news.set()

    async def run(self) -> None:
        """Store voted results and advance open votes, until cancelled."""
        place = self._place
        key = self._place.node.key
        while True:
            with trio.move_on_after(POLL_SECONDS):
                await self._news.wait()
            self._news = trio.Event()
            await self._store_results()
            if place.seat.catch_up.is_behind():
                continue
            if place.light and any(
                duty.kind == "ask" for duty in place.chain.state.duties(key.public)
            ):
                try:
                    await place.refresh_market()  # to learn which other sellers could vote
                except Problem:
                    continue
            pending = place.account.get_pending()
            operation = plan_asking(place.chain.state, key.public, partial(agree, key), pending)
            if operation is not None:
                place.account.try_submit(operation)

    async def _store_results(self) -> None:
        results = self._results
        self._results = []
        for fact in results:
            try:
                await self._place.node.blobs.store.put(fact.result.encode())
            except (BlobError, StoreFull) as error:
                logger.warning(
                    "task %s: this node could not store the result that the voters agreed on: %s",
                    fact.task.hex()[:8],
                    error,
                    extra=about("result_not_kept", task=fact.task),
                )
