"""Remembers the sellers that were outvoted in this node's tasks or direct calls.

A seller is outvoted when a check runs its input again and the majority gets another result. This
node's spot-checked tasks then avoid that seller for a week.
"""

import logging

import msgspec

from crdt import facts
from crdt.facts import SpotChecked, TaskTerms
from econode.machine.syncing import write_atomic
from identity.errors import InvalidKey
from identity.keys import compute_peer_id, parse_peer_id
from node.agents.fit import find_misfit
from node.logger.lines import about
from node.pbft.listeners import Woken
from node.place import NodeContext, Place
from protocols.bounded import put_newest
from protocols.step import BatchToStore
from protocols.tasks.shunning import add_avoided

logger = logging.getLogger("econode.agent")

FILE_NAME = "outvoted.json"
SELLERS_MAX = 256
FILE_BYTES_MAX = 1 << 16


class OutvotedSellers:
    """The outvoted sellers, stored in `outvoted.json` by PeerId with the time of the last loss."""

    def __init__(self, node: NodeContext) -> None:
        self._path = node.home.path / FILE_NAME
        self._me = node.key.public
        self._outvoted_at_ms = dict[bytes, int]()
        self._file_error = ""
        try:
            stored = msgspec.json.decode(self._path.read_bytes(), type=dict[str, int])
            self._outvoted_at_ms = {parse_peer_id(peer): at_ms for peer, at_ms in stored.items()}
        except FileNotFoundError:
            pass
        except (OSError, ValueError, InvalidKey) as error:
            self._file_error = (
                f"{self._path} cannot be read, so nobody is avoided; delete it: {error}"
            )

    def list_warnings(self) -> list[str]:
        return [self._file_error] if self._file_error else []

    def get_time_ms(self, seller: bytes) -> int | None:
        """When the seller was outvoted last; None if it never was, or is forgiven."""
        return self._outvoted_at_ms.get(seller)

    def list_sellers(self) -> list[bytes]:
        return list(self._outvoted_at_ms)

    def record_spot_check(self, fact: SpotChecked, now_ms: int) -> None:
        """Remember the sellers that `fact` outvotes, if this node paid for the task."""
        if not _is_paid_by(self._me, fact):
            return
        for seller in fact.outvoted or ():
            self.add(seller, now_ms, fact.task)

    def add(self, seller: bytes, now_ms: int, task: bytes | None = None) -> None:
        """Remember that the seller was outvoted in `task`, or in a direct call if `task`
        is None.
        """
        logger.info(
            "seller %s was outvoted, so sampled tasks avoid it for a week",
            compute_peer_id(seller),
            extra=about("seller_avoided", task=task),
        )
        put_newest(self._outvoted_at_ms, seller, now_ms, SELLERS_MAX)
        self._save()

    def remove(self, seller: bytes) -> None:
        if self._outvoted_at_ms.pop(seller, None) is not None:
            self._save()

    def _save(self) -> None:
        by_peer_id = {compute_peer_id(key): at_ms for key, at_ms in self._outvoted_at_ms.items()}
        try:
            write_atomic(self._path, msgspec.json.encode(by_peer_id))
            self._file_error = ""
        except OSError as error:
            self._file_error = f"{self._path} cannot be written: {error.strerror}"

    def exclude_from_terms(self, place: Place, capability: bytes, terms: TaskTerms) -> TaskTerms:
        """Return a task's `terms`, changed to exclude the outvoted sellers. If the committee would
        refuse the task with that exclusion, return `terms` unchanged.
        """
        books = place.chain.state.books
        narrower = add_avoided(books, capability, self._me, terms, self._outvoted_at_ms)
        if narrower is terms or find_misfit(books, capability, self._me, narrower):
            return terms
        return narrower


class OutvotedListener(Woken):
    """Reports to `OutvotedSellers` the sellers that lose a vote in this node's tasks of one
    committee."""

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._outvoted = place.services[OutvotedSellers]

    def on_executed(self, executed: BatchToStore) -> None:
        for fact in executed.find(SpotChecked, facts.Outvoted, facts.Slashed):
            match fact:
                case SpotChecked():
                    self._outvoted.record_spot_check(fact, executed.time_ms)
                case (
                    facts.Outvoted(party=seller, task=task, strike=True)
                    | facts.Slashed(offender=seller, task=bytes(task))
                ) if self._is_own_task(task, executed):
                    self._outvoted.add(seller, executed.time_ms, task)

    def _is_own_task(self, task: bytes, executed: BatchToStore) -> bool:
        """Whether this node opened the task, which may have ended in this batch."""
        me = self._place.node.key.public
        if (open_task := self._place.chain.state.books.tasks.get(task)) is not None:
            return open_task.requester == me
        return any(fact.subject == task and _is_paid_by(me, fact) for fact in executed.facts)


def _is_paid_by(buyer: bytes, fact: facts.Fact) -> bool:
    return any((move.source, move.source_bucket) == (buyer, "escrow") for move in fact.moves)
