"""Reputation for direct work, computed from the summaries that buyers publish in their own logs.

Masses (weighted sums of good and of bad ratings) and scores are those of `reputation.py`, but no
committee orders them. Direct work is bought from a seller without an auction. A buyer's newest
summary replaces its earlier ones, so the scores do not depend on the order in which logs arrive.

Nobody can verify a summary. So the mass that a buyer (a rater) gives a seller is limited by its
allowance, which is linear in the credits that it holds. Neither more keys nor payments among them
raise the sum of an owner's allowances. See docs/adr/0100-listings-and-ratings.md.
"""

from collections.abc import Iterable, Mapping
from typing import Annotated

import msgspec

from crdt.directory import Place
from crdt.reputation import BAD_OFFENCE, BAD_POOR, PPM, PRIOR, Masses
from identity import schema
from identity.errors import InvalidSchema
from identity.schema import U63, U63_MAX, Key, TimeMs

SUMMARY_ADDRESS = Place("econode", "direct-work")
"""The namespace and the key of a summary. Earlier releases replicate it without reading it."""
TALLIES_MAX = 64
SUMMARY_BYTES_MAX = 6 * 1024
HALF_LIFE_MS = 30 * 86_400_000
COUNTED_CALLS_MAX = 16
"""A tally weighs as much as this many calls at most, so a long record cannot hide wrong work."""
OWN_ALLOWANCE, SHARED_ALLOWANCE = COUNTED_CALLS_MAX * PPM, 4 * PPM
"""The most mass that a seller gets from a node's own experience, and from all others together."""


class WorkTally(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A buyer's counts of one seller's direct work. `paid` is in millionths of a credit. All four
    are halved for each HALF_LIFE_MS after `since_ms`."""

    seller: Key
    since_ms: TimeMs
    delivered: U63 = 0
    failed: U63 = 0
    wrong: U63 = 0
    paid: U63 = 0

    @property
    def counts(self) -> tuple[int, int, int, int]:
        return self.delivered, self.failed, self.wrong, self.paid

    def decay(self, now_ms: int) -> "WorkTally":
        """The tally after the halvings that are due at `now_ms`."""
        halvings = max(0, now_ms - self.since_ms) // HALF_LIFE_MS
        since_ms = self.since_ms + halvings * HALF_LIFE_MS
        return WorkTally(self.seller, since_ms, *(count >> halvings for count in self.counts))

    def add(self, later: "WorkTally") -> "WorkTally":
        """The sum of two tallies. Wrong work restarts the half-life, so it counts for that long."""
        decayed = self.decay(later.since_ms)
        since_ms = later.since_ms if later.wrong else decayed.since_ms
        pairs = zip(decayed.counts, later.counts, strict=True)
        return WorkTally(self.seller, since_ms, *(min(sum(pair), U63_MAX) for pair in pairs))

    def weigh(self, allowance: int) -> Masses:
        """The tally's masses, scaled down to `allowance`. A unit of good mass takes a delivered
        call and a paid credit, so trivial calls earn little."""
        calls = max(self.delivered + self.failed, COUNTED_CALLS_MAX)
        good = min(PPM * self.delivered * COUNTED_CALLS_MAX // calls, self.paid)
        bad = BAD_POOR * self.failed * COUNTED_CALLS_MAX // calls + BAD_OFFENCE * self.wrong
        divisor = max(good + bad, allowance, 1)
        return Masses(good * allowance // divisor, bad * allowance // divisor)


class WorkSummary(msgspec.Struct, frozen=True):
    """A buyer's tallies of the sellers that it has used last, one for each."""

    tallies: Annotated[tuple[WorkTally, ...], msgspec.Meta(max_length=TALLIES_MAX)]


def decode_summary(data: bytes) -> WorkSummary:
    """Decode a published summary. Raises InvalidBytes."""
    summary = schema.decode(data, WorkSummary, size_max=SUMMARY_BYTES_MAX)
    sellers = {tally.seller for tally in summary.tallies}
    if len(sellers) != len(summary.tallies):
        raise InvalidSchema(f"expected {len(summary.tallies)} sellers, got {len(sellers)}")
    return summary


def compute_loss_ppm(masses: Masses) -> int:
    """The share of a seller's runs that it has lost. A short record counts as mostly good."""
    return PPM * masses.bad // (masses.good + masses.bad + PRIOR)


def share_allowances(credits: Mapping[bytes, int], me: bytes) -> dict[bytes, int]:
    """Each rater's allowance at the node `me`, from the credits that the raters and `me` hold."""
    total = max(1, sum(credits.values()))
    shares = {rater: SHARED_ALLOWANCE * balance // total for rater, balance in credits.items()}
    return shares | {me: OWN_ALLOWANCE}


def compute_masses(
    summaries: Mapping[bytes, Iterable[WorkTally]], allowances: Mapping[bytes, int], now_ms: int
) -> dict[bytes, Masses]:
    """Each seller's masses, from the tallies of each rater. Nobody rates itself."""
    masses: dict[bytes, Masses] = {}
    for rater, tallies in summaries.items():
        for tally in tallies:
            contribution = tally.decay(now_ms).weigh(allowances[rater])
            if tally.seller != rater and (contribution.good or contribution.bad):
                before = masses.get(tally.seller, Masses())
                masses[tally.seller] = Masses(
                    before.good + contribution.good, before.bad + contribution.bad
                )
    return masses
