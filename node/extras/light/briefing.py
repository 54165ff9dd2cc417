"""Sends briefs to the light nodes that have subscribed to this node, and answers their questions.

A light node holds no copy of the log. A brief is an update about a batch that concerns that node.
"""

import time
from collections.abc import Iterator, Sequence

import trio

from crdt.facts import Fact
from crdt.log import Entry
from identity import schema
from identity.errors import InvalidSchema
from node.extras.light.answers import LightAnswerer
from node.machine.beat import await_beat
from node.machine.clock import read_timer_ms
from node.network.links.turns import PeerTurns
from node.pbft.driver import read_clock_ms
from node.place import NodeContext, Place
from node.service_set import Sample
from protocols.ledger.briefs.briefer import SUBSCRIPTION_MS, Briefer
from protocols.ledger.briefs.content import MemberAnswer
from protocols.ledger.briefs.messages import FEATURE, AskMember, ToMember, WantBriefs, split
from protocols.pbft.pool import VerifiedOperation
from protocols.step import Send

QUESTIONS_WAITING_MAX = 1_024
QUESTIONS_BYTES_MAX = 16 * 1024 * 1024
BEHIND_SECONDS_MAX, EARLY_MAX = 0.5, 32
"""A light node may ask about a log position that this node has not reached yet. The question is
then retried for at most `BEHIND_SECONDS_MAX`, and at most `EARLY_MAX` questions wait so.
"""


class Briefing:
    """Serves light nodes in the founding committee, the only one that they take part in."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._briefer: Briefer | None = None
        self._questions: PeerTurns[tuple[bytes, AskMember, float]] = PeerTurns(
            node.transport.is_member,
            QUESTIONS_WAITING_MAX,
            QUESTIONS_BYTES_MAX,
            sharing=node.transport.sharing,
        )
        self._unsent: list[Send] = []
        self._has_unsent = trio.Event()

    async def run(self) -> None:
        """Serve until cancelled."""
        place = self._node.main
        self._briefer = briefer = Briefer(place.chain.state, self._node.key.public)
        place.chain.after_batch = self._note_batch
        self._node.transport.features.announce(FEATURE)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._answer, place, nursery)
            nursery.start_soon(self._send_briefs)
            while True:
                await await_beat(SUBSCRIPTION_MS / 3_000)
                briefer.expire(read_timer_ms())

    def handle(self, peer: bytes, message: ToMember) -> None:
        """Take a subscription or a question.

        If the queue is full, the light node must ask again.
        """
        place = self._node.main
        if self._briefer is None or message.committee != place.id or place.seat.is_halted:
            return
        if place.seat.core.memory.is_waiting_alone() or self._node.transport.is_stranger(peer):
            return
        if isinstance(message, WantBriefs):
            times = (read_timer_ms(), read_clock_ms())
            self._post(self._briefer.subscribe(peer, message, place.chain.get_head(), *times))
        elif message.question == "history" and len(message.subject) % 32:
            raise InvalidSchema("the ids of tasks have 32 bytes each")
        else:
            until_s = trio.current_time() + BEHIND_SECONDS_MAX
            self._questions.put(peer, (peer, message, until_s), len(message.subject))

    def list_samples(self) -> Iterator[Sample]:
        yield "econode_light_nodes", (), len(self._briefer or ())

    def _note_batch(
        self,
        digest: bytes,
        requests: Sequence[VerifiedOperation],
        entry: Entry,
        facts: Sequence[Fact],
    ) -> None:
        if self._briefer is None:
            return
        try:
            self._post(self._briefer.note_batch(digest, requests, entry, facts))
        except Exception as error:  # this runs inside consensus, which must go on
            self._briefer = None
            self._node.ledger.troubles.note(
                "Briefing", entry.header.author, entry.header.position, error
            )

    def _post(self, sends: list[Send]) -> None:
        """Queue messages for light nodes. Another task sends them later, so that they do not delay
        the votes of the current consensus step.
        """
        if sends:
            self._unsent += sends
            self._has_unsent.set()

    async def _send_briefs(self) -> None:
        while True:
            await self._has_unsent.wait()
            sends = self._unsent
            self._unsent = []
            self._has_unsent = trio.Event()
            with self._node.transport.at_once():
                for send in sends:
                    self._node.driver.send(send)

    async def _answer(self, place: Place, nursery: trio.Nursery) -> None:
        answers = LightAnswerer(place)
        async for peer, asked, until_s in self._questions:
            began = time.process_time()
            items = await answers.find(peer, asked)
            if items is None:
                if trio.current_time() < until_s and len(nursery.child_tasks) < EARLY_MAX:
                    nursery.start_soon(self._ask_later, peer, asked, until_s)
            else:
                data = schema.encode(MemberAnswer(tuple(items)))
                parts = split(place.id, "answer", place.committee.epoch, asked.number, 0, data)
                self._post([Send(peer, part) for part in parts])
            self._questions.charge(peer, time.process_time() - began)

    async def _ask_later(self, peer: bytes, asked: AskMember, until_s: float) -> None:
        await trio.sleep(BEHIND_SECONDS_MAX / 10)
        self._questions.put(peer, (peer, asked, until_s), len(asked.subject))
