"""A node that stops in good order, or starts again, opens what it has sealed."""

from types import SimpleNamespace

import pytest
import trio

from crdt import facts
from node.agents import departure
from node.agents.runs import ActiveRuns
from protocols.agents.findings import InputRejection, RunFailure
from protocols.ledger.operations.operation import Offer
from tests.ledger.rules.spot_town import SpotTown
from tests.ledger.rules.town import Town


class _Stopping:
    """The place, the offers and the agent of a seller in a town."""

    def __init__(self, town, name, *, is_behind=False, is_attended=False):
        self.town, self.name, self.has_given_up = town, name, False
        links = [SimpleNamespace(peer=key, connected=True) for key in town.committee.members]
        self.chain, self.committee = town, town.committee
        self.node = SimpleNamespace(
            key=SimpleNamespace(public=town.keys[name]),
            transport=SimpleNamespace(links=lambda: links),
            is_stop_attended=is_attended,
        )
        self.account = SimpleNamespace(get_pending=list)
        self.estimate_agreed_ms = lambda: town.state.time_ms
        catch_up = SimpleNamespace(is_behind=lambda: is_behind)
        self.seat = SimpleNamespace(is_halted=False, catch_up=catch_up)

    def close(self):
        self.town.run(self.town.sign(self.name, Offer(())))

    def give_up(self):
        self.has_given_up = True

    async def stop(self):
        """Play the town while the node stops; the seconds that this took."""
        began_s = trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._play)
            await departure.depart(self, [(self, self)])
            nursery.cancel_scope.cancel()
        self.town.gone.add(self.name)
        return trio.current_time() - began_s

    async def _play(self):
        while True:
            await trio.sleep(0.25)
            self.town.step(250)


def _stop_executor(town, **more):
    return _Stopping(town, town.names[town.of(facts.Awarded)[0].winner], **more).stop()


@pytest.mark.parametrize("is_behind", [False, True])
async def test_an_executor_stays_until_its_result_is_checked(autojump_clock, is_behind):
    town = Town(run_ms=10_000)
    town.submit()
    town.until(facts.VerifiersDrawn)
    assert await _stop_executor(town, is_behind=is_behind) < 12
    town.until()
    assert ([fact.price for fact in town.of(facts.Settled)], town.burned()) == ([10], 0)


async def test_an_executor_stays_until_it_has_delivered_a_sampled_pack(autojump_clock, nursery):
    town = SpotTown()
    town.buy()
    town.until(facts.VerifiersDrawn)
    town.gone.update(town.list_drawn())

    async def come_back():
        await trio.sleep(5)
        town.gone.clear()

    nursery.start_soon(come_back)
    await _stop_executor(town)
    town.until()
    assert (town.list_winners(), town.outcomes(), town.burned()) == (["m4"], ["settled"], 0)


async def test_a_long_check_holds_up_a_stop_for_a_bounded_time(autojump_clock, caplog):
    town = Town(run_ms=100_000)
    town.submit()
    town.until(facts.VerifiersDrawn, 1_000)
    took_s = await _stop_executor(town)
    assert took_s == pytest.approx(departure.REVEAL_WAIT_SECONDS_MAX, abs=0.1)
    assert "stops with 1 results or bids that it has not revealed" in caplog.text


async def test_after_ctrl_c_an_executor_stays_for_a_long_check(autojump_clock):
    town = Town(run_ms=100_000)
    town.submit()
    town.until(facts.VerifiersDrawn, 1_000)
    assert 100 < await _stop_executor(town, is_attended=True) < 105
    assert ([fact.price for fact in town.of(facts.Settled)], town.burned()) == ([10], 0)


async def test_a_run_that_is_not_sealed_holds_up_no_stop(autojump_clock):
    town = Town(run_ms=100_000)
    town.submit()
    town.until(facts.Awarded)
    assert await _stop_executor(town) == pytest.approx(departure.DEPARTURE_SECONDS_MAX, abs=0.1)


async def test_a_restarted_node_waits_for_the_program_that_repeats_a_sealed_run(autojump_clock):
    town = Town()
    town.finds = dict.fromkeys(town.members, InputRejection("exit 2"))
    town.submit()
    town.until(facts.WorkClosed)
    (duty,) = town.state.duties(town.of(facts.Awarded)[0].winner)
    lent_s, kept = trio.current_time() + 1, []

    async def attempt(_):
        return InputRejection("exit 2") if trio.current_time() >= lent_s else RunFailure(
            "refused"
        ), False

    runs = ActiveRuns(SimpleNamespace(chain=town), lambda *_: None, lambda: None, 1)
    async with trio.open_nursery() as nursery:
        runs.start(nursery, duty, attempt, lambda _, outcome: kept.append(outcome))
    assert (duty.kind, kept) == ("reveal_work", [InputRejection("exit 2")])
