"""Decides whether a system's file that no package owns stays at home, as a supposed secret.

Libraries are full of words such as `password`, and break without any one file. So a weak match
counts only in settings, data and the programs of a `bin` folder, and not in a library's code.
"""

import os
import re

from econode.plain_text import to_utf8
from econode.project.environment_secrets import Secrets
from econode.project.file_kinds import has_source_suffix
from econode.project.filtering import is_key_file
from econode.project.ignoring import IGNORE_FILE, Verdict, load_ignore_rules
from econode.project.secret_files import holds_key, list_weak_matches
from econode.system.packages import Packages
from econode.system.parts import Part, PartKind

_BYTE_CODE = re.compile(rb"__pycache__/([^/.]+)\.[^/]*$")
_PAGES = (b".html", b".md", b".markdown", b".rst", b".pod", b".svg", b".map", b".1", b".3")
_SHELL_SCRIPTS = (b".sh", b".bash", b".zsh", b".csh", b".fish")
_COMPILED = (b"\x7fELF", b"!<arch>\n", b"PK\x03\x04")
"""Binaries, and archives of them. Their bytes resemble tokens by chance."""


def is_forced(location: bytes) -> bool:
    """Whether the owner sends a file all the same, by `!NAME` in an ignore file beside it."""
    folder = os.path.dirname(location)
    if not os.path.exists(os.path.join(folder, os.fsencode(IGNORE_FILE))):
        return False
    return load_ignore_rules(folder).judge(location, False) is Verdict.FORCED


def needs_search(part: Part, packages: Packages, location: bytes) -> bool:
    if part.kind is PartKind.SETTINGS:
        return not packages.has_setting(location)
    return part.kind is not PartKind.PACKAGED or not packages.owns(location)


def find_source(path: bytes) -> bytes:
    """The module of Python's byte code, which holds the same secrets; else the path itself."""
    return _BYTE_CODE.sub(rb"\1.py", path) if path.endswith(b".pyc") else path


def holds_secret(location: bytes, head: bytes, secrets: Secrets) -> bool:
    """`head` is the beginning of the file's content."""
    folder, name = os.path.split(location)
    is_code = has_source_suffix(os.fsdecode(name)) and not name.endswith(_SHELL_SCRIPTS)
    if secrets.find(head) or (is_key_file(name) and not is_code):
        return True
    if head.startswith(_COMPILED):
        return False
    text = to_utf8(head)
    if holds_key(text) or (text != head and holds_key(head)):  # it may only seem to be UTF-16
        return True
    is_of_library = is_code and not folder.endswith((b"/bin", b"/sbin"))
    if is_of_library or name.endswith(_PAGES) or b"\0" in text:
        return False
    return any(list_weak_matches(text))
