"""Ends a run that opens a setting which has stayed on its buyer's machine.

The buyer's listing has a link in the place of each. It leads to a placeholder, which the node
watches. A run that merely found no file could give another result than at home, and succeed.
"""

from collections.abc import Sequence
from pathlib import Path

import trio

from econode.agents.calling import RunFailed
from econode.machine.folder_watch import OPENS, FolderWatch, Overflow
from econode.project.ignoring import IGNORE_FILE

_CONTENT = b"This file has stayed on the buyer's machine.\n"
"""A program may pass over an empty file without opening it."""
_POLL_SECONDS = 0.2
_NAMED_MAX = 3


class SettingOpened(RunFailed):
    """The buyer's own choice has ended the run, so no other machine would do better."""


class StayedSettings:
    """The placeholders in the new `folder`, each named by its position in `paths`.

    Its owner must `close` it. Raises OSError.
    """

    def __init__(self, paths: Sequence[str], folder: Path) -> None:
        self._paths = paths
        folder.mkdir()
        folder.chmod(0o755)
        for number in range(len(paths)):
            (file := folder / str(number)).write_bytes(_CONTENT)
            file.chmod(0o444)
        self._watch = FolderWatch(OPENS)
        try:
            self._watch.add(str(folder), "")
        except OSError:
            self.close()
            raise

    def close(self) -> None:
        self._watch.close()

    def check(self) -> None:
        """Raise RunFailed if a placeholder was opened since the last call."""
        try:
            opened = [self._paths[x] for x in sorted(map(int, self._watch.pop_touched()))]
        except Overflow:
            opened = list(self._paths)
        if opened:
            raise SettingOpened("crashed", _explain([path[:200] for path in opened]))

    async def watch(self) -> None:
        while True:
            await trio.sleep(_POLL_SECONDS)
            self.check()


def _explain(paths: list[str]) -> str:
    first = paths[0]
    names = ", ".join(paths[:_NAMED_MAX]) + (" and more" if len(paths) > _NAMED_MAX else "")
    return (
        f"the command has opened {names}, which stayed on your machine, so its result could differ"
        f" from yours. To run without it, put the line {first} into the project's {IGNORE_FILE}. To"
        " send it, agree to your settings by `econode exec --system`; if you have, it seems to hold"
        f" a secret, and needs the line !{first} in ~/{IGNORE_FILE}"
    )
