"""A dishonest checker, which copies other nodes' results instead of running the task again.

It reports the result that most others have revealed. If none is revealed yet, it copies the
seller's commitment (seal), which it can never reveal: a commitment covers its owner's key. When it
is a task's seller (`executor`) itself, it works honestly.
"""

from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from node.agents.agent import Agent
from node.cli import main
from protocols.agents.findings import HeldOutput, Outcome, Outcomes, RunFailure
from protocols.agents.plan import Planner
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import WorkCommitment
from protocols.ledger.task_model import Task

Run = Callable[[Agent, Duty], Awaitable[tuple[Outcome, bool]]]
Seal = Callable[[Planner, Duty, Outcomes], WorkCommitment | None]


@dataclass(frozen=True, slots=True)
class CopiedSeal(RunFailure):
    """The outcome when no result is revealed yet: another node's commitment to its result."""

    seal: bytes


def look(task: Task) -> HeldOutput | RunFailure:
    """The result that most others revealed, or else somebody's commitment, or else a failure."""
    opened = Counter((w.output, w.output_bytes) for w in task.works.values() if w.output)
    for (output, size_bytes), _ in opened.most_common(1):
        return HeldOutput(output, size_bytes)
    for work in task.works.values():
        if work.commitment is not None:
            return CopiedSeal("copied", work.commitment)
    return RunFailure("unseen")


def copy_results(honest: Run) -> Run:
    """Wrap `Agent._run_capability`, so that a checker copies a result instead of computing it."""

    async def run_capability(agent: Agent, duty: Duty) -> tuple[Outcome, bool]:
        task = agent._place.chain.state.books.tasks.get(duty.task)
        if task is None or task.executor == agent._place.node.key.public:
            return await honest(agent, duty)
        return look(task), False

    return run_capability


def copy_seals(honest: Seal) -> Seal:
    """Wrap `Planner._seal_work`, so that a copied commitment is submitted as the node's own."""

    def seal_work(planner: Planner, duty: Duty, outcomes: Outcomes) -> WorkCommitment | None:
        outcome = outcomes.get(duty.task)
        if duty.kind == "work" and isinstance(outcome, CopiedSeal):
            return WorkCommitment(duty.task, duty.round, outcome.seal, None)
        return honest(planner, duty, outcomes)

    return seal_work


if __name__ == "__main__":
    setattr(Agent, "_run_capability", copy_results(Agent._run_capability))  # noqa: B010
    setattr(Planner, "_seal_work", copy_seals(Planner._seal_work))  # noqa: B010
    main()
