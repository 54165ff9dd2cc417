"""Cards say what is true although nothing is ordered, and only the newest is written."""

from types import SimpleNamespace

import pytest
import trio

from crdt.directory import Directory
from crdt.facts import OfferedCapability
from crdt.items import Card, Data, decode_item, encode_item
from identity.keys import PrivateKey
from node.agents.card_writer import CARD_CHECK_MS, CardWriter
from node.network.replication.outbox import Outbox
from protocols.agents.price_list import decode_prices
from protocols.agents.strategies import Cost

KEY = PrivateKey(bytes(32))


def make_node(outbox, *offered):
    """A node in one committee that is idle, at addresses that nobody knows yet."""
    state = SimpleNamespace(get_offer=lambda _: offered)
    seat = SimpleNamespace(catch_up=SimpleNamespace(is_behind=lambda: False))
    return SimpleNamespace(
        key=KEY,
        list_own_addresses=lambda: ("/ip4/192.0.2.7/tcp/1",),
        places={b"main": SimpleNamespace(seat=seat, chain=SimpleNamespace(state=state))},
        config=SimpleNamespace(agent=SimpleNamespace(price_base=3)),
        logs=SimpleNamespace(append=outbox.put, directory=Directory()),
    )


async def test_an_idle_node_tells_its_address(autojump_clock):
    outbox = Outbox()
    with trio.move_on_after(CARD_CHECK_MS / 1_000 + 1):
        await CardWriter(make_node(outbox), {}).run()
    assert len(outbox) == 1


@pytest.mark.parametrize(("costs", "price"), [({}, 3), ({2: 7}, 7), ({1: 9, 2: 7, 5: 1}, 7)])
async def test_a_card_names_the_lowest_price_of_what_is_offered(autojump_clock, costs, price):
    """Without a cost that is known, that of [agent]."""
    outbox = Outbox()
    offered = [OfferedCapability(bytes([id_]) * 32, "words", "1") for id_ in (1, 2)]
    known = {bytes([id_]) * 32: Cost(base) for id_, base in costs.items()}
    with trio.move_on_after(CARD_CHECK_MS / 1_000 + 1):
        await CardWriter(make_node(outbox, *offered), known).run()
    items = [decode_item(item.data) for item in outbox.take()]
    assert [item.price_hint for item in items if isinstance(item, Card)] == [price]


async def test_a_changed_price_is_published_within_a_second(autojump_clock):
    outbox, costs = Outbox(), {bytes(32): Cost(10, per_mib=1)}
    async with trio.open_nursery() as nursery:
        nursery.start_soon(CardWriter(make_node(outbox), costs).run)
        await trio.sleep(2)
        costs[bytes(32)] = Cost(50, per_mib=2)
        await trio.sleep(1)
        nursery.cancel_scope.cancel()
    items = [decode_item(item.data) for item in outbox.take()]
    lists = [decode_prices(item.value) for item in items if isinstance(item, Data)]
    assert lists == [{bytes(32): Cost(10, per_mib=1)}, costs]


def test_of_cards_that_wait_the_newest_is_written():
    outbox, cards = Outbox(), [Card((), (), price, 9) for price in range(5)]
    for card in cards:
        outbox.put([card])
    assert [each.data for each in outbox.take()] == [encode_item(cards[-1])]


def test_what_a_node_has_to_say_goes_out_with_its_own_offer():
    node, hurried = make_node(Outbox()), []
    node.logs.hurry = lambda: hurried.append(True)
    for agent, expected in ((bytes(32), []), (KEY.public, [True])):
        facts = [SimpleNamespace(agent=agent)]
        batch = SimpleNamespace(committee=b"main", find=lambda _, facts=facts: facts)
        CardWriter(node, {}).on_executed(batch)
        assert hurried == expected
