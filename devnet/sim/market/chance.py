"""Gives tasks and auctions stable ids, so that two simulated markets get the same random draws.

Random draws and tie-breaks follow from the id of their task or auction, and a real id follows from
its author's nonce. So if a buyer sent one more operation before opening a task, other checkers
would be drawn. A market with a cheat could then not be compared with the same market without it.
"""

import contextlib
from collections.abc import Iterator

from protocols.auction.commit_reveal import compute_draw
from protocols.ledger.auction_model import compute_auction_id
from protocols.ledger.auctions import phases as auctions
from protocols.ledger.task_model import Task, compute_task_id
from protocols.ledger.task_rules import bidding, room


class SteadyIds:
    """Derives each id from the number of tasks or auctions that its author has opened, instead of
    the author's nonce. The draw of a task's bidders likewise depends only on `seed`, the task's id
    and its round.
    """

    def __init__(self, seed: bytes = b"") -> None:
        self._seed = seed
        self._nonces: dict[tuple[str, bytes], list[int]] = {}

    @contextlib.contextmanager
    def in_use(self) -> Iterator[None]:
        """Patch these ids into the ledger's rules for the duration of the block."""
        ours = (
            (bidding, "compute_task_id", self._compute_task_id),
            (auctions, "compute_auction_id", self._compute_auction_id),
            (room, "compute_seed", self._compute_seed),
        )
        former = [getattr(module, name) for module, name, _ in ours]
        try:
            for module, name, compute in ours:
                setattr(module, name, compute)
            yield
        finally:
            for (module, name, _), compute in zip(ours, former, strict=True):
                setattr(module, name, compute)

    def _compute_task_id(
        self, network: bytes, committee: bytes, requester: bytes, nonce: int, index: int
    ) -> bytes:
        rank = self._rank("task", requester, nonce)
        return compute_task_id(network, committee, requester, rank, index)

    def _compute_auction_id(
        self, network: bytes, committee: bytes, opener: bytes, nonce: int
    ) -> bytes:
        return compute_auction_id(network, committee, opener, self._rank("auction", opener, nonce))

    def _compute_seed(self, task: Task) -> bytes:
        return compute_draw(self._seed, task.id + (task.round + 1).to_bytes(2), b"bidders")

    def _rank(self, what: str, author: bytes, nonce: int) -> int:
        nonces = self._nonces.setdefault((what, author), [])
        if nonce not in nonces:
            nonces.append(nonce)
        return nonces.index(nonce)
