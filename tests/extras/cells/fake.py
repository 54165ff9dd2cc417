"""Cells of a fake node: a dictionary, whose every change is executed at once."""

import base64

import trio

from crdt import facts
from identity.keys import parse_peer_id
from node.extras.cells import schemas
from node.schemas.facts import describe_fact
from node.schemas.operations import Executed
from node.schemas.refusals import explain_reason


class FakeCells:
    """Stands for the node's CellService; nothing ends by time."""

    def __init__(self, peer_id: str) -> None:
        self._peer_id = peer_id
        self._cells: dict[tuple[str, str], schemas.Cell] = {}
        self._revision = 0

    async def list(self, owner: str | None) -> schemas.Cells:
        await trio.lowlevel.checkpoint()
        whose = owner or self._peer_id
        found = tuple(cell for (who, _), cell in sorted(self._cells.items()) if who == whose)
        return schemas.Cells(owner=whose, cells=found, writers=())

    async def get(
        self, owner: str | None, name: str, changed_from: int | None, seconds: float
    ) -> schemas.Cell:
        await trio.lowlevel.checkpoint()
        whose = owner or self._peer_id
        return self._cells.get((whose, name)) or self._make(whose, name, None, 0)

    async def write(
        self,
        owner: str | None,
        name: str,
        value: bytes | None,
        expected: int | None = None,
        lasts_ms: int = 0,
    ) -> schemas.CellWritten:
        found = await self.get(owner, name, None, 0)
        if found.owner != self._peer_id:
            raise explain_reason("not_a_writer")
        if expected not in (None, found.revision):
            raise explain_reason("wrong_revision")
        if value is None:
            if not found.revision:
                raise explain_reason("unknown_cell")
            del self._cells[found.owner, name]
            return self._tell(found)
        self._revision += 1
        made = self._make(found.owner, name, value, self._revision, lasts_ms)
        self._cells[found.owner, name] = made
        return self._tell(made)

    async def name_writer(self, writer: str, may_write: bool) -> Executed:
        await trio.lowlevel.checkpoint()
        if writer == self._peer_id:
            raise explain_reason("nothing_to_change")
        account = parse_peer_id(self._peer_id)
        fact = facts.WriterNamed(account=account, writer=parse_peer_id(writer), may_write=may_write)
        return Executed(operation="00" * 32, position=22, fact=describe_fact(fact))

    def _make(
        self, owner: str, name: str, value: bytes | None, revision: int, lasts_ms: int = 0
    ) -> schemas.Cell:
        is_there = value is not None
        return schemas.Cell(
            owner=owner,
            name=name,
            revision=revision,
            base64=base64.b64encode(value).decode() if value is not None else None,
            text=value.decode(errors="replace") if value is not None else None,
            holder=self._peer_id if is_there else None,
            left_ms=lasts_ms or None,
        )

    def _tell(self, cell: schemas.Cell) -> schemas.CellWritten:
        return schemas.CellWritten(
            owner=cell.owner, name=cell.name, revision=cell.revision, position=22
        )
