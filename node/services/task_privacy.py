"""Keeps a task's input and result with its buyer, and those who run or check it.

Members store them for a buyer that sleeps, so each node finds the recipients in its own ledger.

Digests and storage receipts are public. Anybody could name another's input or result in a task of
its own, and have a seller return it. So a member orders such a task only once its buyer has shown
the content, and a result counts only if its seller has.
"""

from collections.abc import Iterable, Iterator

import trio

from crdt.facts import (
    Awarded,
    Delivered,
    Fact,
    TaskEnded,
    TaskOpened,
    VerifiersDrawn,
    WorkRevealed,
    load_own_fact,
)
from node.consensus.listeners import Woken
from node.place import NodeContext, Place
from node.replication.recipients import RecipientBook
from node.services.deliveries import Deliveries
from node.services.files import Files
from protocols.blob_messages import BlobOffer
from protocols.bounded import put_newest
from protocols.economy.model import Task
from protocols.economy.operations.operation import OpenTasks
from protocols.pbft.pool import Request
from protocols.step import Executed

_EXPIRE_SECONDS = 86_400.0
_FOLLOWED_MAX = 65_536
_PAGE = 1_024
_Row = tuple[bytes, bytes]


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
    """Records the recipients that outlast the tasks of one committee, and screens new tasks."""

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
        for task in self._place.chain.state.books.tasks.values():
            self._follow(task.id, task.requester)
        await self._read_log()

    def on_executed(self, executed: Executed) -> None:
        kinds = TaskOpened, Awarded, VerifiersDrawn, WorkRevealed, TaskEnded, Delivered
        facts: list[Fact] = executed.find(*kinds)
        if rows := [row for fact in facts for row in self._list_rows(fact)]:
            self._book.add(rows, (self._place.id, executed.position))
        self._place.node.blobs.retry_reads()

    def _list_rows(self, fact: Fact) -> Iterable[_Row]:
        match fact:
            case TaskOpened():
                self._follow(fact.task, fact.requester)
                return self._list_inputs(fact)
            case Awarded() | VerifiersDrawn():  # a light node hears of a task only now
                if task := self._place.chain.state.get_task(fact.task):
                    self._follow(fact.task, task.requester)
            case WorkRevealed():
                return self._list_outputs(fact)
            case TaskEnded():
                self._parties.pop(fact.task, None)
                self._outputs.pop(fact.task, None)
            case Delivered() if fact.blob and self._has_shown(fact.blob, fact.party):
                return self._list_delivery(fact)
        return ()

    def _follow(self, task: bytes, buyer: bytes) -> None:
        put_newest(self._parties, task, self._parties.get(task, {buyer}), _FOLLOWED_MAX)

    def _list_inputs(self, fact: TaskOpened) -> Iterator[_Row]:
        # Whoever knows a file's root may get the file, unless the book says otherwise.
        yield from ((file.root, fact.requester) for file in fact.terms.files or ())
        if self._place.committee.is_member(self._me):
            yield fact.input, fact.requester

    def _list_outputs(self, fact: WorkRevealed) -> list[_Row]:
        parties = self._parties.get(fact.task, set())
        parties.add(fact.party)
        outputs = self._outputs.get(fact.task, set())
        put_newest(self._outputs, fact.task, outputs, _FOLLOWED_MAX)
        is_stored_here = self._me in parties or self._place.committee.is_member(self._me)
        if is_stored_here and self._has_shown(fact.output, fact.party):
            files = self._place.services[Deliveries].taken_files.get(fact.output, ())
            outputs.update([fact.output, *(x for x in files if self._has_shown(x, fact.party))])
        return [(output, party) for output in outputs for party in parties]

    def _list_delivery(self, fact: Delivered) -> list[_Row]:
        assert fact.blob is not None
        auction = self._place.chain.state.books.auctions.get(fact.auction)
        parties = {fact.winner, fact.party, auction.opener if auction else fact.party}
        return [(fact.blob, party) for party in parties]

    def _has_shown(self, name: bytes, account: bytes) -> bool:
        """The first account that names a digest must have had its content."""
        return account == self._me or not self._book.is_anothers(name, account)

    async def _read_log(self) -> None:
        """Record the tasks that the ledger got without this book, as under release 0.7.0."""
        place = self._place
        start = self._book.get_position(place.id)
        for kind in ("task_opened", "work_revealed", "delivered"):
            after = (start + 1, -1)
            while page := await place.node.ledger.read_facts(
                place.id, count_max=_PAGE, after=after, kind=kind
            ):
                after = page[-1].position, page[-1].item
                facts = (load_own_fact(row.data) for row in page)
                self._book.add([row for fact in facts for row in await self._list_past_rows(fact)])
        self._book.add((), (place.id, place.chain.get_position()))

    async def _list_past_rows(self, fact: Fact) -> Iterable[_Row]:
        if isinstance(fact, TaskOpened):
            return self._list_inputs(fact)
        if isinstance(fact, Delivered):
            return self._list_delivery(fact) if fact.blob else ()
        assert isinstance(fact, WorkRevealed)
        node = self._place.node
        if not node.blobs.store.store.has(fact.output):
            return ()
        task = await node.ledger.get_task(self._place.id, fact.task)
        return [(fact.output, x) for x in (fact.party, task.requester if task else fact.party)]

    def _may_order(self, request: Request, peer: bytes) -> bool:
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
