"""The errors with which the API refuses a request because of its access token."""

from datetime import UTC, datetime

from econode.text.quantities import format_count
from node.grants.records import Grant
from node.problem import Problem


def unauthorised() -> Problem:
    return Problem(
        "unauthorised",
        "the bearer token is missing or wrong",
        remedy="send 'Authorization: Bearer TOKEN' with a token of `econode token new`; only the"
        " node's own API port also takes the content of api.token",
        status=401,
    )


def explain_end(grant: Grant) -> Problem:
    """The error for a token that was revoked or has expired."""
    is_revoked = grant.revoked_ms is not None
    at_ms = grant.revoked_ms or grant.expires_ms or 0
    return Problem(
        "token-revoked" if is_revoked else "token-expired",
        f"the API token {grant.name!r} {'was revoked' if is_revoked else 'expired'} at"
        f" {render_time(at_ms)}",
        remedy="ask the node's owner to allow it again: econode token mcp --allow"
        if grant.is_kept
        else "ask the node's owner for another one: econode token new",
        status=401,
    )


def explain_right(grant: Grant, needed: str) -> Problem:
    """The error for a token that lacks the right `needed`: see node/api/rights.py."""
    needed_token = (
        "the owner's token, in api.token"
        if needed == "owner"
        else f"one that may {_name_right(needed)}"
    )
    return Problem(
        "not-allowed",
        f"the API token {grant.name!r} has only the right to {_name_right(grant.may)};"
        f" this request needs {needed_token}",
        remedy="ask the node's owner",
        status=403,
    )


def _name_right(right: str) -> str:
    return "call models" if right == "models" else right


def explain_foreign(grant: Grant, subject: str) -> Problem:
    """The error for a request to change `subject`, which this token did not begin."""
    return Problem(
        "not-own-work",
        f"the API token {grant.name!r} may change only what it began itself, and it did not begin"
        f" {subject}",
        remedy="use the token that began it, or the owner's token, in api.token",
        status=403,
    )


def explain_unreached(kind: str, name: str) -> Problem:
    """The error for a job or task that an agent did not begin."""
    return Problem(
        "not-found",
        f"this agent has started no {kind} {name}, and reaches no others",
        remedy=f"check the id, or ask the node's owner to run: econode {kind} show {name}",
        status=404,
    )


def advise_higher_limit(grant: Grant, amount: int = 0) -> str:
    """The remedy for a token that has too little left for `amount` more credits."""
    if not grant.is_kept:
        return "ask the node's owner for a token with a higher limit"
    limit = 2 * max(grant.limit or 0, grant.spent + grant.reserved + amount)
    per = f"/{grant.period}" if grant.period else ""
    return f"ask the node's owner to raise the limit: econode token mcp --spend {limit}{per}"


def explain_limit(grant: Grant, amount: int) -> Problem:
    """The error for a request that may cost `amount`, more than the token has left."""
    limit = grant.limit or 0
    per = f" per {grant.period}" if grant.period else " in all"
    left = max(0, limit - grant.spent - grant.reserved)
    reserved = f", {grant.reserved} are reserved for work in progress" if grant.reserved else ""
    next_ms = grant.get_next_ms()
    remedy = advise_higher_limit(grant, amount)
    if next_ms is not None and amount <= limit:
        remedy = f"try again then, or {remedy}"
    next_period = ""
    if next_ms is not None:
        next_period = f"; the next {grant.period} begins at {render_time(next_ms)}"
    return Problem(
        "limit-reached",
        f"this request may cost {format_count(amount, 'credit')}, and the API token"
        f" {grant.name!r} has {left} left"
        f" of {limit}{per}{reserved}{next_period}",
        remedy=remedy,
        status=403,
    )


def render_time(time_ms: int) -> str:
    return datetime.fromtimestamp(time_ms // 1000, UTC).isoformat()


def explain_origin() -> Problem:
    return Problem(
        "foreign-origin",
        "this page's origin may not call models with this token",
        remedy="make a token for it: econode token new NAME --may models --origin ORIGIN",
        status=403,
    )
