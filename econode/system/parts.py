"""The parts of a system, and the paths that each of them holds or leaves out."""

import os
from enum import StrEnum
from typing import NamedTuple

from econode.formats.commands.container_paths import REPLACED_ETC_FILES, SYSTEM_FOLDERS

LOCAL = b"/usr/local"
GENERATED_SETTINGS = b"""
    ld.so.cache papersize timezone texmf/web2c/texmf.cnf xml sgml ssl/certs/ca-certificates.crt
    ssl/certs/java/cacerts pki/ca-trust/extracted ca-certificates/extracted
""".split()
"""The paths in /etc that packages' scripts write, and without which their programs fail."""
GENERATED_STATE = b"""
    cache/fontconfig lib/texmf lib/ghostscript lib/dpkg/status lib/ghc/package.conf.d lib/gems
    lib/aspell lib/ispell lib/dictionaries-common lib/xml-core lib/sgml-base
""".split()
"""The paths in /var that packages' scripts write. Nothing else of /var is listed."""
UNUSED_FOLDERS = frozenset(
    b"""
    src local lib/modules lib/firmware lib/debug lib/wsl modules firmware
    """.split()
)
"""The folders of /usr, and of a separate /lib, that are the kernel's or the owner's own."""
OWNERS_FOLDERS = frozenset({b"src", b"etc", b"var"})
"""The folders of /usr/local that hold the owner's sources, settings and data."""
MANUALS = tuple(b"/share/" + name for name in (b"doc", b"man", b"info", b"help", b"gtk-doc"))


class PartKind(StrEnum):
    PACKAGED = "packaged"
    """/usr, and /bin or /lib where they are folders."""
    SETTINGS = "settings"
    STATE = "state"
    INSTALLATION = "installation"
    PROGRAMS = "programs"
    """A folder that many programs share, such as ~/.local/bin. Only those programs are listed."""


class Part(NamedTuple):
    """`top` is a real path. A container sees the part there, and at its `aliases`.

    `mount_points` are relative paths that the listing must have; folders end with a slash.
    """

    top: bytes
    kind: PartKind
    aliases: tuple[bytes, ...] = ()
    mount_points: tuple[bytes, ...] = ()

    @property
    def name(self) -> bytes:
        """What the user agrees to. A yes to a folder's programs must not cover all of it."""
        return self.top + (b"/*" if self.kind is PartKind.PROGRAMS else b"")

    @property
    def targets(self) -> tuple[bytes, ...]:
        return (self.top, *self.aliases)


def list_base_parts() -> list[Part]:
    """The parts that always go with a system."""
    folders = [os.fsencode(x) for x in SYSTEM_FOLDERS if os.path.isdir(x) and not os.path.islink(x)]
    return [
        *(Part(folder, PartKind.PACKAGED) for folder in folders),
        Part(b"/etc", PartKind.SETTINGS, mount_points=tuple(map(str.encode, REPLACED_ETC_FILES))),
        Part(b"/var", PartKind.STATE, mount_points=(b"tmp/",)),
    ]


def list_root_links() -> tuple[tuple[bytes, bytes], ...]:
    """Links such as /bin, each with its target."""
    paths = map(os.fsencode, SYSTEM_FOLDERS)
    return tuple((path, os.readlink(path)) for path in paths if os.path.islink(path))
