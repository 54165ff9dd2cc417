"""Implements the API for cells, which are small named values that a committee replicates."""

import base64
from collections.abc import Iterable

import trio

from crdt.facts import CellEnded, CellWritten, Fact, WriterNamed
from identity.keys import compute_peer_id, parse_peer_id
from node.extras.actors.registry import PREFIX as ACTORS_PREFIX
from node.extras.cells import schemas
from node.grants.purse import ASKER
from node.grants.words import explain_right
from node.place import Place
from node.schemas.operations import Executed
from node.schemas.refusals import explain_reason
from node.services.log_news import LogNews
from node.services.orders import order, order_fact, require_rules
from protocols.ledger.cells.rules import NAMES, PREPAID
from protocols.ledger.cells.store import Cell
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.cells import NameWriter, WriteCell
from protocols.memory.roster import SPACE_CELL_PREFIX


class CellService:
    """Reads, writes and watches cells, which are small named values that a committee replicates.

    An owner of None means this node. Methods may raise `Problem`, and may be cancelled; the
    conventions of `NodeService` apply.
    """

    def __init__(self, place: Place, news: LogNews) -> None:
        self._place = place
        self._news = news
        self._me = place.node.key.public

    async def list(self, owner: str | None) -> schemas.Cells:
        await trio.lowlevel.checkpoint()
        state = self._place.chain.state
        key = self._parse(owner)
        return schemas.Cells(
            owner=compute_peer_id(key),
            cells=tuple(
                self._describe(cell)
                for cell in state.books.cells
                if cell.owner == key and not cell.is_over(state.time_ms)
            ),
            writers=tuple(
                compute_peer_id(writer)
                for owner_key, writer in sorted(state.books.cells.writers)
                if owner_key == key
            ),
        )

    async def get(
        self, owner: str | None, name: str, changed_from: int | None, seconds: float
    ) -> schemas.Cell:
        """Read a cell. With `changed_from`, first wait up to `seconds` for another revision."""
        await trio.lowlevel.checkpoint()
        key = self._parse(owner)
        with trio.move_on_after(seconds if changed_from is not None else 0):
            while self._get_revision(key, name) == changed_from:
                await self._news.get_next().wait()
        cell = self._find(key, name)
        if cell is not None:
            return self._describe(cell)
        return schemas.Cell(
            owner=compute_peer_id(key),
            name=name,
            revision=0,
            base64=None,
            text=None,
            holder=None,
            left_ms=None,
        )

    async def write(
        self,
        owner: str | None,
        name: str,
        value: bytes | None,
        expected: int | None = None,
        lasts_ms: int = 0,
    ) -> schemas.CellWritten:
        """Write a cell, or delete it if `value` is None; see the operation `write_cell`.

        Raises Problem: rules-too-old, or one of the committee's reasons in
        docs/spec/protocol-operations.md, with hyphens in place of underscores.
        """
        require_rules(self._place, SINCE.cells, "accounts write cells")
        if name.startswith(ACTORS_PREFIX):
            raise explain_reason("reserved_cell")
        key = self._parse(owner)
        asker = ASKER.get()
        if asker is not None and key == self._me and name.startswith((NAMES, PREPAID)):
            raise explain_right(asker.grant, "owner")
        if asker is not None and name.startswith(SPACE_CELL_PREFIX):
            raise explain_right(asker.grant, "owner")
        if name.startswith(PREPAID) and value is None and self._find(key, name):
            # A prepaid/ cell records what a buyer has paid for calls to an actor. Under older
            # rules, if it were deleted, the actor's hosts would count the buyer's next payment
            # against the calls that it had already paid for.
            require_rules(
                self._place, SINCE.prepaid_series, "prepaid/ cells can be deleted without loss"
            )
        ordered = await order(self._place, WriteCell(key, name, value, expected, lasts_ms))
        return schemas.CellWritten(
            owner=compute_peer_id(key),
            name=name,
            revision=self._find_revision(ordered.facts, (key, name), value),
            position=ordered.position,
        )

    async def name_writer(self, writer: str, may_write: bool) -> Executed:
        """Grant or revoke an account's write access to this node's cells. Problems: as `write`."""
        require_rules(self._place, SINCE.cells, "accounts write cells")
        asker = ASKER.get()
        books = self._place.chain.state.books
        if asker is not None and may_write and not books.rules.reserved_cells:
            own = (cell.name for cell in books.cells if cell.owner == self._me)
            if any(
                name.startswith(SPACE_CELL_PREFIX) for name in own
            ):  # a writer could edit a space's roster
                raise explain_right(asker.grant, "owner")
        return await order_fact(
            self._place,
            NameWriter(parse_peer_id(writer), may_write),
            lambda fact: isinstance(fact, WriterNamed) and fact.account == self._me,
        )

    def _find_revision(
        self, facts: Iterable[Fact], cell: tuple[bytes, str], value: bytes | None
    ) -> int:
        """Find the revision that this write gave the cell. `facts` are the events of the whole
        batch in which it was executed, and may include other writes.
        """
        found = 0
        for fact in facts:
            is_ours = isinstance(fact, CellWritten) and fact.value == value
            if is_ours or (isinstance(fact, CellEnded) and value is None):
                assert isinstance(fact, CellWritten | CellEnded)
                if (fact.account, fact.owner, fact.name) == (self._me, *cell):
                    found = fact.revision
        return found

    def _parse(self, owner: str | None) -> bytes:
        return self._me if owner is None else parse_peer_id(owner)

    def _find(self, owner: bytes, name: str) -> Cell | None:
        state = self._place.chain.state
        return state.books.cells.get(owner, name, state.time_ms)

    def _get_revision(self, owner: bytes, name: str) -> int:
        cell = self._find(owner, name)
        return 0 if cell is None else cell.revision

    def _describe(self, cell: Cell) -> schemas.Cell:
        try:
            text = cell.value.decode()
        except UnicodeDecodeError:
            text = None
        left_ms = max(0, cell.ends_ms - self._place.estimate_agreed_ms()) if cell.ends_ms else None
        return schemas.Cell(
            owner=compute_peer_id(cell.owner),
            name=cell.name,
            revision=cell.revision,
            base64=base64.b64encode(cell.value).decode(),
            text=text,
            holder=compute_peer_id(cell.holder),
            left_ms=left_ms,
        )
