"""Looks for secrets in a folder that another account may read without any filter."""

import os
import re
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from econode.project.environment_secrets import Secrets, contains_credentials
from econode.project.filtering import Omission, judge_name

_ENTRIES_SEARCHED = 5_000
_HEAD_BYTES = 16 << 10
_NAMES_SHOWN = 4
_LOGIN_FOLDERS = re.compile(
    r"/\.(config|mozilla|thunderbird|local/share/keyrings)/|/\.local(/share)?/$"
)
"""Where programs keep logins among their settings."""


def is_in_key_folder(path: Path) -> bool:
    """Whether a path is within a folder in which a tool keeps keys, such as ~/.ssh."""
    if _LOGIN_FOLDERS.search(f"{path}/"):
        return True
    return any(name.startswith(".") and _has_secret_name(name) for name in path.parts)


def describe_secrets(folder: Path) -> str:
    """A warning about the secrets that a folder may hold; empty if none was found in all of it."""
    secrets = Secrets(os.environ)
    entries = list(islice(walk_breadth_first(folder), _ENTRIES_SEARCHED + 1))
    suspects = (entry for entry in entries if _is_suspect(entry, secrets))
    names = [repr(os.path.relpath(entry, folder)) for entry in islice(suspects, _NAMES_SHOWN)]
    if names:
        return f"{folder} may hold secrets, such as {', '.join(names)}"
    if len(entries) > _ENTRIES_SEARCHED:
        return f"only the first {_ENTRIES_SEARCHED} entries of {folder} were searched for secrets"
    return ""


def _has_secret_name(name: str) -> bool:
    return judge_name(os.fsencode(name)) is Omission.SECRET


def _is_suspect(entry: os.DirEntry[str], secrets: Secrets) -> bool:
    if _has_secret_name(entry.name):
        return True
    if entry.is_file(follow_symlinks=False):
        with suppress(OSError), open(entry, "rb") as file:
            return contains_credentials(file.read(_HEAD_BYTES), secrets)
    return False


def walk_breadth_first(folder: Path) -> Iterator[os.DirEntry[str]]:
    """Yield all entries, the upper ones first. Links are not followed."""
    pending = deque([str(folder)])
    while pending:
        with suppress(OSError), os.scandir(pending.popleft()) as entries:
            for entry in entries:
                yield entry
                if entry.is_dir(follow_symlinks=False):
                    pending.append(entry.path)
