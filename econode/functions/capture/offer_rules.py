"""Decides which of the program's files sellers may read, from `Executor(files=...)`.

Sellers are the machines that run the user's functions. The user offers files or folders within the
working folder. Inside an offered folder, files that look private (dotfiles, keys), Python
environments and what an `.econodeignore` names are left out.
"""

import os
from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

from econode.project.filtering import Omission, is_environment, judge_name
from econode.project.ignoring import IgnoreRules, IgnoreVerdict, load_ignore_rules

PathsOption = Sequence[str | os.PathLike[str]] | str | os.PathLike[str]


class OfferRules(NamedTuple):
    """The program's working `folder`, and the paths in it that the user has offered (`roots`).

    In the folders of `outputs`, sellers may write more kinds of files, and replace files. The
    `trusted` sellers may do so anywhere in `folder`.
    """

    folder: str = ""
    roots: tuple[str, ...] = ()
    outputs: tuple[str, ...] = ()
    trusted: Collection[str] = frozenset()

    def is_replaceable(self, path: str) -> bool:
        """Whether some seller may replace the file at this absolute path."""
        is_inside = path.startswith(os.path.join(self.folder, ""))
        return bool(self.trusted and is_inside) or self.is_output(path)

    def is_output(self, path: str) -> bool:
        """Whether this absolute path lies within an output folder, and no link leads it out."""
        return any(
            os.path.realpath(path).startswith(os.path.join(os.path.realpath(output), ""))
            for output in self.outputs
        )

    def is_offered(self, path: str) -> bool:
        """Whether sellers may read the file or list the folder at this absolute path."""
        return any(self._is_offered_by_root(root, path) for root in self.roots)

    def _is_offered_by_root(self, root: str, path: str) -> bool:
        if not os.path.join(path, "").startswith(os.path.join(root, "")):
            return False
        while path != root:
            if not self.passes_filter(path):
                return False
            path = os.path.dirname(path)
        return True

    def find_withheld(self, folder: str) -> str:
        """Name an entry of an offered folder that sellers' listings lack because it is ignored or
        looks private. Dotfiles do not count, since patterns skip them anyway."""
        with suppress(OSError):
            ignore_rules = load_ignore_rules(folder)
            for name in _list_private(folder, os.stat(folder).st_mtime_ns, ignore_rules):
                if not self.is_offered(os.path.join(folder, name)):
                    return name
        return ""

    def passes_filter(self, path: str, ignore_rules: IgnoreRules | None = None) -> bool:
        """Whether an entry of an offered folder is offered too. Raises Error.

        A symbolic link must lead to an offered file. Passing the folder's rules saves time.
        """
        folder, name = os.path.split(path)
        if judge_name(os.fsencode(name)):
            return False
        is_folder = os.path.isdir(path)
        ignore_rules = ignore_rules or load_ignore_rules(folder)
        if ignore_rules.judge(os.fsencode(path), is_folder) is IgnoreVerdict.IGNORED:
            return False
        if os.path.islink(path):
            real = self._replace(roots=tuple(map(os.path.realpath, self.roots)))
            target = os.path.realpath(path)
            return os.path.isfile(target) and real.is_offered(target)
        return not (is_folder and is_environment(os.fsencode(path)))


@lru_cache(256)
def _list_private(folder: str, changed_ns: int, ignore_rules: IgnoreRules) -> list[str]:
    def is_private(entry: os.DirEntry[bytes]) -> bool:
        if omission := judge_name(entry.name):
            return omission is Omission.SECRET and not entry.name.startswith(b".")
        return ignore_rules.judge(entry.path, entry.is_dir()) is IgnoreVerdict.IGNORED

    with os.scandir(os.fsencode(folder)) as entries:
        return [os.fsdecode(entry.name) for entry in entries if is_private(entry)]


def make_offer_rules(files: PathsOption, outputs: PathsOption = ()) -> OfferRules:
    """Validate the options `files` and `outputs`. Raises FileNotFoundError or ValueError."""
    folder = os.getcwd()
    rules = OfferRules(folder, _read_paths("files", files), _read_paths("outputs", outputs))
    for root in rules.roots:
        os.stat(root)
    for path in filter(os.path.isfile, rules.outputs):
        raise ValueError(f"expected folders as `outputs`, got the file {path!r}; name its folder")
    return rules


def _read_paths(option: str, paths: PathsOption) -> tuple[str, ...]:
    folder = os.getcwd()
    absolute_paths = []
    for raw_path in [paths] if isinstance(paths, str | os.PathLike) else paths:
        path = os.path.abspath(os.path.expanduser(raw_path))
        if os.path.commonpath([folder, path]) != folder:
            raise ValueError(
                f"expected paths within the working folder {folder} as `{option}`, got"
                f" {raw_path!r}; link to it from there and name the link"
                + (", or use `share`" if option == "files" else "")
            )
        absolute_paths.append(path)
    return tuple(absolute_paths)
