"""Tells what would go to a seller, for the question and for `--dry-run`. It hashes no file."""

import os
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from econode.exec.folders.project import SECRET_SEARCH_BYTES, Project
from econode.exec.folders.scope import Extra, ExtraKind, Scope, is_within
from econode.exec.folders.sending.scanning import (
    ListedFolder,
    MakeMeter,
    Scan,
    ScannedFile,
    Scanner,
    identify_match,
    show_nothing,
)
from econode.exec.formats import manifest
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.project.environment_secrets import SecretFinding
from econode.project.languages import is_test_runners


@dataclass
class ConsentSurvey:
    """The files and bytes that each further consent would add. None stands for the rest."""

    files: Counter[Extra | None] = field(default_factory=Counter)
    sizes: Counter[Extra | None] = field(default_factory=Counter)
    wanted: dict[bytes, Extra] = field(default_factory=dict)
    matches: dict[Extra, bytes] = field(default_factory=dict)
    """The path for each consent to weak matches of secrets."""


def preview_project(project: Project, scope: Scope) -> tuple[Scan, int]:
    """What would go, and its bytes. It only searches files for secrets, so entries lack content.

    Raises Problem.
    """
    previewer = _Previewer(project, scope)
    previewer.list_all()
    scan = previewer.read_all(show_nothing)
    project.save_index(scan.entries, scan.included, scan.left)
    sent = (*scan.entries, *scan.included)
    return scan, sum(previewer.sizes.get(path, 0) for path in sent)


class _Previewer(Scanner):
    """A pass that hashes nothing."""

    def __init__(self, project: Project, scope: Scope) -> None:
        super().__init__(project, scope)
        self.sizes: dict[bytes, int] = {}

    def _add_plain_files(self, folder: ListedFolder, names: list[bytes]) -> list[bytes]:
        return names

    def _examine(
        self, file: ScannedFile, status: os.stat_result, on_read: Callable[[int], None]
    ) -> tuple[ManifestEntry, SecretFinding]:
        self.sizes[file.path] = status.st_size
        finding = self._project.search_file(file.path, file.location, status)
        return ManifestEntry(file.path, EntryKind.FILE), finding


class Surveyor(Scanner):
    """Measures what would go if the user agreed to everything. Methods raise Problem.

    `open_extras` are the parts of `scope` to which the user has yet to agree.
    """

    def __init__(self, project: Project, scope: Scope, open_extras: set[Extra]) -> None:
        super().__init__(project, scope)
        self._open_extras = sorted(open_extras, key=lambda extra: -len(extra.path))
        self._files: list[ScannedFile] = []
        self.survey = ConsentSurvey()

    def list_all(self) -> None:
        super().list_all()
        for extra in self._open_extras:
            if extra.kind is ExtraKind.DEPENDENCIES and is_test_runners(extra.path):
                from econode.project.wheelhouse import list_installed  # slow to import

                for package in list_installed(extra.path).values():
                    files = package.list_files().values()
                    self.survey.files[extra] += len(files)
                    self.survey.sizes[extra] += sum(map(os.path.getsize, files))

    def search_tracked(self, make_meter: MakeMeter) -> None:
        """Add the weak matches of secrets to the survey. `list_all` alone reads no file."""
        files = [x for x in self._files if not x.is_forced and x.location in self._tracked]
        sizes = [min(file.status.st_size, SECRET_SEARCH_BYTES) for file in files]
        on_read = make_meter(sum(sizes))
        for file, size in zip(files, sizes, strict=True):
            with suppress(OSError):  # the scan reports that, if the file goes
                status = os.lstat(file.location)
                finding = self._project.search_file(file.path, file.location, status)
                match = identify_match(file, finding)
                if match and match not in self._scope.extras:
                    self.survey.matches[match] = file.path
            on_read(size)

    def _add_plain_files(self, folder: ListedFolder, names: list[bytes]) -> list[bytes]:
        return names

    def _reads_whole(self, status: os.stat_result) -> bool:
        return False

    def _has_consent(self, path: bytes, extra: Extra) -> bool:
        if extra not in self._scope.extras:
            self.survey.wanted[path] = extra
        return True

    def _list_names(self, folder: ListedFolder) -> list[bytes]:
        if self.survey.files[self._find_needed_extra(folder, folder.prefix)] > manifest.ENTRIES_MAX:
            return []
        try:
            return os.listdir(self._prefix + folder.prefix)
        except OSError:  # the scan reports that, if the folder goes
            return []

    def _add_file(self, folder: ListedFolder, file: ScannedFile) -> None:
        extra = self._find_needed_extra(folder, file.path)
        self.survey.files[extra] += 1
        self.survey.sizes[extra] += file.status.st_size
        self._files.append(file)

    def _find_needed_extra(self, folder: ListedFolder, path: bytes) -> Extra | None:
        """The consent towards whose size a path counts."""
        if folder.extra and folder.extra not in self._scope.extras:
            return folder.extra
        location = self._prefix + path
        for extra in self._open_extras:
            if extra.kind is ExtraKind.ROOT and is_within(location, self._scope.working_folder):
                return None
            is_place = extra.kind not in (ExtraKind.OUTPUTS, ExtraKind.DEPENDENCIES)
            if is_place and is_within(location, extra.path):
                return extra
        return None
