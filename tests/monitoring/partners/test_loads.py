"""Sellers are asked for their load only on demand, and their replies cannot mislead the sums."""

from types import SimpleNamespace

import pytest
import trio

from node.calls.wire import CallWire
from node.monitoring.partners.loads import Loads
from node.monitoring.partners.pool import _add_load
from node.monitoring.partners.schemas import PoolMachine
from protocols.calls.messages import Capacity, Quote
from protocols.calls.rates import Rates

PRODUCT = bytes(32)


async def test_readers_share_a_question_and_a_late_reply_serves_for_a_while(autojump_clock):
    asked = []
    wire = SimpleNamespace(
        can_reach=lambda key: key == b"slow", send=lambda key, _: asked.append(key)
    )
    loads = Loads(SimpleNamespace(services={CallWire: wire}))
    products = {b"slow": PRODUCT, b"off": PRODUCT}
    assert await loads.fetch_quotes(products) == {}
    quote = Quote(PRODUCT, None, 1)
    for sender in (b"slow", b"stranger"):
        loads.note_quote(sender, quote)
    assert await loads.fetch_quotes(products) == {b"slow": quote}
    assert asked == [b"slow"]
    await trio.sleep(60)
    assert await loads.fetch_quotes(products) == {}


@pytest.mark.parametrize(
    ("slots", "free", "expected"),
    [(32, 20, (32, 12, 20)), (8, 8, (8, 0, 8)), (64, 0, (32, 32, 0)), (32, 999, (32, 0, 32))],
)
def test_busy_and_free_cores_add_up(slots, free, expected):
    quote = Quote(PRODUCT, Rates(0, 0, 1), 1, slots=slots, capacity=Capacity(free, 0, 0))
    machine = _add_load(PoolMachine("", None, "partner", True, (), (), 32, 0, 0), quote)
    assert (machine.cores, machine.busy_cores, machine.free_cores) == expected
