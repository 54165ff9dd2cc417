"""Reports of runs between real links: who gets them, and who is never sent the question."""

from contextlib import asynccontextmanager

import pytest
import trio

from identity.errors import InvalidSeal
from identity.keys import PrivateKey
from node.network.replication.task_logs import ReportUnavailable, TaskLogs
from protocols.router import decode_frame, encode_frame
from protocols.tasks.task_logs import RunReport, WantTaskLog, open_report, seal_report
from tests.network.links.linking import address_of, find_link, make, running
from tests.waiting import until

COMMITTEE, TASK = bytes(16), bytes(32)
REPORT = RunReport(failure="a secret")


class Peer:
    """An `old` one has links, and knows nothing of task logs."""

    def __init__(self, number, members, old):
        self.transport = make(number)
        self.key, self.frames, self.asked = PrivateKey(self.transport._seed), [], []
        self.logs = None
        if not old:
            self.logs = TaskLogs(self.key, self.transport, lambda _: members, self.report)

    async def report(self, asked):
        self.asked.append(asked)
        return REPORT

    async def listen(self):
        while True:
            inbound = await self.transport.inbound.receive()
            self.frames.append(inbound.frame)
            self.logs.handle(inbound.peer, decode_frame(inbound.frame))


@asynccontextmanager
async def line(old=None):
    """A buyer, a member and an agent; only the member has links to both."""
    members = []
    peers = buyer, member, agent = [Peer(n + 1, members, n == old) for n in range(3)]
    members.append(member.key.public)
    async with running(*(each.transport for each in peers)), trio.open_nursery() as nursery:
        for each in peers:
            if each.logs:
                nursery.start_soon(each.listen)
                nursery.start_soon(each.logs.run)
        for each in (buyer, agent):
            each.transport.set_peers([address_of(member.transport)])
            await until(lambda each=each: is_linked(each, member) and is_linked(member, each))
        yield peers
        nursery.cancel_scope.cancel()


def is_linked(one, other):
    link = find_link(one.transport, other.key.public)
    return link is not None and link.connected


async def test_a_member_passes_on_what_it_cannot_read():
    async with line() as (buyer, member, agent):
        assert await buyer.logs.ask(COMMITTEE, TASK, agent.key.public, 0) == REPORT
        assert len(member.frames) == 2
        assert not any(b"a secret" in frame for frame in member.frames)


@pytest.mark.parametrize("old", [1, 2])
async def test_an_older_peer_is_sent_nothing_and_counts_no_fault(old):
    async with line(old) as peers:
        for _ in range(3):
            with pytest.raises(ReportUnavailable, match="older program"):
                await peers[0].logs.ask(COMMITTEE, TASK, peers[2].key.public, 0)
        links = peers[old].transport.links()
        assert {(link.connected, link.frames_in) for link in links} == {(True, 0)}
        assert peers[old].transport.faults.total == 0


async def test_nobody_asks_in_anothers_name():
    async with line() as (buyer, member, agent):
        other = PrivateKey.generate().public
        for asked in (member, agent):
            forged = WantTaskLog(TASK, other, asked.key.public, bytes(16), 0, committee=COMMITTEE)
            buyer.transport.send(member.key.public, encode_frame(forged))
        await buyer.logs.ask(COMMITTEE, TASK, agent.key.public, 0)
        assert [each.requester for each in member.asked + agent.asked] == [buyer.key.public]


def test_a_report_opens_only_for_its_question():
    buyer, agent, member = (PrivateKey.generate() for _ in range(3))
    asked, again = (
        WantTaskLog(TASK, buyer.public, agent.public, bytes([n]) * 16, 0, committee=COMMITTEE)
        for n in range(2)
    )
    sealed = seal_report(agent, asked, REPORT)
    assert open_report(buyer, asked, sealed) == REPORT
    forged = seal_report(member, asked, REPORT)
    for reader, question, data in (
        (member, asked, sealed),
        (buyer, again, sealed),
        (buyer, asked, forged),
    ):
        with pytest.raises(InvalidSeal):
            open_report(reader, question, data)
