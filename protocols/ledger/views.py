"""Read-only views of tasks and sellers, for code outside the rules."""

from dataclasses import dataclass

from crdt.facts import OfferedCapability, TaskTerms, Verification
from protocols.ledger.task_model import Stage, Task, get_result


@dataclass(frozen=True, slots=True)
class TaskView:
    """A read-only view of a task under way."""

    task: bytes
    requester: bytes
    capability: bytes
    input: bytes
    input_bytes: int
    budget: int
    deadline_ms: int
    round: int
    stage: Stage
    stage_deadline_ms: int
    waiting: tuple[bytes, ...]
    """The accounts that must act next."""
    executor: bytes | None
    price: int
    verifiers: tuple[bytes, ...]
    verification: Verification
    terms: TaskTerms
    lease_ms: int
    """When the lease ends, 0 before an award."""
    progress_ppm: int
    output: bytes | None
    """The digest of an output that f+1 members hold and that awaits a verdict; else None."""


@dataclass(frozen=True, slots=True)
class AgentView:
    """A read-only view of a seller. A paused seller is not invited to bid until it renews its
    offer."""

    capabilities: tuple[OfferedCapability, ...]
    paused: bool
    banned: bool
    active: int


def view_task(task: Task) -> TaskView:
    result = get_result(task) if task.holders else None
    return TaskView(
        task=task.id,
        requester=task.requester,
        capability=task.capability,
        input=task.input,
        input_bytes=task.input_bytes,
        budget=task.budget,
        deadline_ms=task.deadline_ms,
        round=task.round,
        stage=task.stage,
        stage_deadline_ms=task.stage_deadline_ms,
        waiting=tuple(task.waiting),
        executor=task.executor,
        price=task.shown_price,
        verifiers=task.verifiers,
        verification=task.verification,
        terms=task.terms,
        lease_ms=task.lease_ms if task.executor is not None else 0,
        progress_ppm=task.progress_ppm,
        output=result[0] if result else None,
    )
