"""Explains to the user, with a suggested fix, why the committee refused a request about a variable
(a shared setting whose control is auctioned) or a bid that exceeded a rate limit.

The texts are looked up by reason code.
"""

_LOOK = "see `econode variable show NAME`"

EXPLAINED = {
    "bid_flood": (
        "this account has bid too often in a short time",
        "wait a moment; the rate limit is in the genesis (bid_interval_ms, bid_burst)",
    ),
    "unknown_variable": ("no such variable is open now", "see `econode variable list`"),
    "wrong_round": ("the variable has moved on to another round", _LOOK),
    "not_the_holder": (
        "this account does not hold the right to set the variable now",
        "bid for the right in the auction of the next round",
    ),
    "too_many_changes": ("the variable cannot be set again in this term", _LOOK),
    "value_out_of_bounds": ("the value is outside the variable's range", _LOOK),
    "too_many_variables": ("too many variables are open", "wait until one has closed"),
    "choices_not_distinct": (
        "a variable needs at least two different choices",
        "name each choice once",
    ),
    "choices_or_numbers": (
        "a variable is a choice or a number, not both",
        "omit --low, --high and --step when using --choice",
    ),
    "empty_domain": (
        "the highest value is not a whole number of steps above the lowest",
        "give another --low, --high or --step",
    ),
    "term_too_short": ("the term is shorter than variable_phase_ms_min", "give a longer --term"),
    "right_to_a_variable": (
        "an auction of the right to set a variable cannot be cancelled",
        "wait for its end",
    ),
    "not_asked": (
        "only members other than the variable's holder can report on it",
        "see `econode member list`",
    ),
    "too_early": ("it is too early for that", "wait for the next stage, and try again"),
    "too_late": ("the deadline for that has passed", "nothing is left to do"),
    "already_reported": (
        "this account has already committed to a report",
        "run the command again to reveal it",
    ),
    "nothing_to_reveal": (
        "this account has nothing to reveal, or has already revealed it",
        "nothing is left to do",
    ),
}
