"""Protects the blobs of open tasks from eviction, by pinning them in the blob store.

All other blobs may be evicted; the results of this node's own tasks go last.
"""

from crdt.facts import OutputHeld, TaskEnded, TaskOpened
from node.ledger.reader import LedgerReader
from node.network.replication.blob_store import BlobAbsent, BlobStore
from protocols.ledger.state import EconomyState
from protocols.step import BatchToStore, Certified, Transferred

PAGE_ROWS = 500


class BlobPinner:
    """Listens to a committee's executed batches, and pins the blobs of its open tasks.

    Pins live in memory: they are set again from the state when the node starts. An input that
    arrives after its task was opened is not pinned: only a seller fetches it that late.
    """

    def __init__(self, state: EconomyState, store: BlobStore, me: bytes = b"") -> None:
        self._state = state
        self._store = store
        self._me = me
        self._own_tasks: set[bytes] = set()
        self._pinned: dict[bytes, list[bytes]] = {}
        """By task: its pinned input, and the outputs that wait for judges or the buyer."""
        self._pin_all()

    def on_executed(self, executed: BatchToStore) -> None:
        for fact in executed.find(TaskOpened, OutputHeld, TaskEnded):
            match fact:
                case TaskOpened():
                    self._pin(fact.task, fact.input)
                    if fact.requester == self._me:
                        self._own_tasks.add(fact.task)
                case OutputHeld():
                    self._pin(fact.task, fact.output)
                case TaskEnded():
                    for digest in self._pinned.pop(fact.task, ()):
                        self._store.unpin(digest)
                    if fact.task in self._own_tasks and fact.output is not None:
                        self._store.keep(fact.output)
                    self._own_tasks.discard(fact.task)

    def on_transferred(self, transferred: Transferred) -> None:
        for digests in self._pinned.values():
            for digest in digests:
                self._store.unpin(digest)
        self._pinned.clear()
        self._pin_all()

    def on_certified(self, certified: Certified) -> None:
        """Do nothing: pins change when a batch is executed, not when it is certified."""

    async def recall(self, ledger: LedgerReader, committee: bytes) -> None:
        """Mark the results bought before this start to be evicted last. Raises LedgerError."""
        after = None
        while rows := await ledger.read_tasks(
            committee, count_max=PAGE_ROWS, after=after, state="settled", requester=self._me
        ):
            for row in rows:
                if row.output is not None:
                    self._store.keep(row.output)
            after = rows[-1].task

    def _pin_all(self) -> None:
        self._own_tasks.clear()
        for task in self._state.tasks():
            if task.requester == self._me:
                self._own_tasks.add(task.task)
            self._pin(task.task, task.input)
            if task.output is not None:
                self._pin(task.task, task.output)

    def _pin(self, task: bytes, digest: bytes) -> None:
        try:
            self._store.pin(digest)
        except BlobAbsent:
            return  # this node does not hold it
        self._pinned.setdefault(task, []).append(digest)
