"""State records of markets (the posted price of each capability) and of coordination variables.

A coordination variable is a shared number. Its sponsor funds a reward pool, the right to set the
value for a term is auctioned, and members then report on the outcome.
"""

import hashlib
from collections.abc import Iterable
from typing import Literal

import msgspec

from crdt.facts.market import VariableTerms
from identity import cbor

VariableStage = Literal["auction", "term", "report", "report_reveal"]


class PriceBucket(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The awards in one time slice of the window for market halts: their number and total price."""

    index: int
    total: int
    awards: int


class Market(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The market of one capability, from its first award on.

    `awarded` counts the awards in the price interval `interval`. `in_force` awarded tasks were
    under way when that interval began.
    """

    capability: bytes
    price: int
    interval: int
    in_force: int
    awarded: int = 0
    buckets: tuple[PriceBucket, ...] = ()
    """The time slices of recent awards, newest last; at most `prices.BUCKETS_MAX` + 1."""
    off_since_ms: int | None = None
    """The time since which every awarded price has been far from the mean; None if the last was
    not."""
    halted_until_ms: int | None = None


class SealedReport(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    member: bytes
    commitment: bytes
    objective_ppm: int | None = None


class Variable(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A variable under way. `pool` is its part of the sponsor's escrow. `deadline_ms` is when the
    stage ends; in an auction, the auction's own deadlines count and it is 0."""

    id: bytes
    sponsor: bytes
    terms: VariableTerms
    value: int
    pool: int
    stage: VariableStage = "auction"
    deadline_ms: int = 0
    round: int = 1
    auction: bytes = bytes(32)
    holder: bytes | None = None
    reward_max: int = 0
    changes: int = 0
    """How often the holder has set the value in this term."""
    reports: tuple[SealedReport, ...] = ()
    """The members' reports on this term, ascending by member."""


def find_right(variables: Iterable[Variable], auction: bytes) -> Variable | None:
    """The variable for which `auction` sells the right to set the value, or None."""
    return next((variable for variable in variables if variable.auction == auction), None)


def compute_variable_id(network: bytes, committee: bytes, sponsor: bytes, nonce: int) -> bytes:
    """The id of the variable that its sponsor opened by the operation it numbered `nonce`."""
    content = ["econode/variable", network, committee, sponsor, nonce]
    return hashlib.sha256(cbor.encode(content)).digest()


def compute_right_id(variable: bytes, round_: int) -> bytes:
    """The id of the auction of the right to set a variable in its term number `round_`."""
    return hashlib.sha256(cbor.encode(["econode/variable-right", variable, round_])).digest()
