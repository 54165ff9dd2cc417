"""Explains why a committee refused an operation about seats (membership in the committee)."""

_LIST = "see `econode member list`"
EXPLAINED = {
    "seats_open": (
        "seats in this committee need no consent, so it has no applicants",
        "take a seat with `econode member join`",
    ),
    "no_such_applicant": ("that account has not applied for a seat", _LIST),
    "seat_consent_unchanged": ("this member's consent to that seat is already as requested", _LIST),
    "clock_not_behind": (
        "that clock is less than a day behind the agreed time, or before the founding",
        "check the clock: econode doctor",
    ),
    "epoch_passed": ("the members have changed since that vote was signed", "try again"),
    "too_many_applicants": (
        "the committee has no room for more applicants",
        "members can refuse some: econode member admit PEERID --refuse",
    ),
    "succession_under_way": ("this account already waits to replace that member", _LIST),
    "no_succession": ("nobody is replacing this account's key", _LIST),
}
