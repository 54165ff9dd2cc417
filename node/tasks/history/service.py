"""Reads past tasks, auctions and events from the node's stored copy of a committee's log, on behalf
of the HTTP API."""

from collections.abc import Collection
from functools import partial
from itertools import islice

import trio
from msgspec.structs import replace

from crdt.auctions import AuctionRow
from crdt.facts import decode_fact
from crdt.tasks import TaskRow
from identity.keys import compute_peer_id
from node.ledger.history import Newest, find_ids, read_newest
from node.pages import is_hex
from node.place import Place
from node.schemas.auction_summary import AuctionState, describe_summary
from node.schemas.facts import describe_fact
from node.schemas.task_options import TaskState
from node.schemas.tasks import Task
from node.services.fact_pages import read_fact_page
from node.services.proofs import ProofService
from node.tasks.descriptions import describe_task
from node.tasks.history import schemas
from node.tasks.waits import Waits


class HistoryService:
    """Lists and searches the past tasks, auctions and events of one committee, on behalf of the
    HTTP API.

    As in `NodeService`, methods may raise Problem, and may be cancelled. Pages have at most
    HISTORY_PER_PAGE_MAX items; a cursor is the `next` of the previous page.
    """

    def __init__(self, place: Place, waits: Waits, proofs: ProofService) -> None:
        self._place = place
        self._node = place.node
        self._waits = waits
        self._proofs = proofs

    async def tasks(
        self, states: Collection[TaskState], limit: int, cursor: str | None, mine: bool = False
    ) -> schemas.TaskHistory:
        """Return a page of tasks, newest first; with `mine`, only this account's."""
        page = await self._read_page(TaskRow, states, limit, cursor, mine)
        await self._waits.load_former_names(self._place, page.rows)
        tasks = tuple(
            replace(describe_task(row, self._waits), paid=page.paid.get(row.task))
            for row in page.rows
        )
        return schemas.TaskHistory(counts=page.counts, tasks=tasks, next=page.next)

    async def find_task(self, id_: bytes) -> Task | None:
        """Describe one task from the ledger alone; None if it is unknown. Unlike `task show`, this
        does not ask the seller of a failed task for details.
        """
        if (row := await self._node.ledger.get_task(self._place.id, id_)) is None:
            return None
        await self._waits.load_former_names(self._place, [row])
        return describe_task(row, self._waits)

    async def auctions(
        self, state: AuctionState | None, limit: int, cursor: str | None, mine: bool = False
    ) -> schemas.AuctionHistory:
        """Return a page of auctions, newest first; with `mine`, only this account's."""
        states = () if state is None else (state,)
        page = await self._read_page(AuctionRow, states, limit, cursor, mine)
        auctions = tuple(
            replace(describe_summary(row), paid=page.paid.get(row.auction)) for row in page.rows
        )
        return schemas.AuctionHistory(counts=page.counts, auctions=auctions, next=page.next)

    async def _read_page[Row: (TaskRow, AuctionRow)](
        self,
        kind: type[Row],
        states: Collection[str],
        limit: int,
        cursor: str | None,
        mine: bool,
    ) -> Newest[Row]:
        await self._node.ledger.flush()
        path = self._node.home.ledger_path
        committee = self._place.id
        opener = self._node.key.public if mine else None
        read = partial(read_newest, path, committee, kind, states=states, opener=opener)
        return await trio.to_thread.run_sync(partial(read, limit=limit, before=cursor))

    async def story(self, subject: bytes, limit: int, cursor: str | None) -> schemas.Story:
        """Return a page of the log's events about `subject`; empty for an unknown subject."""
        await self._node.ledger.flush()
        rows, next_cursor = await read_fact_page(self._place, limit, cursor, about=subject)
        certified = self._place.seat.core.heads.certified
        facts = tuple(
            schemas.StoryFact(
                position=row.position,
                item=row.item,
                time_ms=row.time_ms,
                certified=row.position <= certified,
                fact=describe_fact(decode_fact(row.data)),
            )
            for row in rows
        )
        return schemas.Story(id=subject.hex(), facts=facts, next=next_cursor)

    async def find(self, text: str) -> schemas.Found:
        """Tasks and auctions whose id begins with `text`, variables of that name, and accounts
        whose PeerId ends with it."""
        await self._node.ledger.flush()
        matches: list[schemas.FoundThing] = []
        if is_hex(text.lower()):
            tasks, auctions = await trio.to_thread.run_sync(self._find_ids, text.lower())
            matches += [schemas.FoundThing(kind="task", id=id_.hex()) for id_ in tasks]
            matches += [schemas.FoundThing(kind="auction", id=id_.hex()) for id_ in auctions]
        state = self._place.chain.state
        if any(variable.terms.name == text for variable in state.variables()):
            matches.append(schemas.FoundThing(kind="variable", id=text))
        peers = map(compute_peer_id, state.stake.accounts())
        accounts = (peer for peer in peers if peer.endswith(text))
        for peer in islice(accounts, schemas.FOUND_MAX):
            matches.append(schemas.FoundThing(kind="account", id=peer))
        return schemas.Found(found=tuple(matches))

    def _find_ids(self, prefix: str) -> tuple[list[bytes], list[bytes]]:
        path = self._node.home.ledger_path
        tasks = find_ids(path, self._place.id, TaskRow, prefix, schemas.FOUND_MAX)
        auctions = find_ids(path, self._place.id, AuctionRow, prefix, schemas.FOUND_MAX)
        return tasks, auctions

    async def prove_entry(self, position: int) -> bytes:
        """Prove all events of a log entry, in the format of `econode ledger prove --position`.

        Problems: not-found, not-certified, epoch-not-held.
        """
        return await self._proofs.of_entry(self._place.id, position)
