"""Voted tasks: several drawn sellers commit to answers and reveal them, and the answers are
tallied.

From version 3 of the rules on. Nobody can copy: all answers stay hidden ("sealed") until the last
seller has committed. Only the buyer can read them earlier, and it may pay for more voters while the
outcome is uncertain. Pay that a seller loses by disagreeing with the others burns. Otherwise the
buyer's own sellers could save it the price of answers that it has read.
"""

import hashlib
from collections.abc import Callable
from itertools import islice
from typing import Any

from msgspec import UNSET

from crdt.facts import COMMON, Accepted, Move, Phase, WorkClosed, WorkCommitted
from crdt.facts.votes import AnswersCounted, AnswersOpened, VoteSeat, VoteTerms
from protocols.auction.commit_reveal import compute_draw
from protocols.ledger.amounts import Part, compute_moves, compute_share
from protocols.ledger.books import Books
from protocols.ledger.eligibility import select_able, select_eligible
from protocols.ledger.operations.body import Body
from protocols.ledger.operations.operation import OpenTasks
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.operations.votes import (
    AnswersOpening,
    AskedVoters,
    AskVoters,
    OpenAnswers,
    SealAnswers,
    SealedAnswers,
)
from protocols.ledger.refused import OperationRefused
from protocols.ledger.task_model import (
    COMMIT_STAGES,
    REVEAL_STAGES,
    Answered,
    Task,
    compute_seat_price,
)
from protocols.ledger.task_rules.bidding import fail_task, find_round
from protocols.ledger.task_rules.bidding import open_tasks as open_all_tasks
from protocols.ledger.task_rules.checks import ask_drawn, is_alive, shorten_wait
from protocols.ledger.task_rules.endings import end_task
from protocols.ledger.task_rules.room import draw_shortlist
from protocols.ledger.task_rules.slashing import pause
from protocols.ledger.task_stages import enter_stage
from protocols.ledger.task_terms import compute_lease_ms
from protocols.tasks.votes.answers import InvalidAnswers, unpack, write_text
from protocols.tasks.votes.fold import VoteCount, WeightedVote, compute_weight, count_votes
from protocols.tasks.votes.sealing import Place, open_hidden

WORK_MAX = 8_192
"""The most answers that one batch counts; further tasks wait for the next batch. The limit is
needed because one seller's reveal can complete many tasks at once."""


def open_tasks(books: Books, ordered: OrderedOperation, body: OpenTasks) -> list[tuple[int, str]]:
    """Open all tasks of the operation, or none, and return the refused ones as (index, reason). A
    voted task has no auction: its sellers are drawn at once."""
    rejected = open_all_tasks(books, ordered, body)
    if not rejected and any(spec.terms.votes for spec in body.tasks):
        newest_first = list(islice(reversed(books.tasks.values()), len(body.tasks)))
        for task in reversed(newest_first):
            if task.checking.is_voted:
                task.round = 1
                _draw_voters(books, task, _get_terms(task).seats, escalated=False)
    return rejected


def seal_answers(books: Books, signer: bytes, item: SealedAnswers) -> None:
    """Take a seller's sealed answers. Raises OperationRefused."""
    task = find_round(books, item.task, item.round)
    if not task.checking.is_voted:
        raise OperationRefused("not_voted_on")
    if signer not in task.waiting or task.stage not in COMMIT_STAGES:
        raise OperationRefused("too_late" if signer in task.verifiers else "not_drawn")
    task.answers[signer] = Answered(item.commitment, item.hidden)
    books.emit(
        WorkCommitted(task=task.id, round=task.round, party=signer, commitment=item.commitment)
    )
    books.hear(task, signer)
    if 2 * len(task.answers) > _get_terms(task).seats:
        shorten_wait(books, task)


def ask_voters(books: Books, signer: bytes, item: AskedVoters) -> None:
    """Handle the buyer's request for `item.more` further voters; 0 begins the reveal stage. Raises
    OperationRefused."""
    task = find_round(books, item.task, item.round)
    if signer != task.requester:
        raise OperationRefused("not_requester")
    if task.stage != "asking":
        raise OperationRefused("not_asked")
    if item.more > count_room(books, task):
        raise OperationRefused("too_many_voters")
    if item.more:
        _draw_voters(books, task, item.more, escalated=True)
    else:
        _begin_reveals(books, task)


def open_answers(books: Books, signer: bytes, item: AnswersOpening) -> None:
    """Open sealed answers. Raises OperationRefused."""
    task = find_round(books, item.task, item.round)
    if not task.checking.is_voted or task.stage not in REVEAL_STAGES:
        raise OperationRefused("too_early" if task.checking.is_voted else "not_voted_on")
    if signer not in task.waiting:
        raise OperationRefused("nothing_to_reveal")
    sealed = task.answers[signer]
    answers = open_hidden(get_place(books, task, signer), sealed.hidden, sealed.seal, item.salt)
    if answers is None:
        raise OperationRefused("commitment_mismatch")
    try:
        unpack(_get_terms(task), answers)
    except InvalidAnswers:
        raise OperationRefused("invalid_answers") from None
    sealed.opened = answers
    books.emit(AnswersOpened(task=task.id, round=task.round, party=signer, answers=answers))
    books.hear(task, signer)


def close(books: Books, task: Task) -> None:
    """Close a stage of a voted task: draw more voters, ask the buyer, reveal, count or fail."""
    if task.stage == "asking":  # the buyer is silent: go on with the present answers
        _begin_reveals(books, task)
        return
    # Late voters are paused, except those that the buyer invited by name: otherwise a buyer could
    # pause any seller by inviting it with a short time limit.
    if not _get_terms(task).invited:
        for party in tuple(task.waiting):
            if task.stage in REVEAL_STAGES or not is_alive(books, task, party):
                pause(books, party)
    if task.stage in REVEAL_STAGES:
        _count(books, task)
        return
    terms = _get_terms(task)
    committed = len(task.answers)
    has_time = (
        books.time_ms + compute_lease_ms(books.get_parameters(task), task.terms) <= task.deadline_ms
    )
    free_seats = count_room(books, task) if has_time else 0
    if committed < terms.seats and free_seats:
        _draw_voters(books, task, terms.seats - committed, escalated=True)
    elif 2 * committed <= terms.seats:
        fail_task(books, task)
    elif free_seats:
        enter_stage(
            books, task, "asking", (task.requester,), books.get_parameters(task).delivery_phase_ms
        )
    else:
        _begin_reveals(books, task)


def may_count(books: Books, task: Task) -> bool:
    """Whether this batch may close the task's stage. For a reveal stage, this adds the task's
    answers to the batch's count, or returns False if they would exceed WORK_MAX."""
    answer_count = _get_terms(task).questions * len(task.answers)
    if task.stage in REVEAL_STAGES:
        if books.counted and books.counted + answer_count > WORK_MAX:
            return False
        books.counted += answer_count
    return True


def count_room(books: Books, task: Task) -> int:
    """How many more voters can be drawn, given the budget and the available sellers."""
    funded_seats = _get_terms(task).seats_max - len(task.answers)
    return min(funded_seats, len(_list_candidates(books, task))) if funded_seats > 0 else 0


def get_place(books: Books, task: Task, party: bytes) -> Place:
    """The context that a voter's commitment covers besides its answers."""
    return books.committee.network, books.committee.id, task.id, task.round, party


def _get_terms(task: Task) -> VoteTerms:
    terms = task.terms.votes
    assert isinstance(terms, VoteTerms)
    return terms


def _draw_voters(books: Books, task: Task, count: int, *, escalated: bool) -> None:
    drawn = tuple(sorted(_list_candidates(books, task)[:count]))
    task.verifiers += drawn
    duration_ms = compute_lease_ms(books.get_parameters(task), task.terms)
    ask_drawn(books, task, drawn, duration_ms, escalated=escalated)


def _list_candidates(books: Books, task: Task) -> list[bytes]:
    """The sellers that may still be drawn as voters, each once, in the order of the draw."""
    subject = task.id + len(task.verifiers).to_bytes(2)
    if invited := _get_terms(task).invited:
        remaining = set(invited).difference(task.verifiers)
        candidates = select_eligible(books, remaining, task.capability, task.requester, "votes")
        candidates = select_able(books, candidates, task.capability, task.terms)
    else:
        candidates = draw_shortlist(books, task, subject, task.verifiers)
    candidates.sort(
        key=lambda key: (books.agents[key].paused, compute_draw(books.seed, subject, key))
    )
    return candidates


def _begin_reveals(books: Books, task: Task) -> None:
    parties = [party for party in task.answers if not books.is_banned(party)]
    stage: Phase = "extra_reveal" if len(task.verifiers) > len(parties) else "work_reveal"
    enter_stage(books, task, stage, parties, books.get_parameters(task).reveal_phase_ms)
    books.emit(WorkClosed(task=task.id, round=task.round, deadline_ms=task.stage_deadline_ms))


def _count(books: Books, task: Task) -> None:
    """Tally the revealed answers, pay each voter by its agreement with the others, and end the
    task."""
    terms = _get_terms(task)
    votes = [
        WeightedVote(
            party, compute_weight(books.reputation.score_ppm(party)), unpack(terms, said.opened)
        )
        for party, said in sorted(task.answers.items())
        if said.opened is not None and not books.is_banned(party)
    ]
    if not votes:
        fail_task(books, task)
        return
    count = count_votes(terms, votes, is_bounded=books.rules.bounded_agreement)
    price = compute_seat_price(task)
    paid = tuple(compute_share(price, agreed) for agreed in count.agreed_ppm)
    parts: list[Part] = [
        (task.requester, "escrow", vote.party, "free", amount)
        for vote, amount in zip(votes, paid, strict=True)
    ]
    parts.append((task.requester, "escrow", COMMON, "burned", price * len(votes) - sum(paid)))
    task.escrow -= price * len(votes)
    output = _emit_count(books, task, votes, count, paid, compute_moves(*parts))
    rest: Part = (task.requester, "escrow", task.requester, "free", task.escrow)
    end_task(books, task, "settled", compute_moves(rest), output=output)


def _emit_count(
    books: Books,
    task: Task,
    votes: list[WeightedVote],
    count: VoteCount,
    paid: tuple[int, ...],
    moves: tuple[Move, ...],
) -> bytes:
    """Record the count and the accepted result, and return the result's digest."""
    seats = tuple(
        VoteSeat(vote.party, vote.weight_ppm, agreed, amount)
        for vote, agreed, amount in zip(votes, count.agreed_ppm, paid, strict=True)
    )
    result = write_text(_get_terms(task).form, count.answers)
    output = hashlib.sha256(result.encode()).digest()
    books.emit(
        AnswersCounted(
            task=task.id,
            round=task.round,
            result=result,
            sure_ppm=count.sure_ppm,
            seats=seats,
            output=output,
            invited=True if _get_terms(task).invited else UNSET,
            moves=moves,
        )
    )
    books.emit(
        Accepted(
            task=task.id,
            round=task.round,
            output=output,
            output_bytes=len(result.encode()),
            holders=tuple(seat.party for seat in seats if seat.agreed_ppm),
        )
    )
    return output


WITH_ITEMS: dict[type[Body], tuple[str, Callable[[Books, bytes, Any], None]]] = {
    SealAnswers: ("votes", seal_answers),
    AskVoters: ("asked", ask_voters),
    OpenAnswers: ("votes", open_answers),
}
"""The entries of voted tasks for the item handlers in `protocols/ledger/dispatch.py`."""
