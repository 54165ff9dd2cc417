"""Applies held changes that the user has accepted."""

from collections.abc import Callable, Collection
from dataclasses import dataclass

from econode.exec.folders.baseline import load_terms
from econode.exec.folders.local_tree import LocalTree, fingerprint, fold_case
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.approvals import Approvals
from econode.exec.folders.receiving.held import HeldChange, HeldResults, get_job, group_by_unit
from econode.exec.folders.receiving.placing import (
    ChangeWriter,
    DeliveryReport,
    FileStep,
    name_placed_topic,
)
from econode.exec.folders.scope import is_within
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.project.filtering import RESULTS_FOLDER
from econode.project.policy import HoldReason


@dataclass(frozen=True)
class _Choice:
    """The changes that the user wants, and those of them that may overwrite the user's work."""

    is_wanted: Callable[[HeldChange], bool]
    may_overwrite: Callable[[HeldChange], bool]
    names_run: bool = False


class Acceptance:
    """The held changes of one job, with those of earlier jobs from which it has started.

    In a report, `held` lists what still waits. Methods raise OSError or Problem.
    """

    def __init__(self, project: Project, job: str) -> None:
        self._history = project.history
        self._job = job
        self._terms = load_terms(project.history, job)
        self._tree = LocalTree(project, self._terms.links)
        self._results = HeldResults(project)

    def list_held(self) -> list[HeldChange]:
        with self._history.lock_folder():
            return [
                held for unit in self._list_units() for held in unit if self._results.exists(held)
            ]

    def note_named(self, only_counted: Collection[bytes] = ()) -> None:
        """Record that the user has been shown the job's held changes, except those paths."""
        with self._history.lock_folder():
            unnamed = [held for unit in self._list_units() for held in unit if not held.is_named]
            unnamed = [held for held in unnamed if held.entry.path not in only_counted]
            for held in unnamed:
                held.is_named = True
            self._results.save(unnamed)

    def accept_paths(self, paths: Collection[bytes]) -> DeliveryReport:
        """Apply the changes at or below `paths`. Only an exact name overwrites the user's work."""

        def is_named(held: HeldChange) -> bool:
            wholes = held.set_root, held.store.root if held.store else b""
            is_whole_named = any(root in paths for root in wholes if root)
            return held.entry.path in paths or (is_whole_named and not held.is_own_source)

        def is_wanted(held: HeldChange) -> bool:
            path = held.entry.path
            return path in paths if held.is_bound else is_within(path, *paths)

        return self._accept(_Choice(is_wanted, is_named))

    def accept_version(self, run: str) -> DeliveryReport:
        """Apply the changes of a run that a check has not confirmed."""

        def is_wanted(held: HeldChange) -> bool:
            return held.run == run and not held.is_bound

        return self._accept(_Choice(is_wanted, lambda _: False, names_run=True))

    def accept_all(self) -> DeliveryReport:
        """Apply all changes. The user's work is overwritten only as an earlier message has said."""

        def was_announced(held: HeldChange) -> bool:
            would_undo_other_runs = held.reason is HoldReason.CHANGED and "/" in held.run
            return held.is_named and not would_undo_other_runs and not self._has_changed(held)

        return self._accept(_Choice(lambda held: not held.is_bound, was_announced))

    def approve(self, shown: Collection[HeldChange]) -> DeliveryReport:
        """Apply the changes that a question has shown, and open their places for later runs."""
        keys = {held.key for held in shown}
        report = self._accept(_Choice(lambda held: held.key in keys, lambda _: False))
        for seller in {held.seller for held in shown}:
            approvals = Approvals(self._history, seller, self._terms.working_folder)
            approvals.add(held for held in shown if held.seller == seller)
        return report

    def _list_units(self) -> list[list[HeldChange]]:
        return [
            unit
            for unit in group_by_unit(self._results.list_all())
            if any(self._job in map(get_job, (held.run, *held.runs)) for held in unit)
        ]

    def _has_changed(self, held: HeldChange) -> bool:
        harmless = held.local, fingerprint(held.entry)
        return self._tree.read_fingerprint(held.entry.path) not in harmless

    def _accept(self, choice: _Choice) -> DeliveryReport:
        report = DeliveryReport()
        with self._history.lock_folder():
            units = [unit for unit in self._list_units() if any(map(self._results.exists, unit))]
            units.sort(key=lambda unit: not unit[0].counts)  # of two rivals, the first one wins
            wanted = [unit for unit in units if any(map(choice.is_wanted, unit))]
            steps, accepted = self._plan(wanted, choice, report)
            placer = ChangeWriter(self._tree, self._job, report)
            placer.place(steps.values())
            # A workspace no longer has a version that an edit has replaced, and must get it again.
            replaced = {held.entry.path for held in accepted if held.is_replaced_by_edit}
            placed = {path: x for path, x in placer.placed.items() if path not in replaced}
            self._history.put(name_placed_topic(self._job), placed)
            self._results.drop([x for x in accepted if x.entry.path not in report.refused])
            report.replaced = {held.entry.path for held in accepted if held.local}
        report.held = self.list_held()
        return report

    def _plan(
        self, units: list[list[HeldChange]], choice: _Choice, report: DeliveryReport
    ) -> tuple[dict[bytes, FileStep], list[HeldChange]]:
        open_paths = self._tree.find_open(x for unit in units for x in self._list_affected(unit))
        steps: dict[bytes, FileStep] = {}
        written: dict[bytes, ManifestEntry] = {}
        accepted = []
        for unit in units:
            present = list(filter(self._results.exists, unit))
            obstacle = self._find_obstacle(unit, choice)
            if not open_paths.isdisjoint(self._list_affected(unit)):
                obstacle = "it is open here; close it, and accept it again"
            if any(self._clashes(held.entry, written) for held in present):
                obstacle = "several runs have written it; the other versions stay held"
            if obstacle:
                report.refused[_name_unit(unit)] = obstacle
                continue
            accepted += unit
            steps |= {
                path: FileStep(ManifestEntry(path, EntryKind.DELETED))
                for path in self._list_surplus(unit)
            }
            for held in present:
                source = self._results.locate(held)
                steps[held.entry.path] = FileStep(held.entry, source, True, held.is_own_source)
                written[fold_case(held.entry.path)] = held.entry
        return steps, accepted

    def _clashes(self, entry: ManifestEntry, written: dict[bytes, ManifestEntry]) -> bool:
        other = written.get(fold_case(entry.path))
        if other is None or fingerprint(other) == fingerprint(entry):
            return False
        return other.path == entry.path or self._tree.ignores_case

    def _list_affected(self, unit: list[HeldChange]) -> set[bytes]:
        stores = {held.store for held in unit if held.store}
        return {held.entry.path for held in unit}.union(*map(self._tree.list_members, stores))

    def _list_surplus(self, unit: list[HeldChange]) -> set[bytes]:
        """This machine's journals of the databases that are held whole."""
        whole = {held.store for held in unit if held.store and _is_whole_database(held)}
        members = set[bytes]().union(*map(self._tree.list_members, whole))
        return members - {held.entry.path for held in unit}

    def _find_obstacle(self, unit: list[HeldChange], choice: _Choice) -> str:
        paths = {held.entry.path for held in unit}
        has_surplus = bool(self._list_surplus(unit))
        for held in unit:
            path = held.entry.path
            if not self._results.exists(held):
                # An interrupted acceptance has moved the file already, or the user has deleted it.
                if held.store and self._tree.read_fingerprint(path) != fingerprint(held.entry):
                    return "one of its held files is gone; `econode job fetch` brings it again"
                continue
            if held.is_unconfirmed and not choice.names_run:
                return f"no check has confirmed it; give --accept {RESULTS_FOLDER}/{held.run}"
            if held.reason is HoldReason.WITHHELD and self._is_unsent_link(path):
                return "it is a link here, whose target was not sent; copy the held files yourself"
            if self._tree.is_obstructed(held.entry, paths):
                return "a link, a file or a folder is in its way here"
            if self._would_cut(held) and not choice.may_overwrite(held):
                return "it may be cut short, and would replace yours; give --accept its exact name"
            overwrites = held.reason.needs_name or self._has_changed(held)
            if (overwrites or (held.store and has_surplus)) and not choice.may_overwrite(held):
                if held.is_unconfirmed:
                    return "it would overwrite your work; copy the held file yourself"
                return "it would overwrite your work; give --accept its exact name"
        rests = {x.store: x.store_rest for x in unit if x.store and not _is_whole_database(x)}
        if any(self._tree.digest_rest(store, paths) != rest for store, rest in rests.items()):
            return "it would mix with files that the run has not seen; send them, and run again"
        return ""

    def _would_cut(self, held: HeldChange) -> bool:
        """Whether an unfinished file would replace a whole one, without the user's knowing."""
        is_known = held.is_named and get_job(held.run) == self._job
        return held.is_unfinished and bool(held.local) and not is_known

    def _is_unsent_link(self, path: bytes) -> bool:
        local = self._tree.read(path)
        return local is not None and local.kind is EntryKind.LINK


def _name_unit(unit: list[HeldChange]) -> bytes:
    """The path by which a refusal names a unit. A model's root is no path, so a file stands in."""
    _, root = unit[0].unit
    if not root.endswith(b"/"):
        return root
    return max(unit, key=lambda held: held.reason.needs_name).entry.path


def _is_whole_database(held: HeldChange) -> bool:
    return bool(held.store and held.store.files and not held.store_rest)


def list_approvable(records: Collection[HeldChange]) -> list[HeldChange]:
    """The held changes that one yes can cover."""
    units = group_by_unit(held for held in records if not (held.is_unconfirmed or held.is_bound))
    return [held for unit in units if not any(map(_needs_own_yes, unit)) for held in unit]


def _needs_own_yes(held: HeldChange) -> bool:
    return held.reason.needs_name or held.is_unfinished
