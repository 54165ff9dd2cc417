"""Which of a peer's addresses wins, on a simulated clock."""

from types import SimpleNamespace

import pytest
import trio

from node.network.links.dial_race import dial_any
from node.network.links.host import DIAL_SECONDS_MAX
from node.network.links.swarm import DialError


def make_host(dialled, get_connection=lambda _peer: None):
    async def dial(_peer, address, on_handshake):
        dialled.append(address)
        if address.startswith("silent"):
            await trio.sleep(DIAL_SECONDS_MAX)  # simulated work
        if address in ("slow", "fast", "impostor"):
            on_handshake()
            await trio.sleep(0.01 if address == "fast" else 3)  # simulated work
        if address not in ("slow", "fast"):
            raise DialError(address)
        return address

    return SimpleNamespace(dial=dial, get_connection=get_connection)


@pytest.mark.parametrize(
    ("addresses", "winner"),
    [
        ("fast slow", "fast"),
        ("slow fast", "slow"),
        ("refused silent1 silent2 fast slow", "fast"),
        ("impostor fast", "fast"),
    ],
)
async def test_the_first_address_that_works_wins_before_others_time_out(
    autojump_clock, addresses, winner
):
    dialled = []
    assert await dial_any(make_host(dialled), b"peer", addresses.split()) == winner
    assert dialled[-1] == winner
    assert trio.current_time() < DIAL_SECONDS_MAX


async def test_a_failure_names_each_address(autojump_clock):
    with pytest.raises(DialError, match=r"^silent; refused$"):
        await dial_any(make_host([]), b"peer", ["silent", "refused", "silent"])


@pytest.mark.parametrize(("address", "used"), [("silent", "inbound"), ("slow", "slow")])
async def test_a_call_from_the_peer_ends_the_race_but_no_handshake(autojump_clock, address, used):
    host = make_host([], lambda _peer: "inbound" if trio.current_time() > 1 else None)
    assert await dial_any(host, b"peer", [address]) == used
