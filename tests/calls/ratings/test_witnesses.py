"""What reports of wrong work cost a seller, in auctions and in sweeps."""

from collections import Counter
from functools import partial
from types import SimpleNamespace

import pytest

from crdt.direct_reputation import (
    HALF_LIFE_MS,
    DirectVerdict,
    WorkTally,
    judge_sellers,
    share_voices,
)
from crdt.reputation import PPM
from devnet.sim.queues import liars
from devnet.sim.queues import sweeps as simulation
from econode.exec.formats.messages import Outcome
from econode.exec.formats.queue_messages import StageCounts
from econode.exec.place.award import AssessedBid, CommandDemand, compute_score
from econode.exec.sweeps.detached import _Detacher
from identity.schema import U63_MAX
from node.exec.buyer.supervisor import SweepSupervisor
from node.exec.buyer.sweeps import _deal_again
from protocols.exec.placing import DISTRUSTED, FULL_TRUST, SlotView, SweepPlacement, compute_trust
from protocols.exec.sweeps import HOME, Array, SweepRecord
from tests.exec.test_sweeps import Two

SELLER, RIVAL, *BUYERS = (bytes([number]) * 32 for number in range(14))
FOUNDER, ANN, BOB, CY, ME = BUYERS[:5]
FIVE = dict.fromkeys(BUYERS[:5], 10_000) | {FOUNDER: 960_000}
TWELVE = dict.fromkeys(BUYERS, 10_000)
PRAISE = WorkTally(SELLER, 0, 100, paid=100 * PPM)
WRONG = PRAISE.add(WorkTally(SELLER, 0, wrong=1))
WORST = WorkTally(SELLER, 0, failed=U63_MAX, wrong=U63_MAX)


def judge(tallies, credits, me=ME, now_ms=0):
    summaries = {rater: [tally] for rater, tally in tallies.items()}
    return judge_sellers(summaries, credits, me, now_ms).get(SELLER, DirectVerdict())


def score(verdict, price=1.0, is_checked=False):
    reputation = verdict.masses.score_ppm() / PPM
    offer = AssessedBid(0.1 * price, reputation=reputation, loss=verdict.loss_ppm / PPM)
    return compute_score(offer, CommandDemand(is_checked=is_checked))


@pytest.mark.parametrize("credits", [FIVE, TWELVE], ids=["five", "twelve"])
@pytest.mark.parametrize("report", [WRONG, WORST], ids=["true", "false"])
@pytest.mark.parametrize(("reporter", "me"), [(FOUNDER, ME), (ANN, ME), (ANN, FOUNDER)])
def test_one_report_decides_equal_auctions_and_only_close_ones(credits, report, reporter, me):
    for others in ({}, {me: PRAISE}, dict.fromkeys(credits, PRAISE)):
        reported = score(judge(others | {reporter: report}, credits, me))
        for before in (judge(others, credits, me), judge(others | {reporter: PRAISE}, credits, me)):
            assert score(before) < reported < score(before, liars.CLOSE_PRICE_RATIO)


def test_a_false_report_gains_nothing_from_rare_real_failures():
    rare = WorkTally(SELLER, 0, 24, failed=1, paid=100 * PPM)
    tallies = dict.fromkeys(TWELVE, PRAISE) | {BOB: rare, CY: rare}
    reported = score(judge(tallies | {ANN: WORST}, TWELVE))
    assert reported < score(judge(tallies, TWELVE), liars.CLOSE_PRICE_RATIO)


@pytest.mark.parametrize("credits", [FIVE, TWELVE], ids=["five", "twelve"])
@pytest.mark.parametrize("reporters", [(FOUNDER, ANN, BOB), (ANN, BOB, CY)])
def test_three_reports_outweigh_any_praise_until_they_fade(credits, reporters):
    tallies = dict.fromkeys(credits, PRAISE) | dict.fromkeys(reporters, WRONG)
    verdict = judge(tallies, credits)
    assert score(verdict, is_checked=True) > score(DirectVerdict(), price=100)
    assert compute_trust(verdict.witnesses_ppm) == 0
    assert judge(tallies, credits, now_ms=HALF_LIFE_MS).loss_ppm == 0


def test_a_checked_command_does_not_avoid_a_seller_for_one_report():
    assert score(judge({ANN: WRONG}, TWELVE), is_checked=True) == score(DirectVerdict())


def test_keys_share_their_owners_voice():
    keys = [b"key %d" % number for number in range(50)]
    whole = share_voices(TWELVE | {keys[0]: 5_000})[keys[0]]
    split = share_voices(TWELVE | dict.fromkeys(keys, 100))
    assert 0 < sum(split[key] for key in keys) <= whole
    penniless = share_voices({FOUNDER: 1_000_000} | dict.fromkeys(keys, 1))
    assert sum(penniless[key] for key in keys) < PPM // 100


def test_the_simulated_liar_loses_its_work():
    def simulate(has_reputation):
        world = liars.LiarWorld(3, 0.5, has_reputation, has_founder=False, days=12)
        world.run()
        return world.work

    work, control = simulate(True), simulate(False)
    for figure in ("after the first week", "from those who never check"):
        assert work[figure] < liars.WORK_RATIO_MAX * control[figure]


def test_a_simulated_false_report_costs_only_close_auctions():
    world = liars.SlanderWorld(3, 0.5, has_founder=True, days=5)
    world.run()
    assert world.auctions.keys() == {"won", "lost, close"}


@pytest.mark.parametrize(
    ("witnesses", "counts"),
    [((0, 0), [45, 45]), ((1, 0), [40, 50]), ((2, 0), [1, 89]), ((3, 3), [45, 45])],
)
def test_a_detached_sweep_is_dealt_by_reports(witnesses, counts):
    trusts = [compute_trust(count * PPM) for count in witnesses]
    shares = _deal_again([list(range(45)), list(range(45, 90))], trusts, pinned={0, 89})
    assert list(map(len, shares)) == counts
    assert sorted(shares[0] + shares[1]) == list(range(90))
    assert 0 in shares[0]


@pytest.mark.parametrize(("room", "rooms"), [(2, [0, 2]), (1, [9, 1])])
def test_inputs_that_cannot_move_avoid_a_bad_record_if_others_have_room(room, rooms):
    losses = {9: judge({ANN: WRONG, BOB: WRONG}, FIVE).loss_ppm / PPM, room: 0}
    shares = {x: SimpleNamespace(room=x, bid=SimpleNamespace(loss=losses[x])) for x in losses}
    assert _Detacher._list_room(SimpleNamespace(_shares=shares, _items="ab"), set()) == rooms


def test_waiting_inputs_leave_a_distrusted_seller_and_return_if_no_other_is_left():
    two = Two(may_repeat=True)
    two.views[two.bad].trust = 0
    two.look().decide()
    two.withdraw()
    assert (two.bad.inputs, two.bad.remark) == ([0, 1], DISTRUSTED)
    two.bad.tally = StageCounts()
    two.views[two.bad].free_cores = 2
    two.look().decide()
    assert not two.good.leaving
    two.sweep.note_outcomes(two.good, {20: Outcome(failure="stopped", is_lost=True)})
    two.look().decide()
    assert two.bad.inputs == [0, 1, 20]
    two.views[two.good] = SlotView(unreachable_s=600)
    two.look().decide()
    assert sorted(two.bad.inputs) == list(range(40))


@pytest.mark.parametrize(
    ("trust", "other", "count", "dealt"),
    [(100, RIVAL, 3, 2), (80, RIVAL, 3, 1), (0, RIVAL, 9, 0), (0, HOME, 9, 2)],
)
def test_an_attended_sweep_serves_a_reported_seller_last(trust, other, count, dealt):
    arrays = [Array(seller, b"", (), slots=2) for seller in (SELLER, other)]
    views = {x: SlotView(is_reachable=True, free_cores=2, has_files=True) for x in arrays}
    views[arrays[0]].trust = trust
    sweep = SweepRecord(b"", b"", count, 1, 1, arrays, set(), is_attended=True)
    SweepPlacement(sweep, views, 0).decide()
    assert len(arrays[0].inputs) == dealt


@pytest.mark.parametrize("simulate", [simulation.simulate_accidents, simulation.simulate_attended])
def test_distrust_loses_and_repeats_no_input(simulate, monkeypatch):
    trusts = Counter({b"1": 80, b"2": 0, HOME: FULL_TRUST})
    monkeypatch.setattr(
        simulation, "SweepSupervisor", partial(SweepSupervisor, read_trust=trusts.__getitem__)
    )
    assert [x for x in map(simulate, range(6)) if x.lost or x.repeated] == []
