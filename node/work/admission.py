"""Admission control for runs: checks the buyer, and waits for free memory, cores and GPUs."""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import trio
from msgspec import UnsetType

from crdt.facts.resources import Amounts, Needs, Resources, is_within, subtract
from econode.machine.machine_size import count_cores, read_memory_bytes
from node.home.config import Config
from node.machine.gpus import ASSIGNED_GPUS, list_gpus
from node.work.context import RunContext
from node.work.limits import read_limits

_MEMORY_BITS = 5
"""Detected memory is rounded down to this many bits, so similar machines make equal offers."""


def read_resources(settings: Config) -> Resources:
    """The resources that the section [agent] of config.toml states. Values that it leaves out are
    detected on this machine.
    """
    agent = settings.agent
    run_bytes_max = read_limits(settings).memory_bytes
    total_bytes = agent.memory_bytes or _round_down(read_memory_bytes())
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


@dataclass(slots=True, eq=False)
class _Claim:
    amounts: Amounts
    granted: trio.Event = field(default_factory=trio.Event)
    gpus: tuple[str, ...] = ()


class Admission:
    """Admits the runs of one executor. `serves` says whether a capability is run for a buyer.

    A run starts once the machine has the resources for it and for all earlier runs, including those
    that still wait. So small runs cannot starve a large one. Runs that state no needs do not wait
    here.
    """

    def __init__(
        self,
        resources: Resources | None = None,
        serves: Callable[[bytes, bytes], bool] = lambda capability, buyer: True,
        gpus: Sequence[str] = (),
    ) -> None:
        self.resources = resources or Resources()
        self._serves = serves
        self._claims: list[_Claim] = []
        # Use the named GPUs first, then device numbers, up to the configured count.
        numbers = map(str, range(self.resources.gpus + len(gpus)))
        self._gpus = list(dict.fromkeys([*gpus, *numbers]))[: self.resources.gpus]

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
        remaining = self.resources.amounts
        for claim in self._claims:
            remaining = subtract(remaining, claim.amounts)
        return remaining

    @asynccontextmanager
    async def hold(self, needs: Needs | UnsetType) -> AsyncIterator[None]:
        """Hold the resources for an admitted run during the block. `ASSIGNED_GPUS` names its
        GPUs."""
        # A run that exceeds the machine's resources is admitted only if it `is_owed`. It would wait
        # for ever, so it starts at once.
        if not needs or not self.resources.meets(needs):
            yield
            return
        claim = _Claim(needs.amounts)
        self._claims.append(claim)
        try:
            self._grant_fitting_claims()
            await claim.granted.wait()
            token = ASSIGNED_GPUS.set(claim.gpus)
            try:
                yield
            finally:
                ASSIGNED_GPUS.reset(token)
        finally:
            self._claims.remove(claim)
            self._grant_fitting_claims()

    def _grant_fitting_claims(self) -> None:
        remaining = self.resources.amounts
        for claim in self._claims:
            if not claim.granted.is_set() and is_within(claim.amounts, remaining):
                taken = {name for other in self._claims for name in other.gpus}
                _, _, gpu_count = claim.amounts
                claim.gpus = tuple(gpu for gpu in self._gpus if gpu not in taken)[:gpu_count]
                claim.granted.set()
            remaining = subtract(remaining, claim.amounts)
