"""Reads which files the system's package manager owns, from dpkg, rpm or pacman."""

import glob
import gzip
import hashlib
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from pathlib import Path

_DATABASES = (
    *("var/lib/dpkg/status", "var/lib/ucf/hashfile", "var/lib/pacman/local", "var/lib/rpm"),
    *("var/lib/rpm/rpmdb.sqlite", "usr/lib/sysimage/rpm/rpmdb.sqlite"),
)
_CONFFILE = re.compile(rb"(?m)^ (/etc/.+) ([0-9a-f]{32})(?: obsolete| remove-on-upgrade)*$")
_CHECKSUM = re.compile(rb"(?m)^([0-9a-f]{32}) +/?(etc/.+)$")
_MTREE_FILE = re.compile(rb"(?m)^\.(/etc/\S+) .*\bsha256digest=([0-9a-f]{64})")
_MTREE_ESCAPE = re.compile(rb"\\([0-3][0-7]{2})")
_ALGORITHMS = {32: "md5", 40: "sha1", 64: "sha256", 128: "sha512"}
"""By the length of a digest in hexadecimal digits."""
_RPM_SECONDS_MAX = 300


class Packages:
    """The packages of the system below `root`. Without a known database, no file is owned."""

    def __init__(self, root: str = "/") -> None:
        self._root = Path(root)
        self._prefix = os.fsencode(root.rstrip("/"))

    def list_databases(self) -> list[bytes]:
        """The paths that change when a package does."""
        return [bytes(self._root / path) for path in _DATABASES]

    def owns(self, location: bytes) -> bool:
        path = location.removeprefix(self._prefix)
        # A package may name /lib/x for what lies in /usr/lib/x.
        is_merged = path.startswith((b"/usr/bin/", b"/usr/sbin/", b"/usr/lib"))
        return path in self._owned or (is_merged and path[4:] in self._owned)

    def has_setting(self, location: bytes) -> bool:
        """Whether a package has installed this file of /etc."""
        return location.removeprefix(self._prefix) in self._digests

    def is_unmodified(self, location: bytes, content: bytes) -> bool:
        """Whether a file of /etc has the content with which its package came."""
        expected = self._digests.get(location.removeprefix(self._prefix), b"").decode()
        if (algorithm := _ALGORITHMS.get(len(expected))) is None:
            return False
        return hashlib.new(algorithm, content, usedforsecurity=False).hexdigest() == expected

    @cached_property
    def _owned(self) -> set[bytes]:
        owned = {path for path, _ in self._rpm_files}
        for text in self._read_all("var/lib/dpkg/info/*.list"):
            owned.update(text.splitlines())
        for text in self._read_all("var/lib/pacman/local/*/files"):
            section = text.partition(b"%FILES%\n")[2].partition(b"\n\n")[0]
            owned.update(b"/" + line for line in section.splitlines())
        return owned

    @cached_property
    def _digests(self) -> dict[bytes, bytes]:
        digests = {path: digest for path, digest in self._rpm_files if path.startswith(b"/etc/")}
        for text in self._read_all("var/lib/ucf/hashfile", "var/lib/dpkg/info/*.md5sums"):
            if b"etc/" in text:
                digests |= {b"/" + path: digest for digest, path in _CHECKSUM.findall(text)}
        for text in self._read_all("var/lib/dpkg/status"):
            digests.update(_CONFFILE.findall(text))
        for packed in self._read_all("var/lib/pacman/local/*/mtree"):
            with suppress(OSError, EOFError):  # its files then count as the owner's, and stay
                for path, digest in _MTREE_FILE.findall(gzip.decompress(packed)):
                    digests[_MTREE_ESCAPE.sub(lambda x: bytes([int(x[1], 8)]), path)] = digest
        return digests

    @cached_property
    def _rpm_files(self) -> list[tuple[bytes, bytes]]:
        folders = (self._root / "var/lib/rpm", self._root / "usr/lib/sysimage/rpm")
        program = shutil.which("rpm", path=os.defpath)
        if program is None or not any(map(Path.is_dir, folders)):
            return []
        command = [program, "--query", "--all", "--queryformat", "[%{FILEDIGESTS} %{FILENAMES}\n]"]
        command += ["--root", str(self._root)] if self._prefix else []
        try:
            done = subprocess.run(
                command, stdin=subprocess.DEVNULL, capture_output=True, timeout=_RPM_SECONDS_MAX
            )
        except subprocess.TimeoutExpired:
            raise OSError(0, "rpm does not list its packages; is another rpm running?") from None
        pairs = (line.partition(b" ") for line in done.stdout.splitlines())
        return [(path, digest) for digest, _, path in pairs if digest]

    def _read_all(self, *patterns: str) -> Iterator[bytes]:
        for pattern in patterns:
            for path in glob.glob(pattern, root_dir=self._root):
                with suppress(OSError):  # as with a damaged file
                    yield (self._root / path).read_bytes()
