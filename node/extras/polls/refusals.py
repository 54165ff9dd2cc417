"""Explains why a committee refused an operation about polls."""

_SHOW = "see `econode poll list`"
EXPLAINED = {
    "unknown_poll": ("the poll has ended", _SHOW),
    "not_pollster": ("only the account that opened a poll names its voters or withdraws it", _SHOW),
    "poll_has_ballots": (
        "a ballot is counted already, so the poll can no longer be withdrawn",
        "let it run: the deposit comes back when it ends",
    ),
    "options_repeat": ("two of the poll's options are equal", "name each option once"),
    "too_many_polls": (
        "the committee has no room for more polls or delegates",
        "try again when a poll has ended",
    ),
    "polls_busy": ("the committee had too much work for polls at that moment", "try again"),
    "wrong_voters": (
        "a poll needs 1 to 10,000 voters, each named once and in order",
        "name the voters: --voter PEERID",
    ),
    "voters_missing": ("the poll's voters are still being named", "try again in a moment"),
    "not_a_voter": (
        "this account may not vote: it was not named, or lacked the least bond at the opening",
        _SHOW,
    ),
    "invalid_ballot": ("a ballot is not signed by its voter for one of this poll's options", _SHOW),
    "ballot_counted": ("this account has voted already, and a ballot is final", _SHOW),
    "same_delegate": ("that is this account itself, or its present choice of a delegate", _SHOW),
}
