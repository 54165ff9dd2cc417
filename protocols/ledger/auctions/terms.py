"""Validates the terms of a general auction, and computes the deposits that follow from them.

In a forward auction the opener sells, and `cap` is the highest allowed bid. In a reverse auction
the opener buys.
"""

from crdt.facts.auctions import UNITS_MAX, AuctionTerms
from protocols.auction.clearing import has_rule
from protocols.genesis import Parameters
from protocols.ledger.amounts import compute_share
from protocols.ledger.named_rules import get_rules
from protocols.ledger.refused import OperationRefused
from protocols.ledger.semantics import FIRST

DURATION_MS_MAX = 30 * 24 * 3_600_000
"""Longest life of an auction, its delivery included."""
BUNDLES_TOTAL_MAX = 6_144
"""The most bundles of all bids in one auction, from version 5 on: one `auction_ended` fact lists
them all.
"""
SEALED_KINDS = ("first_price", "vickrey", "multi_unit", "combinatorial", "call")
LOTS_KINDS = ("combinatorial", "call")
"""The auction kinds that may have several lots; all others have one."""

_KIND_SPECIFIC_TERMS = {
    "units": (1, ("multi_unit",)),
    "pricing": ("vcg", ("combinatorial",)),
    "increment": (0, ("english",)),
    "extend_ms": (0, ("english",)),
    "extend_ms_max": (0, ("english",)),
    "start": (0, ("dutch",)),
    "step": (0, ("dutch",)),
    "step_ms": (0, ("dutch",)),
    "reveal_ms": (0, SEALED_KINDS),
}
"""The terms that only some kinds of auction use. For each: the value that all other kinds must
leave it at, and the kinds that use it."""


def check_terms(
    rules: Parameters, opener: bytes, terms: AuctionTerms, semantics: int = FIRST
) -> None:
    """Raise OperationRefused, with the first reason, for terms that no auction can have."""
    if not has_rule(terms.kind):
        raise OperationRefused("unknown_kind")
    _check_lots(rules, terms)
    _check_bidders(rules, opener, terms, semantics)
    for name, (default, kinds) in _KIND_SPECIFIC_TERMS.items():
        if terms.kind not in kinds and getattr(terms, name) != default:
            raise OperationRefused("term_of_another_kind")
    if terms.units > min(UNITS_MAX, rules.auction_bidders_max):
        raise OperationRefused("too_many_units")
    _check_prices(terms)
    _check_durations(rules, terms)


def count_bidders_max(rules: Parameters, terms: AuctionTerms, semantics: int = FIRST) -> int:
    """The most bidders of an auction. A combinatorial one admits fewer, so that the total number of
    revealed bundles stays bounded.
    """
    if terms.kind != "combinatorial":
        return rules.auction_bidders_max
    total = rules.auction_bundles_total_max
    if get_rules(semantics).bounded_batches:
        total = min(total, BUNDLES_TOTAL_MAX)
    bidders_by_bundles = total // rules.auction_bundles_max
    return max(1, min(rules.auction_bidders_max, bidders_by_bundles))


def count_awards_max(terms: AuctionTerms) -> int:
    """Most winners there can be."""
    return terms.units if terms.kind == "multi_unit" else len(terms.lots)


def compute_budget(terms: AuctionTerms) -> int:
    """What the opener of a reverse auction puts into escrow; 0 where it sells."""
    if terms.direction == "forward":
        return 0
    return sum(lot.limit for lot in terms.lots) * terms.units


def compute_bid_deposit(rules: Parameters, terms: AuctionTerms) -> int:
    """The deposit of a sealed bid. In a forward auction it is the cap, so that the winner can pay;
    in a reverse one, a share of the most that one seller may be paid. It is equal for all bids, so
    it reveals nothing.
    """
    if terms.direction == "forward":
        return terms.cap
    limits = [lot.limit for lot in terms.lots]
    payment_max = sum(limits) if terms.kind == "combinatorial" else max(limits)
    return compute_share(payment_max, rules.deposit_ppm)


def compute_seller_deposit(rules: Parameters, terms: AuctionTerms) -> int:
    """What the opener of a forward auction locks for each award that it will have to deliver."""
    if terms.direction == "reverse" or not terms.delivery_ms:
        return 0
    return compute_share(terms.cap, rules.deposit_ppm)


def _check_lots(parameters: Parameters, terms: AuctionTerms) -> None:
    if len(terms.lots) > parameters.auction_lots_max:
        raise OperationRefused("too_many_lots")
    if len(terms.lots) > 1 and terms.kind not in LOTS_KINDS:
        raise OperationRefused("one_lot_only")
    if len({lot.name for lot in terms.lots}) < len(terms.lots):
        raise OperationRefused("duplicate_lot")


def _check_bidders(
    parameters: Parameters, opener: bytes, terms: AuctionTerms, rules_version: int
) -> None:
    if len(terms.bidders) > count_bidders_max(parameters, terms, rules_version):
        raise OperationRefused("too_many_bidders")
    if list(terms.bidders) != sorted(set(terms.bidders)):
        raise OperationRefused("bidders_not_ascending")
    if opener in terms.bidders:
        raise OperationRefused("own_auction")


def _check_prices(terms: AuctionTerms) -> None:
    limits = [lot.limit for lot in terms.lots]
    if terms.direction == "reverse":
        if terms.cap or not min(limits):
            raise OperationRefused("budget_and_no_cap")
    elif not terms.cap or max(limits) > terms.cap:
        raise OperationRefused("cap_below_reserve")
    if terms.kind == "english" and not terms.increment:
        raise OperationRefused("no_increment")
    if terms.kind != "dutch":
        return
    if not (terms.step and terms.step_ms and terms.start):
        raise OperationRefused("no_price_steps")
    low, high = (limits[0], terms.cap) if terms.direction == "forward" else (1, limits[0])
    if not low <= terms.start <= high:
        raise OperationRefused("start_out_of_range")


def _check_durations(parameters: Parameters, terms: AuctionTerms) -> None:
    shortest = parameters.auction_phase_ms_min
    phases = [terms.bid_ms]
    if terms.kind in SEALED_KINDS:
        phases.append(terms.reveal_ms)
    if terms.delivery_ms or terms.accept_ms:
        phases += [terms.delivery_ms, terms.accept_ms]
    if min(phases) < shortest:
        raise OperationRefused("phase_too_short")
    if terms.extend_ms > terms.extend_ms_max:
        raise OperationRefused("extension_too_long")
    if sum(phases) + terms.extend_ms_max > DURATION_MS_MAX:
        raise OperationRefused("duration_too_long")
