"""The fold of votes: what it may not depend on, and what a coalition can do to it."""

import random
import sys

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from crdt.facts.votes import PPM, QUESTIONS_MAX, SEATS_MAX, AnswerForm, VoteTerms
from protocols.tasks.votes import fold
from protocols.tasks.votes.answers import QUESTIONS_MAX as MOST
from protocols.tasks.votes.answers import pack, unpack
from protocols.tasks.votes.fold import WeightedVote, compute_log2, count_votes

COLOURS = AnswerForm("choice", ("red", "green", "blue"))
FORMS = {
    "choice": (COLOURS, st.sampled_from([None, 0, 1, 2])),
    "number": (AnswerForm("number", tolerance=3), st.sampled_from([None, *range(-9, 9, 2)])),
    "text": (AnswerForm("text"), st.sampled_from([None, "Paris", "paris", "PARIS", "Rome"])),
}
WEIGHTS = ("equal", "reputation", "skill")


@st.composite
def ballots(draw):
    kind = draw(st.sampled_from(sorted(FORMS)))
    form, answers = FORMS[kind]
    questions = draw(st.integers(1, 12))
    terms = VoteTerms(form, questions, weights=draw(st.sampled_from(WEIGHTS)))
    row = st.lists(answers, min_size=questions, max_size=questions).map(tuple)
    said = draw(st.lists(st.tuples(st.integers(PPM, 2 * PPM), row), min_size=1, max_size=7))
    return terms, [
        WeightedVote(bytes([i]) * 32, weight, row) for i, (weight, row) in enumerate(said)
    ]


@given(ballots(), st.randoms(use_true_random=False))
def test_the_order_of_votes_does_not_matter(cast, rng):
    terms, votes = cast
    shuffled = rng.sample(votes, len(votes))
    assert count_votes(terms, shuffled) == count_votes(terms, votes)


@given(ballots())
def test_a_count_is_whole_numbers_within_bounds(cast):
    terms, votes = cast
    count = count_votes(terms, votes)
    assert len(count.agreed_ppm) == len(votes)
    for number in (count.sure_ppm, *count.agreed_ppm):
        assert type(number) is int
        assert 0 <= number <= PPM
    given_ = [{vote.answers[i] for vote in votes} for i in range(terms.questions)]
    assert all(answer in said for answer, said in zip(count.answers, given_, strict=True))
    assert unpack(terms, pack(terms, list(count.answers))) == count.answers


@given(ballots())
def test_who_votes_may_change_its_name(cast):
    """Ties are fixed by the answers, so nobody wins one by a key that it has looked for."""
    terms, votes = cast
    renamed = [
        WeightedVote(bytes([99 - i]) * 32, v.weight_ppm, v.answers) for i, v in enumerate(votes)
    ]
    found, again = count_votes(terms, votes), count_votes(terms, renamed)
    assert (again.answers, again.agreed_ppm[::-1]) == (found.answers, found.agreed_ppm)


def cast(terms, *rows, weights=None):
    weights = weights or [PPM] * len(rows)
    pairs = zip(rows, weights, strict=True)
    return count_votes(
        terms, [WeightedVote(bytes([i]) * 32, w, row) for i, (row, w) in enumerate(pairs)]
    )


def test_ties_go_to_the_first_option_and_the_lower_median():
    assert cast(VoteTerms(COLOURS), (2,), (1,)).answers == (1,)
    assert cast(VoteTerms(AnswerForm("number")), (7,), (3,), (5,), (9,)).answers == (5,)
    text = VoteTerms(AnswerForm("text"))
    assert cast(text, ("Rome",), ("Paris",)).answers == ("Paris",)
    assert cast(text, ("paris",), ("Paris",), ("Paris",), ("Rome",), ("Rome",)).answers == (
        "Paris",
    )


def test_skipped_questions_earn_nobody_more_than_the_price():
    terms = VoteTerms(COLOURS, questions=16)
    half = (0,) * 8 + (None,) * 8
    rows = [(1,) + (0,) * 15, half, half]
    votes = [WeightedVote(bytes([party]) * 32, PPM, row) for party, row in enumerate(rows)]
    assert count_votes(terms, votes).agreed_ppm == (0, 0, 0)
    alternating = (0, 1) * 4 + (None,) * 8
    assert cast(terms, (1, 0) * 8, alternating, alternating).agreed_ppm[0] == 0
    assert count_votes(terms, votes, is_bounded=False).agreed_ppm == (1_142_857, 0, 0)


def test_a_reputation_weighs_at_most_twice_as_much():
    assert fold.compute_weight(0) == PPM
    assert fold.compute_weight(PPM) == 2 * PPM
    terms = VoteTerms(COLOURS)
    assert cast(terms, (1,), (0,), (0,), weights=[2 * PPM, PPM, PPM]).answers == (0,)


def test_a_median_is_not_moved_by_a_wild_answer():
    terms = VoteTerms(AnswerForm("number", tolerance=10))
    count = cast(terms, (100,), (103,), (97,), (10**18,))
    assert count.answers == (100,)
    assert count.agreed_ppm == (PPM, PPM, PPM, 0)
    assert count.sure_ppm == 750_000


def test_logarithms_are_right_to_the_last_bit():
    assert [compute_log2(1 << i) for i in range(9)] == [i << 16 for i in range(9)]
    assert compute_log2(3) == 103_872  # 1.5849625 * 65536 = 103872.1
    assert compute_log2(1000) == 653_117  # 9.9657843 * 65536 = 653117.6


@pytest.mark.parametrize("kind", FORMS)
def test_the_largest_batch_takes_bounded_work(kind):
    """Counted in lines of Python, so a slow machine changes nothing."""
    rng, questions = random.Random(kind), MOST[kind]
    options = tuple(f"o{i}" for i in range(64)) if kind == "choice" else ()
    terms = VoteTerms(AnswerForm(kind, options), questions, SEATS_MAX, SEATS_MAX, "skill")
    make = (lambda: str(rng.randrange(64))) if kind == "text" else (lambda: rng.randrange(64))
    votes = [
        WeightedVote(bytes([i]) * 32, PPM, tuple(make() for _ in range(questions)))
        for i in range(SEATS_MAX)
    ]
    steps = 0

    def trace(frame, event, _):
        nonlocal steps
        steps += event == "line"
        return trace if frame.f_code.co_filename == fold.__file__ else None

    sys.settrace(trace)
    try:
        count_votes(terms, votes)
    finally:
        sys.settrace(None)
    assert steps < 200 * QUESTIONS_MAX * SEATS_MAX


# --- agents of all kinds ------------------------------------------------------------------------


def play(seats, liars, seed, *, right=0.8, weights="skill", questions=40, options=4):
    """Of `seats` agents `liars` agree on one lie, one is lazy, one answers anything. What is right,
    and the shares that a liar, the lazy one, the random one and the others are paid."""
    rng = random.Random(seed)
    truth = [min(rng.randrange(options), rng.randrange(options)) for _ in range(questions)]
    lie = [(answer + rng.randrange(1, options)) % options for answer in truth]

    def work():
        return tuple(t if rng.random() < right else rng.randrange(options) for t in truth)

    rows = [tuple(lie)] * liars + [(0,) * questions]
    rows += [tuple(rng.randrange(options) for _ in truth)]
    rows += [work() for _ in range(seats - len(rows))]
    form = AnswerForm("choice", tuple(map(str, range(options))))
    count = cast(VoteTerms(form, questions, weights=weights), *rows)
    hits = sum(a == b for a, b in zip(count.answers, truth, strict=True)) / questions
    paid = count.agreed_ppm
    honest = paid[liars + 2 :]
    return hits, paid[0] if liars else 0, paid[liars], paid[liars + 1], sum(honest) / len(honest)


@pytest.mark.parametrize("weights", WEIGHTS)
def test_lies_laziness_and_guesses_are_not_paid(weights):
    runs = [play(9, 2, seed, weights=weights) for seed in range(40)]
    hits, liar, lazy, random_, honest = (sum(each) / len(runs) for each in zip(*runs, strict=True))
    assert hits > 0.85
    assert honest > 600_000
    assert max(liar, lazy, random_) < honest / 20


@settings(max_examples=30)
@given(st.integers(0, 10**6))
def test_a_coalition_below_a_third_does_not_decide(seed):
    hits, liar, _, _, honest = play(13, 4, seed, questions=60)
    assert hits > 0.5
    assert liar < honest
