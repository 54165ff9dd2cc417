"""`Problem`, the node's expected failure, and the problems that many modules raise."""

from econode.errors import TYPE_PREFIX as TYPE_PREFIX
from econode.problem import Problem as Problem


def ambiguous(kinds: str, prefix: str, status: int = 400) -> Problem:
    detail = f"the ids of several {kinds} begin with {prefix}"
    return Problem("ambiguous", detail, remedy="give more digits", status=status)


def not_found(kind: str, name: str, remedy: str = "") -> Problem:
    return Problem("not-found", f"there is no {kind} {name!r}", remedy=remedy, status=404)
