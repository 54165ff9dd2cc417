"""Lets the buyer's node decide which of a seller's changes may travel on to another seller.

Only those may that would arrive in the project unasked. The node reads no project, so the command
records the facts for that decision when the follower is sent. Where `judging` would need more, such
as the content of a replaced file, the change does not travel. If one change does not, none of
the job's does, so no set of files and no model travels in part.
"""

import os
from collections.abc import Iterable
from functools import cached_property
from pathlib import Path

import msgspec

from econode.exec.folders.baseline import JobCircumstances
from econode.exec.folders.git.git_stand_in import read_unanswered
from econode.exec.folders.local_tree import fingerprint
from econode.exec.folders.receiving.approvals import list_approvals, make_key
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents
from econode.project import file_kinds
from econode.project.file_kinds import Classifier, FileKind, FolderFacts, RecordedClassifier
from econode.project.file_sets import remove_journal_suffix
from econode.project.policy import Approval, FileChange, Rights, VersionOrigin, judge


class TravelFacts(msgspec.Struct, frozen=True):
    """A project as a follower has found it. A run has made the `delivered` files, not the user."""

    terms: JobCircumstances
    paths: set[bytes]
    delivered: set[bytes]
    folders: FolderFacts
    approvals: dict[str, set[bytes]]
    """By seller: the keys of the places in which the user takes its results."""


def record_facts(shipment: Shipment, sellers: Iterable[str]) -> TravelFacts:
    """Raises OSError or Problem."""
    history = shipment.project.history
    entries = shipment.scan.entries
    terms = shipment.baseline.terms
    fingerprints = history.read("delivered")
    delivered = {x for x, known in fingerprints.items() if known == fingerprint(entries.get(x))}

    def has_users_settings(folder: str) -> bool:
        paths = file_kinds.list_settings(shipment.project.folder, folder)
        return any(os.fsencode(path) not in fingerprints for path in paths)

    working_folder = os.fsdecode(terms.working_folder)
    classifier = Classifier(shipment.project.folder, working_folder, has_users_settings)
    folders = (
        os.fsdecode(path) for path, entry in entries.items() if entry.kind is EntryKind.FOLDER
    )
    return TravelFacts(
        terms,
        set(entries),
        delivered,
        classifier.record_facts(folders),
        {seller: set(list_approvals(history, seller)) for seller in sellers},
    )


class TravelJudge:
    def __init__(self, facts: TravelFacts) -> None:
        self._facts = facts
        self._terms = facts.terms

    @cached_property
    def _classifier(self) -> Classifier:
        return RecordedClassifier(self._facts.folders, os.fsdecode(self._terms.working_folder))

    def may_travel(
        self, entry: ManifestEntry, content: Path | None, seller: str, is_trusted: bool
    ) -> bool:
        """`content` is that of a file, and None for any other entry. Raises OSError."""
        path = entry.path
        name = os.fsdecode(path)
        terms = self._terms
        if read_unanswered(path) and entry.kind is EntryKind.FILE and not entry.content:
            return True
        if path in terms.withheld and entry.kind is not EntryKind.FOLDER:
            return False
        kind = self._classifier.classify(name, content)
        if entry.kind is EntryKind.LINK:
            kind = max(kind, FileKind.OPAQUE)
        origin = self._find_origin(path)
        if terms.is_withheld(path) and entry.kind is not EntryKind.FOLDER:
            origin = VersionOrigin.USER  # nothing is known of a folder that stays at home
        is_empty = entry.kind in (EntryKind.FILE, EntryKind.FOLDER) and not entry.content
        is_linked = not terms.links.keys().isdisjoint((path, *list_parents(path)))
        if is_empty and origin is VersionOrigin.ABSENT and not is_linked:
            is_inert = entry.kind is EntryKind.FOLDER or not file_kinds.matters_when_empty(
                name, kind
            )
            if is_inert and kind is not FileKind.CODE:
                return True
        local_kind = (
            FileKind.DATA
            if origin is VersionOrigin.ABSENT
            else self._classifier.classify(name, b"")
        )
        is_hidden = "/." in f"/{name}"
        may_be_source = is_hidden or local_kind not in (FileKind.DATA, FileKind.OPAQUE)
        change = FileChange(
            max(kind, local_kind),
            origin,
            is_deletion=entry.kind is EntryKind.DELETED,
            is_own_source=origin is VersionOrigin.USER and may_be_source,
            replaces_result=local_kind is FileKind.OPAQUE,
            is_linked=is_linked,
        )
        is_approved = make_key(path, terms.working_folder) in self._facts.approvals.get(seller, ())
        rights = Rights(
            is_trusted,
            is_output=(path + b"/").startswith(tuple(terms.outputs)),
            may_replace_data=terms.may_replace_data,
            approval=Approval.RESULTS if is_approved else Approval.NONE,
        )
        return judge(change, rights) is None

    def _find_origin(self, path: bytes) -> VersionOrigin:
        """Even a new journal rewrites its database, so it has the origin of that."""
        known = self._facts.paths.intersection((path, remove_journal_suffix(path)))
        if not known:
            return VersionOrigin.ABSENT
        return VersionOrigin.RUN if known <= self._facts.delivered else VersionOrigin.USER
