"""Decides which of the program's files sellers may read, from `Executor(files=...)`.

Sellers are the machines that run the user's functions. The user offers files or folders within the
working folder. Inside an offered folder, files that look private (dotfiles, keys) and Python
environments are left out.
"""

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

PathsOption = Sequence[str | os.PathLike[str]] | str | os.PathLike[str]

_PRIVATE = re.compile(
    r"^\.|\.(pem|key|p12|pfx|p8|ppk|jks|keystore|kdbx|gpg|env|token|tfstate|tfvars|ovpn)$"
    r"|\.(keytab|keychain(-db)?|kdb|pkcs12|jceks|publishsettings|tfvars\.json|kubeconfig)$"
    r"|^(_?netrc|htpasswd|pgpass(\.conf)?|rclone\.conf|s3cfg|logins\.json|key[34]\.db)$"
    r"|access[-_]?keys?\.csv$|^rootkey\.csv$|\.env\.(local|dev|prod|production|staging)$"
    r"|^id_(rsa|dsa|ecdsa|ed25519)|^(kaggle\.json|kubeconfig|wallet\.dat)$"
    r"|(^|[-_.])(secrets?|credentials?|passwords?|api[-_]?keys?|service[-_]?account)([-_.]|$)"
    r"|(^|[-_.])(key|token|cookies)\.(json|txt|pickle|pkl|sqlite|ya?ml)$",
    re.IGNORECASE,
)
_BACKUP_ENDING = re.compile(
    r"([-_. ](bak|backup|bkp|old|orig|save|copy|tmp|swp|gz)\d*|[-.~]\d+| \(\d+\)|[~#])$",
    re.IGNORECASE,
)
"""The end of a backup's name, such as `.bak`, `.1` or `~`."""
_COPY_MARK = re.compile(r"^#|( \(\d+\)|( -)? copy( \d+)?)(?=\.)", re.IGNORECASE)
"""The part of a name that marks a copy, as in `key (2).json` or `key - Copy.json`."""
_SKIPPED_FOLDERS = ("__pycache__", "node_modules", "econode-results")
ENVIRONMENT_MARKS = ("pyvenv.cfg", "conda-meta", "node.key")
"""A folder that has one of these entries is a Python environment or a node's data directory."""


class OfferRules(NamedTuple):
    """The program's working `folder`, and the paths in it that the user has offered (`roots`).

    In the folders of `outputs`, sellers may write more kinds of files, and replace files. The
    `trusted` sellers may do so anywhere in `folder`.
    """

    folder: str = ""
    roots: tuple[str, ...] = ()
    outputs: tuple[str, ...] = ()
    trusted: frozenset[str] = frozenset()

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
        """Name an entry of an offered folder that sellers' listings lack because its name looks
        private. Dotfiles do not count, since patterns skip them anyway."""
        with suppress(OSError):
            for name in _list_private(folder, os.stat(folder).st_mtime_ns):
                if not self.is_offered(os.path.join(folder, name)):
                    return name
        return ""

    def passes_filter(self, path: str) -> bool:
        """Whether an entry of an offered folder is offered too.

        Private files and environments are not. A symbolic link must lead to an offered file.
        """
        name = os.path.basename(path)
        if is_private(name) or name in _SKIPPED_FOLDERS:
            return False
        if os.path.islink(path):
            real = self._replace(roots=tuple(map(os.path.realpath, self.roots)))
            target = os.path.realpath(path)
            return os.path.isfile(target) and real.is_offered(target)
        return not (
            os.path.isdir(path)
            and any(os.path.exists(f"{path}/{marker}") for marker in ENVIRONMENT_MARKS)
        )


@lru_cache(256)
def _list_private(folder: str, changed_ns: int) -> list[str]:
    return [name for name in os.listdir(folder) if not name.startswith(".") and is_private(name)]


def is_private(name: str) -> bool:
    """Whether a name is that of a private file, or of a backup or copy of one."""
    name = _COPY_MARK.sub("", name)
    while not _PRIVATE.search(name):
        name, endings = _BACKUP_ENDING.subn("", name)
        if not endings:
            return False
    return True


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
