"""Lists the parts of this machine's system, and keeps the listings in the user's cache.

A part's folder there has its `summary`, which names a listing and a plan for `stamps`, and its
`index`, which spares reading the files that have not changed.
"""

import fcntl
import hashlib
import marshal
import os
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from econode.exec.folders.chunking import cut_bytes
from econode.exec.folders.sending.scanning import MakeMeter
from econode.exec.formats.container_paths import STAYED
from econode.exec.formats.manifest import (
    ENTRIES_MAX,
    MANIFEST_BYTES_MAX,
    EntryKind,
    ManifestEntry,
    encode_manifest,
)
from econode.exec.formats.system_messages import STAYED_MAX, SYSTEM_FILE_BYTES_MAX
from econode.exec.system import stamps
from econode.exec.system.barriers import find_closed_folder
from econode.exec.system.parts import SystemFolder
from econode.machine.cache_folder import find_cache
from econode.machine.machine_size import count_cores
from econode.machine.syncing import TEMPORARY_SUFFIX, write_atomic
from econode.problem import Problem
from econode.project.ignoring import IGNORE_FILE
from econode.text.wording import flag

if TYPE_CHECKING:
    from econode.exec.system.packages import SystemPackages
    from econode.exec.system.walking import SystemWalk

_FORMAT = 1
_FILES_PER_PROCESS = 10_000
_PROCESSES_MAX = 4
_KEPT_SECONDS = 7 * 86_400


class PartSummary(msgspec.Struct, frozen=True):
    """The number and size of the files in one part of the system, such as /usr.

    `withheld`, `private` and `ignored` are the relative paths of files that are not sent. `own` are
    those of the owner's settings, and the listing has a placeholder for each that has `stayed`.
    `recipe` is that of the listing; empty if the part was only measured.
    """

    files: int
    size: int
    own: list[bytes] = []
    withheld: list[bytes] = []
    recipe: bytes = b""
    plan: str = ""
    private: list[bytes] = []
    ignored: list[bytes] = []
    stayed: list[bytes] = []


@cache
def _identify_rules() -> str:
    """A digest of the code that decides what is listed. A later release may be stricter."""
    package, top = Path(__file__).parent, Path(__file__).parents[2]
    searches = ["secret_files.py", "environment_secrets.py", "filtering.py", "file_kinds.py"]
    searches.append("ignoring.py")
    paths = [*sorted(package.glob("*.py")), *(top / "project" / x for x in searches)]
    paths.append(top / "plain_text.py")
    return hashlib.sha256(b"".join(map(Path.read_bytes, paths))).hexdigest()


def _make_placeholders(settings: Iterable[bytes]) -> Iterator[ManifestEntry]:
    for number, path in enumerate(settings):
        yield ManifestEntry(path, EntryKind.LINK, f"{STAYED}/{number}".encode())


class PartCache:
    """One part's listing. Methods raise Problem or OSError."""

    def __init__(self, part: SystemFolder) -> None:
        self.part = part
        closed = find_closed_folder(part.top)  # a plan has no stamps of the folders above
        key = ascii((_FORMAT, _identify_rules(), part._replace(aliases=()), closed))
        self._folder = find_cache() / "system" / hashlib.sha256(key.encode()).hexdigest()[:24]
        self._index = self._folder / "index"
        self._check: tuple[PartSummary, list[subprocess.Popen[bytes]]] | None = None

    def locate(self, summary: PartSummary) -> Path:
        """The file of a listing. It stays for a week after its last use."""
        return self._folder / f"{hashlib.sha256(summary.recipe).hexdigest()[:24]}.listing"

    def begin_check(self) -> None:
        """Let other processes see whether a large part has changed, for the next `find_current`."""
        self.end_check()
        if (summary := self._read_summary()) is None or summary.files < _FILES_PER_PROCESS:
            return
        count = min(summary.files // _FILES_PER_PROCESS, count_cores(), _PROCESSES_MAX)
        script = [sys.executable, "-IS", stamps.__file__, str(self._folder / summary.plan)]
        commands = ([*script, str(share), str(count)] for share in range(count))
        null = subprocess.DEVNULL
        self._check = summary, [subprocess.Popen(x, stdin=null, stdout=null) for x in commands]

    def end_check(self) -> None:
        for process in self._check[1] if self._check else ():
            process.kill()
            process.wait()
        self._check = None

    def find_current(self) -> PartSummary | None:
        """The stored summary, if no file has changed since."""
        if self._check is None:
            self.begin_check()
        if self._check is not None:
            summary, processes = self._check
            is_current = not any(process.wait() for process in processes)
            self.end_check()
            return summary if is_current else None
        stored = self._read_summary()
        return stored if stored and stamps.is_unchanged(str(self._folder / stored.plan)) else None

    def _read_summary(self) -> PartSummary | None:
        with suppress(FileNotFoundError, msgspec.DecodeError):
            summary = msgspec.msgpack.decode(
                (self._folder / "summary").read_bytes(), type=PartSummary
            )
            for path in (self.locate(summary), self._folder):
                os.utime(path)
            return summary
        return None

    def measure(self, packages: "SystemPackages") -> PartSummary:
        """The part's size, without reading its files."""
        from econode.exec.system.walking import walk_part  # slow to import

        if summary := self.find_current():
            return summary
        walk = walk_part(self.part, packages)
        size = sum(x.st_size for x in walk.files.values())
        return PartSummary(len(walk.files), size, sorted(walk.own))

    def renew(self, packages: "SystemPackages", make_meter: MakeMeter) -> PartSummary:
        """List the part. Only new and changed files are read."""
        from econode.exec.system.hashing import FileIndex  # slow to import
        from econode.exec.system.walking import walk_part

        with self._lock():
            walk = walk_part(self.part, packages)
            self._refuse_above(len(walk.files) + len(walk.entries), ENTRIES_MAX, "files")
            self._refuse_large_files(walk.files)
            index = FileIndex(self.part, packages, self._index)
            files, withheld = index.list_files(walk, make_meter)
            stayed = self._list_stayed(walk, withheld)
            listing = encode_manifest([*walk.entries.values(), *files, *_make_placeholders(stayed)])
            self._refuse_above(len(listing), MANIFEST_BYTES_MAX, "bytes in its listing")
            size = sum(walk.files[entry.path].st_size for entry in files)
            recipe, _ = cut_bytes(listing)
            plan = f"{os.urandom(8).hex()}.plan"
            withheld += walk.secret
            summary = PartSummary(
                len(files),
                size,
                sorted(walk.own),
                withheld,
                recipe,
                plan,
                walk.private,
                walk.ignored,
                stayed,
            )
            self._remove(self._folder.glob("*.plan"), unused_s=-1)
            self._remove(self._folder.glob(f"*{TEMPORARY_SUFFIX}"), unused_s=-1)  # from a crash
            write_atomic(self._index, index.encode())
            write_atomic(self.locate(summary), listing)
            if walk.is_settled:
                write_atomic(self._folder / plan, marshal.dumps(walk.plan))
            write_atomic(self._folder / "summary", msgspec.msgpack.encode(summary))
            self._remove_old()
        return summary

    def _list_stayed(self, walk: "SystemWalk", withheld: list[bytes]) -> list[bytes]:
        stayed = walk.own - walk.files.keys() - walk.entries.keys()
        stayed |= walk.own.intersection(withheld)
        if len(stayed) > STAYED_MAX:
            raise Problem(
                "too-large",
                f"expected at most {STAYED_MAX:,} settings that stay, got {len(stayed):,}",
                where=os.fsdecode(self.part.top),
                remedy=f"to run without a folder of them, put a line such as /etc/NAME into the"
                f" project's {IGNORE_FILE}",
            )
        return sorted(stayed)

    def distrust(self, path: bytes) -> None:
        """Have the next run read a file again, which has changed and may have kept its stamp."""
        from econode.exec.system.hashing import forget_file

        with self._lock():
            (self._folder / "summary").unlink(missing_ok=True)
            write_atomic(self._index, forget_file(self._index, path))

    def _refuse_large_files(self, files: Mapping[bytes, os.stat_result]) -> None:
        """A seller would refuse the listing, but only after such a file has been read."""
        for path, status in files.items():
            if status.st_size > SYSTEM_FILE_BYTES_MAX:
                raise Problem(
                    "too-large",
                    f"expected files of at most {SYSTEM_FILE_BYTES_MAX >> 30} GiB in your system,"
                    f" got one of {status.st_size:,} bytes",
                    where=os.fsdecode(self.part.top + b"/" + path),
                    remedy=f"name it in an {IGNORE_FILE} beside it, or give " + flag("--no-system"),
                )

    def _refuse_above(self, count: int, limit: int, unit: str) -> None:
        if count > limit:
            raise Problem(
                "too-large",
                f"expected at most {limit:,} {unit}, got {count:,}",
                where=os.fsdecode(self.part.top),
                remedy=flag("--no-system") + " uses the partner's system",
            )

    @contextmanager
    def _lock(self) -> Iterator[None]:
        self._folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._folder.mkdir(exist_ok=True)
        with (self._folder / "lock").open("ab") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def _remove_old(self) -> None:
        """Remove earlier listings, and the folders of parts that no command has used."""
        self._remove(self._folder.glob("*.listing"), _KEPT_SECONDS)
        for folder in self._folder.parent.iterdir():
            with suppress(OSError):  # another command has just used or removed it
                if time.time() - folder.stat().st_mtime > 12 * _KEPT_SECONDS:
                    self._remove(folder.iterdir(), unused_s=-1)
                    folder.rmdir()

    def _remove(self, paths: Iterable[Path], unused_s: float) -> None:
        for path in list(paths):
            if unused_s < 0 or time.time() - path.stat().st_mtime > unused_s:
                path.unlink()
