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
    "unknown_variable": (
        "no such variable (a shared setting whose control is auctioned) is open now",
        "see `econode variable list`",
    ),
    "wrong_round": (
        (
            "the request is for another round than the current one: a variable (a shared setting)"
            " is auctioned anew in each round"
        ),
        _LOOK,
    ),
    "not_the_holder": (
        (
            "only the winner of the current period's auction may set this variable (a shared"
            " setting), and this account is not the winner"
        ),
        "bid in the auction for the next period",
    ),
    "too_many_changes": (
        "the variable (a shared setting) has been changed as often as one period allows",
        _LOOK,
    ),
    "value_out_of_bounds": (
        "the value is outside the variable's range (the values that this shared setting allows)",
        _LOOK,
    ),
    "too_many_variables": (
        "too many variables (shared settings whose control is auctioned) are open",
        "wait until one has closed",
    ),
    "choices_not_distinct": (
        (
            "a variable (a shared setting) with a list of allowed values needs at least two"
            " different choices"
        ),
        "name each choice once",
    ),
    "choices_or_numbers": (
        (
            "a variable (a shared setting) takes either a list of choices or a range of numbers,"
            " not both"
        ),
        "omit --low, --high and --step when using --choice",
    ),
    "empty_domain": (
        (
            "in the range of the variable (a shared setting), the highest value is not a whole"
            " number of steps above the lowest"
        ),
        "give another --low, --high or --step",
    ),
    "term_too_short": (
        (
            "the period for which an auction's winner controls the shared setting is shorter than"
            " the network's minimum, variable_phase_ms_min"
        ),
        "give a longer --term",
    ),
    "right_to_a_variable": (
        "an auction of the right to set a variable (a shared setting) cannot be cancelled",
        "wait for its end",
    ),
    "not_asked": (
        (
            "this account is not asked for that response: only listed bidders can pass in an"
            " auction, only results with verification `accepted` can be accepted or rejected, and"
            " only members can rate another node's tuning of a variable (a shared setting)"
        ),
        "see who must act: `econode auction show`, `task show` or `variable show`",
    ),
    "too_early": (
        (
            "it is too early for that step: the auction, task or variable has not reached that"
            " stage yet"
        ),
        "wait for the next stage, and try again",
    ),
    "too_late": (
        "the deadline for that step, such as bidding or reporting, has passed",
        "nothing is left to do",
    ),
    "already_reported": (
        (
            "this account has already submitted the hash of its rating for this period of the"
            " variable (a shared setting)"
        ),
        "run the command again to reveal the rating",
    ),
    "nothing_to_reveal": (
        "this account has no hidden bid, result or rating to reveal, or has already revealed it",
        "nothing is left to do",
    ),
}
