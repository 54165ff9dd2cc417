"""Judged results: a paid panel commits to integer scores, reveals them, and the median decides.

Judges are drawn after the seller's output is fixed and held, by the same rule as checkers. A judge
whose score is far from the median is not paid. It keeps its bond, since a score is an opinion and
cannot be proven wrong.
"""

from crdt.facts import Judged, ScoreRevealed
from protocols.auction.commit_reveal import compute_draw, compute_score_commitment
from protocols.ledger.books import Books
from protocols.ledger.eligibility import list_eligible_members, select_able
from protocols.ledger.operations.tasks import ScoreOpening
from protocols.ledger.refused import OperationRefused
from protocols.ledger.task_model import REVEAL_STAGES, Task
from protocols.ledger.task_rules.bidding import find_round
from protocols.ledger.task_rules.checks import ask_drawn
from protocols.ledger.task_rules.room import draw_shortlist
from protocols.ledger.task_rules.settlement import (
    compute_verdict,
    end_undecided,
    fail_judged,
    settle_undisputed,
)
from protocols.ledger.task_rules.slashing import pause
from protocols.ledger.task_terms import DRAWS_PER_ROUND, compute_check_ms


def draw(books: Books, task: Task, *, escalated: bool) -> None:
    """Draw a panel of judges. If `escalated`, draw a second panel because too few judges scored."""
    draws_left = min(DRAWS_PER_ROUND * task.terms.panel, task.draws_max) - len(task.verifiers)
    count = max(0, min(task.terms.panel, draws_left))
    candidates = _list_candidates(books, task)
    if task.rules.waiting_for_room and not escalated:
        count = min(count, _count_seats(books, task, candidates))
    drawn = tuple(sorted(candidates[:count]))
    task.verifiers += drawn
    duration_ms = compute_check_ms(books.get_parameters(task), task)
    ask_drawn(books, task, drawn, duration_ms, escalated=escalated)


def reveal_score(books: Books, signer: bytes, item: ScoreOpening) -> None:
    """Open a sealed score. Raises OperationRefused."""
    task = find_round(books, item.task, item.round)
    if not task.checking.is_scored:
        raise OperationRefused("not_judged")
    if task.stage not in REVEAL_STAGES:
        raise OperationRefused("too_early")
    if signer not in task.waiting:
        raise OperationRefused("nothing_to_reveal")
    committee = books.committee
    work = task.works[signer]
    commitment = compute_score_commitment(
        committee.network, committee.id, task.id, task.round, signer, item.score, item.salt
    )
    if commitment != work.commitment:
        raise OperationRefused("commitment_mismatch")
    work.score = item.score
    books.emit(ScoreRevealed(task=task.id, round=task.round, party=signer, score=item.score))
    books.hear(task, signer)


def evaluate(books: Books, task: Task) -> None:
    """Close the reveal stage: grade by the median, draw more judges, or end the round undecided."""
    for party in tuple(task.waiting):
        pause(books, party)
        task.works[party].commitment = None  # forbid a late reveal, made after seeing the others
    scores = {
        judge: work.score
        for judge, work in sorted(task.works.items())
        if work.score is not None and not books.is_banned(judge)
    }
    if len(scores) <= task.terms.panel // 2:
        room = min(DRAWS_PER_ROUND * task.terms.panel, task.draws_max) - len(task.verifiers)
        if task.stage == "work_reveal" and room > 0 and _list_candidates(books, task):
            draw(books, task, escalated=True)
        else:
            end_undecided(books, task)
        return
    rules = books.get_parameters(task)
    median = sorted(scores.values())[(len(scores) - 1) // 2]
    agreeing = tuple(
        judge for judge, score in scores.items() if abs(score - median) <= rules.score_tolerance
    )
    books.emit(Judged(task=task.id, round=task.round, score=median, agreeing=agreeing))
    if median < rules.score_poor:
        fail_judged(books, task, agreeing)
        return
    verdict = compute_verdict(books, task, is_excellent=median >= rules.score_excellent)
    if median < rules.score_satisfactory:
        verdict = verdict.degrade(rules)
    settle_undisputed(books, task, verdict, agreeing)


def _count_seats(books: Books, task: Task, candidates: list[bytes]) -> int:
    """The size of the first panel. A member that failed this task cannot judge it, and the panel
    shrinks instead of taking a non-member in its place, as long as a majority of the seats remain.
    Otherwise a member could fail on purpose, at little cost, to seat a non-member that it controls.
    """
    is_member = books.committee.is_member
    panel_size = task.terms.panel
    members = sum(map(is_member, candidates))
    failed = sum(is_member(key) and key != task.executor for key in task.excluded)
    return max(members, panel_size - failed, panel_size // 2 + 1)


def _list_candidates(books: Books, task: Task) -> list[bytes]:
    """The sellers that may still be drawn as judges, in the order of the draw. Members come first,
    since one owner can run many other sellers and a false score costs no bond. A seller that failed
    this task is excluded: judging it would pay better than doing it.
    """
    subject = task.id + task.round.to_bytes(2)
    barred = {task.executor or b"", *task.verifiers, *task.excluded}
    members = list_eligible_members(books, task.capability, task.requester, task.terms.verification)
    members = select_able(books, members, task.capability, task.terms)
    candidates = [key for key in members if key not in barred]
    candidates += draw_shortlist(books, task, subject, barred.union(members))
    candidates.sort(
        key=lambda key: (
            not books.committee.is_member(key),
            books.agents[key].paused,
            compute_draw(books.seed, subject, key),
        )
    )
    return candidates
