"""Remembers which inputs of `econode exec --each` have succeeded, for `--resume`."""

import hashlib
import os
from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass

from econode.exec.describe.options import Options
from econode.folders.history import History

_DETACHED_KEY = b"detached"
_FETCHED_KEY = b"fetched"


@dataclass(frozen=True, eq=False)
class Item:
    """One input. Its `key` identifies it for `--resume`."""

    number: int
    text: str
    columns: Mapping[str, str]
    key: bytes


def make_items(inputs: Iterable[tuple[str, Mapping[str, str]]]) -> list[Item]:
    """Number the inputs, each given by its text and its columns."""
    items = []
    repeats = Counter[str]()
    for number, (text, columns) in enumerate(inputs, 1):
        repeats[text] += 1
        items.append(Item(number, text, columns, b"%d %b" % (repeats[text], os.fsencode(text))))
    return items


def name_topic(options: Options, token: str) -> str:
    """The history's topic for one command line of one token."""
    argv = list(options.typed_argv or options.argv)
    command = repr((argv, sorted(options.variables.items()), *options.tools))
    command += options.image + token
    command += "" if options.entry_point is None else f" {options.entry_point!r}"
    return f"job each {hashlib.sha256(command.encode()).hexdigest()}"


class ResumeLog:
    """The successes of one command in one working folder. Methods raise Problem."""

    def __init__(self, folder: bytes, topic: str) -> None:
        self._folder = folder
        self._topic = topic
        self._history = History(os.fsdecode(folder))

    def close(self) -> None:
        self._history.close()

    def clear(self) -> None:
        self._history.forget(self._topic)

    def list_unfinished(self, items: Iterable[Item]) -> list[Item]:
        finished = self._history.read(self._topic)
        return [
            item
            for item in items
            if item.key not in finished or finished[item.key] != self.fingerprint(item.text)
        ]

    def note_success(self, key: bytes, text: str | bytes) -> None:
        self._history.put(self._topic, {key: self.fingerprint(text)})

    def find_detached(self) -> str:
        """The id of a detached job whose successes are not noted yet, or an empty string."""
        return (self._history.get(self._topic, _DETACHED_KEY) or b"").decode()

    def find_fetched(self) -> str:
        """The id of the last detached job whose successes are noted, or an empty string."""
        return (self._history.get(self._topic, _FETCHED_KEY) or b"").decode()

    def note_detached(self, job: str) -> None:
        self._history.put(self._topic, {_DETACHED_KEY: job.encode()})

    def note_fetched(self, job: str) -> None:
        if self.find_detached() == job:
            self._history.put(self._topic, {_FETCHED_KEY: job.encode()})
            self._history.forget(self._topic, [_DETACHED_KEY])

    def fingerprint(self, text: str | bytes) -> bytes:
        """A digest that changes with the input's file, or with any file in its folder."""
        prefix = b"" if os.path.isabs(text) else self._folder + b"/"
        root = prefix + os.fsencode(text)
        paths = [os.path.join(top, name) for top, _, names in os.walk(root) for name in names]
        digest = hashlib.sha256()
        for path in sorted([root, *paths]):
            with suppress(OSError):  # it is gone, which also shows in the digest
                status = os.stat(path)
                facts = path.removeprefix(prefix), status.st_size, status.st_mtime_ns
                digest.update(repr(facts).encode())
        return digest.digest()
