"""The services of growth on real states. Links, the ledger and the ordering are left out."""

from copy import copy
from dataclasses import replace
from types import SimpleNamespace

import msgspec
import pytest
import trio

from crdt.facts import Rejected, TaskTerms
from devnet.sim.market.crowd import CAPABILITY
from identity.keys import compute_peer_id
from node.home.config import CommitteesConfig, Config, GrowthConfig
from node.ledger.crossings.funding import Funder
from node.ledger.growth import chooser
from node.ledger.growth.chooser import Chooser
from node.ledger.growth.grower import Grower
from node.ledger.growth.grown import GrownCommittees
from node.ledger.growth.service import SpreadService
from node.problem import Problem
from node.schemas.task_options import TaskOptions
from node.schemas.tasks import TaskBatch, TaskRequest, TasksSubmitted
from node.tasks.capability_names import ChosenCapability
from protocols.agents.price_list import PRICES, encode_prices
from protocols.agents.strategies import Cost
from protocols.ledger.growth.buying import IDLE_MS
from protocols.ledger.growth.forming import CommitteeFounder
from protocols.ledger.growth.load import REPORT_LOCATION, CommitteeLoad, encode_load_report
from protocols.ledger.operations.operation import Bond, Export, Offer, TaskSpec, Transfer
from tests.ledger.growth.test_decisions import (
    BOND,
    FREE,
    PEERS,
    SHARE,
    STRANGER,
    Network,
    consent_of,
)

ME, ASK, BUDGET = STRANGER, 20, 40
OFFERED = Offer((CAPABILITY,))


class Account:
    """Notes what is signed. Nothing is executed; `refusal` is the outcome of each operation."""

    def __init__(self):
        self.bodies, self.refusal = [], None

    def get_pending(self):
        return []

    def prepare(self, body):
        self.bodies.append(body)
        return SimpleNamespace(rejected=self.refusal, wait=trio.lowlevel.checkpoint)

    try_submit = prepare

    def release(self, ordered):
        pass


class GrowthPlace:
    def __init__(self, node, name, network):
        self.node, state = node, network.state
        self.name, self.id, self.run = name, state.committee.id, network.run
        self.chain, self.account = SimpleNamespace(state=state), Account()
        catch_up = SimpleNamespace(has_heard=lambda: True, is_behind=lambda: False)
        self.seat = SimpleNamespace(catch_up=catch_up, is_halted=False)
        self.estimate_agreed_ms = lambda: state.time_ms
        self.committee, self.task_ids, self.opened = state.committee, [], []

    def set_members(self, members):
        self.committee = replace(self.committee, members=tuple(sorted(members)))

    async def submit_tasks(self, wanted, names=()):
        self.opened += wanted.tasks
        return TasksSubmitted(tasks=("id",) * len(wanted.tasks), position=1)


class Node:
    """Follows a founding committee with a long queue, and an idle grown one whose members ask
    `ASK`. It has `credits` in the grown one."""

    def __init__(self, credits=0, credits_max=10**6, **roles):
        self.network = Network(tasks=64)
        there = copy(self.network)
        there.state = self.network.form()
        there.run([(key, OFFERED) for key in PEERS[:4]])
        there.run([(PEERS[0], Transfer(ME, credits))] if credits else [])
        self.main, self.grown = (
            GrowthPlace(self, "main", self.network),
            GrowthPlace(self, "grown-1", there),
        )
        self.main_id, self.places = self.main.id, {x.id: x for x in (self.main, self.grown)}
        peers = tuple(map(compute_peer_id, PEERS))
        growth = GrowthConfig(
            peers=peers, credits_max=credits_max, bond=BOND, queue_tasks=8, **roles
        )
        self.config = Config(growth=growth, committees=CommitteesConfig(keep_free=FREE))
        self.key, self.sought_peers, self.followed = SimpleNamespace(public=ME), frozenset(), []
        self.follow, self.update_peers = self.followed.append, lambda: None
        keys = (*PEERS, *self.network.members)
        links = [SimpleNamespace(peer=key, connected=True, rtt_ms=1) for key in keys]
        self.transport = SimpleNamespace(links=lambda: links)
        self.data = {(key, *PRICES): encode_prices({CAPABILITY.id: Cost(ASK)}) for key in PEERS}
        self.logs = self.ledger = self.directory = self
        store = SimpleNamespace(has=lambda _: True, size=lambda _: 0)
        self.blobs = SimpleNamespace(store=SimpleNamespace(store=store))
        funder = SimpleNamespace(is_busy=lambda _: False)
        self.services = {Funder: funder}
        self.services[GrownCommittees] = GrownCommittees(self)
        self.services[Chooser] = Chooser(self)
        named = {place.name: place for place in self.places.values()}
        self.spread, self.grower = SpreadService(self, named.__getitem__), Grower(self)

    def get_data(self, *place):
        return SimpleNamespace(value=self.data[place]) if place in self.data else None

    def get_card(self, key):
        return None

    async def flush(self):
        pass

    async def find_tasks(self, committee, prefix):
        return [x for x in self.places[committee].task_ids if x.startswith(prefix)]

    async def submit(self, items=None, **terms):
        """The name of the committee that gets a batch."""
        task = TaskRequest(capability=CAPABILITY.name, input="ab" * 32, items=items)
        return (await self.spread.submit(TaskBatch(tasks=(task,), paced=True, **terms))).committee

    async def live(self, seconds=3 * IDLE_MS // 1_000):
        with trio.move_on_after(seconds):
            await self.grower.run()


@pytest.fixture(autouse=True)
def specs(monkeypatch):
    async def make_specs(place, wanted, has_budget=False):
        return [TaskSpec(CAPABILITY.id, bytes(32), 1, BUDGET, 3_600_000, TaskTerms())]

    monkeypatch.setattr(chooser, "make_specs", make_specs)


@pytest.mark.parametrize(
    ("terms", "committee"),
    [
        ({}, "grown-1"),
        ({"budget": BUDGET}, "grown-1"),
        ({"budget": ASK - 1}, "main"),
        ({"options": TaskOptions(check_fee=1)}, None),
    ],
)
async def test_tasks_go_only_where_the_named_prices_are_enough(terms, committee):
    assert await Node(2_500, buy=True).submit(**terms) == committee


async def test_votes_stay_where_their_voters_were_counted(monkeypatch):
    voted = ChosenCapability(CAPABILITY.id, "exact", form=object())
    monkeypatch.setattr(chooser, "choose_for", lambda *_: voted)
    assert await Node(2_500, buy=True).submit() == "main"


async def test_packs_go_only_where_members_check_packs():
    packing = Offer((msgspec.structs.replace(CAPABILITY, packs=True),))
    plain = Offer((msgspec.structs.replace(CAPABILITY, packs=msgspec.UNSET),))
    node = Node(2_500, buy=True)
    node.main.run([(key, packing) for key in node.network.members])
    node.grown.run([(key, plain) for key in PEERS[:4]])
    assert (await node.submit(items=16), await node.submit()) == ("main", "grown-1")
    node.grown.run([(key, packing) for key in PEERS[:4]])
    assert await node.submit(items=16) == "grown-1"


@pytest.mark.parametrize("small", [None, "main", "grown"])
async def test_no_sum_goes_where_credits_could_not_go_or_return(small, autojump_clock):
    node = Node(buy=True)
    if small:
        place = getattr(node, small)
        place.set_members(place.committee.members[:3])
    assert await node.submit() == "main"
    assert len(node.main.account.bodies) == (small is None)
    assert len(list(node.grower.list_warnings())) == (small == "main")


@pytest.mark.parametrize(("known", "allowance"), [(2, 600), (1, 0), (0, 0)])
async def test_nothing_goes_while_a_transfer_on_its_way_is_not_known(known, allowance, monkeypatch):
    async def list_exports(*_):
        return [(1, SimpleNamespace(number=n, to=to, amount=400)) for n, to in sent[2 - known :]]

    node, sent = Node(credits_max=1_000, buy=True), [(1, ME), (2, PEERS[0])]
    node.main.run([(to, Export(node.grown.id, to, 400)) for _, to in sent])
    node.main.flush = node.flush
    monkeypatch.setattr("node.ledger.growth.grown.list_exports", list_exports)
    assert (await node.services[GrownCommittees].read_funds()).allowance == allowance


def test_no_committee_is_proposed_that_no_credits_could_reach():
    state = Network().state
    assert CommitteeFounder(consent_of(PEERS[0])).plan(state, {}, SHARE, 10**6)
    state.books.committee = replace(state.committee, members=state.committee.members[:3])
    assert CommitteeFounder(consent_of(PEERS[0])).plan(state, {}, SHARE, 10**6) is None


async def test_a_refused_sum_is_told_and_neither_awaited_nor_repeated_at_once(
    caplog, autojump_clock
):
    node = Node(buy=True)
    node.main.account.refusal = Rejected(ME, bytes(32), "insufficient_credits", "")
    began = trio.current_time()
    assert [await node.submit() for _ in range(5)] == ["main"] * 5
    assert (len(node.main.account.bodies), trio.current_time()) == (1, began)
    assert caplog.text.count("sends credits to grown-1 to pay for tasks there, but that fail") == 1
    await trio.sleep(60)
    await node.submit()
    assert len(node.main.account.bodies) == 2


async def test_a_prefix_that_fits_tasks_of_two_committees_names_neither():
    node = Node()
    node.main.task_ids, node.grown.task_ids = ["abcd0" + "0" * 59], ["abcd1" + "0" * 59]
    names = ("abcd0", "ABCD1.7", node.grown.task_ids[0], "ffff")
    found = [await node.spread.locate("main", name) for name in names]
    assert found == ["main", "grown-1", "grown-1", "main"]
    with pytest.raises(Problem, match="tasks in main and grown-1 begin with abcd"):
        await node.spread.locate("main", "abcd")


@pytest.mark.parametrize("hindrance", [None, "no credits", "strangers"])
async def test_a_sum_returns_from_where_the_node_cannot_post_its_bond(hindrance, autojump_clock):
    node = Node(1_000, 1_000 if hindrance == "no credits" else SHARE, work=True, buy=True)
    node.grower._selling_in.add(node.grown.id)
    if hindrance == "strangers":
        node.grown.set_members([*PEERS[:4], *node.network.members[:2]])
    await node.live()
    returns = {Export(node.main.id, ME, 999)} if hindrance else set()
    assert set(node.grown.account.bodies) == returns
    assert bool(node.main.account.bodies) == (hindrance is None)


async def test_a_worker_leaves_a_committee_to_its_strangers_and_takes_the_next(autojump_clock):
    node = Node(1_000, work=True)
    other = node.network.form("grown-2", PEERS[4:8]).committee.id
    node.network.hire([(1_000, 10)] * 5)
    node.main.run([(ME, Bond(BOND)), (ME, OFFERED)])
    for key, report in (
        (PEERS[0], CommitteeLoad(node.grown.id, 0, False)),
        (PEERS[4], CommitteeLoad(other, 1, False)),
    ):
        node.data[key, *REPORT_LOCATION] = encode_load_report(report)
    assert node.grower.needs_credits_in(node.grown.id)
    node.grown.set_members([*PEERS[:4], *node.network.members[:2]])
    await node.live(60)
    assert node.followed[-1:] == [other]
    assert not node.grower.needs_credits_in(node.grown.id)
