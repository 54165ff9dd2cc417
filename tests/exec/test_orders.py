"""A seller refuses an order whose width would not match its use, and reserves its GPUs."""

import math
from collections import defaultdict
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from crdt.facts.resources import Amounts, Needs, Resources
from econode.agents.calling import RunFailed
from econode.exec.formats.revisions import REVISION
from identity.keys import compute_peer_id
from node.agents.capabilities import SoldCapabilities
from node.agents.work.admission import RunAdmission
from node.exec.seller import rights
from node.exec.seller.execution import CommandRunner
from node.exec.seller.product import CommandSales
from node.home.config_sharing import SharingConfig
from node.machine.gpus import ASSIGNED_GPUS
from node.sandbox.containers.cards import CardState, GpuCard, GpuCards
from node.sandbox.containers.spec import Grants
from protocols.sharing.queue import ResourceClaim

BUYER = bytes(32)
READY, FULL, BROKEN = CardState


@pytest.mark.parametrize(
    ("width", "borrows", "is_array", "is_taken"),
    [(4, 1, 0, True), (1, 0, 0, True), (1, 1, 0, False), (1, 0, 1, True), (999, 0, 0, False)],
)
def test_the_width(width, borrows, is_array, is_taken):
    sales = CommandSales.__new__(CommandSales)
    sales._node = SimpleNamespace(lost_machines=(), executor=SimpleNamespace(could_fit=bool))
    sales._rights = SimpleNamespace(read_grants=lambda _: Grants())
    sales._sales = SimpleNamespace(count_cores=lambda: 4)
    record = SimpleNamespace(width=width, borrows=borrows, is_array=is_array, needs=(0, 1, 0))
    refusal = sales._find_refusal(b"buyer", SimpleNamespace(gpus=0, path=b"/home/a"), record)
    assert (refusal == "") == is_taken
    sale = SimpleNamespace(record=record, tally=lambda: SimpleNamespace(waiting=0, started=1))
    assert sales._would_exceed_width(sale, 99) == (width < 4)


class Seller:
    """A seller whose buyer has the grant. Its cards are named 0, 1, and their UUIDs a, b."""

    def __init__(self, monkeypatch, is_shared=False):
        self.states = []
        self.admission = RunAdmission(Resources(cores=4))
        executor = SimpleNamespace(admission=self.admission, list_runners=list, could_fit=bool)
        sharing = SharingConfig(gpu=(compute_peer_id(BUYER),), gpus_shared=is_shared)
        offers = SimpleNamespace(sharing=sharing, recount_gpus=self._recount)
        node = Mock(executor=executor, services=defaultdict(Mock, {SoldCapabilities: offers}))
        node.home.path, node.lost_machines = Path(), ()
        monkeypatch.setattr(rights, "find_native", Mock())
        monkeypatch.setattr(rights, "list_gpus", self._list_names)
        monkeypatch.setattr(rights, "examine_cards", self._examine)
        self.rights = rights.ContainerRights(node)
        self.rights.obstacle = ""
        self.sales, self.runner = (kind.__new__(kind) for kind in (CommandSales, CommandRunner))
        for part in (self.sales, self.runner):
            part._node, part._offers, part._rights = node, offers, self.rights
        self.runner._executor = executor

    def _list_names(self):
        return list("01"[: len(self.states)])

    def _recount(self):
        self.admission.resize(Resources(cores=4, gpus=len(self.states)), self._list_names())

    async def _examine(self, scratch, in_use):
        return GpuCards(tuple(map(GpuCard, "01", self.uuids, self.states, strict=False)))

    async def set_cards(self, *states, uuids="ab"):
        self.states, self.uuids = states, uuids
        self.rights._gpus_tested_at = -math.inf
        await self.rights._test_gpus()
        self.rights._allow_ready_gpus()

    def queue(self, order, count):
        needs = Amounts(0, 1, self.sales._count_gpus(BUYER, order))
        self.admission.join({ResourceClaim(BUYER, needs): lambda: None for _ in range(count)})

    def list_devices(self, order):
        attempts = [Mock(claim=claim) for claim in self.admission.queue.started]
        self.runner._grants = dict.fromkeys(attempts, self.rights.read_grants(BUYER))
        return ["".join(self.runner._choose_gpus(attempt, order)) for attempt in attempts]


def make_order(gpus):
    return SimpleNamespace(gpus=gpus, is_one_of_many=False, revision=REVISION)


@pytest.mark.parametrize(
    ("asked", "states", "is_shared", "devices"),
    [
        (1, (READY, READY), False, ["a", "b"]),
        (None, (READY, READY), False, ["ab"]),
        (0, (READY, READY), False, ["", "", ""]),
        (None, (READY, READY), True, ["ab"] * 3),
        (1, (BROKEN, READY), False, ["b"]),
        (None, (FULL, READY), False, ["b"]),
        (2, (FULL, READY), False, []),
    ],
)
async def test_the_gpus_of_three_equal_commands(monkeypatch, asked, states, is_shared, devices):
    seller = Seller(monkeypatch, is_shared)
    await seller.set_cards(*states)
    seller.queue(make_order(asked), 3)
    assert seller.list_devices(make_order(asked)) == devices


async def test_a_command_waits_for_a_late_card_that_is_full(monkeypatch):
    seller, order = Seller(monkeypatch), make_order(None)
    await seller.set_cards()
    assert "gives you 0 GPUs" in seller.sales._find_refusal(BUYER, order, None)
    await seller.set_cards(FULL)
    seller.queue(order, 1)
    assert seller.list_devices(order) == []
    await seller.set_cards(READY)
    assert seller.list_devices(order) == ["a"]


@pytest.mark.parametrize("is_shared", [False, True])
async def test_a_command_that_was_promised_a_gpu_never_runs_without(monkeypatch, is_shared):
    seller, order = Seller(monkeypatch, is_shared), make_order(None)
    await seller.set_cards(READY)
    seller.queue(order, 1)
    await seller.set_cards(BROKEN)
    with pytest.raises(RunFailed, match="a GPU has failed"):
        seller.list_devices(order)


async def test_a_card_that_cuda_renumbers_is_not_given_out_twice(monkeypatch):
    seller, order = Seller(monkeypatch), make_order(1)
    await seller.set_cards(READY, uuids="b")
    seller.queue(order, 2)
    await seller.set_cards(READY, READY)
    assert seller.list_devices(order) == ["b"]
    for _ in range(2):
        seller.admission.leave(*seller.admission.queue.started)
    seller.rights._allow_ready_gpus()
    seller.queue(order, 2)
    assert seller.list_devices(order) == ["a", "b"]


async def test_a_failed_test_ends_no_run_and_holds_up_no_task(monkeypatch):
    seller = Seller(monkeypatch)
    await seller.set_cards(READY, READY)
    before = seller.rights.read_grants(BUYER)
    await seller.set_cards(FULL, BROKEN)
    assert seller.rights.read_grants(BUYER).covers(before)
    assert not seller.rights.read_grants(bytes([1] * 32)).covers(before)
    async with seller.admission.hold(Needs(gpus=1)):
        assert ASSIGNED_GPUS.get() == ("0",)
