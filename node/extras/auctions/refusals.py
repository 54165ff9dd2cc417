"""Turns the code with which the committee refuses a request about an auction into an explanation
and a suggested fix for the user."""

_SHOW = "see `econode auction show ID`"

EXPLAINED = {
    "auction_closed": ("the auction has ended", _SHOW),
    "unknown_auction": ("the auction has ended, or was never opened", "see `econode auction list`"),
    "own_auction": ("an auction's creator may not bid in it", "let others bid"),
    "not_listed": (
        "the auction is limited to listed bidders, and this account is not one of them",
        _SHOW,
    ),
    "already_bid": ("this account has already bid or passed, which is final", _SHOW),
    "already_best": ("this account already has the best bid", "wait for others"),
    "bid_too_small": (
        "the bid does not beat the best bid by the increment (weighted by reputation)",
        "bid at least as well as the `quote` in `econode auction show ID`",
    ),
    "price_out_of_range": (
        (
            "the bid is outside the auction's price range: below the seller's reserve price, above"
            " the highest allowed bid (cap), or above the buyer's limit"
        ),
        _SHOW,
    ),
    "price_beyond_limit": (
        (
            "the current price of this Dutch auction is worse than the price that you gave as your"
            " limit"
        ),
        "wait, or give another --price",
    ),
    "above_cap": ("the bid is above the auction's cap, which is the highest allowed bid", _SHOW),
    "unknown_lots": ("the bid names an unknown lot (item of the auction), or one lot twice", _SHOW),
    "duplicate_bundle": (
        "the bid gives two prices for the same set of lots (items of the auction)",
        "give each set of lots one price",
    ),
    "too_many_bundles": (
        (
            "the bid has more bundles (sets of items with one price) than the network's"
            " auction_bundles_max allows"
        ),
        "leave some out",
    ),
    "one_lot_each": (
        "only combinatorial auctions accept bids on several lots together",
        "bid for each lot separately",
    ),
    "too_many_bidders": ("the auction has reached its limit of bidders", "try another auction"),
    "bids_are_in": ("the auction has bids, so it cannot be cancelled", "wait for its end"),
    "not_yours": (
        (
            "only the auction's other party may do that: its creator cancels, the seller delivers,"
            " and the buyer accepts"
        ),
        _SHOW,
    ),
    "no_agreement": ("that account has no unfinished sale or purchase in this auction", _SHOW),
    "not_delivered": ("nothing was delivered yet", "wait for the seller, or for the deadline"),
    "already_delivered": ("the item was already delivered", "wait for the buyer"),
    "too_many_auctions": ("too many auctions are open", "wait until some have ended"),
    "too_many_lots": (
        "the auction has more lots (items) than the network's auction_lots_max allows",
        "open several auctions",
    ),
    "too_many_units": (
        "the number of units exceeds the limit for an auction",
        "open several auctions",
    ),
    "one_lot_only": (
        "an auction of that kind can have only one lot (item)",
        "open several auctions, or a combinatorial or call auction",
    ),
    "duplicate_lot": (
        "two lots (items of the auction) have the same name",
        "give each lot its own name",
    ),
    "term_of_another_kind": (
        "an option does not apply to this kind of auction",
        "see docs/extras/market.md",
    ),
    "bidders_not_ascending": ("a bidder is named twice", "name each once"),
    "budget_and_no_cap": (
        (
            "an auction to buy needs a price limit above 0 for each lot (item), and takes no cap"
            " on bids"
        ),
        "omit --cap, and give the limits: --lot NAME:LIMIT",
    ),
    "cap_below_reserve": (
        (
            "an auction to sell needs a cap (highest allowed bid) at least as high as every item's"
            " reserve price"
        ),
        "raise --cap, which is the highest allowed bid and the amount that a bid locks",
    ),
    "no_increment": (
        "an english auction needs an increment: the amount by which each bid must beat the last",
        "give --increment",
    ),
    "no_price_steps": (
        (
            "a dutch auction needs a starting price (start), a price change (step) and the time"
            " between changes (step_ms)"
        ),
        "give them all",
    ),
    "start_out_of_range": (
        (
            "a Dutch auction's starting price must lie between the reserve price and the cap when"
            " selling, or between 1 and the price limit when buying"
        ),
        "give another --start",
    ),
    "phase_too_short": (
        "each phase of an auction must last at least the network's auction_phase_ms_min",
        "give longer times; with a delivery, both --deliver-in and --accept-in",
    ),
    "extension_too_long": (
        (
            "the time by which a late bid extends the auction is longer than the limit on all"
            " extensions together"
        ),
        "raise --extend-max",
    ),
}
