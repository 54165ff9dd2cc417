"""Checks that the outcome of an auction follows from its inputs. One ledger record (fact) holds
both.

The check needs no ledger state and no other record: it validates the inputs as the committee's
members did, computes winners and payments again, and compares. Two things cannot be checked here,
and are proven by the log instead: that each bidder's reputation weight is right (`Snapshot`), and
that no bidder was left out (a quorum's certificate).
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise

import msgspec

from crdt.facts import Awarded
from crdt.facts.auctions import BUNDLES_MAX, AuctionBid, AuctionEnded
from crdt.facts.solutions import ChosenBundle
from identity.errors import EconodeError
from protocols.auction import bundles, mechanisms, open_prices
from protocols.auction.clearing import AuctionOutcome, Contest, NeedsSolution, clear, has_rule
from protocols.auction.several_lots import ProposedSolution
from protocols.genesis import AUCTION_WORK_MAX, PPM


class InvalidResult(EconodeError):
    """A result that does not follow from its inputs; the message says what is wrong."""


def verify_auction(fact: AuctionEnded) -> AuctionOutcome:
    """Recompute the outcome of an auction that is not tied to a task. Raises InvalidResult if it
    differs from the recorded outcome.
    """
    terms = fact.terms
    if not has_rule(terms.kind):
        raise InvalidResult(f"there is no rule for {terms.kind}")
    bidders = [bid.bidder for bid in fact.bids]
    if len(set(bidders)) < len(bidders) or fact.opener in bidders:
        raise InvalidResult("somebody bid twice, or in its own auction")
    if set(fact.silent) & set(bidders):
        raise InvalidResult("a bidder that opened its bid is among the silent")
    if terms.bidders and not {*bidders, *fact.silent} <= set(terms.bidders):
        raise InvalidResult("a bidder is not on the list")
    for bid in fact.bids:
        if not bid.bundles or not 1 <= bid.weight_ppm <= PPM:
            raise InvalidResult("a bid without a price or a weight")
        fault = bundles.find_fault(terms, bid.bundles, BUNDLES_MAX)
        if fault is not None:
            raise InvalidResult(f"a bid that nobody could open: {fault}")
    _check_bid_sequence(fact)
    if fact.work_max > AUCTION_WORK_MAX:
        raise InvalidResult("more work than any network allows")
    contest = Contest(fact.auction, terms, fact.opened_ms, fact.bids, fact.seed, fact.work_max)
    outcome = clear(contest)
    if isinstance(outcome, NeedsSolution):
        chosen = tuple(ChosenBundle(award.winner, award.lots) for award in fact.awards)
        outcome = clear(replace(contest, submitted=ProposedSolution(chosen, fact.proof)))
    elif fact.proof is not None:
        raise InvalidResult("a proof where none was asked for")
    assert isinstance(outcome, AuctionOutcome)  # nothing is left to be submitted
    if outcome != AuctionOutcome(fact.awards, fact.gap_ppm):
        raise InvalidResult("other winners or payments follow from these bids")
    if terms.kind == "dutch" and outcome.awards and fact.bids != _make_expected_bids(fact, outcome):
        raise InvalidResult("the price at that time was another one")
    return outcome


def verify_award(fact: Awarded) -> mechanisms.UnitAward:
    """Recompute the winner and price of a task's auction. Raises InvalidResult if they differ from
    the recorded ones.
    """
    bids = [mechanisms.Bid(bid.bidder, bid.price, bid.weight_ppm) for bid in fact.bids]
    has_duplicates = len({bid.bidder for bid in bids}) < len(bids)
    if has_duplicates or not all(1 <= bid.weight_ppm <= PPM for bid in bids):
        raise InvalidResult("a bid without a weight, or somebody bid twice")
    rule = mechanisms.award_first_price_reverse if fact.at_bid else mechanisms.award_reverse
    result = rule(bids, fact.budget, fact.seed, fact.task)
    if result != [mechanisms.UnitAward(fact.winner, fact.price)]:
        raise InvalidResult("another winner or payment follows from these bids")
    if fact.bid not in [bid.price for bid in fact.bids if bid.bidder == fact.winner]:
        raise InvalidResult("the winner's bid is another one")
    return result[0]


def _make_expected_bids(fact: AuctionEnded, outcome: AuctionOutcome) -> tuple[AuctionBid, ...]:
    """The bids that a dutch auction should have recorded: one, at the price in `outcome`."""
    single = bundles.make_single(outcome.awards[0].price)
    return (msgspec.structs.replace(fact.bids[0], bundles=single),)


def _check_bid_sequence(fact: AuctionEnded) -> None:
    terms = fact.terms
    bids = fact.bids
    if terms.kind == "dutch" and len(bids) > 1:
        raise InvalidResult("a dutch auction ends with the first acceptance")
    if terms.kind == "english":
        for bid in bids:
            if not open_prices.is_within(terms, bid.bundles[0].price):
                raise InvalidResult("an open bid beyond the limits")
        _check_each_beats_previous(fact, bids)
    elif terms.kind != "dutch" and bids != tuple(sorted(bids, key=lambda bid: bid.bidder)):
        raise InvalidResult("sealed bids stand in the order of their bidders")


def _check_each_beats_previous(fact: AuctionEnded, bids: Sequence[AuctionBid]) -> None:
    """Raise InvalidResult unless each bid of an english auction beats the one before it."""
    for before, bid in pairwise(bids):
        standing = (before.bundles[0].price, before.weight_ppm)
        price = bid.bundles[0].price
        is_later = bid.time_ms >= before.time_ms
        if not (is_later and open_prices.beats(fact.terms, price, bid.weight_ppm, standing)):
            raise InvalidResult("an open bid that did not beat the one before it")
