"""Works out how much of this machine a seller may get, and remembers the user's answers.

Typed options count at once. A project's settings may be a stranger's text, so they need an answer
where they reach beyond their own folder or a typed root, or widen a seller's rights. Answers are
kept outside the project, for each seller's key. The owner's answers count for tokens too.
"""

import os
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from contextlib import closing
from copy import copy
from itertools import product
from pathlib import Path
from typing import Self

from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.scope import (
    WHOLE_IMAGE,
    Extra,
    ExtraKind,
    Scope,
    check_root,
    holds_home,
    is_within,
)
from econode.exec.folders.settings import find_settings
from econode.problem import Problem
from econode.project.languages import is_test_runners
from econode.project.repository import find_repository
from econode.text.wording import Text, flag

SELLERS_TOPIC = "sellers"
_FOUND_BY_SCANS = (ExtraKind.HIDDEN, ExtraKind.LINK, ExtraKind.MATCH, ExtraKind.DEPENDENCIES)
_STORED_AS_MATCHES = (ExtraKind.MATCH, ExtraKind.DEPENDENCIES, ExtraKind.IMAGE)
_YES = b"yes"
_NO = b"no"


class FolderConsent:
    """The consents for commands in one working folder. `typed` are the command line's paths.

    Methods raise Problem.
    """

    def __init__(self, working_folder: bytes, typed: Iterable[tuple[ExtraKind, str]] = ()) -> None:
        check_root(working_folder)
        self.working_folder = working_folder
        self.token = ""
        """The id of the acting token; empty for the owner."""
        self.settings_file, self.settings = find_settings(Path(os.fsdecode(working_folder)))
        self._granted = {
            self._resolve(kind, text, working_folder, flag(f"--{kind}")) for kind, text in typed
        }
        self.typed = sorted(self._granted)
        self.proposed: set[Extra] = set()
        """The extras that the repository, its settings or the command suggest."""
        self.models: dict[Extra, str] = {}
        """The names of the cached models among those."""
        self._add_settings()
        self.widest_root = self.make_scope(self.proposed).root
        self.project = self._find_project()
        """The folder under which all answers are kept."""
        self._check_paths()

    def for_token(self, token: str) -> Self:
        """The same paths and proposals, with the answers that count for a token."""
        consent = copy(self)
        consent.token = token
        return consent

    def propose(self, extras: Iterable[Extra]) -> None:
        self.proposed.update(extras)

    def propose_models(self, names: Mapping[Extra, str]) -> None:
        self.models |= names
        self.propose(names)

    def _resolve(self, kind: ExtraKind, text: str, base: bytes, where: Text) -> Extra:
        path = os.path.normpath(os.path.join(base, os.fsencode(os.path.expanduser(text))))
        real = os.path.realpath(path)
        if kind is ExtraKind.ROOT:
            expected = "the current folder or one above it"
            is_valid = is_within(self.working_folder, real)
            path = real
        elif kind is ExtraKind.INCLUDE:
            expected = "an existing path that is no home directory"
            is_valid = os.path.exists(path) and not holds_home(real)
        else:
            expected = "a folder"
            is_valid = not os.path.isfile(path)
            if is_within(real, base):
                path = real
        if not (text and is_valid):
            raise Problem("invalid-request", f"expected {expected}, got {text!r}", where=where)
        return Extra(kind, path)

    def _add_settings(self) -> None:
        settings = self.settings
        base = bytes(self.settings_file.parent)
        entries = [(ExtraKind.INCLUDE, text) for text in settings.include]
        entries += [(ExtraKind.OUTPUTS, text) for text in settings.outputs]
        typed_roots = [extra.path for extra in self._granted if extra.kind is ExtraKind.ROOT]
        if settings.root is not None and not typed_roots:
            entries.append((ExtraKind.ROOT, settings.root))
        elif not typed_roots:
            top = find_repository(self.working_folder)
            if top not in (b"", self.working_folder) and not holds_home(top):
                self.proposed.add(Extra(ExtraKind.ROOT, top))
        for kind, text in entries:
            extra = self._resolve(kind, text, base, f"{self.settings_file}: {kind}")
            real = os.path.realpath(extra.path)
            is_inside = all(is_within(real, folder) for folder in (base, *typed_roots))
            if kind is not ExtraKind.OUTPUTS and is_inside:
                self._granted.add(extra)
            elif extra not in self._granted:
                # An answer must be about the real target, and not about a link's name.
                is_link = kind is ExtraKind.INCLUDE and is_within(extra.path, base)
                self.proposed.add(Extra(kind, real) if is_link else extra)

    def _find_project(self) -> bytes:
        """Settings that reach above their own folder may name the root of another project.

        Its answers are not theirs, unless that root would be proposed without them too.
        """
        is_proposed = Extra(ExtraKind.ROOT, self.widest_root) in self.proposed
        if is_proposed and self.widest_root != find_repository(self.working_folder):
            return bytes(self.settings_file.parent)
        return self.widest_root

    def _check_paths(self) -> None:
        check_root(self.widest_root)
        root = self.make_scope(()).root
        for kind, path in self._granted:
            shown = os.fsdecode(path)
            if kind is ExtraKind.OUTPUTS and not is_within(path, self.widest_root):
                detail = f"expected a folder within the project, got {shown!r}"
                raise Problem("invalid-request", detail, where=flag("--outputs"))
            if kind is ExtraKind.INCLUDE and path != root and is_within(root, path):
                detail = f"expected a path beside the project or within it, got {shown!r}"
                remedy = flag("--root") + " sends a folder above the current one"
                raise Problem("invalid-request", detail, where=flag("--include"), remedy=remedy)

    def make_scope(self, agreed: Iterable[Extra]) -> Scope:
        """The scope with these extras. Those that the settings no longer propose do not count."""
        extras = self._granted | {
            extra for extra in agreed if extra in self.proposed or _is_found_by_scans(extra)
        }
        roots = (extra.path for extra in extras if extra.kind is ExtraKind.ROOT)
        return Scope(next(roots, self.working_folder), self.working_folder, frozenset(extras))

    def read_answers(self, sellers: Collection[str]) -> dict[Extra, bool]:
        """The extras that were declined for one of these sellers, or agreed to for all."""
        with closing(self._open_history()) as history:
            stored = [
                history.read_inherited(f"answers {x}") | history.read_inherited(f"matches {x}")
                for x in sellers
            ]
        answers = {}
        for key in set[bytes]().union(*stored):
            kind, _, path = key.partition(b" ")
            words = {of_seller.get(key) for of_seller in stored}
            if _NO in words or words == {_YES}:
                answers[Extra(ExtraKind(kind.decode()), path)] = _NO not in words
        return answers

    def find_scope(self, sellers: Collection[str]) -> Scope:
        """The scope that all these sellers may get without a further question."""
        answers = self.read_answers(sellers)
        return self.make_scope(extra for extra, is_agreed in answers.items() if is_agreed)

    def record(self, sellers: Iterable[str], extras: Iterable[Extra], is_agreed: bool) -> None:
        keys = defaultdict[str, set[bytes]](set)
        for kind, path in extras:
            keys["matches" if kind in _STORED_AS_MATCHES else "answers"].add(
                kind.encode() + b" " + path
            )
        with closing(self._open_history()) as history:
            for seller, word in product(sellers, keys):
                topic = history.own(f"{word} {seller}")
                unanswered = keys[word] - history.read(topic).keys()
                history.put(topic, dict.fromkeys(unanswered, _YES if is_agreed else _NO))

    def note_root(self, root: bytes) -> None:
        """Remember that commands here, and commands elsewhere in the project, have used a root."""
        for folder in {self.working_folder, self.project} - {root}:
            with closing(ProjectHistory(os.fsdecode(folder))) as history:
                history.put("roots", {root: b""})

    def list_roots(self) -> list[str]:
        """The folders that may have been the root of an earlier command of this project."""
        roots = {self.working_folder, self.project}
        for folder in list(roots):
            with closing(ProjectHistory(os.fsdecode(folder))) as history:
                roots.update(history.read("roots"))
        return sorted(map(os.fsdecode, roots))

    def list_sellers(self) -> set[str]:
        """The sellers that have had this project."""
        sellers = set[str]()
        for root in self.list_roots():
            with closing(ProjectHistory(root, self.token)) as history:
                sellers |= read_sellers(history)
        return sellers

    def _open_history(self) -> ProjectHistory:
        return ProjectHistory(os.fsdecode(self.project), self.token)


def _is_found_by_scans(extra: Extra) -> bool:
    # The wheels of tox and nox turn pip's index off, so other commands must not get them.
    is_runners = extra.kind is ExtraKind.DEPENDENCIES and is_test_runners(extra.path)
    return (extra.kind in _FOUND_BY_SCANS and not is_runners) or extra.path.endswith(WHOLE_IMAGE)


def read_sellers(history: ProjectHistory) -> set[str]:
    """The sellers to which the folder may go without a question."""
    return set(map(bytes.decode, history.read_inherited(SELLERS_TOPIC)))


def note_sellers(history: ProjectHistory, sellers: Iterable[str]) -> bool:
    """Remember that the folder goes to these sellers. True if one of them is new."""
    new = set(sellers) - read_sellers(history)
    history.put(history.own(SELLERS_TOPIC), {seller.encode(): b"" for seller in new})
    return bool(new)
