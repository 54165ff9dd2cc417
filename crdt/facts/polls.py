"""Log records of polls. Their rules are in `protocols/ledger/polls`.

In a poll, accounts vote on a question and the committee counts their ballots. A voter's weight is
one, or else its bond (staked credits). A voter may name a delegate, whose ballot counts for it if
it casts none. Names that end in `_ppm` are shares in millionths.
"""

from typing import Annotated, Literal

import msgspec

from crdt.moves import Fact
from crdt.subjects import PollFact
from identity.schema import Amount, Digest, Key, Name, Text, TimeMs

VOTERS_MAX = 10_000
OPTIONS_MAX = 16
BALLOTS_MAX = 256
"""The most ballots in one operation, and the most voters in one fact."""

_PART = msgspec.Meta(max_length=BALLOTS_MAX)
Choice = Annotated[int, msgspec.Meta(ge=0, le=OPTIONS_MAX - 1)]
Share = Annotated[int, msgspec.Meta(ge=0, le=1_000_000)]
Options = Annotated[tuple[Name, ...], msgspec.Meta(min_length=2, max_length=OPTIONS_MAX)]


class PollTerms(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A poll's question, and the conditions for a result.

    An option wins if it has more weight than any other, if it has at least the share
    `threshold_ppm` of the weight that voted, and if at least `turnout_ppm` of all weight voted.
    `voters` is the number of voters that the opener names, each with a weight of one. If it is 0,
    every account with the minimum bond may vote, with its bond as its weight.
    """

    question: Text
    options: Options
    threshold_ppm: Share
    turnout_ppm: Share
    voters: Annotated[int, msgspec.Meta(ge=0, le=VOTERS_MAX)]


class PollOpened(PollFact, frozen=True, tag="poll_opened"):
    """Records that an account opened a poll, paid for its voters, and locked a deposit."""

    opener: Key
    terms: PollTerms
    ends_ms: TimeMs


class VotersEnrolled(PollFact, frozen=True, tag="voters_enrolled"):
    """Records some of the accounts that may vote in a poll, each with its weight."""

    voters: Annotated[tuple[Key, ...], _PART]
    weights: Annotated[tuple[Amount, ...], _PART]


class BallotsCounted(PollFact, frozen=True, tag="ballots_counted"):
    """Records the ballots of some voters in a poll: for each the number of its option."""

    voters: Annotated[tuple[Key, ...], _PART]
    choices: Annotated[tuple[Choice, ...], _PART]


class PollEnded(PollFact, frozen=True, tag="poll_ended"):
    """Records the result of a poll: the weight for each option, and the option that won, if any.

    `voters` is the number of accounts that could vote, and `weight` is their total weight.
    `ballots` of them voted themselves, and for `delegated` of them a delegate's ballot counted.
    `roll` is the SHA-256 of the voters' keys in ascending order. `withdrawn` is set if the opener
    ended the poll before the first ballot.
    """

    opener: Key
    terms: PollTerms
    roll: Digest
    voters: Amount
    weight: Amount
    ballots: Amount
    delegated: Amount
    tally: Annotated[tuple[Amount, ...], msgspec.Meta(max_length=OPTIONS_MAX)]
    winner: Choice | None
    withdrawn: Literal[True] | msgspec.UnsetType = msgspec.UNSET


class DelegateNamed(Fact, frozen=True, tag="delegate_named"):
    """Records whose ballot counts for an account in the polls in which it casts none."""

    account: Key
    delegate: Key | None
