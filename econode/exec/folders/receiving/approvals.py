"""Remembers the places in which the user has agreed to take a seller's held results."""

import os
import re
from collections.abc import Iterable

from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.receiving.held import HeldChange
from econode.exec.formats.manifest import EntryKind
from econode.project.policy import Approval, HoldReason


def find_place(path: bytes, working_folder: bytes) -> bytes:
    """The outermost folder around a path that does not contain the working folder; else the path.

    Programs name their folders by time or by chance, so a deeper place would not recur.
    """
    common = os.path.commonpath([path, working_folder])
    name = path.removeprefix(common).lstrip(b"/").partition(b"/")[0]
    return os.path.join(common, name)


def make_key(path: bytes, working_folder: bytes) -> bytes:
    """One key for places that differ only in their numbers, such as step-100.pt and step-200.pt."""
    folder, name = os.path.split(find_place(path, working_folder))
    return os.path.join(folder, re.sub(rb"\d+", b"0", name))


def list_approvals(history: ProjectHistory, seller: str) -> dict[bytes, bytes]:
    """The stored level of each approved place, by its key."""
    return history.read(history.own(f"approved {seller}"))


class Approvals:
    """The approved places of one seller in one project, for one token."""

    def __init__(self, history: ProjectHistory, seller: str, working_folder: bytes) -> None:
        self._history = history
        self._topic = history.own(f"approved {seller}")
        self._working_folder = working_folder
        self._levels = list_approvals(history, seller)

    def get(self, path: bytes) -> Approval:
        if not self._levels:
            return Approval.NONE
        return Approval(int(self._levels.get(self._make_key(path), Approval.NONE)))

    def add(self, accepted: Iterable[HeldChange]) -> None:
        for held in accepted:
            if (
                held.entry.kind is EntryKind.DELETED
            ):  # a yes to a deletion opens no place for binaries
                continue
            level = Approval.GENERATED_CODE if held.reason is HoldReason.CODE else Approval.RESULTS
            path = held.entry.path
            self._levels[self._make_key(path)] = b"%d" % max(level, self.get(path))
        self._history.put(self._topic, self._levels)

    def _make_key(self, path: bytes) -> bytes:
        return make_key(path, self._working_folder)
