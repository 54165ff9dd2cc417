"""The parts of a system, and the paths that each of them holds or leaves out."""

import os
from enum import StrEnum
from typing import NamedTuple

from econode.exec.formats.container_paths import REPLACED_ETC_FILES, SYSTEM_FOLDERS

LOCAL = b"/usr/local"
GENERATED_SETTINGS = b"""
    ld.so.cache papersize timezone texmf/web2c/texmf.cnf xml sgml ssl/certs/ca-certificates.crt
    ssl/certs/java/cacerts pki/ca-trust/extracted ca-certificates/extracted
    crypto-policies/back-ends crypto-policies/config crypto-policies/state
""".split()
"""The paths in /etc that packages' scripts write, and without which their programs fail."""
GENERATED_STATE = b"""
    cache/fontconfig lib/texmf lib/ghostscript lib/dpkg/status lib/ghc/package.conf.d lib/gems
    lib/aspell lib/ispell lib/dictionaries-common lib/xml-core lib/sgml-base lib/mecab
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
    """/etc, without the files that the owner has edited or added."""
    OWN_SETTINGS = "own settings"
    """/etc with those."""
    STATE = "state"
    INSTALLATION = "installation"
    PROGRAMS = "programs"
    """A folder that many programs share, such as ~/.local/bin. Only those programs are listed."""
    PACKAGES = "packages"
    """A folder of published packages that a tool keeps for the user, such as R's library."""
    OWN_CODE = "own code"
    """Likewise, but the user may have written them, as in ~/texmf."""

    @property
    def is_settings(self) -> bool:
        return self in (PartKind.SETTINGS, PartKind.OWN_SETTINGS)

    @property
    def is_of_tool(self) -> bool:
        return self in (PartKind.PACKAGES, PartKind.OWN_CODE)


class SystemFolder(NamedTuple):
    """`top` is a real path. A container sees the part there, and at its `aliases`.

    `mount_points` are relative paths that the listing must have; folders end with a slash. If there
    is an `only`, nothing else is listed. Of the owner's settings, a project runs without those that
    match `absent`, and the `forced` ones go even with a supposed secret.
    """

    top: bytes
    kind: PartKind
    aliases: tuple[bytes, ...] = ()
    mount_points: tuple[bytes, ...] = ()
    only: tuple[bytes, ...] = ()
    absent: tuple[bytes, ...] = ()
    forced: tuple[bytes, ...] = ()

    @property
    def name(self) -> bytes:
        """What the user agrees to. A yes to a folder's programs must not cover all of it."""
        if self.kind is PartKind.PROGRAMS:
            return self.top + b"/*"
        return self.top + (b"/" if self.kind.is_of_tool else b"")

    @property
    def targets(self) -> tuple[bytes, ...]:
        return (self.top, *self.aliases)


def make_settings_part() -> SystemFolder:
    return SystemFolder(
        b"/etc", PartKind.SETTINGS, mount_points=tuple(map(str.encode, REPLACED_ETC_FILES))
    )


def list_base_parts(settings: SystemFolder | None = None) -> list[SystemFolder]:
    """The parts that always go with a system, with this variant of /etc."""
    folders = [os.fsencode(x) for x in SYSTEM_FOLDERS if os.path.isdir(x) and not os.path.islink(x)]
    return [
        *(SystemFolder(folder, PartKind.PACKAGED) for folder in folders),
        settings or make_settings_part(),
        SystemFolder(b"/var", PartKind.STATE, mount_points=(b"tmp/",)),
    ]


def list_root_links() -> tuple[tuple[bytes, bytes], ...]:
    """Links such as /bin, each with its target."""
    paths = map(os.fsencode, SYSTEM_FOLDERS)
    return tuple((path, os.readlink(path)) for path in paths if os.path.islink(path))
