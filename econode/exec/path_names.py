"""Names a project's paths in messages, as the user would type them."""

import os
import shlex
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from econode.exec.folders.scope import is_within
from econode.text.quantities import format_count
from econode.text.wording import Message, Text, flag, join

NAMES_SHOWN = 8
"""The most items of one list in a message."""


def list_few(items: Sequence[Text], separator: str = ", ", full_list: Text = "") -> Message:
    """Join the first items, and count the others. `full_list` is a command that lists them all."""
    text = join(separator, items[:NAMES_SHOWN])
    if (more := len(items) - NAMES_SHOWN) <= 0:
        return text
    return text + f" and {more:,} more" + (full_list and ", which " + full_list + " lists")


def join_few(items: Sequence[str], separator: str = ", ", full_list: str = "") -> str:
    """Like `list_few`, for plain texts."""
    return str(list_few(items, separator, full_list))


@dataclass(frozen=True)
class PathNames:
    """Paths are absolute, or relative to `root`. They are shown relative to `working_folder`."""

    root: bytes
    working_folder: bytes

    def show(self, path: bytes) -> str:
        location = os.path.normpath(os.path.join(self.root, path))
        is_above = is_within(self.working_folder, location)
        if is_above or is_within(location, self.root):
            location = os.path.relpath(location, self.working_folder)
        return os.fsdecode(location)

    def to_argument(self, path: bytes) -> str:
        shown = self.show(path)
        return f"./{shown}" if shown.startswith("-") else shown

    def quote(self, path: bytes) -> str:
        return shlex.quote(self.to_argument(path))

    def list_each(self, paths: Iterable[bytes]) -> str:
        """Name the first paths singly."""
        return join_few([self.show(path) for path in sorted(set(paths))])

    def list_few(self, paths: Iterable[bytes]) -> Message:
        """Like `list_each`, for paths that `--dry-run` lists in full."""
        return list_few([self.show(x) for x in sorted(set(paths))], full_list=flag("--dry-run"))

    def list_includes(self, paths: Sequence[bytes]) -> Message:
        """The options that send these paths."""
        options = flag("--include", *map(self.to_argument, paths[:NAMES_SHOWN]))
        more = len(paths) - NAMES_SHOWN
        return options + f" and {more:,} more" if more > 0 else options

    def summarize(self, paths: Collection[bytes], full_list: str = "") -> str:
        """Name a few paths each, and many by their folders or endings."""
        if len(paths) <= NAMES_SHOWN:
            return self.list_each(paths)
        groups = defaultdict[bytes, list[bytes]](list)
        for path in sorted(set(paths)):
            groups[self._find_group(path)].append(path)
        items: list[str] = []
        for pattern, members in groups.items():
            if len(members) <= 3:
                items += map(self.show, members)
                continue
            common = os.path.commonpath(members)
            name = f"{self.show(common)}/" if is_within(common, pattern) else self.show(pattern)
            items.append(f"{name} ({format_count(len(members), 'file')})")
        return join_few(items, full_list=full_list)

    def _find_group(self, path: bytes) -> bytes:
        """The outermost folder below the working folder or the root, or else a pattern."""
        if path.startswith(b"/"):
            return os.path.dirname(path)
        base = os.path.join(self.working_folder, b"").removeprefix(self.root + b"/")
        if not path.startswith(base):
            base = b""
        name, is_nested, _ = path.removeprefix(base).partition(b"/")
        return base + (name if is_nested else b"*" + os.path.splitext(name)[1])

    def summarize_reasons(self, reasons: Mapping[bytes, Text]) -> Message:
        paths = defaultdict(list)
        for path, reason in reasons.items():
            paths[reason].append(path)
        items = [f"{self.summarize(paths[x])} (" + x + ")" for x in sorted(paths, key=str)]
        return list_few(items, "; ")
