"""Knows whether containers and GPUs work on this machine, and what each buyer's may reach."""

from collections.abc import Collection, Iterator
from functools import partial
from math import inf
from pathlib import Path

import trio

from econode.project.secret_folders import is_in_key_folder
from identity.keys import compute_peer_id
from node.agents.capabilities import SoldCapabilities
from node.agents.work.runners.native import find_native
from node.exec.seller.function_sandbox import FunctionContainers
from node.home.folder import SCRATCH_NAME
from node.machine.beat import await_beat
from node.machine.gpus import list_gpus
from node.network.router.outside import OutsideWatch
from node.place import NodeContext
from node.sandbox.containers import fitness
from node.sandbox.containers.cards import CardState, GpuCard, GpuCards, examine_cards
from node.sandbox.containers.spec import Grants, Mount
from node.sandbox.packages.anonymous_index import REMEDY

LOST_MACHINE = "it no longer counts this machine as one of its owner's"
_FIRST_TEST_SECONDS_MAX = 10.0
_RETEST_SECONDS = 60.0
_GPU_RETEST_SECONDS = 600.0
_NOTICE_SECONDS = 5.0
"""The time in which waiting commands learn that no card works, and stop asking for one."""


class ContainerRights:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._offers = node.services[SoldCapabilities]
        self._outside = node.services[OutsideWatch]
        self._scratch = node.home.path / SCRATCH_NAME
        self.obstacle: str | None = None
        """Why containers do not work here; empty if they do, and None before the first test."""
        self._tested_at = self._gpus_tested_at = -inf
        self._gpus: GpuCards | None = None
        self._gpu_names = list_gpus()
        self._taken_cards: dict[str, GpuCard] = {}
        """By the name under which a run has got each. CUDA may have renumbered it since."""
        self._had_cards_at = -inf
        self._native = find_native(node.executor.list_runners())
        self._native.find_containers = self._find_containers
        self._native.has_index_grant = self._has_index_grant

    @property
    def _has_working_containers(self) -> bool:
        return self.obstacle == ""

    @property
    def is_enabled(self) -> bool:
        return self._offers.sharing.commands == "on" and self._offers.offers_functions()

    def awaits_gpu_test(self, buyer: bytes) -> bool:
        return self._gpus is None and compute_peer_id(buyer) in self._offers.sharing.gpu

    async def load(self) -> None:
        """Test containers at once, so that `up` and `join` can warn before any buyer fails."""
        with trio.move_on_after(_FIRST_TEST_SECONDS_MAX):
            await self._test_containers()

    async def run(self) -> None:
        while True:
            await self._test_containers()
            self._notice_new_gpus()
            await self._test_gpus()
            self._allow_ready_gpus()
            self._native.end_revoked_calls()
            await await_beat(1.0)

    async def _test_containers(self) -> None:
        is_due = trio.current_time() > self._tested_at + _RETEST_SECONDS
        if self.is_enabled and is_due and not self._has_working_containers:
            self.obstacle = await fitness.find_obstacle(self._scratch)
            self._tested_at = trio.current_time()

    def _notice_new_gpus(self) -> None:
        """A headless machine creates its device files only when a program first uses the driver."""
        if (names := list_gpus()) != self._gpu_names:
            self._gpu_names = names
            self._gpus_tested_at = -inf
            self._offers.recount_gpus()

    async def _test_gpus(self) -> None:
        """Repeat the self-test, since a card may fill up, or its driver break in an upgrade."""
        if not (self._has_working_containers and self._offers.sharing.gpu):
            self._gpus = None
            return
        if self._gpus is not None:
            states = {card.state for card in self._gpus.cards}
            pause_s = _GPU_RETEST_SECONDS if states == {CardState.READY} else _RETEST_SECONDS
            if trio.current_time() < self._gpus_tested_at + pause_s:
                return
        examined = await examine_cards(self._scratch, list(self._note_taken_cards().values()))
        self._notice_new_gpus()  # so that the queue has each card before it is granted
        self._note_taken_cards()
        self._gpus = examined
        self._gpus_tested_at = trio.current_time()

    def _note_taken_cards(self) -> dict[str, GpuCard]:
        taken = self._node.executor.admission.list_taken_gpus()
        known = {card.name: card for card in self._list_cards()} | self._taken_cards
        self._taken_cards = {name: card for name, card in known.items() if name in taken}
        return self._taken_cards

    def _allow_ready_gpus(self) -> None:
        """If all seem broken, the containers may be at fault, and the owner's tasks need none."""
        now = trio.current_time()
        if cards := self._list_cards():
            self._had_cards_at = now
        taken = self._note_taken_cards()
        holders = {card.uuid: name for name, card in taken.items()}
        free = (card for card in cards if holders.get(card.uuid, card.name) == card.name)
        ready = {card.name for card in free if card.state is CardState.READY}
        is_lifted = now > self._had_cards_at + _NOTICE_SECONDS
        self._node.executor.admission.allow_gpus(None if is_lifted else ready)

    def _list_cards(self) -> list[GpuCard]:
        """The cards that may be granted."""
        shared = self._node.executor.admission.gpus
        cards = self._gpus.cards if self._gpus else ()
        return [x for x in cards if x.name in shared and x.state is not CardState.BROKEN]

    @property
    def cuda(self) -> tuple[int, int] | None:
        return self._gpus.cuda if self._gpus else None

    def list_ready_gpus(self) -> set[str]:
        return {card.uuid for card in self._list_cards() if card.state is CardState.READY}

    def find_uuids(self, names: Collection[str]) -> set[str]:
        """The UUIDs of the GPUs that the queue has given to a run."""
        return {card.uuid for name, card in self._note_taken_cards().items() if name in names}

    def list_warnings(self) -> Iterator[str]:
        sharing = self._offers.sharing
        if self.is_enabled and self.obstacle:
            yield f"this machine runs no commands for others: {self.obstacle}"
        if sharing.gpu and self._gpus is not None and not self._list_cards():
            yield "no GPU has passed the self-test, so none is granted; see `econode doctor`"
        for grant in sharing.folders:
            peer = grant.partition(":")[0]
            folder = Path(grant.partition("=")[2])
            if is_in_key_folder(folder):
                yield f"a buyer can read the keys in {folder}; run `econode peers --revoke {peer}`"
        is_index_granted = bool(sharing.index) or sharing.index_for_all
        is_index_closed = self._native.environments.has_private_mirror and not is_index_granted
        if is_index_closed and self._offers.offers_functions():
            yield f"buyers get no packages, since this machine's index needs credentials; {REMEDY}"

    def _find_containers(self, buyer: bytes) -> FunctionContainers | None:
        read_grants = partial(self._find_function_grants, buyer)
        grants = read_grants()
        if grants is None:
            return None
        return FunctionContainers(grants, read_grants, self._outside.list_own_hosts)

    def _find_function_grants(self, buyer: bytes) -> Grants | None:
        has_containers = self._has_working_containers and self._offers.sharing.commands == "on"
        return self.read_grants(buyer) if has_containers else None

    def read_grants(self, buyer: bytes) -> Grants:
        sharing = self._offers.sharing
        peer = compute_peer_id(buyer)
        shared_folders = sharing.list_folders(peer).items()
        return Grants(
            frozenset(Mount(Path(folder), f"/shared/{name}") for name, folder in shared_folders),
            peer in sharing.network,
            frozenset(card.uuid for card in self._list_cards() if peer in sharing.gpu),
            self._has_index_grant(buyer),
            may_use_gpus=peer in sharing.gpu,
        )

    def _has_index_grant(self, buyer: bytes) -> bool:
        sharing = self._offers.sharing
        if sharing.index_for_all or buyer == self._node.key.public:
            return True
        return bool(buyer and sharing.index) and compute_peer_id(buyer) in sharing.index
