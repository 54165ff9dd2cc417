"""Explains why a committee refused a change of its parameters, or of a recurring payment."""

_SHOW = "see `econode rules show`"
EXPLAINED = {
    "consent_unchanged": ("this member's consent to that proposal is already as requested", _SHOW),
    "too_many_consents": (
        "a member consents to at most 8 open proposals",
        "withdraw one: econode rules consent ID --undo",
    ),
    "amendment_unordered": (
        "the proposal names a parameter or an account twice, or out of order",
        "name each once",
    ),
    "fixed_parameter": ("members cannot change a parameter of that name", _SHOW),
    "beyond_bounds": ("the value lies beyond the parameter's bounds", _SHOW),
    "already_in_force": ("that would change nothing", f"{_SHOW} and `econode allowance list`"),
    "too_many_allowances": (
        "the committee has no room for more allowances",
        "end one, or pay by `econode stake pay`",
    ),
}
