"""Turns the code with which the committee refuses a request about an auction into an explanation
and a suggested fix for the user."""

_SHOW = "see `econode auction show ID`"

EXPLAINED = {
    "auction_closed": ("the auction has ended", _SHOW),
    "unknown_auction": ("the auction has ended, or was never opened", "see `econode auction list`"),
    "too_late": ("the deadline for that has passed", _SHOW),
    "too_early": ("it is too early for that", _SHOW),
    "own_auction": ("an auction's creator may not bid in it", "let others bid"),
    "not_listed": (
        "the auction is limited to listed bidders, and this account is not one of them",
        _SHOW,
    ),
    "not_asked": ("only an auction's listed bidders can pass", "nothing is to be done"),
    "already_bid": ("this account has already bid or passed, which is final", _SHOW),
    "already_best": ("this account already has the best bid", "wait for others"),
    "bid_too_small": (
        "the bid does not beat the best bid by the increment (weighted by reputation)",
        "bid at least as well as the `quote` in `econode auction show ID`",
    ),
    "price_out_of_range": (
        "the price is below the reserve or above the cap, or above the limit in an auction to buy",
        _SHOW,
    ),
    "price_beyond_limit": (
        "the current price is worse than your limit",
        "wait, or give another --price",
    ),
    "above_cap": ("the bid is above the auction's cap", _SHOW),
    "unknown_lots": ("the bid names an unknown lot, or one lot twice", _SHOW),
    "duplicate_bundle": ("the same lots are named twice", "give each set of lots one price"),
    "too_many_bundles": ("a bid has at most auction_bundles_max bundles", "leave some out"),
    "one_lot_each": (
        "only combinatorial auctions accept bids on several lots together",
        "bid for each lot separately",
    ),
    "too_many_bidders": ("the auction has reached its limit of bidders", "try another auction"),
    "bids_are_in": ("the auction has bids, so it cannot be cancelled", "wait for its end"),
    "not_yours": ("this account is not the party that may do that", _SHOW),
    "no_agreement": ("that account has no open agreement in this auction", _SHOW),
    "not_delivered": ("nothing was delivered yet", "wait for the seller, or for the deadline"),
    "already_delivered": ("the item was already delivered", "wait for the buyer"),
    "too_many_auctions": ("too many auctions are open", "wait until some have ended"),
    "too_many_lots": ("an auction has at most auction_lots_max lots", "open several auctions"),
    "too_many_units": (
        "the number of units exceeds the limit for an auction",
        "open several auctions",
    ),
    "one_lot_only": (
        "an auction of that kind has one lot",
        "open several auctions, or a combinatorial or call auction",
    ),
    "duplicate_lot": ("two lots have the same name", "give each lot its own name"),
    "term_of_another_kind": (
        "an option does not apply to this kind of auction",
        "see docs/market.md",
    ),
    "bidders_not_ascending": ("a bidder is named twice", "name each once"),
    "budget_and_no_cap": (
        "an auction to buy needs a limit above 0 for each lot, and no cap",
        "omit --cap, and give the limits: --lot NAME:LIMIT",
    ),
    "cap_below_reserve": (
        "an auction to sell needs a cap at least as high as every lot's limit",
        "raise --cap, which is the highest allowed bid and the amount that a bid locks",
    ),
    "no_increment": ("an english auction needs an increment", "give --increment"),
    "no_price_steps": ("a dutch auction needs start, step and step_ms", "give them all"),
    "start_out_of_range": (
        "the starting price must lie between limit and cap (selling), or 1 and the limit (buying)",
        "give another --start",
    ),
    "phase_too_short": (
        "each phase of an auction must last at least the network's auction_phase_ms_min",
        "give longer times; with a delivery, both --deliver-in and --accept-in",
    ),
    "extension_too_long": (
        "one extension is longer than the limit on all extensions together",
        "raise --extend-max",
    ),
}
