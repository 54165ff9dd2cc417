"""Finds the old files on this machine that a later step would take for a run's results.

A result that is merely missing makes that step fail. An old file in its place, or older ones of its
kind beside it, would be read without an error.
"""

import os
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache

from econode.exec.folders.baseline import JobCircumstances
from econode.exec.folders.history import LEFT_THERE_TOPIC
from econode.exec.folders.local_tree import LocalTree, fingerprint, is_folder
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.held import HeldChange, get_job
from econode.exec.folders.receiving.placing import name_undo_topic
from econode.exec.formats.manifest import EntryKind, ManifestEntry, count_bytes, list_parents
from econode.project.build_folders import BuildFolders
from econode.project.saved_models import may_be_checkpoint
from econode.text.patterns import compile_later

_NUMBER = compile_later(rb"\d+")
_LITTER = compile_later(rb"(?i)^(~|/tmp|/var/tmp)/(\.|[^/]*cache|jest_|tsx-|ray\b|[^/]*\.lock$)")
"""Paths of the settings, caches and locks that tools write outside a project on any machine."""
_ANY_FOLDER = b"/"


def leave_there(project: Project, paths: Iterable[bytes], is_owner: bool = True) -> None:
    """Record that no results at or below these paths are needed on this machine.

    The owner's word holds for all tokens, and a token's for its own jobs.
    """
    topic = LEFT_THERE_TOPIC if is_owner else project.history.own(LEFT_THERE_TOPIC)
    project.history.put(topic, dict.fromkeys(paths, b""))


def _drop_numbers(path: bytes) -> bytes:
    """One key for paths that differ only in their numbers, such as step-100.pt and step-200.pt."""
    return _NUMBER.sub(b"0", path)


class OutdatedFiles:
    """Looks at one moment of a project. Methods raise OSError or Problem."""

    def __init__(self, project: Project, terms: JobCircumstances) -> None:
        self._project = project
        self._tree = LocalTree(project, terms.links)
        self._builds = BuildFolders(self._tree.locate, terms.working_folder)
        self._left_there = project.history.read_inherited(LEFT_THERE_TOPIC).keys()
        self._series_left_there = set(map(_drop_numbers, self._left_there))
        self._has_delivered = cache(lambda job: bool(project.history.read(name_undo_topic(job))))
        self._index = cache(self._index_folder)
        self._has_kin = cache(self._search_kin)

    def is_needed(self, held: HeldChange) -> bool:
        """Whether a later step on this machine may look for a held change."""
        if held.is_bound or held.is_undone or held.is_replaced_by_edit:
            return False
        if held.is_unconfirmed and self._has_delivered(get_job(held.run)):
            return False  # the user has taken another version
        path = held.entry.path
        return not (self._builds.is_working_file(path) or self._is_left_there(path))

    def _is_left_there(self, path: bytes) -> bool:
        """A name that differs by a number counts if it is new. Else it may be another study's."""
        places = (b"", path, *list_parents(path)) if self._left_there else ()
        is_in_series = not self._series_left_there.isdisjoint(map(_drop_numbers, places))
        is_new_in_series = is_in_series and not os.path.lexists(
            os.path.join(self._project.prefix, path)
        )
        return is_new_in_series or not self._left_there.isdisjoint(places)

    def list_inside(self, records: Iterable[HeldChange]) -> set[bytes]:
        """The paths of the held changes for which old files would pass."""
        return {x.entry.path for x in records if self.is_needed(x) and self._is_outdated(x)}

    def _is_outdated(self, held: HeldChange) -> bool:
        entry, path = held.entry, held.entry.path
        if self._tree.exists(path):
            if is_folder(self._tree.locate(path)):  # its files speak for it
                return entry.kind in (EntryKind.FILE, EntryKind.LINK)
            return self._tree.read_fingerprint(path) != fingerprint(entry)
        if entry.kind not in (EntryKind.FILE, EntryKind.LINK):
            return False
        *folders, name = path.split(b"/")
        # Programs name their folders by a counter, the time or chance: run2, 2027-01-08, 3f9a.
        shape = [_ANY_FOLDER if _NUMBER.search(x) else x for x in folders]
        if may_be_checkpoint(os.fsdecode(name)):  # or by random words: runs/calm-owl
            shape[1:] = [_ANY_FOLDER] * len(shape[1:])
        # A stopped run's finished files wait too, and a step would miss them among the later ones.
        kinds = [*_list_kinds(name), *[_name_format(name)] * held.is_unfinished]
        return any(self._has_kin(tuple(shape), kind) for kind in kinds)

    def _search_kin(self, shape: tuple[bytes, ...], kind: bytes) -> bool:
        """Whether any folder of this shape has a file of this kind."""
        folders = [b""]
        for part in shape:
            folders = [path for folder in folders for path in self._index(folder).get(part, ())]
        return any(kind in self._index(folder) for folder in folders)

    def _index_folder(self, folder: bytes) -> dict[bytes, list[bytes]]:
        """The subfolders by their names and under `_ANY_FOLDER`, and the files by their kinds."""
        index = defaultdict(list)
        with suppress(OSError):  # no later step can list it either
            for path in self._tree.list_names(folder):
                name = os.path.basename(path)
                is_subfolder = is_folder(self._tree.locate(path))
                kinds = {*_list_kinds(name), _name_format(name)}
                for key in (name, _ANY_FOLDER) if is_subfolder else kinds:
                    index[key].append(path)
        return index

    def list_outside(self, results: Mapping[bytes, ManifestEntry | None]) -> set[bytes]:
        """The locations outside the project at which this machine has other files than the run
        has left. `results` has each by the seller's name, with None if it was discarded.

        A token reaches only the project, and must not learn what lies outside.
        """
        if self._project.history.token:
            return set()
        needed = {
            os.path.expanduser(name) if name.startswith(b"~/") else name: entry
            for name, entry in results.items()
            if name.startswith((b"/", b"~/")) and b"\0" not in name and not _LITTER.search(name)
        }
        return {
            location
            for location, entry in needed.items()
            if not self._is_left_there(location) and self._has_other(location, entry)
        }

    def _has_other(self, location: bytes, entry: ManifestEntry | None) -> bool:
        if entry is None or not os.path.isfile(location):
            return os.path.exists(location)
        if os.path.getsize(location) != count_bytes(entry.recipe):
            return True
        with suppress(OSError):
            local = self._project.read_entry(location, os.path.realpath(location))
            return fingerprint(local) != fingerprint(entry)
        return True


def _list_kinds(name: bytes) -> Iterator[bytes]:
    """The keys that a file shares with others of its kind. No name can equal one."""
    stem, suffix = os.path.splitext(name)
    yield b"/name " + _NUMBER.sub(b"", name).replace(b"-", b"").replace(b"_", b"")
    if suffix and _NUMBER.search(stem):
        yield b"/numbered " + suffix
    if may_be_checkpoint(os.fsdecode(name)):
        yield _name_format(name)


def _name_format(name: bytes) -> bytes:
    return b"/format " + (os.path.splitext(name)[1] or name)
