"""The search for the first batch in which two histories differ."""

from hashlib import sha256

from hypothesis import given
from hypothesis import strategies as st

from protocols.ledger.splits import OwnBatch, SplitSearch, compute_digest
from protocols.messages import Batches, CommittedBatch

COMMITTEE = bytes(16)
TIMES = st.lists(st.integers(0, 2), max_size=60)
"""A batch is only its time here. Many are equal in both histories, as empty ones are."""


def make_history(times):
    """By position: the batch, and the hash of the log before it."""
    history, head = {}, bytes(32)
    for position, time_ms in enumerate(times, 1):
        history[position] = CommittedBatch(position, time_ms, (), ()), head
        head = sha256(head + bytes([time_ms])).digest()
    return history


def search(ours, theirs, page, *, held_from=1, sends_hash=True):
    own = {at: OwnBatch(compute_digest(x), previous) for at, (x, previous) in ours.items()}
    found, rounds = SplitSearch(min(len(ours), len(theirs))), 0
    while (start := found.position) is not None:
        held = [at for at in range(start, start + page) if at in theirs and start >= held_from]
        previous = theirs[start][1] if held and sends_hash else b""
        batches = tuple(theirs[at][0] for at in held)
        found.handle_answer(Batches(committee=COMMITTEE, batches=batches, previous=previous), own)
        rounds += 1
        assert rounds <= 9
    return found


def find_first(ours, theirs):
    return next(
        (at for at, (a, b) in enumerate(zip(ours, theirs, strict=False), 1) if a != b), None
    )


@given(TIMES, TIMES, TIMES, st.integers(1, 8))
def test_it_finds_the_first_difference_or_none(shared, ours, theirs, page):
    ours, theirs = shared + ours, shared + theirs
    found, first = search(make_history(ours), make_history(theirs), page), find_first(ours, theirs)
    assert (found.found and found.found.seq) == first
    assert (found.is_first(), found.is_equal()) == (first is not None, first is None)


@given(TIMES, TIMES, TIMES, st.integers(1, 8), st.integers(1, 60))
def test_in_a_pruned_log_it_claims_no_more_than_it_saw(shared, ours, theirs, page, held_from):
    ours, theirs = shared + ours, shared + theirs
    found = search(make_history(ours), make_history(theirs), page, held_from=held_from)
    first = find_first(ours, theirs)
    if first is None:
        assert found.found is None
    elif first >= held_from:
        assert (found.found.seq, found.is_first()) == (first, True)
    else:
        assert not found.is_first()
        assert not found.is_equal()


@given(st.integers(0, 60), st.integers(0, 3), st.integers(1, 60), st.integers(4, 8))
def test_it_needs_no_hashes_which_earlier_releases_do_not_send(shared, empty, later, page):
    before = [1] * shared + [0] * empty
    ours, theirs = make_history(before + [1] * later), make_history(before + [2] * later)
    found = search(ours, theirs, page, sends_hash=False)
    assert (found.found.seq, found.is_first()) == (len(before) + 1, True)
