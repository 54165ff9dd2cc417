"""Lists the user's system for a job, for the sellers to which it may go."""

import os
import time
from collections.abc import Callable, Iterator
from functools import partial

from msgspec.structs import replace

from econode.exec.display import Display, ProgressMeter
from econode.exec.folders.scope import is_within
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.exec.formats.system_messages import (
    LISTINGS_FOLDER,
    SYSTEM_PARTS_MAX,
    ListedSystem,
    SystemPart,
)
from econode.exec.pack.environment import Environment, SystemFiles, make_files_part
from econode.exec.path_names import join_few
from econode.exec.place.staying_packages import vet_own_system
from econode.exec.place.system_choice import SystemUse
from econode.exec.system.barriers import find_closed_folder
from econode.exec.system.listings import PartCache, PartSummary
from econode.exec.system.parts import PartKind, SystemFolder, list_base_parts, list_root_links
from econode.exec.system.reading import ListedPart
from econode.exec.system.settings import choose_settings
from econode.problem import Problem
from econode.project.ignoring import IGNORE_FILE
from econode.text.wording import Text, flag

_EARLY_CHECK_SECONDS = 5.0
"""An early check is repeated if the command has since waited longer, for a user or another job."""


class SystemBundle:
    """Methods raise Problem or OSError.

    Each part is listed once for a job, so all of its sellers get the same version.
    """

    def __init__(self, display: Display, project: bytes) -> None:
        self._display = display
        self._project = project
        self._caches = {part: PartCache(part) for part in list_base_parts()}
        self._listed: dict[SystemFolder, ListedPart] = {}
        self._checked_s = time.monotonic()
        for cache in self._caches.values():  # this goes on while the bids and probes travel
            cache.begin_check()

    def close(self) -> None:
        for cache in self._caches.values():
            cache.end_check()

    def pack(self, use: SystemUse) -> Environment:
        assert not use.list_open()
        self._name_new_installations(use)
        settings = choose_settings(self._project, use.has_own_settings)
        wanted = [*list_base_parts(settings), *use.installations]
        self._list(wanted)
        vet_own_system(use.found.libraries, partial(self._list_staying, use), self._display)
        listed = [self._listed[part] for part in wanted if self._listed[part].summary.recipe]
        reason = use.whole_copy_reason
        listings = []
        parts = []
        writable = []
        for number, each in enumerate(listed):
            path = b"%b/%d" % (LISTINGS_FOLDER, number)
            location = bytes(each.cache.locate(each.summary))
            listings.append(
                (ManifestEntry(path, EntryKind.FILE, each.summary.recipe, 0o644), location)
            )
            targets = use.found.list_targets(each.cache.part)
            parts += [SystemPart(target, each.summary.recipe) for target in targets]
            writable += targets if each.cache.part.kind.is_of_tool else []
        if len(parts) > SYSTEM_PARTS_MAX:
            detail = f"expected at most {SYSTEM_PARTS_MAX} installations, got {len(parts)}"
            raise Problem("too-large", detail, where="PATH", remedy="shorten it for this command")
        variables = use.found.list_variables(use.installations)
        search_path = os.fsencode(variables.pop("PATH"))
        self._check_programs(wanted, use)
        stayed = tuple(b"/etc/" + path for path in self._listed[settings].summary.stayed)
        if stayed and not use.is_watched:
            self._display.print_status_once(
                f"{use.name} has release 0.7.0, and so runs the command without the settings that"
                f" stay here, which may change its result: "
                + join_few(list(map(os.fsdecode, stayed)))
            )
        links = list_root_links()
        return replace(
            make_files_part(listings),
            variables=variables,
            system=ListedSystem(
                tuple(parts), links, search_path, not reason, tuple(writable), stayed
            ),
            system_files=SystemFiles(listed, "your system", reason, use.bid),
        )

    def _list_staying(self, use: SystemUse, folder: bytes) -> list[bytes] | None:
        """The paths within a folder that do not go; None if nothing of it does."""
        real = os.path.realpath(folder)
        whole = (x for x in use.installations if x.kind is not PartKind.PROGRAMS)
        if (part := max((x for x in whole if is_within(real, x.top)), default=None)) is None:
            return None
        summary = self._listed[part].summary
        names = (*summary.withheld, *summary.private, *summary.ignored)
        paths = [(part.top + b"/" + name).rstrip(b"/") for name in names]
        if is_within(real, *paths):
            return None
        return [os.path.relpath(path, real) for path in paths if is_within(path, real)]

    def _check_programs(self, parts: list[SystemFolder], use: SystemUse) -> None:
        """If a program of an installation stays, the PATH may lead to another of its name."""
        for part in parts:
            summary = self._listed[part].summary
            for name in (*summary.withheld, *summary.private, *summary.ignored):
                path = (part.top + b"/" + name).rstrip(b"/")
                if needed := next((x for x in use.programs if is_within(x, path)), None):
                    raise _explain_staying(needed, path, name, summary)
                self._name_shadowed(path, use)
        for folder in use.found.list_unusable():
            self._name_shadowed(folder, use)

    def _name_shadowed(self, path: bytes, use: SystemUse) -> None:
        if names := list(map(os.fsdecode, use.found.list_shadowed(path, use.installations))):
            self._display.print_status_once(
                f"{os.fsdecode(path)} stays here, so the command finds the system's"
                f" {join_few(names)} instead; " + flag("--dry-run") + " says why"
            )

    def _name_new_installations(self, use: SystemUse) -> None:
        if new := use.list_unasked():
            from econode.exec.pack.system_offer import name_few

            self._display.print_status_once(
                f"new since your last yes, and not sent to {use.name}: "
                + name_few(new)
                + ". `econode exec --system` agrees"
            )

    def _list(self, parts: list[SystemFolder]) -> None:
        if time.monotonic() > self._checked_s + _EARLY_CHECK_SECONDS:
            for cache in self._caches.values():
                cache.end_check()
        changed = []
        for part in reversed(parts):  # the early check of /usr gets the most time
            if part not in self._listed:
                cache = self._caches.setdefault(part, PartCache(part))
                if summary := cache.find_current():
                    self._listed[part] = ListedPart(cache, summary)
                else:
                    changed.append(cache)
        if changed:
            self._renew(changed)

    def _renew(self, caches: list[PartCache]) -> None:
        from econode.exec.system.packages import SystemPackages  # slow to import

        packages = SystemPackages()
        for cache in caches:
            make_meter = partial(self._make_meter, os.fsdecode(cache.part.top))
            self._listed[cache.part] = ListedPart(cache, cache.renew(packages, make_meter))
        if line := _describe_withheld({x.part: self._listed[x.part].summary for x in caches}):
            self._display.print_status(line)

    def _make_meter(self, top: str, total: int) -> Callable[[int], None]:
        return ProgressMeter(self._display, f"listing {top}, once:", total).add

    def explain_failure(self, output: bytes) -> Iterator[Text]:
        """Name the files of the system that have stayed here, if a failed command may need one."""
        from econode.exec.pack.system_offer import list_staying, name_few

        summaries = {x: y.summary for x, y in self._listed.items() if not x.kind.is_settings}
        staying = list_staying(summaries, "withheld")
        if named := [path for path in staying if os.path.basename(path) in output]:
            yield (
                "the output names files of your system that stayed here, as supposed secrets: "
                + name_few(named)
                + f". To send one, put !NAME into a file {IGNORE_FILE} beside it"
            )


def _explain_staying(program: bytes, path: bytes, name: bytes, summary: PartSummary) -> Problem:
    cause = "a secret may be in"
    remedy = f"put !NAME into a file {IGNORE_FILE} beside it"
    if name in summary.ignored:
        cause, remedy = f"{IGNORE_FILE} names", "take it out of that file"
    elif name in summary.private:
        cause, remedy = (
            "not every user may read",
            "make its installation readable, by `chmod -R o+rX`",
        )
        if not name and (closed := find_closed_folder(path)) != path:
            path, remedy = closed, "let others pass through that folder, by `chmod o+x`"
    return Problem(
        "invalid-environment",
        f"{os.fsdecode(program)} cannot go with your system, since {cause} {os.fsdecode(path)}",
        remedy=f"{remedy}; or use the partner's system, by " + flag("--no-system"),
    )


def _describe_withheld(summaries: dict[SystemFolder, PartSummary]) -> Text:
    from econode.exec.pack.system_offer import list_staying, name_few

    paths = [x for x in list_staying(summaries, "withheld") if not x.endswith(b".pyc")]
    if not paths:
        return ""
    return "these files of your system stay here, as supposed secrets: " + name_few(paths)
