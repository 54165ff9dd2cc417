"""The decisions about further committees, on real states."""

from dataclasses import replace
from itertools import pairwise

import pytest

from crdt.facts import CommitteeFormed
from devnet.sim.market.crowd import CAPABILITY, HonestMarket
from devnet.sim.market.parties.party import check_receipt
from devnet.sim.market.parties.plan import make_key
from protocols.ledger.growth import buying
from protocols.ledger.growth.buying import Queue, choose_queue
from protocols.ledger.growth.consent import GrowthConsent, compute_allowance, is_trusted, list_grown
from protocols.ledger.growth.forming import FORMATION_MS, TURN_MS, CommitteeFounder
from protocols.ledger.growth.load import CommitteeLoad, Gauge, count_waiting, merge_reports
from protocols.ledger.growth.working import CommitteeChooser, plan_move
from protocols.ledger.members.committees import derive_founding
from protocols.ledger.operations.operation import (
    Bond,
    ConsentCommittee,
    Export,
    FormCommittee,
    Offer,
    Transfer,
)
from protocols.ledger.state import EconomyState

PEERS = sorted(make_key(f"spare{number}") for number in range(9))
STRANGER = make_key("stranger")
BOND, FREE, QUEUE_MS = 2_000, 3_000, 10_000
SHARE = BOND + FREE


def consent_of(me, **changes):
    return replace(
        GrowthConsent(me, frozenset([me, *PEERS]), 4 * SHARE, BOND, FREE, 8, QUEUE_MS), **changes
    )


class Network(HonestMarket):
    """A founding committee in which tasks wait, and peers that serve."""

    def __init__(self, serving=PEERS, tasks=20):
        super().__init__()
        self.run([(self.buyer, Transfer(key, 100_000)) for key in (*PEERS, STRANGER)])
        self.open(tasks)
        self.founders = {key: CommitteeFounder(consent_of(key)) for key in serving}
        self.said, self.seconds_passed, self.is_long = [], 0, True

    def live(self, seconds):
        for _ in range(seconds):
            reports = {
                x.committee: CommitteeLoad(x.committee, 0, self.is_long)
                for x in self.state.formed()
            }
            plans = [
                (k, x.plan(self.state, reports, SHARE, 1_000)) for k, x in self.founders.items()
            ]
            pairs = [(key, body) for key, body in plans if body is not None]
            self.seconds_passed += 1
            self.said += [(self.seconds_passed, *pair) for pair in pairs]
            self.run(pairs, wait_ms=1_000)
            if count_waiting(self.state) < 8 <= self.state.books.opened_count:
                self.open(20)

    def list_proposals(self):
        return [(at, body) for at, _, body in self.said if isinstance(body, FormCommittee)]

    def form(self, name="grown-1", members=PEERS[:4]):
        """Form a committee by hand, and return its state."""
        self.run([(members[0], FormCommittee(name, tuple(members), BOND, FREE, FORMATION_MS))])
        (proposal,) = self.state.proposals()
        facts = []
        self.on_facts = facts.extend
        self.run([(key, ConsentCommittee(proposal.committee)) for key in members])
        (fact,) = (each for each in facts if isinstance(each, CommitteeFormed))
        state = self.state
        founding = derive_founding(state.committee, state.position, fact, state.parameters)
        return EconomyState(*founding, check_receipt)


def test_a_long_queue_forms_one_committee_after_the_other_while_four_peers_are_free():
    network = Network()
    network.live(90)
    assert [(x.name, set(x.members)) for x in network.state.formed()] == [
        ("grown-1", set(PEERS[:4])),
        ("grown-2", set(PEERS[4:8])),
    ]
    first, second = (at for at, _ in network.list_proposals())
    assert first == QUEUE_MS // 1_000
    assert second > first + QUEUE_MS // 1_000
    assert len(network.said) == 2 * (1 + 4)


def test_a_short_queue_forms_nothing():
    network = Network(tasks=7)
    network.live(60)
    assert network.said == []


def test_tasks_that_nobody_offers_are_no_queue():
    network = Network(tasks=64)
    assert count_waiting(network.state) == 64
    network.run([(key, Offer(())) for key in network.members])
    assert count_waiting(network.state) == len(network.state.books.bidding) < 64


def test_no_committee_forms_while_a_grown_one_has_a_short_queue():
    network = Network()
    network.is_long = False
    network.live(90)
    assert [formed.name for formed in network.state.formed()] == ["grown-1"]


def test_a_peer_that_does_not_consent_is_passed_over_and_the_shares_return():
    network = Network(serving=PEERS[1:5])
    network.live(130)
    (formed,) = network.state.formed()
    assert set(formed.members) == set(PEERS[1:5])
    first, _ = network.list_proposals()
    assert first[0] == (QUEUE_MS + TURN_MS) // 1_000
    assert all(network.state.stake.get(key, "transit") == 0 for key in PEERS)


def test_proposals_that_nobody_answers_grow_rare():
    network = Network(serving=PEERS[:1])
    network.live(600)
    times = [at for at, _ in network.list_proposals()]
    pauses = [later - at - FORMATION_MS // 1_000 for at, later in pairwise(times)]
    assert len(pauses) >= 3
    assert all(later > 1.8 * pause for pause, later in pairwise(pauses))


def test_restarts_between_all_steps_repeat_none():
    network = Network(serving=PEERS[:4])
    network.live(QUEUE_MS // 1_000)
    for _ in range(5):
        network.founders = {key: CommitteeFounder(consent_of(key)) for key in PEERS[:4]}
        network.live(1)
    network.live(60)
    assert len(list(network.state.formed())) == 1
    assert len(network.said) == 1 + 4


@pytest.mark.parametrize(
    ("proposer", "changes", "is_accepted"),
    [
        (PEERS[1], {}, True),
        (STRANGER, {}, False),
        (PEERS[1], {"members": (*PEERS[:3], STRANGER)}, False),
        (PEERS[1], {"members": tuple(PEERS[1:5])}, False),
        (PEERS[1], {"name": "work"}, False),
        (PEERS[1], {"free": FREE + 1}, False),
        (PEERS[1], {"duration_ms": FORMATION_MS + 1}, False),
    ],
)
def test_consent_covers_only_what_the_owner_agreed_to(proposer, changes, is_accepted):
    network = Network()
    terms = {"name": "grown-1", "members": tuple(PEERS[:4]), "bond": BOND, "free": FREE}
    network.run([(proposer, FormCommittee(**{**terms, "duration_ms": FORMATION_MS, **changes}))])
    assert len(network.state.books.proposals) == 1
    body = CommitteeFounder(consent_of(PEERS[0])).plan(network.state, {}, SHARE, 1_000)
    assert isinstance(body, ConsentCommittee) == is_accepted


def test_a_stranger_that_takes_the_name_stops_nothing_and_gets_no_credits():
    network = Network(serving=PEERS[:4])
    network.form("grown-1", [STRANGER, *PEERS[6:]])
    network.live(30)
    assert [x.name for x in list_grown(consent_of(network.buyer), network.state)] == ["grown-2"]


def test_a_committee_is_used_while_it_survives_its_strangers():
    committee = Network().form().committee
    assert is_trusted(consent_of(STRANGER, peers=frozenset(PEERS[1:])), committee)
    assert not is_trusted(consent_of(STRANGER, peers=frozenset(PEERS[2:])), committee)


def test_the_allowance_counts_credits_wherever_they_are():
    network = Network()
    there, consent = network.form(), consent_of(PEERS[0])
    assert compute_allowance(consent, network.state, [there], 7) == 3 * SHARE - 7
    network.run([(PEERS[0], FormCommittee("other", tuple(PEERS[:4]), BOND, FREE, 1_000))])
    network.run([(PEERS[0], ConsentCommittee(next(network.state.proposals()).committee))])
    assert compute_allowance(consent, network.state, [there], 0) == 2 * SHARE


def test_a_report_ignores_a_peak_a_dip_and_one_liar():
    long, short = Network().state, Network(tasks=1).state
    gauge = Gauge(consent_of(PEERS[0]))
    seen = [gauge.read(state, 1_000).is_long for state in [long] * 6 + [short] * 6]
    assert seen == [False] * 4 + [True] * 7 + [False]
    id_ = long.committee.id
    reports = [
        *[CommitteeLoad(id_, 5, False)] * 3,
        CommitteeLoad(id_, 0, True),
        CommitteeLoad(bytes(16), 0, True),
    ]
    assert merge_reports(id_, reports) == CommitteeLoad(id_, 5, False)
    assert merge_reports(id_, reports[-1:]) is None


# --- workers --------------------------------------------------------------------------------------


@pytest.fixture
def two():
    """Thirty workers, and the ids of two grown committees."""
    network = Network()
    workers = network.hire([(1_000, 10)] * 30)
    ids = [network.form(f"grown-{n}", PEERS[4 * n :][:4]).committee.id for n in (0, 1)]
    return network, workers, ids


def spread(network, workers, ids, distance):
    """How many workers each committee has in the end; reports lag by two seconds."""
    movers, joined = (
        [CommitteeChooser(consent_of(key)) for key in workers],
        {key: [] for key in workers},
    )
    counts = [dict.fromkeys(ids, 0)] * 2
    for _ in range(300):
        reports = {id_: CommitteeLoad(id_, count, False) for id_, count in counts[-2].items()}
        for mover in movers:
            own = joined[mover.consent.me]
            due = mover.update_joinable(network.state, reports, own, SHARE, 1_000)
            trips = {x.committee: distance(mover.consent.me, x.committee) for x in due}
            own += filter(None, [mover.choose(trips)])
        counts.append({id_: sum(id_ in own for own in joined.values()) for id_ in ids})
    return joined, list(counts[-1].values())


def test_workers_fill_each_committee_to_its_part_and_the_others_stay(two):
    joined, counts = spread(*two, lambda *_: 1)
    assert all(10 <= count <= 12 for count in counts)
    assert max(map(len, joined.values())) == 1


def test_the_few_workers_that_consent_take_the_room_that_the_others_leave(two):
    network, workers, ids = two
    assert spread(network, workers[:3], ids, lambda *_: 1)[1] == [3, 3]


def test_a_worker_prefers_the_nearer_committee_and_never_takes_one_out_of_reach(two):
    network, workers, (near, far) = two
    reports = {near: CommitteeLoad(near, 4, False), far: CommitteeLoad(far, 2, False)}
    mover = CommitteeChooser(consent_of(workers[0]))
    assert len(mover.update_joinable(network.state, reports, [], SHARE, 10**6)) == 2
    assert mover.choose({near: 5, far: 150}) == near
    assert mover.choose({near: 5, far: 6}) == far
    assert mover.choose({}) is None
    assert mover.update_joinable(network.state, reports, [], SHARE - 1, 10**6) == []


def test_a_worker_sends_its_share_once_and_never_fills_a_bond_up():
    network = Network()
    (worker,), there = network.hire([(1_000, 10)]), network.form()
    consent, main = consent_of(worker), network.state
    assert plan_move(consent, main, there, SHARE, 0) == Export(there.committee.id, worker, SHARE)
    assert plan_move(consent, main, there, SHARE, SHARE) is None
    assert plan_move(consent, main, there, SHARE - 1, 0) is None
    assert plan_move(consent_of(PEERS[0], bond=9_000), main, there, 10**6, 0) is None
    assert plan_move(consent_of(STRANGER), main, main, 0, 0) == Bond(BOND)


# --- buyers ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("main", "grown", "chosen"),
    [
        ((500, 400, 8), [], (b"main", 64)),
        ((5, 5, 8), [(0, 0, 8)], (b"main", 4)),
        ((8, 0, 8), [(0, 0, 20)], (b"0", 20)),
        ((50, 40, 200), [(0, 0, 20)], (b"0", 20)),  # the workers have room, but checks wait
        ((30, 20, 10), [(20, 10, 10), (45, 5, 40), (90, 80, 10)], (b"1", 20)),
        ((10, 0, 10), [(20, 10, 10)], (b"main", 5)),
        ((0, 0, 0), [(20, 10, 10)], (b"0", 5)),
    ],
)
def test_tasks_go_to_the_shortest_queue_once_the_founding_committee_is_full(main, grown, chosen):
    queues = [Queue(b"%d" % number, *each) for number, each in enumerate(grown)]
    queue, count = choose_queue(consent_of(STRANGER), Queue(b"main", *main), queues, 64)
    assert (queue.committee, count) == chosen


def test_a_committee_without_sellers_has_no_slots_and_no_verifiers():
    network = Network()
    for state, is_able in ((network.state, True), (network.form(), False)):
        assert bool(buying.read_queue(state, STRANGER, CAPABILITY.id, "exact").slots) == is_able
        assert buying.has_verifiers(state, STRANGER, CAPABILITY.id) == is_able


def test_a_sum_pays_for_many_tasks_within_every_bound():
    network = Network()
    there, main = network.form(), network.state
    queue = Queue(there.committee.id, 0, 0, 8)

    def compute(me=STRANGER, most=10, committees=1, allowance=10**6, **changes):
        consent = consent_of(me, **changes)
        return buying.compute_lump_sum(consent, main, there, queue, most, committees, allowance)

    assert compute() == 10 * buying.LUMP_SUM_TASKS
    assert compute(allowance=500) == 500
    assert compute(most=1_000, committees=4) == SHARE
    assert compute(most=1_000, credits_max=10**6) == (100_000 - 20) // 2
    assert compute(most=1_000, allowance=999) == 0
    assert compute(PEERS[0], free=0, allowance=FREE // 4) == 0  # little beside what is there


def test_what_returns_leaves_an_agent_its_free_credits():
    there = Network().form()
    assert buying.compute_withdrawal(consent_of(PEERS[0]), there) == 0
    assert buying.compute_withdrawal(consent_of(PEERS[0], free=1_000), there) == FREE - 1_000 - 1
