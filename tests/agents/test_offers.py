"""What programs lend a node: offered while they renew it, and worked for until nothing is left."""

import socket
from types import SimpleNamespace

import pytest
import trio

from econode.agents.pricing import BY_PROGRAM
from node.agents.capabilities import LATE_SECONDS_MAX, LEASE_SECONDS, LOOK_SECONDS, SoldCapabilities
from node.agents.work.executor import CallLimits, CapabilityExecutor
from node.home.config import CapabilityConfig, Config

ME = b"m" * 32
OWN = CapabilityConfig(name="own", kind="command", target=("cat",))


def make_item(port=1, **other):
    url = f"http://node:secret@127.0.0.1:{port}/"
    return CapabilityConfig(name="lent", kind="http", target=url, price_base=7, **other)


@pytest.fixture
def port():
    """A program's port. It refuses connections until it listens, and never answers."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound


@pytest.fixture
def item(port):
    return make_item(port.getsockname()[1])


@pytest.fixture
def tasks():
    return {}


@pytest.fixture
async def offers(tmp_path, tasks, nursery):
    executor = CapabilityExecutor([], CallLimits(), 1, tmp_path)
    state = SimpleNamespace(books=SimpleNamespace(tasks=tasks))
    offers = SoldCapabilities(Config(), executor, ME, lambda: [state])
    nursery.start_soon(offers.run)
    return offers


def list_names(offers):
    return [each.name for each in offers.list_offered()]


def make_task(offers, **about):
    loan = offers.loans["lent"]
    plain = {"stage": "lease", "executor": ME, "verifiers": (), "bids": {}, "waiting": {}}
    return SimpleNamespace(capability=loan.spec.id, **(plain | about))


async def test_a_loan_ends_with_its_lease(offers, item, autojump_clock):
    loan = offers.lend(item, 1)
    for _ in range(3):
        await trio.sleep(0.9 * LEASE_SECONDS)
        assert list_names(offers) == ["lent"]
        assert offers.lend(item, 1) is loan
    assert offers.costs[loan.spec.id].base == 7
    await trio.sleep(LEASE_SECONDS + 1)
    assert list_names(offers) == []
    assert not offers.loans
    assert loan.spec.id not in offers.costs


async def test_a_slow_program_stays_offered_and_gets_no_work(offers, port, item, autojump_clock):
    port.listen()
    loan = offers.lend(item, 1)
    changes = offers.changes
    await trio.sleep(LATE_SECONDS_MAX)
    assert (list_names(offers), offers.list_away()) == (["lent"], {loan.spec.id})
    assert not offers.list_unable()  # so a call waits for it
    assert offers.lend(item, 1) is loan
    assert (offers.list_away(), offers.changes) == (set(), changes)


@pytest.mark.parametrize("dies", [True, False])
async def test_a_slow_program_is_withdrawn_in_the_end(offers, port, item, dies, autojump_clock):
    port.listen()
    offers.lend(item, 1)
    await trio.sleep(LEASE_SECONDS + 1)
    if dies:
        port.shutdown(socket.SHUT_RDWR)
    await trio.sleep(LEASE_SECONDS + 1 if dies else 2 * LATE_SECONDS_MAX)
    assert not offers.loans


async def test_a_node_that_stood_still_keeps_its_offers(offers, port, item, autojump_clock):
    port.listen()
    loan = offers.lend(item, 1)
    autojump_clock.jump(10 * LATE_SECONDS_MAX)
    assert list_names(offers) == ["lent"]
    await trio.sleep(LEASE_SECONDS)
    assert offers.lend(item, 1) is loan


async def test_a_slow_program_may_finish_its_work(offers, port, item, tasks, autojump_clock):
    port.listen()
    loan = offers.lend(item, 1)
    tasks[1] = make_task(offers)
    offers.withdraw(loan)
    await trio.sleep(3 * LEASE_SECONDS)
    assert loan.spec in offers._executor.list_specs()


async def test_what_was_won_is_worked_for_after_the_offer(offers, tasks, autojump_clock):
    loan = offers.lend(make_item(), 1)
    tasks[1] = make_task(offers)
    tasks[2] = make_task(offers, stage="bid_commit", executor=None, bids={ME: SimpleNamespace()})
    tasks[2].bids[ME].commitment = b"a seal"
    tasks[3] = make_task(offers, stage="acceptance")
    tasks[4] = make_task(offers, executor=b"another")
    assert offers.withdraw(loan) == 2
    assert (list_names(offers), offers.list_away()) == ([], {loan.spec.id})
    assert loan.spec.id in offers.costs  # the seal is still to be opened
    del tasks[1]
    await trio.sleep(0.9 * LEASE_SECONDS)
    assert offers.withdraw(loan) == 1
    del tasks[2]
    assert offers.withdraw(loan) == 0
    assert not offers.loans


async def test_a_program_that_left_gives_its_work_back_and_one_that_died_may_return(
    offers, item, tasks, autojump_clock
):
    run = offers._executor
    loan = offers.lend(item, 1)
    tasks[1] = make_task(offers)
    await trio.sleep(LEASE_SECONDS + 1)
    assert offers.list_away() == {loan.spec.id}
    assert loan.spec.id in run._registry.specs  # it is asked again, while the task leaves time
    assert offers.lend(item, 1) is loan
    assert not offers.list_away()
    offers.withdraw(loan)
    await trio.sleep(LEASE_SECONDS + 1)
    assert loan.spec.id not in run._registry.specs  # others do it now
    assert "lent" in offers.loans
    tasks.clear()
    await trio.sleep(2 * LOOK_SECONDS)
    assert not offers.loans


async def test_a_program_that_was_started_again_takes_the_place_of_the_former(offers):
    former = offers.lend(make_item(1), 1)
    now = offers.lend(make_item(2), 4)
    assert now.spec.id == former.spec.id
    assert offers._executor._registry.specs[now.spec.id].target.endswith(":2/")
    assert len(offers.list_offered()) == 1


async def test_another_number_of_jobs_keeps_run_times_and_runs_under_way(offers):
    executor, id_ = offers._executor, offers.lend(make_item(), 2).spec.id
    with executor._queue.pace.hold(id_, executor._registry.lent_slots[id_]) as run:
        run.began_s = trio.current_time() - 7
        executor._queue.pace.record_run_time(run)
        assert offers.lend(make_item(), 5).jobs == 5
        load = executor.get_load(id_)
    assert (load.workers, load.held, load.mean_ms // 1_000) == (5, 1, 7)


async def test_a_bid_on_its_way_can_be_opened_after_the_withdrawal(offers, tasks):
    loan = offers.lend(make_item(), 1)
    tasks[1] = make_task(offers, stage="bid_commit", executor=None, waiting={ME: None})
    assert offers.withdraw(loan) == 1
    assert loan.spec.id in offers.costs
    tasks[1].waiting, tasks[1].bids = {}, {ME: SimpleNamespace(commitment=None)}
    assert offers.withdraw(loan) == 0


async def test_a_judge_comes_and_goes_with_what_it_judges(offers):
    judge = "http://node:secret@127.0.0.1:1/judge"
    loan = offers.lend(make_item(verification="judged", judge=judge), 1)
    assert offers.judges[loan.spec.id] == loan.judge.id
    assert {loan.spec.id, loan.judge.id} == set(offers._executor._registry.specs)
    offers.withdraw(loan)
    assert not offers._executor._registry.specs


async def test_the_capabilities_of_the_config_stay(tmp_path):
    executor = CapabilityExecutor([], CallLimits(), 1, tmp_path)
    config = Config(capability=(OWN,))
    offers = SoldCapabilities(config, executor, ME, list)
    assert offers.list_away() == set(offers.costs)  # this executor does not know it
    assert len(offers.costs) == len(offers.judges) == 1


async def test_a_loan_that_its_program_prices_is_priced_after_the_first_answer(offers):
    loan = offers.lend(make_item(strategy=BY_PROGRAM), 1)
    assert not offers.is_priced(loan.spec.id)
    offers.pricers[loan.spec.id].is_ready = True
    assert offers.is_priced(loan.spec.id)
    assert not offers.is_priced(b"unknown")
