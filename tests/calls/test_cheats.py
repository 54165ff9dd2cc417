"""Parties that cheat or lose their files, against the node's own buyer and seller."""

import pytest
import trio
import trio.testing
from msgspec.structs import replace

from identity import schema
from node.calls import suppliers
from node.calls.buyer import Buyer
from node.calls.products import CallFailed
from node.home.config import CallsConfig, Config
from node.problem import Problem
from protocols.calls import messages
from protocols.calls.buying import SPARE_MIN, Tab
from protocols.calls.rates import MICRO, Rates
from protocols.calls.tabs import PURPOSE, UNSPENT_MAX, Cover
from protocols.ledger.cells.rules import make_prepaid_cell_name
from protocols.ledger.operations.cells import WriteCell
from tests.calls.test_worlds import repeatable  # noqa: F401
from tests.calls.world import PRICE, Simulation, pass_time


def play(folder, story, semantics=6):
    """Run `story(sim, call)` with both nodes up; `call` makes one call."""
    sim, clock = Simulation(0, folder, semantics), trio.testing.MockClock(autojump_threshold=0)
    sim.delay_s = 0.001

    async def main():
        async with trio.open_nursery() as nursery:
            sim.start(nursery, callers=0)
            await pass_time(1)
            await story(sim, sim.call)
            nursery.cancel_scope.cancel()

    trio.run(main, clock=clock)


def rewrite(sim, kind, change):
    def tamper(frame):
        message = messages.decode_call_message(frame)
        changed = change(message) if isinstance(message, kind) else message
        return changed and schema.encode(changed)

    sim.tamper = tamper


def test_a_seller_that_never_answers_gets_one_prepayment(tmp_path):
    async def story(sim, call):
        async def give_up():
            with trio.move_on_after(30), pytest.raises(Problem):
                await call()

        rewrite(sim, messages.Call, lambda _: None)
        for _ in range(3):
            async with trio.open_nursery() as nursery:
                for _ in range(20):
                    nursery.start_soon(give_up)
        assert sim.read_cover() == 29 + SPARE_MIN

    play(tmp_path, story)


@pytest.mark.parametrize("name", ["alice", "m1"])
def test_a_lost_total_comes_back_from_the_other_side(tmp_path, name):
    async def story(sim, call):
        for _ in range(5):
            await call()
        await pass_time(1)
        await sim.restart(name, forgets=True)
        await call()
        await pass_time(1)
        assert sim.read_tab("alice")[0] == sim.read_tab("m1")[0] == 6 * PRICE

    play(tmp_path, story)


def test_a_seller_without_its_file_honours_no_more_than_can_be_unspent(tmp_path, monkeypatch):
    async def story(sim, call):
        while sim.read_cover() < UNSPENT_MAX + 100:
            await call()
        await sim.restart("alice", "m1", forgets=True)
        with monkeypatch.context() as patch:
            patch.setattr("protocols.calls.buying.Cover", lambda tab, *_: Cover(tab, 0))
            with pytest.raises(Problem, match="no seller"):
                await call()
        assert (await call()).paid.price == PRICE
        assert sim.read_tab("alice")[0] == (sim.read_cover() - UNSPENT_MAX - 1) * MICRO + PRICE

    play(tmp_path, story, semantics=5)  # with escrow, its claims protect the seller


def test_a_buyer_gets_nothing_beyond_its_cover(tmp_path, monkeypatch):
    async def story(sim, call):
        await call()
        monkeypatch.setattr(Tab, "covers", lambda *_: True)
        monkeypatch.setattr(Tab, "plan_prepayment", lambda *_: (0, 0))
        with pytest.raises(Problem, match="too little prepayment"):
            [await call() for _ in range(20)]
        assert sim.model.made <= sim.read_cover() * MICRO

    play(tmp_path, story)


def test_a_deleted_cell_ends_the_tab_and_the_next_begins_at_nothing(tmp_path):
    async def story(sim, call):
        await call()
        keys = sim.world.keys
        cell = make_prepaid_cell_name(keys["m1"], PURPOSE)
        await (await sim._submit("alice", WriteCell(keys["alice"], cell, None, None, 0))).wait()
        await call()
        await pass_time(1)
        assert sim.read_tab("alice")[0] == sim.read_tab("m1")[0] == PRICE

    play(tmp_path, story, semantics=5)


def test_the_owners_ceiling_bounds_unspent_cover(tmp_path):
    async def story(sim, call):
        sim.nodes["alice"].config = Config(calls=CallsConfig(prepaid_max=28))
        with pytest.raises(Problem, match="prepaid_max"):
            await call()
        assert sim.read_cover() == 0
        sim.nodes["alice"].config = Config(calls=CallsConfig(prepaid_max=40))
        for _ in range(10):
            await call()
            assert sim.read_cover() * MICRO - sim.read_tab("alice")[0] < 41 * MICRO

    play(tmp_path, story)


def test_a_call_is_billed_at_rates_that_both_sides_name(tmp_path):
    async def story(sim, call):
        await call()
        sim.model.rates = Rates(0, 0, 1)
        assert (await call()).paid.price == 12
        rewrite(sim, messages.Call, lambda sent: replace(sent, rates=Rates(0, 0, 0)))
        with pytest.raises(Problem, match="rates"):
            await call()

    play(tmp_path, story)


def test_a_stream_without_its_end_is_not_paid(tmp_path):
    async def story(sim, call):
        rewrite(sim, messages.Output, lambda sent: None if b"stop" in sent.data else sent)
        with pytest.raises(Problem, match="without an answer"):
            await call()
        assert sim.read_tab("alice")[0] == 0

    play(tmp_path, story)


def test_a_bill_without_an_answer_is_not_paid(tmp_path):
    async def story(sim, call):
        rewrite(sim, messages.Output, lambda _: None)
        with pytest.raises(Problem, match="without an answer"):
            await call()
        assert sim.nodes["alice"].services[Buyer].spent == 0

    play(tmp_path, story)


def test_an_answer_that_is_not_streamed_counts_against_the_bound_on_memory(tmp_path, monkeypatch):
    async def story(_, call):
        with pytest.raises(Problem, match="too much output"):
            await call()

    monkeypatch.setattr(suppliers, "OUTPUT_BYTES_HELD_MAX", 500)
    play(tmp_path, story)


def test_a_seller_that_talks_but_begins_no_session_holds_no_call_for_ever(tmp_path):
    async def story(sim, call):
        def stall(ready):
            output = messages.Output(ready.session, 0, b"x")
            sim.nodes["alice"].services[Buyer].handle(sim.world.keys["m1"], output)
            return messages.Gone(ready.session, "unknown")

        rewrite(sim, messages.Ready, stall)
        with trio.fail_after(30), pytest.raises(Problem, match="silent"):
            await call()

    play(tmp_path, story)


@pytest.mark.parametrize("pause_s", [3, 60])
def test_a_seller_that_has_gone_is_not_prepaid_on_its_old_quote(tmp_path, pause_s):
    async def story(sim, call):
        await sim.add_rival(Rates(0, 1_000, 800_000))
        sim.nodes["alice"].config = Config(calls=CallsConfig(prepaid_max=0))
        with pytest.raises(Problem, match="prepaid_max"):
            await call()
        sim.nodes["alice"].config = Config()
        sim.kill("m1")
        await pass_time(pause_s)
        assert (await call()).seller == sim.world.keys["m2"]
        assert sim.read_cover() == 0

    play(tmp_path, story)


@pytest.mark.parametrize("credits", [60, 900])
def test_a_rejected_input_does_not_go_to_a_far_dearer_seller(tmp_path, credits):
    async def reject(_):
        raise CallFailed("rejected", "too long")

    async def story(sim, call):
        await sim.add_rival(Rates(credits * MICRO, 0, 0))
        sim.model.run = reject
        if credits == 60:
            assert (await call()).seller == sim.world.keys["m2"]
        else:
            with pytest.raises(Problem, match="too long"):
                await call()
            assert sim.read_cover("m2") == 0

    play(tmp_path, story)


def test_a_free_seller_that_lets_callers_give_up_is_passed_over(tmp_path):
    async def story(sim, call):
        await sim.add_rival(sim.model.rates)
        sim.model.rates, sim.model.run = Rates(0, 0, 0), lambda _: trio.sleep_forever()
        with trio.move_on_after(30):
            await call()
        await pass_time(5)
        with trio.fail_after(30):
            assert (await call()).seller == sim.world.keys["m2"]

    play(tmp_path, story)
