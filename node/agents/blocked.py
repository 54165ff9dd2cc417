"""Finds the sellers that may take no more tasks, since buyers have not answered their results."""

from identity.keys import compute_peer_id
from protocols.ledger.availability import count_awards_max
from protocols.ledger.books import Books
from protocols.ledger.task_terms import compute_accept_ms

USUAL_ANSWER_MS = 5_000
"""A busy buyer answers within this time, so a younger result blocks nobody for long."""


def explain_block(books: Books, seller: bytes, delivered_by_ms: int | None = None) -> str:
    """Why the seller gets no tasks; empty unless unanswered results fill all its room. With
    `delivered_by_ms`, younger results do not count."""
    agent = books.agents.get(seller)
    if agent is None or agent.active < (awards_max := count_awards_max(books, seller)):
        return ""
    tasks = [
        task.id
        for task in books.tasks.values()
        if task.executor == seller and task.stage == "acceptance" and task.requester in task.waiting
        if delivered_by_ms is None
        or task.stage_deadline_ms - compute_accept_ms(books.get_parameters(task), task.terms)
        <= delivered_by_ms
    ]
    if len(tasks) < awards_max:
        return ""
    return (
        f"agent {compute_peer_id(seller)} takes no more tasks while {len(tasks)} of its results are"
        f" unanswered. Their buyers answer by `econode task accept`, as for task"
        f" {tasks[0].hex()[:12]}; otherwise each is paid at its deadline. A larger bond makes room"
    )
