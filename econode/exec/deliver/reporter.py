"""Tells the user what a job has delivered and what is held, and asks whether to accept it."""

import os
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from itertools import product

import msgspec

from econode.exec.display import OWN_FAILURE_EXIT_CODE, YES, Display
from econode.exec.folders.baseline import load_terms
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.accepting import Acceptance, list_approvable
from econode.exec.folders.receiving.approvals import find_place
from econode.exec.folders.receiving.held import HeldChange, get_job, list_paths
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.manifest import EntryKind
from econode.exec.link import NodeLink
from econode.exec.path_names import NAMES_SHOWN, PathNames, join_few
from econode.problem import Problem
from econode.project.filtering import RESULTS_FOLDER
from econode.project.policy import HoldReason
from econode.text.quantities import format_count
from econode.text.wording import Text, join

_HEADINGS = {
    HoldReason.OWN_SOURCE: "your own source code",
    HoldReason.CODE: "source code, or a name that tools obey or misread",
    HoldReason.OPEN: "open for writing here",
    HoldReason.CHANGED: "also changed here, or by another run",
    HoldReason.WITHHELD: "you have this or its folder here, and it was not sent",
    HoldReason.USER_FILE: "replaces or deletes a file of yours",
    HoldReason.LINKED: "outside the project, behind a link",
    HoldReason.OPAQUE: "checkpoints, binaries, links or tools' state, which can carry code",
    HoldReason.UNKNOWN: "settings, or of an unknown kind, which can carry code",
    HoldReason.SET: "belongs together with those",
}
"""In the order in which they are listed."""
_UNFINISHED = "perhaps cut short, since the command had not finished"


@contextmanager
def explain_delivery_errors(job: str) -> Iterator[None]:
    remedy = f"none of your files is lost; correct that, and run: econode job fetch {job}"
    try:
        yield
    except OSError as error:
        detail = f"the command's files cannot all be delivered: {error.strerror or error}"
        where = os.fsdecode(error.filename or "")
        raise Problem("undelivered", detail, where=where, remedy=remedy) from None
    except Problem as problem:
        is_sellers = problem.type == "seller-failed"  # the user has nothing to correct
        retry = f"to ask once more, run: econode job fetch {job}"
        advice = problem.texts.remedy or (retry if is_sellers else remedy)
        raise problem.reword(remedy=advice) from None


def has_failed(report: DeliveryReport) -> bool:
    """Whether a result is lost, or could not be put in place."""
    return bool(report.refused or report.lost) or any(
        held.reason is HoldReason.OPEN for held in report.held
    )


class JobReporter:
    """Reports on one job. Methods raise OSError or Problem."""

    def __init__(self, display: Display, project: Project, job: str, working_folder: bytes) -> None:
        self._display = display
        self._project = project
        self._job = job
        self._names = PathNames(os.fsencode(project.folder), working_folder)
        self._only_counted: set[bytes] = set()
        """The paths that a list had no room for. `--accept` overwrites no such source code."""

    def describe_changes(self, report: DeliveryReport) -> str:
        deleted = {entry.path for entry in report.applied if entry.kind is EntryKind.DELETED}
        written = {entry.path for entry in report.applied} - deleted
        verbs = {
            "wrote": written - report.replaced,
            "replaced your": written & report.replaced,
            "deleted": deleted,
        }
        parts = [f"{verb} {self._names.summarize(paths)}" for verb, paths in verbs.items() if paths]
        if report.set_aside:
            parts.append(f"set aside your outdated {self._names.summarize(report.set_aside)}")
        if report.held:
            parts.append(f"{format_count(len(list_paths(report.held)), 'change')} held")
        return "; ".join(parts) or "no file changed"

    def finish(
        self, report: DeliveryReport, may_ask: bool, repeats: bool = False
    ) -> DeliveryReport:
        """Print all that follows a job's summary. Returns the report with what the user accepts.

        Unless it `repeats`, held changes are listed in full only if one of them is new.
        """
        self._print_notes(report, can_undo=bool(report.replaced or report.set_aside))
        unconfirmed = [held for held in report.held if held.is_unconfirmed]
        if unconfirmed:
            self._display.print_status(self._describe_versions(unconfirmed))
        bound = [held for held in report.held if held.is_bound and not held.is_unconfirmed]
        if bound:
            self._display.print_status(
                "held only for later runs at this partner, since a build's state with its paths"
                f" would fail here: {self._names.summarize(list_paths(bound))}"
            )
        report = replace(report, held=_list_acceptable(report.held))
        if report.held:
            report = self._print_held(report, may_ask, repeats)
        report = replace(report, held=report.held + unconfirmed + bound)
        self._fill_summary(report)
        return report

    def conclude(self, exit_code: int, report: DeliveryReport) -> int:
        """The exit code after `finish`. The command's own failure wins over its results' trouble.

        After 0, no later step finds an old file where it would find a result at home.
        """
        if exit_code:
            return exit_code
        if has_failed(report):
            return OWN_FAILURE_EXIT_CODE
        if not (report.held or report.outside or report.discarded):
            return 0
        from econode.exec.deliver.outdated_results import explain_outdated  # few runs need it

        if (found := explain_outdated(self._project, self._job, self._names, report)) is None:
            return 0
        problem, held = found
        self._display.print_status(f"{problem.detail}. {problem.remedy}")
        if held:  # a person has just read this advice, and a program has not
            problem = problem.reword(remedy=f"{self._advise(held)}. {problem.remedy}")
        self._display.note_problem(problem)
        return OWN_FAILURE_EXIT_CODE

    def _fill_summary(self, report: DeliveryReport) -> None:
        def list_applied(*kinds: EntryKind) -> list[str]:
            return sorted({os.fsdecode(x.path) for x in report.applied if x.kind in kinds})

        reasons = {held.entry.path: _name_reason(held) for held in report.held}
        failures = dict.fromkeys(report.lost, "too large or too many") | report.refused
        waiting = {os.fsdecode(x): reasons[x] for x in sorted(list_paths(report.held))}
        not_delivered = {os.fsdecode(path): why for path, why in sorted(failures.items())}
        self._display.note_folder(self._project.folder)
        arrived, deleted = (
            list_applied(EntryKind.FILE, EntryKind.LINK),
            list_applied(EntryKind.DELETED),
        )
        self._display.note_delivery(arrived, deleted, waiting, not_delivered)
        if has_failed(report) and self._display.summary.error is None:
            open_paths = [path for path, why in waiting.items() if why == HoldReason.OPEN.value]
            first = min([*not_delivered, *open_paths], default="")
            detail = "not all results could be delivered"
            self._display.note_problem(Problem("undelivered", detail, where=first))

    def _describe_versions(self, records: list[HeldChange]) -> str:
        folders = sorted({f"{RESULTS_FOLDER}/{held.run}".encode() for held in records})
        names = self._name(filter(_needs_own_mention, records), list_paths(records))
        return (
            f"held, since no check has confirmed them: {names}. To take a version:"
            f" econode job fetch {self._job} --accept {self._names.quote(folders[0])}"
        )

    def _print_held(self, report: DeliveryReport, may_ask: bool, repeats: bool) -> DeliveryReport:
        if not repeats and all(held.is_named for held in report.held):
            self._display.print_status(self._describe_outdated(report.held))
            return report
        acceptance = Acceptance(self._project, self._job)
        approvable = list_approvable(report.held)
        folder = self._locate_held(report.held)
        reasons = list(self._describe_held(report.held))
        sources = {held.entry.path for held in report.held if held.is_own_source}
        if not (approvable and may_ask and self._display.can_ask()):
            line = f"out of date here, and held in {folder}: {'; '.join(reasons)}."
            self._display.print_status(f"{line} {self._advise(report.held)}")
            acceptance.note_named(self._only_counted & sources)
            return report
        for line in (f"held in {folder}:", *(f"  {reason}" for reason in reasons)):
            self._display.print_status(line)
        acceptance.note_named(self._only_counted & sources)
        if self._ask(approvable, len(approvable) < len(report.held)):
            accepted = acceptance.approve(approvable)
            self._display.print_status(f"accepted; {self.describe_changes(accepted)}")
            self._print_notes(accepted, can_undo=False)
            report = replace(
                report,
                applied=report.applied + accepted.applied,
                held=_list_acceptable(accepted.held),
                refused=report.refused | accepted.refused,
            )
        if report.held:
            self._display.print_status(self._describe_outdated(report.held))
        return report

    def _print_notes(self, report: DeliveryReport, can_undo: bool) -> None:
        """Print one line for what is worth knowing, and one for each kind of failure."""
        notes: list[Text] = [f"to take that back: econode job undo {self._job}"] if can_undo else []
        if report.discarded:
            notes.append(f"left at the partner, and discarded: {_join(report.discarded)}")
        if report.remarks:
            notes.append("note: " + self._names.summarize_reasons(report.remarks))
        if notes:
            self._display.print_status(join("; ", notes))
        if report.lost:
            self._display.print_status(
                f"lost in whole or in part, as too large or too many: {_join(report.lost)}."
                " Let the command write its results into the project"
            )
        if report.refused:
            reasons = self._names.summarize_reasons(report.refused)
            self._display.print_status("not delivered: " + reasons)

    def _locate_held(self, records: list[HeldChange]) -> str:
        jobs = {get_job(held.run) for held in records}
        folder = os.path.join(RESULTS_FOLDER, *(jobs if len(jobs) == 1 else ()))
        return self._names.show(folder.encode())

    def _describe_held(self, records: list[HeldChange]) -> Iterator[str]:
        shown = list_paths(records)
        for (reason, heading), is_unfinished in product(_HEADINGS.items(), (False, True)):
            chosen = [x for x in records if x.reason is reason and x.entry.path in shown]
            chosen = [held for held in chosen if held.is_unfinished is is_unfinished]
            if is_unfinished:
                heading = (
                    _UNFINISHED if reason is HoldReason.UNKNOWN else f"{heading}; {_UNFINISHED}"
                )
            deleted = [held for held in chosen if held.entry.kind is EntryKind.DELETED]
            written = [held for held in chosen if held.entry.kind is not EntryKind.DELETED]
            parts = [self._list(written)] if written else []
            if deleted:
                parts.append(f"the deletion of {self._list(deleted)}")
            if parts:
                yield f"{' and '.join(parts)} ({heading})"

    def _list(self, records: list[HeldChange]) -> str:
        """Name the files that hold code or the user's text, and summarize the others."""
        return self._name(filter(_needs_own_mention, records), {x.entry.path for x in records})

    def _name(self, single: Iterable[HeldChange], paths: set[bytes]) -> str:
        """The user's own source code comes first, since a long list is cut."""
        ranked = sorted((not held.is_own_source, held.entry.path) for held in single)
        each = list(dict.fromkeys(path for _, path in ranked))
        self._only_counted.update(each[NAMES_SHOWN:])
        full_list = f"`econode job fetch {self._job} --json`"
        singly = join_few(list(map(self._names.show, each)), full_list=full_list)
        others = self._names.summarize(paths.difference(each), full_list)
        return ", ".join(filter(None, (singly, others)))

    def _list_places(self, records: Collection[HeldChange]) -> list[bytes]:
        working_folder = load_terms(self._project.history, self._job).working_folder
        return sorted({find_place(held.entry.path, working_folder) for held in records})

    def _ask(self, approvable: list[HeldChange], leaves_some: bool) -> bool:
        self._display.discard_typed()
        places = self._names.summarize(self._list_places(approvable))
        exception = " What would overwrite your own work stays held." if leaves_some else ""
        if any(held.entry.kind is not EntryKind.DELETED for held in approvable):
            self._display.print_status(
                f"a yes also covers {places} in later runs at this partner. Its files there can"
                f" carry code, which would run as you.{exception}"
            )
        return self._display.ask("Accept them? [y/N]") in YES

    def _describe_outdated(self, records: list[HeldChange]) -> str:
        names = self._name((held for held in records if held.is_own_source), list_paths(records))
        if cut := list_paths([held for held in records if held.is_unfinished]):
            names += f"; {_UNFINISHED}: {self._names.summarize(cut)}"
        return f"out of date here: {names}. {self._advise(records)}"

    def _advise(self, records: list[HeldChange]) -> str:
        line = "Close what is open. " if any(x.reason is HoldReason.OPEN for x in records) else ""
        command = f"econode job fetch {self._job} --accept"
        # Its own job's unfinished files have been named, so their folder accepts them.
        named = [
            msgspec.structs.replace(x, is_unfinished=False) if get_job(x.run) == self._job else x
            for x in records
        ]
        places = self._list_places(list_approvable(named))
        if all(held.reason is HoldReason.WITHHELD for held in records):
            return f"{line}Copy what you need from {self._names.show(RESULTS_FOLDER.encode())}"
        if not places:
            return f"{line}To overwrite your version of one: {command} PATH"
        if len(places) > NAMES_SHOWN:
            places = [b""]
        if any(held.is_own_source for held in records):  # accepting a folder leaves these alone
            line += f"To overwrite your version of one: {command} PATH. "
        return f"{line}To take the results: {command} {' '.join(map(self._names.quote, places))}"


def make_reporter(link: NodeLink, shipment: Shipment) -> JobReporter:
    return JobReporter(link.display, shipment.project, link.short_id, shipment.scope.working_folder)


def _join(names: set[bytes]) -> str:
    return join_few([os.fsdecode(name) for name in sorted(names)])


def _list_acceptable(records: list[HeldChange]) -> list[HeldChange]:
    return [held for held in records if not (held.is_unconfirmed or held.is_bound)]


def _name_reason(held: HeldChange) -> str:
    if held.is_unconfirmed:
        return "unconfirmed"
    if held.is_unfinished:
        return "unfinished"
    return (
        "partner-paths"
        if held.is_bound and held.reason is not HoldReason.OPEN
        else held.reason.value
    )


def _needs_own_mention(held: HeldChange) -> bool:
    if held.is_own_source or held.reason is HoldReason.CODE:
        return True
    replaces_text = held.reason is HoldReason.USER_FILE and held.entry.kind is not EntryKind.DELETED
    return (replaces_text or held.reason.needs_name) and not held.set_root
