"""Formats, for `econode task show`, the result of a task that several nodes answered and that was
decided by their votes."""

from typing import TYPE_CHECKING, Any

from node.commands.common import shorten

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.schemas.tasks import Task

ANSWERS_SHOWN = 10


def describe_votes(client: NodeClient, task: Task) -> list[tuple[str, Any]]:
    """Rows with the winning answers, their support, and how far each voter agreed with the others.
    Empty for a task that was not decided by vote."""
    from node.problem import Problem

    if task.verification != "votes" or task.score is None:
        return []
    try:
        answers = client.result(task.id).decode().split("\n")
    except Problem as problem:
        answers = [problem.detail]
    shown = [*answers[:ANSWERS_SHOWN]]
    if len(answers) > ANSWERS_SHOWN:
        shown.append(f"and {len(answers) - ANSWERS_SHOWN} more: econode task result {task.id[:8]}")
    agreed = [f"{shorten(vote.judge)} {vote.score} %" for vote in task.scores]
    return [
        *(("answer" if number == 0 else "", line) for number, line in enumerate(shown)),
        ("sure", f"{task.score} % of the voting weight supports it"),
        *(("agreed" if number == 0 else "", line) for number, line in enumerate(agreed)),
    ]
