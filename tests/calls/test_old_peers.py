"""A peer that keeps no runs is refused, is not punished, and trades again once it is upgraded."""

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from identity.keys import compute_peer_id
from node.calls.buyer import Buyer
from node.calls.seller import CallSeller
from node.problem import Problem
from protocols.calls import messages
from protocols.calls.rates import MICRO
from tests.calls.test_cheats import play, rewrite
from tests.calls.test_worlds import repeatable  # noqa: F401
from tests.calls.world import MODEL, PRICE, pass_time


def test_an_old_seller_is_named_and_gets_no_prepayment(tmp_path):
    async def story(sim, call):
        seller = sim.world.keys["m1"]
        rewrite(sim, messages.Quote, lambda quote: replace(quote, keeps_runs=UNSET))
        with pytest.raises(Problem) as refusal:
            await call()
        assert refusal.value.type == "no-seller"
        assert f"{compute_peer_id(seller)}: its release is too old" in refusal.value.detail
        assert sim.read_cover() == 0
        assert sim.nodes["alice"].services[Buyer].markets[MODEL].records[seller].failures == 0
        del sim.tamper
        await pass_time(1)
        assert (await call()).paid.price == PRICE

    play(tmp_path, story)


def test_an_old_buyer_is_named_and_keeps_its_cover(tmp_path):
    async def story(sim, call):
        rewrite(sim, messages.BeginSession, lambda begin: replace(begin, runs=UNSET))
        with pytest.raises(Problem) as refusal:
            await call()
        buyer = compute_peer_id(sim.world.keys["alice"])
        assert f"upgrade Econode on {buyer}" in refusal.value.detail
        assert not sim.nodes["m1"].services[CallSeller].customers
        cover = sim.read_cover()
        del sim.tamper
        await pass_time(1)
        assert (await call()).paid.price == PRICE
        await pass_time(1)
        assert sim.read_tab("m1")[0] == PRICE < cover * MICRO

    play(tmp_path, story)
