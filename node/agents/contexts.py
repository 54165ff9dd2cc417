"""Gives each of an agent's runs the context of its task."""

from node.place import Place
from node.work.context import NO_TASK, RunContext
from protocols.economy.model import Duty


def make_context(place: Place, duty: Duty) -> RunContext:
    """The context for a run of the duty's task; an empty one if the task has ended meanwhile."""
    task = place.chain.state.books.tasks.get(duty.task)
    return NO_TASK if task is None else RunContext(task.requester, task.terms)
