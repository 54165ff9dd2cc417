"""Sellers' bids, the buyer's award, and what reputation changes."""

from types import SimpleNamespace

import pytest

from crdt.facts.resources import Amounts
from devnet.sim.queues.market import MarketRules, QueueWorld
from econode.exec.formats.messages import PRODUCT, Outcome
from econode.exec.formats.states import RunState
from econode.exec.place import award
from econode.exec.place.award import AssessedBid, CommandDemand
from econode.schemas.jobs import JobOrder
from node.agents.capabilities import SoldCapabilities
from node.calls.buyer import Buyer
from node.exec.buyer.experience import Experience
from node.exec.queue.pricing import Pricing
from node.home.config_sharing import SharingConfig
from node.machine.beat import read_trio_ms
from node.tasks.jobs.service import Jobs
from protocols.calls.messages import Quote, RunBid
from protocols.calls.routing import CallExperience
from protocols.exec.bidding import find_wait_s, make_bid
from tests.calls.world import pass_time
from tests.exec.queue.test_queue import Machine


@pytest.mark.parametrize(
    ("posted", "settings", "rates"),
    [
        (100, {}, [100, 150, 200, 200]),
        (290, {}, [290] * 4),
        (100, {"price_ceiling": 0.1}, [100] * 4),
        (290, {"price_floor": 0.1, "price_ceiling": 0.3}, [100, 200, 300, 300]),
        (0, {"price_floor": 0.1}, [0] * 4),
    ],
)
async def test_the_rate_follows_the_load_unless_the_owner_has_fixed_it(posted, settings, rates):
    machine = Machine(Amounts(0, 4, 0))
    executor = SimpleNamespace(admission=SimpleNamespace(queue=machine))
    offers = SimpleNamespace(sharing=SharingConfig(**settings))
    pricing = Pricing(SimpleNamespace(services={SoldCapabilities: offers}, executor=executor))
    for rate in rates:
        assert pricing.make_bid(b"ann", b"ann", posted).rate == rate
        machine.ask(b"bob", 4)
    assert [pricing.accepts(b"ann", x, posted) for x in (rates[0] - 1, rates[0])] == [False, True]
    assert pricing.accepts(b"old", posted, posted)
    assert not pricing.accepts(b"stranger", posted - 1, posted)


def test_a_bid_waits_longer_for_more_cores_and_behind_the_buyers_own_jobs():
    machine = Machine(Amounts(0, 8, 0))
    for cores in (2, 2, 2, 8, 8):
        machine.ask(b"ann", cores)
    own, other = (make_bid(machine, buyer, 100, 600) for buyer in (b"ann", b"cy"))
    waits = [find_wait_s(other, cores, False) for cores in (2, 4, 8)]
    assert 0 == waits[0] < waits[1] < waits[2] < find_wait_s(own, 8, False)
    assert find_wait_s(own, 8, True) == waits[2]


@pytest.mark.parametrize(
    ("winner", "loser", "reason"),
    [
        (AssessedBid(0.1, upload_s=20), AssessedBid(0.29, reputation=1), "cheaper"),
        (AssessedBid(0.29), AssessedBid(0.1, upload_s=9_000), "your files"),
        (AssessedBid(0.2), AssessedBid(0, wait_s=90_000), "sooner"),
        (AssessedBid(0.2, cores=16), AssessedBid(0.1, cores=2), "idle cores"),
        (AssessedBid(0.2, speed=2), AssessedBid(0.1), "faster"),
        (AssessedBid(0.3), AssessedBid(0.1, loss=0.3), "record"),
    ],
)
def test_the_award_and_its_reason(winner, loser, reason):
    assert award.compute_score(winner, CommandDemand()) < award.compute_score(
        loser, CommandDemand()
    )
    assert reason in award.explain_win(winner, loser, CommandDemand())


def test_speeds_are_learnt_only_from_commands_that_ran_at_several_sellers():
    runs = [("a", "fast", 100), ("a", "slow", 200), ("b", "fast", 9_999), ("c", "other", 50)]
    speeds = award.learn_speeds(runs * 20)
    assert speeds.keys() == {"fast", "slow"}
    assert speeds["fast"] / speeds["slow"] == pytest.approx(2, rel=0.05)


@pytest.mark.parametrize(
    ("wait_s", "stall", "outcome", "ratings"),
    [
        (0, "", Outcome(0), [False, True]),
        (600, "", Outcome(1), [True]),
        (0, "no credits", Outcome(failure="too much memory"), []),
        (600, "", Outcome(failure="a reboot", is_lost=True), [False]),
    ],
)
async def test_only_late_and_lost_runs_count_against_a_seller(
    wait_s, stall, outcome, ratings, tmp_path, nursery, autojump_clock
):
    noted = []
    scout = SimpleNamespace(note_outcome=lambda _, is_good, __: noted.append(is_good))
    buyer = SimpleNamespace(
        scout=scout, suppliers=SimpleNamespace(runs=SimpleNamespace(records={}))
    )
    jobs = Jobs(SimpleNamespace(home=SimpleNamespace(path=tmp_path)))
    experience = Experience(SimpleNamespace(services={Jobs: jobs, Buyer: buyer}))
    job, record = jobs.begin(b"job", None, JobOrder("run", "make")), CallExperience(b"seller")
    job.run_state, job.stall_reason = RunState.QUEUED, stall
    record.note_quote(Quote(PRODUCT, None, 1, bid=RunBid(1, 0, ((1, wait_s),), 0)), read_trio_ms())
    experience.expect_start(job, record, 1)
    nursery.start_soon(experience.run)
    await pass_time(700)
    experience.note_outcome(job, b"seller", outcome, 1)
    assert noted == ratings


def test_the_simulated_market_beats_its_controls():
    def simulate(**rules):
        return QueueWorld(1, 0.5, MarketRules(**rules), days=10).run()

    assert simulate().read_result_s() < 0.9 * simulate(choice="earlier").read_result_s()
    unrated = simulate(suspect="loses runs", has_reputation=False)
    assert simulate(suspect="loses runs").read_suspects_work() < unrated.read_suspects_work() / 2
