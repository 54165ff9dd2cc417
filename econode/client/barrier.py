"""A reusable distributed barrier: parties wait until enough have arrived, then a new round begins.

Each round has a fencing token (an increasing number): the revision of the barrier's shared value
when the round's first party arrived. Each party learns the token on arrival, and passes once a
round with that token or a higher one is complete. So a slow party passes even if later rounds have
completed meanwhile.

The barrier's state is stored in a cell: a small named value that the nodes agree on, and whose
revision number rises with each change.
"""

import hashlib
import json
import uuid
from contextlib import suppress
from dataclasses import asdict, dataclass
from typing import Any

from econode.client.cell import CellHandle, Patience
from econode.client.lease import RELEASE_S_MAX
from econode.client.transport import finish
from econode.errors import Error

PARTIES_MAX = 256
ID_CHARS = 12
"""Length of a party's id, short enough for PARTIES_MAX ids to fit into one cell."""


@dataclass(slots=True)
class _Round:
    """The shared state of a distributed barrier: how many parties it expects, and which are
    waiting.

    `fence` is the current round's fencing token. The round's first party stores 0 there, since the
    token is the revision that its own write creates; readers then use the cell's revision. `passed`
    is the token of the last complete round.
    """

    parties: int
    waiting: list[str]
    fence: int
    passed: int

    def to_json(self) -> str:
        return json.dumps(asdict(self), separators=(",", ":"))


class Barrier:
    """One participant's wait at a distributed barrier. Callers that give the same `party` name
    count as one participant."""

    def __init__(self, cell: CellHandle, parties: int, party: str | None) -> None:
        self._cell = cell
        self._parties = parties
        self._fencing_token = 0
        if not isinstance(parties, int) or not 2 <= parties <= PARTIES_MAX:
            detail = f"expected 2 to {PARTIES_MAX} parties, got {parties!r}"
            raise self._make_error("invalid-request", detail, "pass a whole number in that range")
        name = uuid.uuid4().bytes if party is None else party.encode(errors="surrogateescape")
        self._id = hashlib.sha256(name).hexdigest()[:ID_CHARS]

    async def cross(self, wait: float | None) -> int:
        """Wait until all parties have arrived at the barrier, and return a fencing token: a number
        that increases each time the barrier opens.

        A party that is cancelled leaves the barrier.
        """
        import anyio

        try:
            return await self._arrive_and_wait(Patience(wait))
        except anyio.get_cancelled_exc_class():
            with anyio.move_on_after(RELEASE_S_MAX, shield=True), suppress(Error):
                await self._leave()
            raise

    def cross_blocking(self, wait: float | None) -> int:
        """Block until all parties have arrived at the barrier, and return a fencing token: a number
        that increases each time the barrier opens.

        A party that is interrupted by Ctrl-C leaves the barrier.
        """
        try:
            return finish(self._arrive_and_wait(Patience(wait)))
        except KeyboardInterrupt:
            with suppress(Error):
                finish(self._leave())
            raise

    async def _arrive_and_wait(self, timeout: Patience) -> int:
        while not self._fencing_token:
            await self._try_register()
        stored = await self._cell.read()
        while (state := self._parse(stored)).passed < self._fencing_token:
            if state.fence != self._fencing_token or self._id not in state.waiting:
                detail = "the barrier was deleted, or a party with the same name has left it"
                raise self._make_error("barrier-broken", detail, "wait at the barrier again")
            if timeout.left_s:
                stored = await self._cell.watch(stored["revision"], timeout)
            elif await self._leave():
                detail = (
                    f"only {len(state.waiting)} of {state.parties} parties arrived at the barrier"
                    " in time"
                )
                raise self._make_error("timeout", detail, "start the others, or wait longer")
            else:  # the last party has arrived meanwhile
                stored = await self._cell.read()
        return self._fencing_token

    async def _try_register(self) -> None:
        """Try once to register this party at the barrier and to learn the round's fencing token.
        The attempt has no effect if another program updates the barrier at the same time."""
        stored = await self._cell.read()
        state = self._parse(stored)
        if state.parties != self._parties:
            detail = (
                f"the programs already waiting at this barrier expect {state.parties} parties, but"
                f" this call gave {self._parties}"
            )
            raise self._make_error("cell-in-use", detail, "use the same number everywhere")
        fence = state.fence
        if self._id not in state.waiting:
            state.waiting.append(self._id)
        if len(state.waiting) == state.parties:
            state = _Round(state.parties, waiting=[], fence=0, passed=fence)
        if revision := await self._cell.swap(stored["revision"], state.to_json()):
            self._fencing_token = fence or revision

    async def _leave(self) -> bool:
        """Remove this party from the barrier. Returns False if the party was not waiting there."""
        while True:
            stored = await self._cell.read()
            state = self._parse(stored)
            if self._id not in state.waiting or self._fencing_token not in (0, state.fence):
                return False
            state.waiting.remove(self._id)
            if await self._cell.swap(stored["revision"], state.to_json()):
                return True

    def _parse(self, stored: Any) -> _Round:
        if not stored["revision"]:
            return _Round(self._parties, waiting=[], fence=0, passed=0)
        with suppress(ValueError, RecursionError):
            match json.loads(stored["text"] or ""):
                case {"waiting": [], "passed": int(passed)}:
                    return _Round(self._parties, waiting=[], fence=0, passed=passed)
                case {
                    "parties": int(parties),
                    "waiting": [*waiting],
                    "fence": int(fence),
                    "passed": int(passed),
                } if len(waiting) < parties and all(
                    isinstance(party_id, str) for party_id in waiting
                ):
                    return _Round(parties, waiting, fence or stored["revision"], passed)
        raise self._cell.explain_other_use(stored, "barrier")

    def _make_error(self, type_: str, detail: str, remedy: str) -> Error:
        return Error(type_, detail, f"barrier {self._cell.name}", remedy)
