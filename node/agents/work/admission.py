"""Admission control for runs: checks the buyer, and drives the machine's queue."""

from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager

import trio
from msgspec import UnsetType

from crdt.facts.resources import Amounts, Needs, Resources
from econode.machine.machine_size import count_cores, read_shareable_bytes
from node.agents.work.context import RunContext
from node.agents.work.limits import read_limits
from node.home.config import Config
from node.machine.gpus import ASSIGNED_GPUS, list_gpus
from protocols.sharing.queue import FairQueue, ResourceClaim

_MEMORY_BITS = 5
"""Detected memory is rounded down to this many bits, so similar machines make equal offers."""


def read_resources(settings: Config) -> Resources:
    """The resources that the section [agent] of config.toml states. Values that it leaves out are
    detected on this machine.
    """
    agent = settings.agent
    run_bytes_max = read_limits(settings).memory_bytes
    total_bytes = agent.memory_bytes or _round_down(read_shareable_bytes())
    is_configured = agent.memory_bytes or settings.limits.memory_bytes
    return Resources(
        memory_bytes=min(
            total_bytes, run_bytes_max if is_configured else _round_down(run_bytes_max)
        ),
        memory_total_bytes=total_bytes,
        cores=agent.cores or count_cores(),
        gpus=len(list_gpus()) if agent.gpus < 0 else agent.gpus,
        labels=tuple(sorted(set(agent.labels))),
    )


def _round_down(size: int) -> int:
    dropped = max(0, size.bit_length() - _MEMORY_BITS)
    return size >> dropped << dropped


def _choose_gpus(names: Sequence[str], count: int) -> list[str]:
    """The named GPUs first, then device numbers, up to the configured count."""
    numbers = map(str, range(count + len(names)))
    return list(dict.fromkeys([*names, *numbers]))[:count]


@contextmanager
def _assign_gpus(names: tuple[str, ...]) -> Iterator[None]:
    token = ASSIGNED_GPUS.set(names)
    try:
        yield
    finally:
        ASSIGNED_GPUS.reset(token)


class RunAdmission:
    """Admits the runs of one executor. `serves` says whether a capability is run for a buyer.

    Commands, and the functions and tasks that state their needs, wait in one `queue`. Others do not
    wait here.
    """

    def __init__(
        self,
        resources: Resources | None = None,
        serves: Callable[[bytes, bytes], bool] = lambda capability, buyer: True,
        gpus: Sequence[str] = (),
    ) -> None:
        self.resources = resources or Resources()
        self.queue = FairQueue(self.resources.amounts)
        self._serves = serves
        self._listeners: dict[ResourceClaim, Callable[[], None]] = {}
        self._assigned_gpus: dict[ResourceClaim, tuple[str, ...]] = {}
        self._is_gathering = False
        self.gpus = _choose_gpus(gpus, self.resources.gpus)
        self._allowed_gpus: set[str] | None = None

    def resize(self, resources: Resources, gpus: Sequence[str] = ()) -> None:
        self.resources = resources
        self.gpus = _choose_gpus(gpus, resources.gpus)
        self._decide()

    def allow_gpus(self, names: set[str] | None) -> None:
        """Let further runs get only these GPUs; None allows all. Runs that need others wait."""
        if names != self._allowed_gpus:
            self._allowed_gpus = names
            self._decide()

    def list_taken_gpus(self) -> set[str]:
        return {name for names in self._assigned_gpus.values() for name in names}

    def _list_free_gpus(self) -> list[str]:
        allowed = set(self.gpus) if self._allowed_gpus is None else self._allowed_gpus
        free = allowed - self.list_taken_gpus()
        return [name for name in self.gpus if name in free]

    def find_refusal(self, capability: bytes, context: RunContext) -> str | None:
        """Why a run in this context may never start here; None if it may.

        A run that recomputes a result this node has committed to (`is_owed`) is never refused.
        """
        if context.is_owed:
            return None
        if not self._serves(capability, context.buyer):
            return "the task's buyer is not among the `buyers` of this capability"
        if context.terms.needs and not self.resources.meets(context.terms.needs):
            return "the task needs more than [agent] in config.toml states"
        return None

    def get_unclaimed_resources(self) -> Amounts:
        """The memory, cores and GPUs that remain after the needs of all runs. An amount is negative
        if waiting runs need more than there is.
        """
        return self.queue.count_unclaimed()

    def get_gpus(self, claim: ResourceClaim) -> tuple[str, ...]:
        return self._assigned_gpus[claim]

    def join(self, listeners: Mapping[ResourceClaim, Callable[[], None]]) -> None:
        """Queue claims. Each listener is called when its claim gets or loses its cores, perhaps at
        once. It must not change the queue."""
        self._listeners.update(listeners)
        for claim in listeners:
            self.queue.add(claim, trio.current_time())
        self._decide()

    def leave(self, *claims: ResourceClaim) -> None:
        for claim in claims:
            self.queue.remove(claim)
            self._listeners.pop(claim, None)
            self._assigned_gpus.pop(claim, None)
        self._decide()

    def set_suspended(self, claim: ResourceClaim, is_suspended: bool) -> None:
        """Take the cores of a claim that has started, or let it wait for them again."""
        if is_suspended:
            self.queue.suspend(claim)
            self._listeners[claim]()
        else:
            self.queue.add(claim, trio.current_time())
        self._decide()

    @contextmanager
    def gather_changes(self) -> Iterator[None]:
        """Decide only after the block, which must not await anything."""
        self._is_gathering = True
        try:
            yield
        finally:
            self._is_gathering = False
            self._decide()

    @asynccontextmanager
    async def hold(self, needs: Needs | UnsetType, buyer: bytes = b"") -> AsyncIterator[None]:
        """Hold the resources for an admitted run during the block. `ASSIGNED_GPUS` names its GPUs.

        Without a `buyer` the run goes first. That is for tasks, which have a deadline.
        """
        # A run that exceeds the machine's resources is admitted only if it `is_owed`. It would wait
        # for ever, so it starts at once.
        if not needs or not self.resources.meets(needs):
            yield
            return
        if needs.gpus > self.queue.capacity.gpus:  # it cannot wait for a card to recover
            with _assign_gpus(tuple(self.gpus[: needs.gpus])):
                yield
            return
        claim = ResourceClaim(buyer, needs.amounts, goes_first=not buyer)
        granted = trio.Event()
        try:
            self.join({claim: granted.set})
            await granted.wait()
            with _assign_gpus(self.get_gpus(claim)):
                yield
        finally:
            self.leave(claim)

    def _decide(self) -> None:
        if self._is_gathering:
            return
        usable_gpus = len(self.list_taken_gpus()) + len(self._list_free_gpus())
        self.queue.capacity = self.resources.amounts._replace(gpus=usable_gpus)
        for claim in self.queue.decide(trio.current_time()):
            if claim not in self._assigned_gpus:
                _, _, gpu_count = claim.needs
                self._assigned_gpus[claim] = tuple(self._list_free_gpus()[:gpu_count])
            self._listeners[claim]()
