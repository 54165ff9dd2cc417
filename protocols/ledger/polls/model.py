"""An open poll in a committee's state, its ballots, and its count."""

import hashlib
from bisect import bisect_left
from collections.abc import Mapping

import msgspec

from crdt.facts.polls import PollEnded, PollTerms
from identity import cbor, envelope
from identity.errors import InvalidBytes, InvalidKey
from identity.keys import PUBLIC_KEY_BYTES, PrivateKey
from protocols.genesis import PPM
from protocols.ledger.operations.operation import STATEMENT_EPOCH
from protocols.ledger.operations.polls import Ballot
from protocols.pbft.committee import Committee

BALLOT_KIND = "ballot"
NO_BALLOT = 255
WEIGHT_BYTES = 8


class Poll(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An open poll. `keys` concatenates the voters' keys, ascending. In the same order, each voter
    has 8 bytes in `weights` and one in `choices`.
    """

    id: bytes
    opener: bytes
    terms: PollTerms
    opened_ms: int
    ends_ms: int
    deposit: int
    keys: bytes = b""
    weights: bytes = b""
    choices: bytes = b""

    @property
    def has_all_voters(self) -> bool:
        """Whether all its voters have been named."""
        return len(self.choices) >= self.terms.voters

    def get_key(self, voter_index: int) -> bytes:
        return self.keys[voter_index * PUBLIC_KEY_BYTES : (voter_index + 1) * PUBLIC_KEY_BYTES]

    def get_weight(self, voter_index: int) -> int:
        return int.from_bytes(
            self.weights[voter_index * WEIGHT_BYTES : (voter_index + 1) * WEIGHT_BYTES]
        )

    def find(self, key: bytes) -> int | None:
        """The index of `key` among the poll's voters; None if it is not a voter."""
        voter_index = bisect_left(range(len(self.choices)), key, key=self.get_key)
        return voter_index if self.get_key(voter_index) == key else None

    def list_waiting(self) -> list[bytes]:
        """The voters without a counted ballot."""
        return [
            self.get_key(index) for index, choice in enumerate(self.choices) if choice == NO_BALLOT
        ]


def compute_poll_id(committee: Committee, opener: bytes, nonce: int) -> bytes:
    content = ["econode/poll", committee.network, committee.id, opener, nonce]
    return hashlib.sha256(cbor.encode(content)).digest()


def sign_ballot(key: PrivateKey, committee: Committee, poll: bytes, choice: int) -> Ballot:
    signed = envelope.sign(key, _make_signing_context(committee), poll + bytes([choice]))
    return Ballot(key.public, choice, signed.signature)


def is_valid(ballot: Ballot, committee: Committee, poll: Poll) -> bool:
    """Whether the voter has signed one of this poll's options."""
    parts = ballot.voter, poll.id + bytes([ballot.choice]), ballot.signature
    try:
        envelope.rebuild(_make_signing_context(committee), *parts).check(committee.network)
    except InvalidBytes, InvalidKey:
        return False
    return ballot.choice < len(poll.terms.options)


def _make_signing_context(committee: Committee) -> envelope.Context:
    return envelope.Context(committee.network, committee.id, STATEMENT_EPOCH, BALLOT_KIND)


def count(poll: Poll, delegates: Mapping[bytes, bytes]) -> PollEnded:
    """Count the poll as if it ended now. A voter without a ballot gets the choice of its delegate,
    if the delegate itself voted: delegation is not transitive."""
    terms = poll.terms
    keys = list(map(poll.get_key, range(len(poll.choices))))
    cast = {
        key: option for key, option in zip(keys, poll.choices, strict=True) if option != NO_BALLOT
    }
    tally = [0] * len(terms.options)
    total_weight = 0
    delegated = 0
    for voter_index, key in enumerate(keys):
        voter_weight = poll.get_weight(voter_index)
        total_weight += voter_weight
        delegate_choice = cast.get(delegates.get(key, b""))
        choice = cast.get(key, delegate_choice)
        if choice is not None:
            tally[choice] += voter_weight
            if key not in cast:
                delegated += 1
    leading_weight = max(tally)
    voted_weight = sum(tally)
    meets_thresholds = (
        leading_weight * PPM >= voted_weight * terms.threshold_ppm
        and voted_weight * PPM >= total_weight * terms.turnout_ppm
    )
    has_winner = meets_thresholds and tally.count(leading_weight) == 1
    return PollEnded(
        poll=poll.id,
        opener=poll.opener,
        terms=terms,
        roll=hashlib.sha256(poll.keys).digest(),
        voters=len(keys),
        weight=total_weight,
        ballots=len(cast),
        delegated=delegated,
        tally=tuple(tally),
        winner=tally.index(leading_weight) if has_winner else None,
    )
