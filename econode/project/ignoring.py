"""Reads `.econodeignore` files, which have the syntax and the precedence of `.gitignore`."""

import os
import re
from enum import Enum, auto
from functools import lru_cache
from typing import NamedTuple

from econode.errors import Error
from econode.plain_text import to_utf8

IGNORE_FILE = ".econodeignore"
_INSTALLED_PACKAGES = (b"site-packages", b"dist-packages")
_TOKEN = re.compile(rb"\\.|\*+|\[[!^]?+\]?+(?:\[:[^\]]*:\]|\\.|[^\]\\])*+\]|.", re.DOTALL)
"""Matches an escaped character, a run of stars, a bracket expression or a plain character."""
_BRACKET_ITEM = re.compile(rb"\[:([^\]]*):\]|\\?(.)(?:-\\?(.))?", re.DOTALL)
_NAMED_CLASSES = {
    b"alnum": rb"0-9A-Za-z",
    b"alpha": rb"A-Za-z",
    b"blank": rb" \t",
    b"cntrl": rb"\x00-\x1f\x7f",
    b"digit": rb"0-9",
    b"graph": rb"!-~",
    b"lower": rb"a-z",
    b"print": rb" -~",
    b"punct": rb"!-/:-@\[-`{-~",
    b"space": rb" \t\n\r",
    b"upper": rb"A-Z",
    b"xdigit": rb"0-9A-Fa-f",
}
_NO_MATCH = rb"(?!)"


class IgnoreVerdict(Enum):
    UNDECIDED = auto()
    IGNORED = auto()
    FORCED = auto()
    """A line with `!` spells out the name. Only that overrides the filter for private files."""


class _Pattern(NamedTuple):
    regex: re.Pattern[bytes]
    folder: bytes
    """The folder of the ignore file, with a final slash."""
    is_anchored: bool
    is_negated: bool
    needs_folder: bool
    forced_name: bytes
    lead: bytes = b""
    """Behind a link, `folder` is the link, and this is its target as the ignore file names it."""


class IgnoreRules(NamedTuple):
    """The patterns for the entries of one folder, the strongest first. Paths are absolute."""

    patterns: tuple[_Pattern, ...] = ()
    is_folder_ignored: bool = False

    def judge(self, path: bytes, is_folder: bool) -> IgnoreVerdict:
        if self.is_folder_ignored:
            return IgnoreVerdict.IGNORED
        name = path.rpartition(b"/")[2]
        for pattern in self.patterns:
            subject = name
            if pattern.is_anchored:
                subject = pattern.lead + path[len(pattern.folder) :]
            if (pattern.needs_folder and not is_folder) or not pattern.regex.fullmatch(subject):
                continue
            if not pattern.is_negated:
                return IgnoreVerdict.IGNORED
            return IgnoreVerdict.FORCED if pattern.forced_name == name else IgnoreVerdict.UNDECIDED
        return IgnoreVerdict.UNDECIDED

    def follow_link(self, link: bytes, target: bytes) -> "IgnoreRules":
        """These rules, and those above a link's real target for the paths that lead through it."""
        above_target = [
            pattern._replace(folder=link, lead=target[len(pattern.folder) :])
            for pattern in load_ignore_rules(os.path.dirname(target)).patterns
            if not link.startswith(pattern.folder) or pattern.is_anchored
        ]
        # A project's ignore file may be a stranger's, so it forces nothing outside the project.
        own = [pattern._replace(forced_name=b"") for pattern in self.patterns]
        return IgnoreRules((*above_target, *own))

    def enter(self, folder: bytes) -> "IgnoreRules":
        """The rules within a subfolder. Raises Error if its ignore file cannot be read."""
        if self.judge(folder, True) is IgnoreVerdict.IGNORED:
            return IgnoreRules(is_folder_ignored=True)
        path = os.path.join(folder, IGNORE_FILE.encode())
        if not os.path.exists(path):
            return self
        try:
            status = os.stat(path)
            own = _read_patterns(path, (status.st_ino, status.st_size, status.st_ctime_ns))
        except OSError as error:
            detail = f"{os.fsdecode(path)} cannot be read: {error.strerror}"
            raise Error("invalid-file", detail, remedy="make it a readable text file") from None
        return IgnoreRules(own + self.patterns)


def load_ignore_rules(folder: str | bytes) -> IgnoreRules:
    """The rules within a folder, from its ignore file and all above it. Raises Error."""
    rules = IgnoreRules()
    path = b""
    for name in filter(None, os.fsencode(folder).split(b"/")):
        path += b"/" + name
        if name in _INSTALLED_PACKAGES:  # a project's rules are not meant for its dependencies
            rules = IgnoreRules()
        rules = rules.enter(path)
    return rules


@lru_cache(256)
def _read_patterns(path: bytes, stamp: tuple[int, int, int]) -> tuple[_Pattern, ...]:
    with open(path, "rb") as file:
        lines = to_utf8(file.read()).splitlines()
    folder = os.path.join(os.path.dirname(path), b"")
    patterns = [_parse(line, folder) for line in reversed(lines) if line[:1] not in (b"", b"#")]
    if os.stat(folder).st_mode & 0o1000:  # any user can put a file into a folder such as /tmp
        patterns = [pattern._replace(forced_name=b"") for pattern in patterns]
    return tuple(patterns)


def _parse(line: bytes, folder: bytes) -> _Pattern:
    tokens = _TOKEN.findall(line.removeprefix(b"!"))
    while tokens[-1:] == [b" "]:
        tokens.pop()
    needs_folder = tokens[-1:] == [b"/"]
    if needs_folder:
        tokens.pop()
    is_anchored = b"/" in b"".join(tokens)
    if tokens[:1] == [b"/"]:
        del tokens[0]
    names: list[list[bytes]] = [[]]
    for token in tokens:
        if token in (b"/", b"\\/"):
            names.append([])
        else:
            names[-1].append(token)
    *parents, last = names
    parts = [rb"(?:.*/)?" if _is_globstar(name) else _translate(name) + b"/" for name in parents]
    parts.append(rb".+" if _is_globstar(last) else _translate(last))
    regex = re.compile(b"".join(parts), re.DOTALL)
    return _Pattern(regex, folder, is_anchored, line.startswith(b"!"), needs_folder, b"".join(last))


def _is_globstar(name: list[bytes]) -> bool:
    return len(name) == 1 and name[0].startswith(b"**")


def _translate(name: list[bytes]) -> bytes:
    """The regular expression for the tokens of one name."""
    between_stars = [b""]
    for token in name:
        if token.startswith(b"*"):
            between_stars.append(b"")
        else:
            between_stars[-1] += _translate_token(token)
    if len(between_stars) == 1:
        return between_stars[0]
    first, *middle, last = between_stars
    # Atomic groups keep a pattern with many stars from taking exponential time.
    return first + b"".join(rb"(?>[^/]*?%b)" % part for part in middle) + rb"[^/]*" + last


def _translate_token(token: bytes) -> bytes:
    if token == b"?":
        return rb"[^/]"
    if token in (b"[", b"\\"):  # as in git, an open bracket or a final backslash matches nothing
        return _NO_MATCH
    if not token.startswith(b"["):
        return re.escape(token[-1:])
    negation = b"^" if token[1] in b"!^" else b""
    members = b""
    for class_name, low, high in _BRACKET_ITEM.findall(token[1 + len(negation) : -1]):
        if low:
            members += rb"\x%02x-\x%02x" % (ord(low), ord(max(low, high)))
        elif class_name in _NAMED_CLASSES:
            members += _NAMED_CLASSES[class_name]
        else:
            return _NO_MATCH
    return rb"(?!/)[%b%b]" % (negation, members)
