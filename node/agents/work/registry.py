"""The capabilities that this node can run, with their limits and their health.

A "lent" capability is served by another program of the owner (`econode serve`).
"""

from collections.abc import Iterable
from pathlib import Path

import trio

from node.agents.work.health import CapabilityHealth
from node.agents.work.limits import CallLimits
from node.home.capability import CapabilitySpec, InvalidCapability


class CapabilityRegistry:
    """`specs` has the capabilities by id. `limits` hold for those without limits of their own."""

    def __init__(self, specs: Iterable[CapabilitySpec], limits: CallLimits, folder: Path) -> None:
        self.specs: dict[bytes, CapabilitySpec] = {}
        for spec in specs:
            if spec.id in self.specs:
                raise InvalidCapability(f"capability {spec.name} {spec.version} is named twice")
            self.specs[spec.id] = spec
        self.limits = limits
        self.lent_slots: dict[bytes, trio.CapacityLimiter] = {}
        """The concurrency limit of each lent capability; such calls use none of our workers."""
        self._lent_limits: dict[bytes, CallLimits] = {}
        self.health = CapabilityHealth(self.specs.values(), folder)

    def add(self, spec: CapabilitySpec) -> None:
        self.specs[spec.id] = spec
        self.health.add(spec)

    def lend(self, spec: CapabilitySpec, jobs: int, limits: CallLimits | None) -> None:
        self._lent_limits[spec.id] = limits or self.limits
        self.lent_slots.setdefault(spec.id, trio.CapacityLimiter(jobs)).total_tokens = jobs
        self.add(spec)

    def take_back(self, capability_id: bytes) -> None:
        del self.lent_slots[capability_id]
        del self._lent_limits[capability_id]
        del self.specs[capability_id]
        self.health.remove(capability_id)

    def get_limits(self, capability_id: bytes) -> CallLimits:
        return self._lent_limits.get(capability_id, self.limits)
