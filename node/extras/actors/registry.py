"""The registry of actors (replicated stateful programs): which are deployed, which nodes agree to
run them, and who has prepaid calls.

It is stored in cells (small named values) of the founding committee.
"""

import secrets
from functools import lru_cache

from crdt.facts import CellWritten
from identity.keys import compute_peer_id
from node.place import NodeContext
from protocols.extras.actors import signed
from protocols.extras.actors.deployment import ActorAddress, Deployment
from protocols.ledger.cells import rules
from protocols.ledger.cells.store import CellStore
from protocols.ledger.operations.cells import WriteCell

PREFIX = rules.ACTORS
"""The name prefix of the cells that describe actors. The general API for cells does not change
cells with this prefix.
"""
FENCE_CELL = f"{PREFIX}.fence"
FENCE_LASTS_MS = 10_000
_CONSENT = f"{PREFIX}for/"

_open_deployment = lru_cache(1_024)(signed.open_deployment)


class ActorRegistry:
    """Reads from the committee's state which actors (replicated stateful programs) are deployed,
    and builds the requests that change these records."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._me = node.key.public

    @property
    def _cells(self) -> CellStore:
        return self._node.main.chain.state.books.cells

    def find(self, owner: bytes, name: str) -> Deployment | None:
        cell = self._cells.get(owner, PREFIX + name)
        if cell is None or cell.holder != owner:
            return None
        return _open_deployment(self._node.network, owner, name, cell.value)

    def list_deployments(self, owners: set[bytes]) -> list[Deployment]:
        cells = (x for x in self._cells if x.owner in owners and x.name.startswith(PREFIX))
        return [each for x in cells if (each := self.find(x.owner, x.name.removeprefix(PREFIX)))]

    def list_owners(self) -> set[bytes]:
        """The owners whose actors this node has agreed to host, including itself."""
        cells = (x for x in self._cells if x.owner == self._me and x.name.startswith(_CONSENT))
        named = (cell.value[:32] for cell in cells if len(cell.value) >= 32)
        return {self._me, *(owner for owner in named if self.is_willing(self._me, owner))}

    def is_willing(self, host: bytes, owner: bytes) -> bool:
        cell = self._cells.get(host, _CONSENT + compute_peer_id(owner))
        if cell is None or cell.holder != host:
            return host == owner
        return host == owner or signed.is_consent(self._node.network, host, owner, cell.value)

    def count_paid(self, caller: bytes, actor: ActorAddress) -> int:
        purpose = actor.compute_purpose(self.find(actor.owner, actor.name))
        return rules.count_prepaid(self._cells, caller, actor.owner, purpose)

    def make_deployment(self, deployment: Deployment) -> WriteCell:
        value = signed.sign_deployment(self._node.network, self._node.key, deployment)
        return WriteCell(self._me, PREFIX + deployment.name, value, None, 0)

    def make_consent(self, owner: bytes, is_willing: bool) -> WriteCell:
        value = signed.sign_consent(self._node.network, self._node.key, owner)
        name = _CONSENT + compute_peer_id(owner)
        return WriteCell(self._me, name, value if is_willing else None, None, 0)

    async def draw_fence(self) -> int:
        """Get a new fencing token, higher than all earlier ones. Raises EconodeError.

        The token is the revision that the committee gives to a write of `FENCE_CELL`.
        """
        value = secrets.token_bytes(8)
        body = WriteCell(self._me, FENCE_CELL, value, None, FENCE_LASTS_MS)
        ordered = await self._node.main.account.submit(body)
        await ordered.wait()
        written = (fact for fact in ordered.facts if isinstance(fact, CellWritten))
        return next(x.revision for x in written if (x.account, x.value) == (self._me, value))
