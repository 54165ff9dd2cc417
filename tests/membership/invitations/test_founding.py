"""Founders that meet: whoever comes when, all have one genesis."""

import pytest
import trio

from devnet.manifest import choose_ports
from identity.keys import PrivateKey
from node.home.folder import Home, read_genesis
from node.membership.invitations import founding
from node.membership.invitations.founding import (
    HELLO,
    FounderIntroduction,
    Meeting,
    read_founder,
    read_founders,
)
from node.problem import Problem


@pytest.fixture
def founders(tmp_path, monkeypatch):
    """Three homes, and the list that all are given."""
    monkeypatch.setattr(founding, "POLL_SECONDS", 0.01)
    list_ = read_founders("village=" + ",".join(f"127.0.0.1:{p}" for p in choose_ports(3)))
    homes = [Home(tmp_path / str(number)) for number in range(3)]
    for number, home in enumerate(homes, 1):
        home.make_folder()
        home.write_key(PrivateKey(bytes([number]) * 32), None)
    return list_, homes


async def meet(founders, number):
    """One founder, until it has the genesis."""
    list_, homes = founders
    own = list_.addresses[number]
    await Meeting(homes[number], list_, own, lambda _: None).run(own)


async def run_node(founders, number, task_status=trio.TASK_STATUS_IGNORED):
    """What others see of a founder whose node runs."""

    async def answer(stream):
        await stream.receive_some()
        await stream.send_all(HELLO)

    _, _, host, _, port = founders[0].addresses[number].split("/")
    await trio.serve_tcp(answer, int(port), host=host, task_status=task_status)


async def test_all_get_one_genesis_also_when_one_comes_late_and_one_begins_anew(founders, nursery):
    ended = [trio.Event() for _ in range(3)]

    async def live(number):
        await meet(founders, number)
        ended[number].set()
        await run_node(founders, number)

    nursery.start_soon(live, 0)
    with trio.move_on_after(0.2):  # it is stopped before the last one is there
        await meet(founders, 1)
    nursery.start_soon(live, 2)
    nursery.start_soon(live, 1)
    with trio.fail_after(30):
        for each in ended:
            await each.wait()
    first, *others = (read_genesis(home.genesis_path) for home in founders[1])
    assert [first, first] == others
    assert [member.address for member in first.members] == list(founders[0].addresses)
    assert [member.peer for member in first.members] == [h.load_peer_id() for h in founders[1]]


async def test_a_founder_whose_home_was_lost_is_told(founders, nursery):
    """Where a node runs already, all had the genesis."""
    await nursery.start(run_node, founders, 1)
    with (
        trio.fail_after(30),
        pytest.RaisesGroup(pytest.RaisesExc(Problem, match="is already running")),
    ):
        await meet(founders, 0)


@pytest.mark.parametrize(
    "text", ["", "village", "village=", "a.example:1,b.example:2", "v=a.example"]
)
def test_a_list_that_is_none_is_refused(text):
    with pytest.raises(Problem):
        read_founders(text)


def test_what_a_founder_says_is_read_and_nonsense_is_not():
    assert read_founder(b'{"peer":"12D3","made_ms":7}') == FounderIntroduction("12D3", 7)
    for answer in (
        *(b"", b"[]", b'{"peer":"12D3"}', b'{"peer":"\xca","made_ms":7}'),
        b'{"peer":"12D3","made_ms":-1}',
        b'{"peer":"12D3","made_ms":%d}' % (1 << 64),
        b'{"later":' + b"[" * 1_000,
    ):
        assert read_founder(answer) is None
