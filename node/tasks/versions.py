"""Gives all tasks of a job that name one capability the same version of it.

A capability is a type of task, and its name resolves to the id that most sellers offer under it.
That may change while a job runs, and another version may give other results. So a job records the
id for each name (its `meanings`), and keeps to it.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from node.place import NodeContext, Place
from node.problem import Problem
from node.schemas.tasks import TaskBatch
from node.tasks.capability_names import ChosenCapability
from node.tasks.jobs.meanings import CapabilityLookup, CapabilityName, ResolvedName
from node.tasks.jobs.store import TrackedJob
from node.tasks.specs import choose_for


def list_capability_names(committee: bytes, batch: TaskBatch) -> list[CapabilityName]:
    """For each task of a request, the capability's name as it was requested, together with the
    verification method and the committee in which to resolve it.
    """
    verification = batch.options.get_verification()
    return [CapabilityName(task.capability, verification, committee) for task in batch.tasks]


def pin_versions(
    place: Place, job: TrackedJob, batch: TaskBatch, names: Sequence[CapabilityName]
) -> TaskBatch:
    """Replace a capability name in the request by the id that the job used before, if the name now
    resolves to another capability and the earlier one is still offered."""
    pinned: dict[CapabilityName, str] = {}
    requested = {
        capability_name: task.capability
        for capability_name, task in zip(names, batch.tasks, strict=True)
    }
    for capability_name, capability in requested.items():
        if (earlier := job.record.meanings.get(capability_name.key)) is None:
            continue
        present = _resolve(place, replace(capability_name, name=capability))
        has_changed = (
            not present or find_meaning(capability_name, present, earlier).id != earlier.id
        )
        if has_changed and _resolve(place, replace(capability_name, name=earlier.id.hex())):
            pinned[capability_name] = earlier.id.hex()
    pairs = zip(names, batch.tasks, strict=True)
    tasks = (
        replace(task, capability=pinned.get(capability_name, task.capability))
        for capability_name, task in pairs
    )
    return replace(batch, tasks=tuple(tasks)) if pinned else batch


def find_meaning(
    named: CapabilityName, chosen: ChosenCapability, earlier: ResolvedName | None
) -> ResolvedName:
    """The meaning of a name that resolves to `chosen` now. Competing offers of one version keep
    the id of the `earlier` meaning, whichever of them come and go."""
    group = chosen.group if chosen.rivals else ""
    if earlier is not None and earlier.group and earlier.group == chosen.group:
        return earlier
    if earlier is not None and earlier.id in (chosen.id, *chosen.rivals):
        return replace(earlier, group=earlier.group or group)
    return ResolvedName(named, chosen.id, group)


def make_lookup(node: NodeContext) -> CapabilityLookup:
    async def renew(earlier: ResolvedName) -> ResolvedName:
        if (place := node.places.get(earlier.named.committee)) is None:
            return earlier
        await place.refresh_market()
        chosen = _resolve(place, earlier.named)
        return earlier if chosen is None else find_meaning(earlier.named, chosen, earlier)

    return CapabilityLookup(renew)


def _resolve(place: Place, capability_name: CapabilityName) -> ChosenCapability | None:
    try:
        return choose_for(place, capability_name.name, capability_name.verification)
    except Problem:  # nobody offers it
        return None
