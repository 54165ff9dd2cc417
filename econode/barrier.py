"""A barrier: nobody goes on until so many have come. Then it is empty for the next round.

A round's fence is the revision that its first party wrote. Each party learns it as it comes, and
has passed once a round with at least that fence was full, however many followed before it looks.
"""

import hashlib
import json
import uuid
from contextlib import suppress
from dataclasses import asdict, dataclass
from typing import Any

from econode.cell import Cell, Patience
from econode.errors import Error
from econode.lease import RELEASE_S_MAX
from econode.transport import finish

PARTIES_MAX = 256
ID_CHARS = 12
"""So that all parties have room in a cell."""


@dataclass(slots=True)
class _Round:
    """What the cell holds. `fence` is 0 while that is the cell's own revision; `passed` is the one
    of the last full round."""

    parties: int
    waiting: list[str]
    fence: int
    passed: int

    def render(self) -> str:
        return json.dumps(asdict(self), separators=(",", ":"))


class Barrier:
    """One party's way through it. All that give the same name as `party` count as one."""

    def __init__(self, cell: Cell, parties: int, party: str | None) -> None:
        self._cell, self._parties, self._fence = cell, parties, 0
        if not isinstance(parties, int) or not 2 <= parties <= PARTIES_MAX:
            remedy = f"give 2 to {PARTIES_MAX}"
            raise self._explain("invalid-request", f"it cannot have {parties!r} parties", remedy)
        name = uuid.uuid4().bytes if party is None else party.encode(errors="surrogateescape")
        self._id = hashlib.sha256(name).hexdigest()[:ID_CHARS]

    async def cross(self, wait: float | None) -> int:
        """The round's fence, once it is full. Who is cancelled leaves it."""
        import anyio

        try:
            return await self._cross(Patience(wait))
        except anyio.get_cancelled_exc_class():
            with anyio.move_on_after(RELEASE_S_MAX, shield=True), suppress(Error):
                await self._leave()
            raise

    def cross_blocking(self, wait: float | None) -> int:
        try:
            return finish(self._cross(Patience(wait)))
        except KeyboardInterrupt:
            with suppress(Error):
                finish(self._leave())
            raise

    async def _cross(self, patience: Patience) -> int:
        while not self._fence:
            await self._come()
        found = await self._cell.read()
        while (now := self._parse(found)).passed < self._fence:
            if now.fence != self._fence or self._id not in now.waiting:
                detail = "it was deleted, or a party with the same name has left it"
                raise self._explain("barrier-broken", detail, "wait at it again")
            if patience.left_s:
                found = await self._cell.watch(found["revision"], patience)
            elif await self._leave():
                detail = f"only {len(now.waiting)} of {now.parties} parties have come in time"
                raise self._explain("timeout", detail, "start the others, or wait longer")
            else:  # it became full meanwhile
                found = await self._cell.read()
        return self._fence

    async def _come(self) -> None:
        """Be counted, and learn the fence, unless somebody else writes first."""
        found = await self._cell.read()
        now = self._parse(found)
        if now.parties != self._parties:
            detail = f"those who wait there expect {now.parties} parties, not {self._parties}"
            raise self._explain("cell-in-use", detail, "give the same number everywhere")
        fence = now.fence
        if self._id not in now.waiting:
            now.waiting.append(self._id)
        if len(now.waiting) == now.parties:
            now = _Round(now.parties, [], 0, fence)
        if revision := await self._cell.swap(found["revision"], now.render()):
            self._fence = fence or revision

    async def _leave(self) -> bool:
        """Be counted no longer. False if it is not among those who wait."""
        while True:
            found = await self._cell.read()
            now = self._parse(found)
            if self._id not in now.waiting or self._fence not in (0, now.fence):
                return False
            now.waiting.remove(self._id)
            if await self._cell.swap(found["revision"], now.render()):
                return True

    def _parse(self, found: Any) -> _Round:
        if not found["revision"]:
            return _Round(self._parties, [], 0, 0)
        with suppress(ValueError, RecursionError):
            match json.loads(found["text"] or ""):
                case {"waiting": [], "passed": int(passed)}:
                    return _Round(self._parties, [], 0, passed)
                case {
                    "parties": int(parties),
                    "waiting": [*waiting],
                    "fence": int(fence),
                    "passed": int(passed),
                } if len(waiting) < parties and all(isinstance(each, str) for each in waiting):
                    return _Round(parties, waiting, fence or found["revision"], passed)
        raise self._cell.explain_other_use(found, "barrier")

    def _explain(self, type_: str, detail: str, remedy: str) -> Error:
        return Error(type_, detail, f"barrier {self._cell.name}", remedy)
