"""Submits other accounts' ballots to the committee, when it is this member's turn.

Voters publish their signed ballots in their own logs, which costs no fee. A poll's duration is
divided into turns. For each turn, one committee member is drawn as the representative, and
"carries" the published ballots: it submits them in bulk.
"""

from collections.abc import Iterator
from contextlib import suppress

import trio

from node.machine.beat import await_beat
from node.place import NodeContext
from node.problem import Problem
from node.service_set import Sample
from node.services.orders import order
from protocols.extras import ballots
from protocols.ledger.polls.model import Poll


class Representative:
    """Submits a poll's published ballots once per turn; see `protocols/extras/ballots.py`."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._carried = 0

    async def run(self) -> None:
        place = self._node.main
        turns = dict[bytes, int | None]()
        while True:
            await await_beat(0.5)
            polls = dict(place.chain.state.books.polls)
            now_ms = place.estimate_agreed_ms()
            former = turns
            turns = {id_: ballots.find_turn(x, now_ms) for id_, x in polls.items()}
            for id_, turn in turns.items():
                if turn is None or turn == former.get(id_) or place.seat.catch_up.is_behind():
                    continue
                if ballots.choose_carrier(place.committee, id_, turn) == self._node.key.public:
                    with suppress(Problem):  # already counted, or left to the next turn
                        await self._carry(polls[id_])

    async def _carry(self, poll: Poll) -> None:
        place = self._node.main
        directory = self._node.logs.directory

        def read(voter: bytes) -> bytes:
            held = directory.get_data(voter, ballots.NAMESPACE, poll.id.hex())
            return b"" if held is None else held.value

        for body in ballots.batch_uncounted_ballots(place.chain.state.books, poll, read):
            await trio.lowlevel.checkpoint()
            if body is not None:
                await order(place, body)
                self._carried += len(body.ballots)

    def list_samples(self) -> Iterator[Sample]:
        yield "econode_ballots_carried_total", (), self._carried
