"""Connects the owner's machines, and passes their messages.

Each side sends all its records when a connection begins and when they change, and nothing while
idle. Peers of earlier releases decline the stream.
"""

from contextlib import suppress
from typing import Any
from weakref import WeakKeyDictionary

import trio

from identity import schema
from identity.errors import InvalidBytes
from node.machine.beat import await_beat
from node.membership.machines.admission import MachineAdmission
from node.membership.machines.book import MachineBook
from node.membership.machines.joining import Joining
from node.membership.seats.book import SeatBook
from node.membership.seats.file import StoredSeatRequest
from node.network.links.rate import RateLimiter
from node.place import NodeContext
from node.problem import Problem
from protocols.membership.machines import messages
from protocols.membership.machines.records import MachineRemoved, verify_change
from protocols.membership.machines.roster import MachineRoster

CHECKED_PER_SECOND_MAX = 512
"""The most records that are verified per second for all peers that are not the owner's machines."""
_TICK_SECONDS = 1.0


class MachineExchange:
    """Synchronises the roster with the owner's other machines, and handles requests to join."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._book = node.services[MachineBook]
        self._joining = node.services[Joining]
        self._sent: WeakKeyDictionary[Any, messages.MachinesRecords] = WeakKeyDictionary()
        """By connection: the records that were last sent over it."""
        self._withheld: dict[bytes, messages.MachinesRecords] = {}
        self._rate_limiter = RateLimiter(CHECKED_PER_SECOND_MAX)
        self._alarm = ""
        self._started = trio.Event()
        self._streams = node.transport.open_side(
            messages.FEATURE, messages.MESSAGE_BYTES_MAX, self._handle_frame, self._forget_sent
        )

    def list_alarms(self) -> list[str]:
        return [self._alarm] if self._alarm else []

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            await nursery.start(self._streams.run)
            self._started.set()
            while True:
                try:
                    self._book.save()
                    self._joining.reload_ticket()
                    await self._apply_withheld()
                    self._alarm = ""
                except Problem as problem:
                    self._set_alarm(problem)
                self._dial_and_request_join()
                self.send_records()
                await await_beat(_TICK_SECONDS)

    def send(self, peer: bytes, message: messages.MachineMessage) -> bool:
        return self._streams.send(peer, schema.encode(message))

    def send_records(self) -> None:
        if (roster := self._book.roster) is None:
            return
        for peer, connection in self._node.transport.list_connected().items():
            if peer in roster.machines or peer in roster.former:
                # A former machine gets only the records up to its removal.
                records = tuple(roster.records[: roster.former.get(peer)])
                message = messages.MachinesRecords(roster.group.id, records)
                if self._sent.get(connection) != message and self.send(peer, message):
                    self._sent[connection] = message

    def _dial_and_request_join(self) -> None:
        peers = set(self._book.others)
        if (ticket := self._joining.ticket) is not None:
            peers.add(ticket.inviter)
            proof = messages.compute_proof(ticket.secret, self._node.key.public)
            self.send(
                ticket.inviter, messages.MachinesJoin(ticket.group.id, ticket.invitation, proof)
            )
        self._node.dial("machines", sorted(peers))

    def _set_alarm(self, problem: Problem) -> None:
        self._alarm = f"{problem.detail}; {problem.remedy}"

    def _forget_sent(self, peer: bytes) -> None:
        if (connection := self._node.transport.list_connected().get(peer)) is not None:
            self._sent.pop(connection, None)

    async def _handle_frame(self, peer: bytes, frame: bytes) -> int:
        await self._started.wait()
        try:
            match message := messages.decode_machine_message(frame):
                case messages.MachinesJoin():
                    self._answer_join(peer, message)
                case messages.MachinesRefuse():
                    self._joining.handle_refusal(peer, message)
                case messages.MachinesRecords():
                    await self._handle_records(peer, message)
                case messages.MachinesTakeSeat():
                    self._apply_for_seat(peer)
        except Problem as problem:
            self._set_alarm(problem)
        return 0  # the stream's usual window is enough

    def _answer_join(self, peer: bytes, request: messages.MachinesJoin) -> None:
        if reason := self._node.services[MachineAdmission].admit(peer, request):
            self.send(peer, messages.MachinesRefuse(request.group, request.invitation, reason))
        else:
            self._forget_sent(peer)
            self.send_records()

    async def _handle_records(self, peer: bytes, message: messages.MachinesRecords) -> None:
        book = self._book
        self._joining.handle_records(peer, message)
        if book.roster is None or book.roster.group.id != message.group:
            return
        group = book.roster.group
        if peer not in book.others:  # it may have joined while this machine was off
            await self._rate_limiter.wait(len(message.records) + len(book.roster.records))
        if peer in book.roster.former:
            book.note_rival(peer, MachineRoster(group, message.records))
        if peer in book.roster.removed:
            return
        book.merge(self._withhold_additions(peer, message))
        awaits_confirmation = peer in book.others and peer not in book.stored.informed
        if (
            awaits_confirmation
            and book.roster.removed <= MachineRoster(group, message.records).removed
        ):
            book.change(informed=book.stored.informed | {peer})
            self._forget_sent(peer)  # a new machine has ignored records that came before its own
        self.send_records()

    def _withhold_additions(self, peer: bytes, message: messages.MachinesRecords) -> list[bytes]:
        """The records to apply now. After a restore any peer may be a lost machine, so new machines
        wait until the owner has repeated its removals."""
        if not self._node.home.unconfirmed_path.exists():
            return list(message.records)
        if peer in self._book.others:
            self._withheld[peer] = message
        changes = ((data, verify_change(data, message.group)[1]) for data in message.records)
        return [data for data, change in changes if isinstance(change, MachineRemoved)]

    async def _apply_withheld(self) -> None:
        while self._withheld and not self._node.home.unconfirmed_path.exists():
            with suppress(InvalidBytes):  # its sender was blamed when it arrived
                await self._handle_records(*self._withheld.popitem())

    def _apply_for_seat(self, peer: bytes) -> None:
        if peer in self._node.own_machines and self._node.main.committee.members == (peer,):
            self._node.services[SeatBook].change(request=StoredSeatRequest(None))
