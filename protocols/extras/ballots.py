"""Gets a poll's signed ballots into the log: voters publish them, and members take turns to submit
("carry") them.

In each turn one member carries all waiting ballots, so the next turn makes up for a silent member.
The number of turns is fixed, which bounds a poll's operations however its ballots are spread in
time. This is a convention among nodes; the committee's rules do not enforce it.
"""

import hashlib
from collections.abc import Callable, Iterator

from crdt.facts.polls import BALLOTS_MAX, OPTIONS_MAX
from identity.keys import SIGNATURE_BYTES
from protocols.ledger.books import Books
from protocols.ledger.operations.polls import Ballot, CarryBallots
from protocols.ledger.polls.model import Poll, is_valid
from protocols.pbft.committee import Committee

NAMESPACE = "econode-ballots"
"""The namespace in which a voter publishes its ballots, each under its poll's id in hex."""
TURNS = 40
TURN_MS_MIN = 3_000
TURNS_MISSED = 10
"""A voter submits its ballot itself if no member has done so within this many turns."""
CLOSING_MS, SELF_SUBMIT_MS = 60_000, 20_000
"""During the last CLOSING_MS of a poll, turns take only TURN_MS_MIN. During the last SELF_SUBMIT_MS
there are no turns, and voters submit their ballots themselves.
"""
FEW_VOTERS = 16
"""In a poll with at most this many voters, each carries its own ballot."""


def encode_ballot(ballot: Ballot) -> bytes:
    return bytes([ballot.choice]) + ballot.signature


def decode_ballot(voter: bytes, data: bytes) -> Ballot | None:
    """Decode a published ballot without verifying its signature; None if it is malformed."""
    is_ballot = len(data) == 1 + SIGNATURE_BYTES and data[0] < OPTIONS_MAX
    return Ballot(voter, data[0], data[1:]) if is_ballot else None


def _compute_turn_ms(opened_ms: int, ends_ms: int) -> int:
    return max(TURN_MS_MIN, (ends_ms - opened_ms) // TURNS)


def find_turn(poll: Poll, now_ms: int) -> int | None:
    """The number of the present turn; None where voters carry their own ballots."""
    if (
        len(poll.choices) <= FEW_VOTERS
        or not poll.has_all_voters
        or now_ms >= poll.ends_ms - SELF_SUBMIT_MS
    ):
        return None
    closing_elapsed_ms = max(0, now_ms - (poll.ends_ms - CLOSING_MS))
    turn_ms = _compute_turn_ms(poll.opened_ms, poll.ends_ms)
    long_turns = (now_ms - closing_elapsed_ms - poll.opened_ms) // turn_ms
    return long_turns + closing_elapsed_ms // TURN_MS_MIN


def choose_carrier(committee: Committee, poll: bytes, turn: int) -> bytes:
    ranked = sorted(committee.members, key=lambda key: hashlib.sha256(poll + key).digest())
    return ranked[turn % committee.n]


def choose_self_submit_ms(opened_ms: int, ends_ms: int, voters: int, cast_ms: int) -> int:
    """The time at which a voter stops waiting for members and submits its ballot itself, if the
    ballot that it cast at `cast_ms` has not been counted by then.
    """
    if voters <= FEW_VOTERS:
        return cast_ms
    timeout_at_ms = cast_ms + TURNS_MISSED * _compute_turn_ms(opened_ms, ends_ms)
    return max(cast_ms, min(timeout_at_ms, ends_ms - SELF_SUBMIT_MS + TURN_MS_MIN))


def batch_uncounted_ballots(
    books: Books, poll: Poll, read: Callable[[bytes], bytes]
) -> Iterator[CarryBallots | None]:
    """Yield operations that submit the published ballots which are not counted yet.

    `read` gives a voter's published data. Each iteration verifies at most BALLOTS_MAX signatures,
    and yields None if all of them were invalid.
    """
    waiting = (key for key in poll.list_waiting() if key not in books.closed)
    ballots = [ballot for key in waiting if (ballot := decode_ballot(key, read(key)))]
    for start in range(0, len(ballots), BALLOTS_MAX):
        batch = ballots[start : start + BALLOTS_MAX]
        valid = tuple(
            candidate for candidate in batch if is_valid(candidate, books.committee, poll)
        )
        yield CarryBallots(poll.id, valid) if valid else None
