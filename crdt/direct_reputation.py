"""Reputation for direct work, computed from the summaries that buyers publish in their own logs.

Masses (weighted sums of good and of bad ratings) and scores are those of `reputation.py`, but no
committee orders them. Direct work is bought from a seller without an auction. A buyer's newest
summary replaces its earlier ones, so the scores do not depend on the order in which logs arrive.

Nobody can verify a summary. So the mass that a buyer (a rater) gives a seller is limited by its
allowance, which is linear in the credits that it holds. Neither more keys nor payments among them
raise the sum of an owner's allowances. See docs/adr/0100-listings-and-ratings.md.

A score is worth at most a quarter of the price, but a loss can outweigh any price. So other buyers'
complaints add much to the loss only if several agree. For that, each rater has a voice: linear in
its credits too, but at most that of one witness, however rich it is.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from typing import Annotated, NamedTuple

import msgspec

from crdt.directory import DataAddress
from crdt.reputation import BAD_OFFENCE, BAD_POOR, PPM, PRIOR, SellerMasses
from identity import schema
from identity.errors import InvalidSchema
from identity.schema import U63, U63_MAX, Key, TimeMs

SUMMARY_ADDRESS = DataAddress("econode", "direct-work")
"""The namespace and the key of a summary. Earlier releases replicate it without reading it."""
TALLIES_MAX = 64
SUMMARY_BYTES_MAX = 6 * 1024
HALF_LIFE_MS = 30 * 86_400_000
COUNTED_CALLS_MAX = 16
"""A tally weighs as much as this many calls at most, so a long record cannot hide wrong work."""
OWN_ALLOWANCE, SHARED_ALLOWANCE = COUNTED_CALLS_MAX * PPM, 4 * PPM
"""The most mass that a seller gets from a node's own experience, and from all others together."""
WITNESSES_MAX = 16
"""A rater with one part in so many of the raters' credits has the full voice of a witness."""
_LONE_LOSS_PPM_MIN, _LONE_LOSS_PPM_MAX, _WHOLE_SCORE_AS_LOSS_PPM = 1_500, 9_750, 11_000
"""One witness may cost a seller a quarter of its price in all. As a loss, that is the maximum here.
A rich witness takes most of it through the score, which leaves the minimum: 3 % of the price."""
_CONFIRMED_LOSS_PPM, _HEARD_LOSS_PPM_MAX = 200_000, 600_000
"""The loss for each witness that confirms a complaint, and the most for all."""
_UNCONFIRMED_WRONG, _UNCONFIRMED_FAILURES = PPM, 2 * PPM
"""The witnesses whose word is not yet confirmed. Honest sellers fail now and then, and those
failures must not confirm a false report."""
_FAILURE_WEIGHT = 4
"""A buyer at which one run in so many has failed is a whole witness of that."""
_OWN_WITNESSES = 3 * PPM
"""A node's own check counts as much as so many witnesses."""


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

    def decay(self, now_ms: int) -> WorkTally:
        """The tally after the halvings that are due at `now_ms`."""
        halvings = max(0, now_ms - self.since_ms) // HALF_LIFE_MS
        since_ms = self.since_ms + halvings * HALF_LIFE_MS
        return WorkTally(self.seller, since_ms, *(count >> halvings for count in self.counts))

    def add(self, later: WorkTally) -> WorkTally:
        """The sum of two tallies. Wrong work restarts the half-life, so it counts for that long."""
        decayed = self.decay(later.since_ms)
        since_ms = later.since_ms if later.wrong else decayed.since_ms
        pairs = zip(decayed.counts, later.counts, strict=True)
        return WorkTally(self.seller, since_ms, *(min(sum(pair), U63_MAX) for pair in pairs))

    def weigh(self, allowance: int) -> SellerMasses:
        """The tally's masses, scaled down to `allowance`. A unit of good mass takes a delivered
        call and a paid credit, so trivial calls earn little. A buyer that has caught one wrong
        result cannot vouch for those that it did not check, so it gives no good mass."""
        calls = max(self.delivered + self.failed, COUNTED_CALLS_MAX)
        earned = min(PPM * self.delivered * COUNTED_CALLS_MAX // calls, self.paid)
        good = 0 if self.wrong else earned
        bad = BAD_POOR * self.failed * COUNTED_CALLS_MAX // calls + BAD_OFFENCE * self.wrong
        divisor = max(good + bad, allowance, 1)
        return SellerMasses(good * allowance // divisor, bad * allowance // divisor)


class WorkSummary(msgspec.Struct, frozen=True):
    """A buyer's tallies of the sellers that it has used last, one for each."""

    tallies: Annotated[tuple[WorkTally, ...], msgspec.Meta(max_length=TALLIES_MAX)]


class DirectVerdict(NamedTuple):
    """One node's judgement of a seller, from its own tally and those of other buyers."""

    masses: SellerMasses = SellerMasses()
    loss_ppm: int = 0
    """The share of runs that an auction expects to be lost, late or wrong."""
    witnesses_ppm: int = 0
    """The voices of the buyers that report wrong work, in millionths of a witness."""


def decode_summary(data: bytes) -> WorkSummary:
    """Decode a published summary. Raises InvalidBytes."""
    summary = schema.decode(data, WorkSummary, size_max=SUMMARY_BYTES_MAX)
    sellers = {tally.seller for tally in summary.tallies}
    if len(sellers) != len(summary.tallies):
        raise InvalidSchema(f"expected {len(summary.tallies)} sellers, got {len(sellers)}")
    return summary


def compute_loss_ppm(masses: SellerMasses) -> int:
    """The bad share of masses. A short record counts as mostly good. Auctions use
    `DirectVerdict`."""
    return PPM * masses.bad // (masses.good + masses.bad + PRIOR)


def share_allowances(credits: Mapping[bytes, int], me: bytes) -> dict[bytes, int]:
    """Each rater's allowance at the node `me`, from the credits that the raters and `me` hold."""
    total = max(1, sum(credits.values()))
    shares = {rater: SHARED_ALLOWANCE * balance // total for rater, balance in credits.items()}
    return shares | {me: OWN_ALLOWANCE}


def compute_masses(
    summaries: Mapping[bytes, Iterable[WorkTally]], allowances: Mapping[bytes, int], now_ms: int
) -> dict[bytes, SellerMasses]:
    """Each seller's masses, from the tallies of each rater. Nobody rates itself."""
    masses: dict[bytes, SellerMasses] = {}
    for rater, tallies in summaries.items():
        for tally in tallies:
            contribution = tally.decay(now_ms).weigh(allowances[rater])
            if tally.seller != rater and (contribution.good or contribution.bad):
                before = masses.get(tally.seller, SellerMasses())
                masses[tally.seller] = SellerMasses(
                    before.good + contribution.good, before.bad + contribution.bad
                )
    return masses


def share_voices(credits: Mapping[bytes, int]) -> dict[bytes, int]:
    """Each rater's voice, in millionths of a witness.

    A founder may hold nearly all credits, and must not silence the others. So the richest rater
    counts at most as much as the rest together. Voices are still measured against a tenth of all
    credits, so that keys with next to nothing have none.
    """
    total = sum(credits.values())
    rest = total - max(credits.values(), default=0)
    counted = max(1, total // 10, min(total, 2 * rest))
    return {
        rater: min(PPM, PPM * WITNESSES_MAX * balance // counted)
        for rater, balance in credits.items()
    }


def judge_sellers(
    summaries: Mapping[bytes, Collection[WorkTally]],
    credits: Mapping[bytes, int],
    me: bytes,
    now_ms: int,
) -> dict[bytes, DirectVerdict]:
    """The verdicts of the node `me`. `credits` has those of each rater, and of `me`."""
    allowances = share_allowances(credits, me)
    voices = share_voices(credits)
    wrong, failed = Counter[bytes](), Counter[bytes]()
    for rater, tallies in summaries.items():
        for tally in tallies:
            if (tally.wrong or tally.failed) and rater not in (me, tally.seller):
                delivered, failures, wrongs, _ = tally.decay(now_ms).counts
                wrong[tally.seller] += voices[rater] if wrongs else 0
                runs = delivered + failures + 1
                failed[tally.seller] += (
                    voices[rater] * min(runs, _FAILURE_WEIGHT * failures) // runs
                )
    own = {tally.seller: tally.decay(now_ms) for tally in summaries.get(me, ())}
    verdicts = {}
    for seller, masses in compute_masses(summaries, allowances, now_ms).items():
        mine = own.get(seller) or WorkTally(seller, now_ms)
        own_loss = PPM * mine.weigh(OWN_ALLOWANCE).bad // (masses.good + masses.bad + PRIOR)
        heard_share = compute_loss_ppm(masses) - own_loss
        failures_max = _weigh_witnesses(failed[seller], _UNCONFIRMED_FAILURES, heard_share)
        # Deliveries do not dilute wrong work, since a buyer that never checks takes lies for good.
        heard_wrong = _weigh_witnesses(wrong[seller], _UNCONFIRMED_WRONG, heard_share)
        loss_ppm = min(PPM, own_loss + max(min(heard_share, failures_max), heard_wrong))
        witnesses_ppm = wrong[seller] + (_OWN_WITNESSES if mine.wrong else 0)
        verdicts[seller] = DirectVerdict(masses, loss_ppm, witnesses_ppm)
    return verdicts


def _weigh_witnesses(witnesses_ppm: int, unconfirmed_ppm: int, heard_share_ppm: int) -> int:
    """The loss that so many witnesses justify. Other buyers' complaints have already taken
    `heard_share_ppm` from the score."""
    in_score_ppm = _WHOLE_SCORE_AS_LOSS_PPM * heard_share_ppm // PPM
    lone_ppm = max(_LONE_LOSS_PPM_MIN, _LONE_LOSS_PPM_MAX - in_score_ppm)
    confirming_ppm = max(0, witnesses_ppm - unconfirmed_ppm)
    # Unconfirmed complaints do not add up, or a false one would gain from a rare real failure.
    loss_ppm = (lone_ppm * min(PPM, witnesses_ppm) + _CONFIRMED_LOSS_PPM * confirming_ppm) // PPM
    return min(_HEARD_LOSS_PPM_MAX, loss_ppm)
