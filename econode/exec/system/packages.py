"""Reads which files packages own, and their digests, from dpkg, rpm, pacman and pip."""

import base64
import csv
import glob
import gzip
import hashlib
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from functools import cache, cached_property
from pathlib import Path
from typing import BinaryIO

from econode.project.distributions import Distribution

_DATABASES = (
    *("var/lib/dpkg/status", "var/lib/ucf/hashfile", "var/lib/pacman/local", "var/lib/rpm"),
    *("var/lib/rpm/rpmdb.sqlite", "usr/lib/sysimage/rpm/rpmdb.sqlite"),
)
_CONFFILE = re.compile(rb"(?m)^ (/etc/.+) ([0-9a-f]{32})(?: obsolete| remove-on-upgrade)*$")
_CHECKSUM = re.compile(rb"(?m)^([0-9a-f]{32}) +/?(.+)$")
_MTREE_FILE = re.compile(rb"(?m)^\.(/\S+) .*\bsha256digest=([0-9a-f]{64})")
_MTREE_ESCAPE = re.compile(rb"\\([0-3][0-7]{2})")
_ALGORITHMS = {32: "md5", 40: "sha1", 64: "sha256", 128: "sha512"}
"""By the length of a digest in hexadecimal digits."""
_RPM_SECONDS_MAX = 300
_PYTHON_SITE = re.compile(rb".*/(site|dist)-packages(?=/)")
_NEVER_UNCHANGED = b"0" * 64
"""Stands for the digest of a file that pip has installed from the owner's own folder."""


class SystemPackages:
    """The packages of the system below `root`. Without a known database, no file is owned."""

    def __init__(self, root: str = "/") -> None:
        self._root = Path(root)
        self._prefix = os.fsencode(root.rstrip("/"))
        self._read_site = cache(_read_site)
        self._list_sites = cache(_list_sites)

    def list_databases(self) -> list[bytes]:
        """The paths that change when a package does."""
        return [bytes(self._root / path) for path in _DATABASES]

    def load(self) -> bool:
        """Read the databases now. False if the system has none that is known."""
        return any((self._owned, self._digests))

    def owns(self, location: bytes) -> bool:
        """Whether the system's package manager has installed this file or folder."""
        return not self._owned.isdisjoint(self._list_names(location))

    def _list_names(self, location: bytes) -> tuple[bytes, ...]:
        """A package may name /lib/x for what lies in /usr/lib/x."""
        path = location.removeprefix(self._prefix)
        is_merged = path.startswith((b"/usr/bin/", b"/usr/sbin/", b"/usr/lib"))
        return (path, path[4:]) if is_merged else (path,)

    def is_own_build(self, location: bytes) -> bool:
        """Whether pip has installed a file from a folder of this machine."""
        return self._find_digest(location) == _NEVER_UNCHANGED

    def has_setting(self, location: bytes) -> bool:
        """Whether a package has installed this file of /etc."""
        return location.removeprefix(self._prefix) in self._digests

    def is_unchanged(self, location: bytes, file: BinaryIO) -> bool | None:
        """Whether a file has the content with which its package came; None without a record."""
        expected = self._find_digest(location).decode()
        if (algorithm := _ALGORITHMS.get(len(expected))) is None:
            return None
        digest = hashlib.new(algorithm, usedforsecurity=False)
        file.seek(0)
        while block := file.read(1 << 20):
            digest.update(block)
        return digest.hexdigest() == expected

    def _find_digest(self, location: bytes) -> bytes:
        for name in self._list_names(location):
            if digest := self._digests.get(name):
                return digest
        site = _PYTHON_SITE.match(location)
        prefix, is_program, _ = location.rpartition(b"/bin/")
        sites = [site[0]] if site else self._list_sites(prefix) if is_program else []
        return next(filter(None, (self._read_site(x).get(location) for x in sites)), b"")

    @cached_property
    def _owned(self) -> set[bytes]:
        owned = {path for path, _ in self._rpm_files}
        for text in self._read_all("var/lib/dpkg/info/*.list"):
            owned.update(text.splitlines())
        for text in self._read_all("var/lib/dpkg/diversions"):
            owned.update(text.splitlines()[1::3])  # where one package has moved another's file
        for text in self._read_all("var/lib/pacman/local/*/files"):
            section = text.partition(b"%FILES%\n")[2].partition(b"\n\n")[0]
            owned.update(b"/" + line.rstrip(b"/") for line in section.splitlines())
        return owned

    @cached_property
    def _digests(self) -> dict[bytes, bytes]:
        digests = {path: digest for path, digest in self._rpm_files if digest}
        for text in self._read_all("var/lib/ucf/hashfile", "var/lib/dpkg/info/*.md5sums"):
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
        return [(path, digest) for digest, _, path in pairs]

    def _read_all(self, *patterns: str) -> Iterator[bytes]:
        for pattern in patterns:
            for path in glob.glob(pattern, root_dir=self._root):
                with suppress(OSError):  # as with a damaged file
                    yield (self._root / path).read_bytes()


def _list_sites(prefix: bytes) -> list[bytes]:
    """The folders of the Python packages whose programs are in the `bin` of a prefix."""
    return glob.glob(glob.escape(prefix) + b"/lib*/python*/*-packages")


def _read_site(site: bytes) -> dict[bytes, bytes]:
    """The digests of the files that pip has installed, by their locations."""
    digests = {}
    for path in Path(os.fsdecode(site)).glob("*.dist-info"):
        package = Distribution(path)
        with suppress(ValueError, csv.Error):  # the rest of a damaged record then counts as absent
            for name, recorded, _ in filter(None, csv.reader(package.read("RECORD").splitlines())):
                digest = base64.urlsafe_b64decode(recorded.partition("=")[2] + "==").hex().encode()
                location = os.path.normpath(os.path.join(site, os.fsencode(name)))
                digests[location] = _NEVER_UNCHANGED if "dir_info" in package.origin else digest
    return digests
