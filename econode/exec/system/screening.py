"""Applies a project's search for secrets to a system's file, unless it is a package's as it came.

Languages' libraries often come without a package manager's record. They are full of words such as
`password`, and break without any one file. So their code is spared the weak signs, as installed
packages are in a project. Compiled code is spared them everywhere.
"""

import os
import re
from typing import BinaryIO

from econode.exec.folders.project import SECRET_SEARCH_BYTES
from econode.exec.system.packages import SystemPackages
from econode.exec.system.parts import SystemFolder
from econode.project.environment_secrets import Secrets, search_secrets
from econode.project.file_kinds import has_source_suffix
from econode.project.filtering import Omission, is_key_file, judge_name
from econode.project.ignoring import IGNORE_FILE, IgnoreVerdict, load_ignore_rules

SHELL_SCRIPTS = (b".sh", b".bash", b".zsh", b".csh", b".fish")
PROGRAM_FOLDERS = (b"/bin", b"/sbin")
_BYTE_CODE = re.compile(rb"__pycache__/([^/.]+)\.[^/]*$")
_PAGES = (
    *(b".html", b".md", b".markdown", b".rst", b".pod", b".svg", b".map", b".1", b".3", b".7"),
    *(b".pom", b".module"),  # Maven's and Gradle's descriptions of packages
)
_LIBRARY = re.compile(
    rb"""/(
        node_modules | (site|dist)-packages | gems | texmf-dist | tlpkg
      | include(?!.*\.(php|inc|py|rb|js|pl)$)
      | (lib|lib64|lib/\w+-linux-gnu|share)/
        ( python | pypy | ruby | perl | R | rustlib | julia | erlang | elixir | php | ghc | tcl
        | octave | cmake | clang | gcc | mime )
        [-\d.]*t?
      | go(lang)?[-\d.]*(/[\d.]+)?(/go|/x64|/arm64)?/(src|pkg|lib|api|test|misc)
    )/""",
    re.VERBOSE,
)
_ELF = b"\x7fELF"
_OBJECT_ARCHIVE = b"!<arch>\n"
"""Its symbols resemble tokens by chance, as those of Rust's `core` do."""
_JAVA_CODE = (b".jar", b".jmod", b".class")
_URL_PASSWORD = re.compile(rb"://[\w.%+-]{1,64}\\?:(?!pass(word)?@)[^/@\s\0$]{3,128}@\w")
"""Maven and Gradle note the addresses from which they have fetched, in any format."""
_PEM_LABEL = re.compile(rb"-----BEGIN ([A-Z\d ]+)-----")


def is_forced(location: bytes) -> bool:
    """Whether the owner sends a file all the same, by `!NAME` in an ignore file beside it."""
    folder = os.path.dirname(location)
    if not os.path.exists(os.path.join(folder, os.fsencode(IGNORE_FILE))):
        return False
    return load_ignore_rules(folder).judge(location, False) is IgnoreVerdict.FORCED


def is_sent_anyway(part: SystemFolder, path: bytes) -> bool:
    return path in part.forced or is_forced(part.top + b"/" + path)


def is_in_library(location: bytes) -> bool:
    """Whether a path lies where a language keeps its standard library or published packages."""
    return bool(_LIBRARY.search(location))


def is_compiled(location: bytes, head: bytes) -> bool:
    return head.startswith((_ELF, _OBJECT_ARCHIVE)) or location.endswith(_JAVA_CODE)


def find_source(path: bytes) -> bytes:
    """The module of Python's byte code, which holds the same secrets; else the path itself."""
    return _BYTE_CODE.sub(rb"\1.py", path) if path.endswith(b".pyc") else path


class Screen:
    """Judges a file by its own name and its content. All may lie in one published library."""

    def __init__(
        self, packages: SystemPackages, secrets: Secrets, is_library: bool = False
    ) -> None:
        self._is_library = is_library
        self._packages = packages
        self._secrets = secrets

    def holds_secret(self, location: bytes, file: BinaryIO) -> bool:
        """`file` is the one at `location`, and is read from its start. Raises OSError."""
        is_unchanged = self._packages.is_unchanged(location, file)
        if is_unchanged:
            return False
        file.seek(0)
        head = file.read(SECRET_SEARCH_BYTES)
        if is_compiled(location, head) or find_source(location) != location:
            if head.startswith(_OBJECT_ARCHIVE):
                return bool(self._secrets.find(head))
            return search_secrets(head, self._secrets, with_weak=False).has_key
        folder, name = os.path.split(location)
        is_published = self._is_library or is_in_library(location) or self._packages.owns(location)
        if b"\0" in head and location.startswith(b"/usr/"):  # packages' scripts make such caches
            is_published = is_published or self._packages.owns(folder)
        is_code = has_source_suffix(os.fsdecode(name)) and not name.endswith(SHELL_SCRIPTS)
        if head and _has_private_name(name, head, is_published, is_code):
            return True
        if self._is_library and not is_code and _URL_PASSWORD.search(head):
            return True
        is_spared = name.endswith(_PAGES) or b"\0" in head
        is_spared = is_spared or (is_code and not folder.endswith(PROGRAM_FOLDERS))
        # npm replaces the files that a system's package has brought, when it upgrades itself.
        is_edited = is_unchanged is False and b"/node_modules/" not in location
        with_weak = is_edited or not (is_published and is_spared)
        return any(search_secrets(head, self._secrets, with_weak=with_weak))


def _has_private_name(name: bytes, head: bytes, is_published: bool, is_code: bool) -> bool:
    if _holds_only_certificates(name, head):
        return False
    if not is_published:
        return is_private_name(name)
    return not (is_code or name.endswith(_PAGES)) and judge_name(name) is Omission.SECRET


def is_private_folder(location: bytes, packages: SystemPackages) -> bool:
    """Whether a folder stays for its name, such as `secrets` or `.config`."""
    is_named = is_private_name(os.path.basename(location))
    return is_named and not (is_in_library(location) or packages.owns(location))


def is_private_name(name: bytes) -> bool:
    """Whether a project would keep this name at home, as a secret's or as hidden."""
    return judge_name(name) in (Omission.SECRET, Omission.HIDDEN, Omission.EDITOR)


def _holds_only_certificates(name: bytes, head: bytes) -> bool:
    """Programs bring their own authorities, as `cacert.pem`, and fail without them."""
    labels = _PEM_LABEL.findall(head) if name.endswith(b".pem") and not is_key_file(name) else ()
    return bool(labels) and all(label.endswith(b"CERTIFICATE") for label in labels)
