"""Keeps a task's input and result with its buyer, and those who run or check it.

Members store them for a buyer that sleeps, so each node finds the recipients in its own ledger.

Digests and storage receipts are public. Anybody could name another's input or result in a task of
its own, and have a seller return it. So a member orders such a task only once its buyer has shown
the content, and a result counts only if its seller has.
"""

from itertools import product

import trio

from crdt.facts import (
    Awarded,
    Delivered,
    Fact,
    SampleOpened,
    TaskEnded,
    TaskOpened,
    TaskTerms,
    VerifiersDrawn,
    WorkRevealed,
    load_own_fact,
)
from node.network.replication.recipients import RecipientBook
from node.pbft.listeners import Woken
from node.place import NodeContext, Place
from node.services.deliveries import Deliveries
from node.services.files import Files
from protocols.bounded import put_newest
from protocols.ledger.operations.operation import OpenTasks
from protocols.ledger.task_model import Task
from protocols.network.blob_messages import BlobOffer
from protocols.pbft.pool import VerifiedOperation
from protocols.step import BatchToStore, Transferred

_EXPIRE_SECONDS = 86_400.0
_FOLLOWED_MAX = 65_536
_PAGE = 1_024
_FOLLOWED_FACTS = (
    *(TaskOpened, Awarded, VerifiersDrawn, WorkRevealed),
    *(SampleOpened, TaskEnded, Delivered),
)
_PUBLISHED = b""
"""Stands among the recipients of a digest that the ledger shows."""


class TaskParties:
    """Tells the node's `RecipientBook` who takes part in the open tasks, and keeps it small."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._book = node.blobs.recipients = node.services[RecipientBook]
        self._book.is_party = self._is_party

    def list_warnings(self) -> list[str]:
        return self._book.list_warnings()

    async def run(self) -> None:
        while True:
            await self._expire()
            await trio.sleep(_EXPIRE_SECONDS)

    async def _expire(self) -> None:
        roots = {file.root for file in self._node.services[Files].store.entries}
        blobs = self._node.blobs.store.store
        for _ in self._book.expire(lambda name: name in roots or blobs.has(name)):
            await trio.lowlevel.checkpoint()

    def _is_party(self, name: bytes, account: bytes) -> bool:
        if name == self._node.network:  # the genesis, which every newcomer needs
            return True
        return any(
            self._needs(task, name)
            for place in self._node.places.values()
            for task in place.chain.state.books.tasks.values()
            if account in (task.executor, task.requester) or account in task.verifiers
        )

    def _needs(self, task: Task, name: bytes) -> bool:
        if name == task.input or any(name == file.root for file in task.terms.files or ()):
            return True
        authors = [party for party, work in task.works.items() if work.output == name]
        authors += [check.party for check in task.spot.checks if check.found[-32:] == name]
        return any(x == self._node.key.public or self._book.has(name, x) for x in authors)


class TaskRecorder(Woken):
    """Records the recipients that outlast the tasks of one committee, and screens new tasks.

    Every node records every task: it may store the task's blobs, now or as a later member.
    """

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._me = place.node.key.public
        self._book = place.services[RecipientBook]
        self._parties: dict[bytes, set[bytes]] = {}
        """By open task: its buyer, and those who have revealed a result."""
        self._outputs: dict[bytes, set[bytes]] = {}
        """By open task: the results whose authors have shown them."""

    async def load(self) -> None:
        self._place.seat.core.screens.append(self._may_order)
        await self._read_log()
        self._record_open_tasks()

    def on_transferred(self, transferred: Transferred) -> None:
        self._record_open_tasks()

    def on_executed(self, executed: BatchToStore) -> None:
        facts: list[Fact] = executed.find(*_FOLLOWED_FACTS)
        for fact in facts:
            self._record(fact)
        if facts:  # also without a new row, or `_read_log` would grant what was refused here
            self._book.save((self._place.id, executed.position))
        self._place.node.blobs.retry_reads()

    def _record(self, fact: Fact) -> None:
        match fact:
            case TaskOpened():
                self._record_input(fact.task, fact.requester, fact.input, fact.terms)
            case Awarded() | VerifiersDrawn() if fact.task not in self._parties:
                # A light node hears of another's task only now.
                if task := self._place.chain.state.books.tasks.get(fact.task):
                    self._record_input(task.id, task.requester, task.input, task.terms)
            case WorkRevealed():
                self._record_output(fact.task, fact.party, fact.output)
            case SampleOpened() if fact.compared:
                self._book.note([(fact.compared.found[-32:], _PUBLISHED)])
            case TaskEnded():
                self._parties.pop(fact.task, None)
                self._outputs.pop(fact.task, None)
            case Delivered() if fact.blob and self._is_authors(fact.blob, fact.party):
                self._record_delivery(fact, fact.blob)

    def _record_open_tasks(self) -> None:
        for task in self._place.chain.state.books.tasks.values():
            self._record_input(task.id, task.requester, task.input, task.terms)
            for party, work in task.works.items():
                if work.output is not None:
                    self._record_output(task.id, party, work.output)
        self._book.save()

    def _record_input(self, task: bytes, buyer: bytes, digest: bytes, terms: TaskTerms) -> None:
        put_newest(self._parties, task, self._parties.get(task, {buyer}), _FOLLOWED_MAX)
        self._book.note(_list_input_rows(buyer, digest, terms))

    def _record_output(self, task: bytes, author: bytes, output: bytes) -> None:
        parties = self._parties.get(task, set())
        parties.add(author)
        outputs = self._outputs.get(task, set())
        put_newest(self._outputs, task, outputs, _FOLLOWED_MAX)
        if self._is_authors(output, author):
            roots = self._place.services[Deliveries].output_files.get(output, ())
            outputs.update([output, *(x for x in roots if self._has_shown(x, author))])
        self._book.note([(output, _PUBLISHED), *product(outputs, parties)])

    def _record_delivery(self, fact: Delivered, blob: bytes) -> None:
        auction = self._place.chain.state.books.auctions.get(fact.auction)
        parties = fact.winner, fact.party, auction.opener if auction else fact.party
        self._book.note((blob, party) for party in (*parties, _PUBLISHED))

    def _is_authors(self, digest: bytes, account: bytes) -> bool:
        """Whether an account that names a result has it. The first to name a digest must."""
        book = self._book
        return account == self._me or book.has(digest, account) or not book.has(digest, _PUBLISHED)

    def _has_shown(self, name: bytes, account: bytes) -> bool:
        return account == self._me or not self._book.is_anothers(name, account)

    async def _read_log(self) -> None:
        """Record the tasks that the ledger got without this book, as under release 0.7.0. That has
        served them to everybody, so their claims need no proof."""
        place = self._place
        start = self._book.get_position(place.id)
        for kind in ("task_opened", "work_revealed", "delivered"):
            after = (start + 1, -1)
            while page := await place.node.ledger.read_facts(
                place.id, count_max=_PAGE, after=after, kind=kind
            ):
                after = page[-1].position, page[-1].item
                for row in page:
                    await self._record_past(load_own_fact(row.data))
                self._book.save()
        self._book.save((place.id, place.chain.get_position()))

    async def _record_past(self, fact: Fact) -> None:
        node = self._place.node
        match fact:
            case TaskOpened():
                self._book.note(_list_input_rows(fact.requester, fact.input, fact.terms))
            case Delivered() if fact.blob:
                self._record_delivery(fact, fact.blob)
            case WorkRevealed():
                parties = [fact.party, _PUBLISHED]
                if node.blobs.store.store.has(fact.output):
                    task = await node.ledger.get_task(self._place.id, fact.task)
                    parties += [task.requester] if task else []
                self._book.note((fact.output, party) for party in parties)

    def _may_order(self, request: VerifiedOperation, peer: bytes) -> bool:
        """Whether the buyer has shown all that its tasks name; if not, ask it for the rest.

        A buyer sends a dropped operation again. Another member has judged what it passes on, and
        to refuse that could cost the primary its office.
        """
        body, buyer, committee = request.operation.body, request.signer, self._place.committee
        if type(body) is not OpenTasks or committee.is_member(peer):
            return True
        if not committee.is_member(self._me):
            return True
        blobs = {x.input: x.input_bytes for x in body.tasks if not self._has_shown(x.input, buyer)}
        named = {file for spec in body.tasks for file in spec.terms.files or ()}
        files = [file for file in named if not self._has_shown(file.root, buyer)]
        for digest, size in blobs.items():
            self._place.node.blobs.handle(buyer, BlobOffer(digest=digest, size=size))
        for file in files:
            self._place.services[Files].transfers.ask_for_proof(file, buyer)
        return not (blobs or files)


def _list_input_rows(buyer: bytes, digest: bytes, terms: TaskTerms) -> list[tuple[bytes, bytes]]:
    roots = ((file.root, buyer) for file in terms.files or ())
    return [(digest, buyer), (digest, _PUBLISHED), *roots]
