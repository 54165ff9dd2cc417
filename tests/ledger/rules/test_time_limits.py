"""Payment by time at its limits: a drained escrow, absurd times, a buyer's own checkers, and items
that were left out."""

import pytest
from msgspec.structs import replace

from crdt.facts import KeyWithheld, Metered, OfferedQuote, Settled, decode_fact, encode_fact
from crdt.facts.samples import encode_item_set
from crdt.facts.tasks import Meter
from crdt.log import compute_root
from devnet.vectors.fixtures.places import digest
from devnet.vectors.scenarios.village import (
    OFFERED,
    PACK,
    RUNNING,
    SECOND_PRICE,
    SERVED,
    SERVICE,
    VectorVillage,
)
from econode.formats.pack_format import LEFT_OUT, OUTPUT, REJECTED
from identity.schema import U63_MAX
from protocols.agents.plan import Planner
from protocols.agents.strategies import Cost, cost_plus
from protocols.auction.commit_reveal import compute_work_commitment
from protocols.ledger.operations.operation import (
    CommitWork,
    Offer,
    RevealWork,
    WorkCommitment,
    WorkOpening,
)
from protocols.ledger.operations.samples import (
    ComparedItem,
    Comparison,
    OpenSamples,
    SampleOpening,
)
from protocols.ledger.operations.tasks import GiveKeys, TaskKey
from protocols.ledger.task_rules import spot
from protocols.tasks.packs import encode_pack_output

FLAT = replace(OFFERED, packs=True)
TIMED = replace(FLAT, second_price=SECOND_PRICE)
CLOSE = {"checks": "all_within_tolerance", "tolerance": 0, "run_us": 10**6}
SALT, BOX = bytes(32), bytes(80)


@pytest.fixture(autouse=True)
def _checks_for_any_fee(monkeypatch):
    monkeypatch.setattr(Planner, "is_check_paid", lambda *_: True)


class Workshop(VectorVillage):
    def __init__(self, workers, offered):
        super().__init__(semantics=7)
        self.workers = [self.hire(f"w{number}", 10_000) for number in range(workers)]
        self.act(*((name, Offer((offered,))) for name in self.workers))

    @property
    def task(self):
        return next(iter(self.chain.state.books.tasks.values()), None)

    def name(self, key):
        return next(name for name, each in self.keys.items() if each.public == key)

    def find(self, kind):
        return [fact for _, facts in self.steps for fact in facts if isinstance(fact, kind)]

    def ask_flat(self, capability):
        for name in self.workers:
            costs = {capability: Cost(base=10)}
            key = self.keys[name].public
            self._planners[name] = Planner(self.committee, key, digest(name), cost_plus, costs)

    def run_for(self, times_us, output, size=0):
        """Each party gets its key, and seals `output` with its time after 40 seconds."""
        task = self.task
        self.act(("alice", GiveKeys(tuple(TaskKey(task.id, task.round, x, BOX) for x in times_us))))
        self.act(wait_ms=40_000)
        context = self.committee.network, self.committee.id, task.id, task.round
        for key, run_us in times_us.items():
            seal = compute_work_commitment(*context, key, output, size, SALT)
            work = WorkCommitment(task.id, task.round, seal, None, run_us)
            self.act((self.name(key), CommitWork((work,))))


def test_a_withheld_key_pays_checkers_no_more_than_earlier_rounds_have_left():
    shop = Workshop(6, TIMED)
    shop.open_task(4, 6_000_000, sealed=True, check_fee=4, meter=Meter(0, 40, None, None), **CLOSE)
    task, output = shop.task, digest("claimed")
    found = OUTPUT.to_bytes() + task.input + digest("found")
    root = compute_root([found])
    for seconds in ((18, 0), (38, 38), (12, 12), (40,)):  # in the last round, one key is withheld
        while task.stage == "queued":
            shop.act(wait_ms=1_000)
        shop.play(dict.fromkeys(shop.workers, RUNNING), until="awarded")
        shop.run_for({task.executor: 38_000_000 if task.round == 1 else 1_000}, output, 7)
        shop.run_for({key: x * 10**6 for key, x in zip(task.waiting, seconds, strict=False)}, root)
        if len(seconds) == 1:
            break
        if task.stage == "extra_commit":
            shop.run_for(dict.fromkeys(task.waiting, seconds[0] * 10**6), root)
        opening = WorkOpening(task.id, task.round, output, 7, SALT)
        shop.act((shop.name(task.executor), RevealWork((opening,), shop.sign_receipts(output))))
        dissent = SampleOpening(
            task=task.id,
            round=task.round,
            root=root,
            salt=SALT,
            compared=ComparedItem(0, found, spot.make_claimed_leaf(task)),
            found_path=(),
            claimed_path=(),
            comparison=Comparison(differing=encode_item_set([0])),
        )
        shop.act(*((shop.name(key), OpenSamples((dissent,))) for key in task.waiting))
    assert task.escrow < 40
    while shop.task is not None:
        shop.act(wait_ms=10_000)
    assert shop.find(KeyWithheld)
    assert shop.chain.state.stake.get_total("escrow") == 0


def test_an_absurd_stated_time_leaves_facts_that_can_be_read():
    shop = Workshop(2, FLAT)
    shop.ask_flat(FLAT.id)
    shop.open_task(items=4, checks="spot", check_fee=400, run_us=U63_MAX)
    says = dict.fromkeys(shop.workers, "right")
    shop.play(says, until="awarded")
    (checker,) = set(shop.workers) - {shop.name(shop.task.executor)}
    shop.act((checker, Offer((replace(FLAT, second_price=1),))))
    shop.play(says)
    (bill,) = shop.find(Metered)
    assert decode_fact(encode_fact(bill)).run_us < 60_000_000


def test_the_first_two_workers_cannot_cut_an_executors_time():
    shop = Workshop(6, TIMED)
    shop.open_task(9, items=3, check_fee=9, meter=Meter(500, 500, None, None), **CLOSE)
    says = dict.fromkeys(shop.workers, "right")
    shop.play(says, until="awarded")
    shop.act(wait_ms=40_000)
    shop.runs_us = dict.fromkeys(shop.workers, 40_000_000)
    shop.play(says, until="verifiers_drawn")
    shop.runs_us |= {shop.name(key): 1 for key in shop.task.verifiers}
    shop.play(says, until="verifiers_drawn")
    shop.act(wait_ms=40_000)
    shop.play(says)
    assert [each.price for each in shop.find(Settled)] == [100]


def test_the_size_of_an_item_that_was_left_out_is_not_paid():
    shop = Workshop(1, replace(SERVED, packs=True, second_price=100_000))
    offered = shop.chain.state.get_offer(shop.keys["w0"].public)
    shop.act(("w0", Offer(offered, quotes=(OfferedQuote(SERVICE, 0, 30, 0, 0, 0),))))
    shop._planners["w0"].costs[SERVICE] = Cost(base=0, per_kib=30, second_price=100_000)
    shop.open_task(capability=SERVICE, items=3, run_us=10**6)
    results = [(OUTPUT, b"ONE"), (REJECTED, b"KeyError"), (LEFT_OUT, b"")]  # those of PACK
    receipts = shop.sign_receipts(encode_pack_output([b"one", b"two", b"three"], results)[1].digest)
    shop.sign_receipts = lambda _: receipts
    shop.play({"w0": PACK})
    while shop.task is not None:
        shop.act(wait_ms=3_600_000)
    (bill,), (settled,) = shop.find(Metered), shop.find(Settled)
    assert bill.price - settled.price == 30
