"""Remembers the sellers at which this buyer has prepaid more than UNSPENT_MAX unspent credits.

A seller of release 0.3.0 counts cover beyond that limit as spent, and a buyer signs for it when a
session begins. Without this record, a seller could take a wide tab's cover by posing as that
release.
"""

from pathlib import Path
from typing import Annotated

import msgspec

from identity.schema import Key
from node.machine.json_files import read_json, write_json
from node.problem import Problem
from protocols.economy.tabs.rules import ACCOUNT_TABS_MAX

FILE = "wide-tabs.json"
FILE_BYTES = 128 * ACCOUNT_TABS_MAX
_LOSS = "a dishonest seller could then take its tab's cover above 1,000 credits"


class _File(msgspec.Struct, frozen=True):
    sellers: Annotated[tuple[Key, ...], msgspec.Meta(max_length=ACCOUNT_TABS_MAX)]


class WideTabs:
    """The sellers whose tabs may be wide. After an error of its file, `trouble` describes the
    error, all sellers count as listed, and no tab may be widened."""

    def __init__(self, home: Path) -> None:
        self._path = home / FILE
        self._sellers: tuple[bytes, ...] = ()
        self.trouble = ""

    def load(self) -> None:
        try:
            found = read_json(self._path, _File, FILE_BYTES, _LOSS)
        except Problem as problem:
            self.trouble = f"{problem.detail}; {problem.remedy}"
        else:
            self._sellers = found.sellers if found else ()

    def __contains__(self, seller: bytes) -> bool:
        return bool(self.trouble) or seller in self._sellers

    def add(self, seller: bytes) -> bool:
        """Store a seller before its tab is widened. Returns whether that succeeded."""
        if seller not in self:
            self._sellers = (*self._sellers, seller)[-ACCOUNT_TABS_MAX:]
            try:
                write_json(self._path, _File(self._sellers))
            except Problem as problem:
                self.trouble = f"{problem.detail}; {problem.remedy}"
        return not self.trouble
