"""Decides, for the buyer of a voted task, whether to pay for more voters.

In a voted task several sellers answer, and the majority counts. Each submits its answers encrypted,
and until they are revealed only the buyer (`requester`) can read them. The buyer counts them, and
asks for more voters while the majority is not sure enough.
"""

from collections.abc import Callable, Iterable

from protocols.ledger.operations.operation import Operation
from protocols.ledger.operations.votes import VOTES_MAX, AskedVoters, AskVoters
from protocols.ledger.state import EconomyState
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules.votes import count_room, get_place
from protocols.tasks.votes.answers import InvalidAnswers, unpack
from protocols.tasks.votes.fold import WeightedVote, compute_weight, count_votes
from protocols.tasks.votes.sealing import derive_salt, open_hidden

MORE_MIN = 2
"""The fewest further voters to ask for; an even number keeps an odd total odd."""


def plan_asking(
    state: EconomyState,
    requester: bytes,
    agree: Callable[[bytes], bytes],
    pending: Iterable[Operation] = (),
) -> AskVoters | None:
    """The operation that tells the committee how many more voters each waiting task needs; None if
    no task waits. `agree` gives the secret that the buyer shares with a seller.
    """
    bodies = (operation.body for operation in pending)
    already_asked = {
        (request.task, request.round)
        for body in bodies
        if isinstance(body, AskVoters)
        for request in body.asked
    }
    tasks = [
        state.books.tasks[duty.task]
        for duty in state.duties(requester)
        if duty.kind == "ask" and (duty.task, duty.round) not in already_asked
    ]
    requests = [
        AskedVoters(task.id, task.round, _count_extra_voters(state, task, agree))
        for task in tasks[:VOTES_MAX]
    ]
    return AskVoters(tuple(requests)) if requests else None


def _count_extra_voters(state: EconomyState, task: Task, agree: Callable[[bytes], bytes]) -> int:
    """How many more voters to ask: half the first number while the outcome is uncertain, else 0."""
    terms = task.terms.votes
    assert terms
    votes = _decrypt_votes(state, task, agree)
    if votes and count_votes(terms, votes).sure_ppm >= terms.sure_ppm:
        return 0
    return min(max(MORE_MIN, terms.seats // 2), count_room(state.books, task))


def _decrypt_votes(
    state: EconomyState, task: Task, agree: Callable[[bytes], bytes]
) -> list[WeightedVote]:
    """Decrypt the committed votes. A vote that the buyer cannot decrypt is left out here, but still
    counts once its seller reveals it.
    """
    terms = task.terms.votes
    votes = []
    assert terms
    for party, committed in task.answers.items():
        salt = derive_salt(agree(party), task.id, task.round)
        answers = open_hidden(
            get_place(state.books, task, party), committed.hidden, committed.seal, salt
        )
        if answers is None:
            continue
        try:
            weight = compute_weight(state.reputation.score_ppm(party))
            votes.append(WeightedVote(party, weight, unpack(terms, answers)))
        except InvalidAnswers:
            continue
    return votes
