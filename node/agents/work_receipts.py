"""Writes receipts for settled tasks into the node's own log, as earlier releases did.

A task is settled when it has been paid and graded. The node no longer starts this service, because
the committee's log records settlements (docs/adr/0030-logs-that-begin-anew.md).
"""

from crdt.facts import Settled, TaskEnded, TaskOpened
from crdt.items import WorkReceipt
from node.place import Place
from protocols.step import Certified, Executed, Transferred


class Journal:
    """Listens to one committee's batches, and logs a receipt when a task of this node settles."""

    def __init__(self, place: Place) -> None:
        self._node = place.node
        self._state = place.chain.state
        self._open = self._list_open_tasks()
        """This node's own tasks that have not ended."""

    def _list_open_tasks(self) -> set[bytes]:
        me = self._node.key.public
        return {task.task for task in self._state.tasks() if task.requester == me}

    def on_executed(self, executed: Executed) -> None:
        receipts: list[WorkReceipt] = []
        for fact in executed.find(TaskOpened, Settled, TaskEnded):
            match fact:
                case TaskOpened() if fact.requester == self._node.key.public:
                    self._open.add(fact.task)
                case Settled() if fact.task in self._open:
                    receipts.append(WorkReceipt(fact.task, fact.round, fact.executor, fact.grade))
                case TaskEnded():
                    self._open.discard(fact.task)
        if receipts:
            self._node.logs.append(receipts)

    def on_transferred(self, transferred: Transferred) -> None:
        self._open = self._list_open_tasks()

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: receipts depend only on the executed batches."""
