"""Operations of polls, in which accounts decide a question by signed ballots."""

from typing import Annotated

import msgspec

from crdt.facts.polls import BALLOTS_MAX, Choice, PollTerms
from identity.schema import Digest, Key
from protocols.ledger.operations.body import Body

NAMED_MAX = 2_560
"""The most voters that one operation can name."""
POLL_MS_MIN = 10_000
POLL_MS_MAX = 30 * 86_400_000

PollMs = Annotated[int, msgspec.Meta(ge=POLL_MS_MIN, le=POLL_MS_MAX)]


class OpenPoll(Body, frozen=True, tag="open_poll"):
    """Open a poll, and name its first voters in ascending order."""

    terms: PollTerms
    duration_ms: PollMs
    voters: Annotated[tuple[Key, ...], msgspec.Meta(max_length=NAMED_MAX)]


class NameVoters(Body, frozen=True, tag="name_voters"):
    """Continue the ascending list of a poll's voters. Voting begins once it is complete."""

    poll: Digest
    voters: Annotated[tuple[Key, ...], msgspec.Meta(min_length=1, max_length=NAMED_MAX)]


class WithdrawPoll(Body, frozen=True, tag="withdraw_poll"):
    """End the signer's own poll without a result, before its first ballot is counted."""

    poll: Digest


class Ballot(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """`signature` is that of the voter's statement of kind `ballot`, whose payload is the poll's id
    and one byte for the choice."""

    voter: Key
    choice: Choice
    signature: Annotated[bytes, msgspec.Meta(min_length=64, max_length=64)]


class CarryBallots(Body, frozen=True, tag="carry_ballots"):
    """Have ballots counted: the signer's own, or others'."""

    poll: Digest
    ballots: Annotated[tuple[Ballot, ...], msgspec.Meta(min_length=1, max_length=BALLOTS_MAX)]


class NameDelegate(Body, frozen=True, tag="name_delegate"):
    """Let another account's ballot count for the signer in polls where the signer casts none. None
    ends the delegation.
    """

    delegate: Key | None
