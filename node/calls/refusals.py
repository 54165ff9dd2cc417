"""Explains why a committee refused an operation on a tab (a buyer's escrow for one seller)."""

_SHOW = "see `econode tabs`"
EXPLAINED = {
    "unknown_tab": ("that buyer has no such tab at this seller", _SHOW),
    "tab_running": ("the tab's term is not over, or its buyer has extended it", _SHOW),
    "bad_total": ("the buyer has not signed that total for this tab", _SHOW),
    "nothing_to_claim": ("that total has been paid already", _SHOW),
    "tab_full": ("a tab holds at most 2^42 credits", "let it lapse; the next call opens another"),
    "too_many_tabs": (
        "the buyer, the seller or the committee has no room for another tab",
        "try again later: a tab lapses a day after its last funding",
    ),
}
