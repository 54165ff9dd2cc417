"""Remembers for each project and seller whether the user's system may go there.

Only the owner answers. A token reads the same answers, and changes none. They have a topic of
their own, so no earlier answer and no setting of a project can stand for one.
"""

from collections.abc import Iterable
from contextlib import closing
from typing import NamedTuple

from econode.folders.consent import Consent

BASE = b"/"
"""Stands for the base system, where an installation has its real path."""
_FAILED = b"failed"
_YES = b"yes"
_NO = b"no"


def name_topic(seller: str) -> str:
    return f"system {seller}"


class Answers(NamedTuple):
    by_path: dict[bytes, bool]
    has_failed: bool
    """Whether a command of the project has failed in that seller's own system."""


def read_answers(consent: Consent, seller: str) -> Answers:
    with closing(consent.open_history()) as history:
        stored = history.read(name_topic(seller))
    has_failed = stored.pop(_FAILED, None) is not None
    return Answers({path: word == _YES for path, word in stored.items()}, has_failed)


def record_answer(consent: Consent, seller: str, paths: Iterable[bytes], is_agreed: bool) -> None:
    assert not consent.token
    with closing(consent.open_history()) as history:
        history.put(name_topic(seller), dict.fromkeys(paths, _YES if is_agreed else _NO))


def record_failure(consent: Consent, seller: str) -> None:
    with closing(consent.open_history()) as history:
        history.put(name_topic(seller), {_FAILED: b""})
