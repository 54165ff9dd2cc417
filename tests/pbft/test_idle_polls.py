"""An idle follower polls seldom, but only while it can count on being notified."""

from types import SimpleNamespace

import pytest
import trio
from msgspec.structs import replace

from node.pbft.idle_polls import POLL_SECONDS, IdlePolls
from protocols.messages import Status
from protocols.pbft.followers import FOLLOWER_TIMEOUT_MS, list_notifiers

ME = bytes(32)
MEMBERS = [bytes([number]) * 32 for number in range(1, 5)]
COMMITTEE = SimpleNamespace(id=ME, members=MEMBERS, n=4, f=1, is_member=MEMBERS.__contains__)
NOTIFIER = list_notifiers(COMMITTEE, ME)[-1]
STATUS = Status(
    committee=ME, epoch=0, view=0, active=True, stable=0, executed=1, certified=1, waiting=False
)


@pytest.fixture
def connected():
    return dict.fromkeys(MEMBERS)


@pytest.fixture
async def polls(connected):
    polls = IdlePolls(SimpleNamespace(public_key=ME, list_connected=lambda: connected))
    assert await count_sent(polls, 30) == 30
    await count_sent(polls, 5)
    return polls


async def count_sent(polls, seconds, **changes):
    sent = 0
    end = trio.current_time() + seconds
    while (now := trio.current_time()) < end:
        sent += not polls.is_needless(
            COMMITTEE, replace(STATUS, clock_ms=int(1000 * now), **changes)
        )
        await trio.sleep(1)
    return sent


async def test_an_idle_follower_polls_seldom_and_may_lose_two_polls(autojump_clock, polls):
    assert await count_sent(polls, 200) == 200 / POLL_SECONDS
    assert 3 * POLL_SECONDS < FOLLOWER_TIMEOUT_MS / 1000


async def test_progress_resumes_the_polls(autojump_clock, polls):
    assert await count_sent(polls, 30, executed=2) == 30


@pytest.mark.parametrize("field", ["waiting", "paused"])
async def test_a_follower_in_trouble_is_never_idle(autojump_clock, polls, field):
    assert await count_sent(polls, 100, **{field: True}) == 100


@pytest.mark.parametrize(("peer", "count"), [(MEMBERS[3], 20), (b"a partner", 1)])
async def test_only_news_of_members_resume_the_polls(autojump_clock, polls, peer, count):
    assert not polls.on_status(peer, STATUS)
    assert await count_sent(polls, 20) == count
    await count_sent(polls, 20)
    polls.note_link(peer)
    assert await count_sent(polls, 20) == count


async def test_polls_go_on_while_a_notifier_is_unreachable(autojump_clock, polls, connected):
    del connected[NOTIFIER]
    polls.note_link(NOTIFIER)
    assert await count_sent(polls, 100) == 100
