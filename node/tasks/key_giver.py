"""Sends the decryption keys for this node's encrypted task inputs to the nodes that must read those
inputs.

A task's seller and checkers are known only once the committee has chosen them. This node then
encrypts the input's key for each of them (a "box"), and submits the boxes to the committee.
"""

import logging

import trio

from crdt.facts import Awarded, VerifiersDrawn
from identity.errors import InvalidSeal
from identity.sealing import HEAD_BYTES
from node.logger.lines import about
from node.network.replication.blob_store import BlobAbsent, BlobError, StoreFull
from node.network.replication.blobs import BlobUnavailable
from node.pbft.listeners import Woken
from node.place import Place
from protocols.ledger.operations.operation import ITEMS_MAX
from protocols.ledger.operations.tasks import GiveKeys, TaskKey
from protocols.step import BatchToStore
from protocols.tasks.keys import WantedKey, list_wanted_keys

logger = logging.getLogger("econode.key_giver")

POLL_SECONDS = 5.0
"""The longest time between two checks for keys to send. An award triggers a check at once; the
periodic check retries keys that could not be sent before.
"""


class KeyGiver(Woken):
    """Sends the decryption keys for this node's task inputs to the nodes that work on the tasks,
    and resumes doing so after a restart."""

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place

    def on_executed(self, executed: BatchToStore) -> None:
        tasks = self._place.chain.state.books.tasks
        me = self._place.node.key.public
        for fact in executed.find(Awarded, VerifiersDrawn):
            if (task := tasks.get(fact.task)) and task.terms.sealed and task.requester == me:
                self._news.set()

    async def run(self) -> None:
        """Give keys until cancelled."""
        place = self._place
        while True:
            with trio.move_on_after(POLL_SECONDS):
                await self._news.wait()
            self._news = trio.Event()
            if place.seat.catch_up.is_behind():
                continue
            me = place.node.key.public
            pending = place.account.get_pending()
            requests = list_wanted_keys(place.chain.state, me, pending)
            encrypted = [await self._encrypt_key(request) for request in requests[:ITEMS_MAX]]
            keys = tuple(key for key in encrypted if key is not None)
            is_sent = keys and place.account.try_submit(GiveKeys(keys))
            if is_sent and len(requests) > ITEMS_MAX:
                self._news.set()

    async def _encrypt_key(self, request: WantedKey) -> TaskKey | None:
        node = self._place.node
        members = [key for key in self._place.committee.members if key != node.key.public]
        try:
            if not node.blobs.store.store.has(request.input):
                await node.blobs.fetch(request.input, request.input_bytes, members)
            head = await node.blobs.store.read(request.input, 0, HEAD_BYTES)
            box = node.seals.box_key(request.reader, head)
        except (BlobAbsent, BlobError, BlobUnavailable, StoreFull, InvalidSeal) as error:
            logger.warning(
                "task %s: node %s cannot be given the key that decrypts the task's input: %s",
                request.task.hex()[:8],
                request.reader.hex()[:8],
                error,
                extra=about("key_not_given", task=request.task),
            )
            return None
        return TaskKey(request.task, request.round, request.reader, box)
