"""Decides what `--resume` skips and which earlier jobs it continues, and records the new runs."""

import os
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from functools import cache

import msgspec

from econode.exec.describe.options import Options
from econode.exec.display import Display, shorten
from econode.exec.folders.inheriting import find_successor
from econode.exec.folders.local_tree import fingerprint
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.path_names import PathNames
from econode.exec.sweeps.notes import OWN_NAMES, load_failures, load_notes
from econode.exec.sweeps.resume_log import ResumeLog, SweepItem
from econode.exec.sweeps.run_records import (
    Audit,
    Present,
    RunPathFinder,
    RunPlan,
    SweepRunRecord,
    SweepStart,
    make_record,
)
from econode.problem import Problem
from econode.project.file_kinds import has_source_suffix
from econode.text.quantities import format_count
from econode.text.wording import Text, flag

_SETTINGS_SUFFIXES = (".yaml", ".yml", ".toml", ".cfg", ".ini", ".conf", "config.json")
Fill = Callable[[SweepItem], tuple[Sequence[str], Mapping[str, str]]]
"""Gives an input's command and variables."""


@dataclass
class Skips:
    """The inputs that need not run again, and what the user must know of the others.

    `stale` are the files for which succeeded inputs run again. The `edited` ones have changed too,
    but no input names them, so the user must decide on the `doubtful` inputs. The `added` ones are
    new, and no code. The skipped inputs' results in `held` are not in place.
    """

    items: set[SweepItem] = field(default_factory=set)
    stale: set[bytes] = field(default_factory=set)
    edited: set[bytes] = field(default_factory=set)
    doubtful: set[SweepItem] = field(default_factory=set)
    added: set[bytes] = field(default_factory=set)
    edited_starts: dict[str, SweepStart] = field(default_factory=dict)
    """By job, the record of its start for the case that the user keeps its results."""
    held: set[bytes] = field(default_factory=set)
    repeated: int = 0
    unverified: int = 0
    """The skipped inputs whose records, of release 0.6.0, know only the input's own file."""
    root: bytes = b""

    def describe(self, working_folder: bytes) -> Iterator[Text]:
        names = PathNames(self.root or working_folder, working_folder)
        if self.repeated:
            line = f"{format_count(self.repeated, 'input')} had succeeded, but must run again: "
            causes = names.summarize(self.stale)
            yield line + (
                f"these have changed: {causes}"
                if causes
                else "the command differs, or was not checked"
            )
        if self.added and self.items:
            line = f"the skipped inputs ran without these new files: {names.summarize(self.added)}"
            yield line + ". To run all, leave out " + flag("--resume")
        if self.held and self.items:
            yield f"results of skipped inputs are still held: {names.summarize(self.held)}"
        if self.unverified:
            count = format_count(self.unverified, "skipped input")
            yield f"an earlier release ran {count}, so only an input's own file could be compared"


def find_skips(
    log: ResumeLog,
    options: Options,
    items: Sequence[SweepItem],
    fill: Fill,
    open_project: Callable[[bytes], Project],
    declined: Set[str],
) -> Skips:
    """The `declined` variables will stay at home. Raises Problem or OSError."""
    records = log.read_runs()
    starts = {
        job: start for job in {x.job for x in records.values()} if (start := log.read_start(job))
    }
    by_job = defaultdict[str, list[SweepItem]](list)
    for item in items:
        if (record := records.get(item.key)) and record.has_succeeded and record.job in starts:
            by_job[record.job].append(item)
    old = (
        []
        if options.is_checked
        else log.list_old_successes(x for x in items if x.key not in records)
    )
    skips = Skips(set(old), unverified=len(old))
    presents = cache(lambda scope: Present(open_project(scope.root), scope))
    for job, succeeded in by_job.items():
        start = starts[job]
        present = presents(start.scope)
        planner = RunPathFinder(options.argv, start.scope)
        written = {path for other in starts.keys() - {job} for path in starts[other].written}
        audit = Audit(present, start, records.values(), written)
        is_sufficient = start.is_checked or not options.is_checked
        is_sufficient &= start.unsent_variables <= declined
        kept = []
        for item in succeeded:
            causes = audit.list_causes(records[item.key])
            skips.stale |= causes
            is_same = records[item.key].plan.command == planner.identify(*fill(item))
            kept += [item] if is_same and is_sufficient and not causes else []
        skips.items.update(kept)
        skips.repeated += len(succeeded) - len(kept)
        skips.held.update(*(present.list_held(records[item.key]) for item in kept))
        skips.root = start.scope.root
        if kept:
            own = (path for item in items for path in planner.list_names(*fill(item)))
            source = [os.path.abspath(name_source(options))] if name_source(options) else []
            explained = map(start.scope.to_relative, (*own, *source))
            of_others = (name for record in records.values() for name in record.plan.names)
            changed = audit.changed - audit.list_changed_in((*explained, *of_others))
            # A new file of data is mostly a log, a plot, or what a failed input has lacked.
            edited = {x for x in changed if x in start.listing or _may_steer(x)}
            skips.added |= changed - edited
            versions = {path: present.listing.get(path, b"") for path in edited}
            is_settled = versions.items() <= start.kept_despite.items()
            if edited and (options.after_edit == "redo" or not is_settled):
                skips.edited |= edited
                skips.doubtful.update(kept)
                skips.edited_starts[job] = msgspec.structs.replace(start, kept_despite=versions)
    return skips


def _may_steer(path: bytes) -> bool:
    """Whether a file's name is that of code or settings."""
    name = os.fsdecode(path)
    return has_source_suffix(name) or name.endswith(_SETTINGS_SUFFIXES)


def settle_edits(skips: Skips, log: ResumeLog, options: Options, display: Display) -> None:
    """Let the user redo or keep the inputs that ran before an edit. Raises Problem."""
    if not skips.doubtful:
        return
    names = PathNames(skips.root, os.getcwdb()).summarize(skips.edited)
    count = format_count(len(skips.doubtful), "input")
    detail = f"{count} had finished before these files changed: {names}"
    choice = options.after_edit
    if choice is None and display.can_ask():
        display.print_status(detail)
        answer = display.ask("Redo them, or keep their results beside the new ones? [redo/keep]")
        choice = next((x for x in ("redo", "keep") if answer and x.startswith(answer)), None)
    if choice is None:
        remedy = flag("--after-edit", "redo") + " runs them again, and "
        remedy += flag("--after-edit", "keep") + " keeps their results beside the new ones"
        raise Problem("invalid-request", detail, where=flag("--resume"), remedy=remedy)
    if choice == "keep":  # so that these edits are not asked about again
        for job, start in skips.edited_starts.items():
            log.note_start(job, start)
        display.print_status(f"old and new results are mixed: {detail}")
    else:
        skips.items -= skips.doubtful
        skips.repeated += len(skips.doubtful)
        skips.stale |= skips.edited


def name_source(options: Options) -> bytes:
    """A sweep's file or pattern; empty if its inputs come from elsewhere."""
    each = options.each
    return os.path.normpath(os.fsencode(each)) if isinstance(each, str) and each != "-" else b""


class SweepRecorder:
    """Records the runs of one job as they are delivered. Thread-safe; methods raise Problem.

    `skipped` are the keys of the inputs that the job has left out.
    """

    def __init__(
        self, log: ResumeLog, job: str, project: Project, skipped: Iterable[bytes]
    ) -> None:
        self._log = log
        self._job = job
        self._project = project
        records = log.read_runs()
        earlier = (records[key] for key in skipped if key in records)
        self._earlier = {x.path: fingerprint(x) for record in earlier for x in record.results}

    def note(self, key: bytes, plan: RunPlan, report: DeliveryReport, failure: str) -> str:
        """Returns why the run has failed; empty if it has not."""
        for entry in () if failure else report.applied:
            is_same = self._earlier.get(entry.path) in (None, fingerprint(entry))
            if not (is_same or entry.path in report.appended):
                name = os.fsdecode(entry.path)
                failure = f"it has replaced {name}, a skipped input's result; {OWN_NAMES}"
        root = os.fsencode(self._project.folder)
        self._log.note_run(key, make_record(self._job, plan, report, root, not failure))
        return failure


@dataclass(frozen=True)
class Earlier:
    """A detached job of the same command that shares its source, or an input, with a new sweep."""

    id: str
    project: Project
    has_same_source: bool
    is_fetched: bool
    keys: Sequence[bytes]

    @property
    def short_id(self) -> str:
        return shorten(self.id)

    def list_left_out(
        self, items: Iterable[SweepItem], records: Mapping[bytes, SweepRunRecord]
    ) -> list[bytes]:
        """The keys of its failed inputs that the new sweep does not make up for.

        A row that is gone from the same file was dropped on purpose.
        """
        if self.has_same_source:
            return []
        failures = load_failures(self.project.history, self.short_id)
        covered = {item.key for item in items} | {x for x in records if records[x].has_succeeded}
        failed = (key for index, key in enumerate(self.keys) if failures.get(index) != "")
        return [key for key in failed if key not in covered]


def list_earlier(
    log: ResumeLog,
    source: bytes,
    items: Iterable[SweepItem],
    open_project: Callable[[str], Project | None],
) -> list[Earlier]:
    """`open_project` gives a job's project, or None if nothing of the job can be fetched."""
    keys = {item.key for item in items}
    found = []
    for job, note in log.list_jobs().items():
        if (project := open_project(job)) is None or find_successor(project.history, shorten(job)):
            log.forget_jobs([job])
            continue
        own = [each.key for each in load_notes(project.history, shorten(job)).inputs]
        has_same_source = bool(source) and source == note.source
        if has_same_source or not keys.isdisjoint(own):
            found.append(Earlier(job, project, has_same_source, note.is_fetched, own))
    return found
