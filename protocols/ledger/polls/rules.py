"""Who may vote in a poll, what it costs, and when it ends.

Keys are nearly free, so a poll either names its voters or weighs accounts by their bonds at its
opening. Anybody may submit ("carry") signed ballots without a fee: each counts once, and the opener
has paid for them.
"""

from collections.abc import Sequence
from itertools import pairwise

from msgspec.structs import replace

from crdt.facts import COMMON
from crdt.facts.polls import (
    BALLOTS_MAX,
    VOTERS_MAX,
    BallotsCounted,
    DelegateNamed,
    PollEnded,
    PollOpened,
    VotersEnrolled,
)
from protocols.ledger.amounts import compute_moves
from protocols.ledger.books import Books
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.operations.polls import (
    CarryBallots,
    NameDelegate,
    NameVoters,
    OpenPoll,
    WithdrawPoll,
)
from protocols.ledger.polls.model import (
    NO_BALLOT,
    WEIGHT_BYTES,
    Poll,
    compute_poll_id,
    count,
    is_valid,
)
from protocols.ledger.refused import OperationRefused

POLL_DEPOSIT = 1_000
VOTER_DEPOSIT = 16
DELEGATE_DEPOSIT = 64
POLL_DEPOSITS_MAX = 2_000_000
"""The limit on the deposits of all open polls, which keeps them within 5 MB of the state."""
DELEGATES_MAX = 100_000
VOTERS_PER_FEE = 8
SIGNATURES_MAX = 2_048
"""The most ballot signatures that one batch checks."""
VOTER_NAMING_TIMEOUT_MS = 600_000
"""A poll whose voters are not all named within this time ends without a winner."""


def execute(books: Books, ordered: OrderedOperation) -> list[tuple[int, str]]:
    """Execute a poll operation. Returns a refused ballot as (index, reason). Raises
    OperationRefused."""
    match ordered.operation.body:
        case OpenPoll() as body:
            _open(books, ordered, body)
        case NameVoters() as body:
            poll = _get_open_poll(books, body.poll)
            if ordered.signer != poll.opener:
                raise OperationRefused("not_pollster")
            _check_voters(books, poll, body.voters)
            _enrol(books, poll, dict.fromkeys(body.voters, 1))
        case CarryBallots() as body:
            return _count_ballots(books, _get_open_poll(books, body.poll), body)
        case WithdrawPoll() as body:
            _withdraw(books, ordered.signer, _get_open_poll(books, body.poll))
        case NameDelegate() as body:
            _name_delegate(books, ordered.signer, body.delegate)
    return []


def compute_cost(books: Books, voters: int) -> tuple[int, int]:
    """The deposit for a poll with this many voters, and the fees due beyond those of its
    operations."""
    fees = voters // VOTERS_PER_FEE * books.parameters.operation_fee
    return POLL_DEPOSIT + VOTER_DEPOSIT * voters, fees


def list_bonded(books: Books) -> dict[bytes, int]:
    """The accounts whose bonds, less pending withdrawals, reach `bond_min`, ascending, with those
    bonds."""
    bond_min = max(1, books.parameters.bond_min)
    balances = books.stake.balances()
    keys = sorted(
        key
        for (key, bucket), amount in balances.items()
        if bucket == "bonded" and amount >= bond_min
    )
    return {key: bond for key in keys if (bond := books.get_standing_bond(key)) >= bond_min}


def _open(books: Books, ordered: OrderedOperation, body: OpenPoll) -> None:
    opener = ordered.signer
    terms = body.terms
    now_ms = books.time_ms
    if len(set(terms.options)) < len(terms.options):
        raise OperationRefused("options_repeat")
    id_ = compute_poll_id(books.committee, opener, ordered.operation.nonce)
    poll = Poll(id_, opener, terms, now_ms, now_ms + body.duration_ms, deposit=0)
    _check_voters(books, poll, body.voters)
    weights = (
        dict.fromkeys(body.voters, 1) if terms.voters else _compute_bond_weights(books, opener)
    )
    deposit, fees = compute_cost(books, terms.voters or len(weights))
    if deposit + sum(other.deposit for other in books.polls.values()) > POLL_DEPOSITS_MAX:
        raise OperationRefused("too_many_polls")
    books.require_free(opener, deposit + fees)
    moves = compute_moves(
        (opener, "free", opener, "locked", deposit), (opener, "free", COMMON, "treasury", fees)
    )
    books.emit(PollOpened(poll=id_, opener=opener, terms=terms, ends_ms=poll.ends_ms, moves=moves))
    _enrol(books, replace(poll, deposit=deposit), weights)


def _compute_bond_weights(books: Books, opener: bytes) -> dict[bytes, int]:
    """The voters' weights in a poll by bond. It scans all accounts, so a batch allows it once."""
    books.require_free(opener, POLL_DEPOSIT)
    if books.has_weighed:
        raise OperationRefused("polls_busy")
    books.has_weighed = True
    weights = list_bonded(books)
    if not 0 < len(weights) <= VOTERS_MAX:
        raise OperationRefused("wrong_voters")
    return weights


def _check_voters(books: Books, poll: Poll, voters: Sequence[bytes]) -> None:
    enrolled = len(poll.choices)
    last_key = poll.get_key(max(0, enrolled - 1))
    in_order = all(earlier < later for earlier, later in pairwise([last_key, *voters]))
    if not in_order or enrolled + len(voters) > poll.terms.voters:
        raise OperationRefused("wrong_voters")
    if not all(map(books.stake.has, voters)):
        raise OperationRefused("unknown_account")


def _enrol(books: Books, poll: Poll, weights: dict[bytes, int]) -> None:
    keys = tuple(weights)
    values = tuple(weights.values())
    books.polls[poll.id] = replace(
        poll,
        keys=poll.keys + b"".join(keys),
        weights=poll.weights + b"".join(weight.to_bytes(WEIGHT_BYTES) for weight in values),
        choices=poll.choices + bytes([NO_BALLOT]) * len(keys),
    )
    for start in range(0, len(keys), BALLOTS_MAX):
        part = slice(start, start + BALLOTS_MAX)
        books.emit(VotersEnrolled(poll=poll.id, voters=keys[part], weights=values[part]))


def _count_ballots(books: Books, poll: Poll, body: CarryBallots) -> list[tuple[int, str]]:
    """Count ballots. Voters that have voted are skipped, since two accounts may carry one ballot.
    The first bad ballot ends the operation; earlier ones count, so none is verified twice.
    """
    if not poll.has_all_voters:
        raise OperationRefused("voters_missing")
    choices = bytearray(poll.choices)
    counted = dict[bytes, int]()
    refused = list[tuple[int, str]]()
    for index, ballot in enumerate(body.ballots):
        voter_index = None if ballot.voter in books.closed else poll.find(ballot.voter)
        if voter_index is not None and choices[voter_index] != NO_BALLOT:
            continue
        if books.ballots_checked >= SIGNATURES_MAX:
            refused.append((index, "polls_busy"))
            break
        books.ballots_checked += 1
        if voter_index is None or not is_valid(ballot, books.committee, poll):
            refused.append((index, "not_a_voter" if voter_index is None else "invalid_ballot"))
            break
        choices[voter_index] = counted[ballot.voter] = ballot.choice
    if not counted:
        return refused or [(0, "ballot_counted")]
    ends_ms = poll.ends_ms if NO_BALLOT in choices else books.time_ms
    books.polls[poll.id] = replace(poll, choices=bytes(choices), ends_ms=ends_ms)
    books.emit(BallotsCounted(poll=poll.id, voters=tuple(counted), choices=tuple(counted.values())))
    return refused


def _withdraw(books: Books, signer: bytes, poll: Poll) -> None:
    """Withdraw a poll. This is allowed only before the first ballot, so that an opener cannot
    withdraw a poll that it sees losing."""
    if signer != poll.opener:
        raise OperationRefused("not_pollster")
    if any(choice != NO_BALLOT for choice in poll.choices):
        raise OperationRefused("poll_has_ballots")
    books.emit(replace(_end(books, poll), withdrawn=True))


def _end(books: Books, poll: Poll) -> PollEnded:
    """Remove the poll, and return the fact that gives its deposit back."""
    del books.polls[poll.id]
    moves = compute_moves((poll.opener, "locked", poll.opener, "free", poll.deposit))
    return replace(count(poll, books.delegates), moves=moves)


def _name_delegate(books: Books, signer: bytes, delegate: bytes | None) -> None:
    former = books.delegates.get(signer)
    if delegate in (signer, former):
        raise OperationRefused("same_delegate")
    if delegate is None:
        del books.delegates[signer]
        moves = compute_moves((signer, "locked", signer, "free", DELEGATE_DEPOSIT))
    else:
        if not books.stake.has(delegate):
            raise OperationRefused("unknown_account")
        if not former and len(books.delegates) >= DELEGATES_MAX:
            raise OperationRefused("too_many_polls")
        deposit = 0 if former else DELEGATE_DEPOSIT
        books.require_free(signer, deposit)
        books.delegates[signer] = delegate
        moves = compute_moves((signer, "free", signer, "locked", deposit))
    books.emit(DelegateNamed(account=signer, delegate=delegate, moves=moves))


def forget_closed(books: Books, account: bytes) -> None:
    """End the delegation of a closed account, so that its old key cannot vote through it."""
    if account in books.delegates:
        _name_delegate(books, account, None)


def _get_open_poll(books: Books, id_: bytes) -> Poll:
    poll = books.polls.get(id_)
    if poll is None or _get_end_ms(poll) <= books.time_ms:
        raise OperationRefused("unknown_poll")
    return poll


def _get_end_ms(poll: Poll) -> int:
    if poll.has_all_voters:
        return poll.ends_ms
    return min(poll.ends_ms, poll.opened_ms + VOTER_NAMING_TIMEOUT_MS)


def next_due_ms(books: Books) -> int | None:
    return min(map(_get_end_ms, books.polls.values()), default=None)


def end_due(books: Books) -> None:
    """End the polls whose time is over, or in which all have voted."""
    due = [poll for poll in books.polls.values() if _get_end_ms(poll) <= books.time_ms]
    for poll in due:
        books.emit(_end(books, poll))
