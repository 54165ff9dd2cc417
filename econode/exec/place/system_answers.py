"""Remembers for each project and seller whether the user's system may go there.

Only the owner answers. A token reads the same answers, and changes none. They have a topic of
their own, so no earlier answer and no setting of a project can stand for one. A `root` is
`FolderConsent.project`.
"""

import os
from collections.abc import Iterable
from contextlib import closing
from typing import NamedTuple

import msgspec

from econode.exec.folders.history import ProjectHistory
from econode.text.wording import Text, flag

BASE = b"/"
"""Stands for the base system, where an installation has its `SystemFolder.name`."""
OWN_SETTINGS = b"/etc/*"
"""Stands for the files there that the owner has edited or added."""
_ADVICE_TOPIC = "job system advice"
_FAILED = b"failed"
_YES = b"yes"
_NO = b"no"


def name_topic(seller: str) -> str:
    return f"system {seller}"


class SystemAnswers(NamedTuple):
    by_path: dict[bytes, bool]
    has_failed: bool
    """Whether a command of the project has failed in that seller's own system."""


def read_answers(root: bytes, seller: str) -> SystemAnswers:
    with closing(ProjectHistory(os.fsdecode(root))) as history:
        stored = history.read(name_topic(seller))
    has_failed = stored.pop(_FAILED, None) is not None
    return SystemAnswers({path: word == _YES for path, word in stored.items()}, has_failed)


def record_answer(root: bytes, seller: str, paths: Iterable[bytes], is_agreed: bool) -> None:
    with closing(ProjectHistory(os.fsdecode(root))) as history:
        history.put(name_topic(seller), dict.fromkeys(paths, _YES if is_agreed else _NO))


class SystemAdvice(msgspec.Struct, frozen=True):
    """A job runs in the own system of these `sellers`, which would take the user's instead."""

    root: bytes
    sellers: list[str]
    is_for_token: bool

    def give(self) -> Text:
        """Note the job's failure, and return the remedy; nothing if the user has declined it."""
        declined = (read_answers(self.root, x).by_path.get(BASE) is False for x in self.sellers)
        if all(declined):
            return ""
        with closing(ProjectHistory(os.fsdecode(self.root))) as history:
            for seller in self.sellers:
                history.put(name_topic(seller), {_FAILED: b""})
        if self.is_for_token:
            return "the owner can let it run in this machine's system, by `econode exec --system`"
        effect = " runs it in a copy of your own system, with your programs and packages"
        return flag("--system") + effect

    def explain_failure(self) -> Text:
        remedy = self.give()
        return remedy and "it ran in the partner's system; " + remedy

    def save(self, history: ProjectHistory, job: str) -> None:
        if self.sellers:
            history.put(_ADVICE_TOPIC, {job.encode(): msgspec.msgpack.encode(self)})


def explain_detached_failure(history: ProjectHistory, job: str) -> Text:
    """The line of a saved `SystemAdvice`; empty if the job has none."""
    stored = history.get(_ADVICE_TOPIC, job.encode())
    return msgspec.msgpack.decode(stored, type=SystemAdvice).explain_failure() if stored else ""
