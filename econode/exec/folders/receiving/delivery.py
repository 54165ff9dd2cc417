"""Brings a run's changes into the buyer's project, as far as its seller may make them.

Everything from the seller is hostile. Files are first downloaded whole. Then, under the folder's
lock, all changes are judged together, and each is placed or held. The held results that the run
started from are judged again with its own changes, since together they are its outcome.
"""

import os
import stat
import time
from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec
from msgspec.structs import replace

from econode.exec.folders import times
from econode.exec.folders.baseline import is_workspace, name_bundled_topic, name_killed_topic
from econode.exec.folders.git.git_stand_in import SEND_HISTORY, read_unanswered
from econode.exec.folders.git.sent_repositories import (
    digest_references,
    has_submodule_commits,
    is_sent,
    split_path,
)
from econode.exec.folders.local_tree import LocalTree, fingerprint, fold_case, is_folder, to_path
from econode.exec.folders.project import LocalChunks, Project
from econode.exec.folders.receiving import appending
from econode.exec.folders.receiving.held import INERT_SUFFIX, HeldChange, HeldResults
from econode.exec.folders.receiving.judging import (
    DeliveredRun,
    DeliveryJudge,
    EmptyFate,
    Incoming,
    RunEnd,
)
from econode.exec.folders.receiving.placing import (
    ChangeWriter,
    DeliveryReport,
    FileStep,
    name_placed_topic,
    name_touched_topic,
)
from econode.exec.folders.receiving.staging import Download, Staging
from econode.exec.formats.manifest import EntryKind, ManifestEntry, list_parents
from econode.project.build_state import find_environments
from econode.project.file_kinds import Classifier, FileKind
from econode.project.file_sets import HIDDEN_STORE_FILES, remove_journal_suffix
from econode.project.filtering import CARGOS_NOTES, RESULTS_FOLDER, is_version_control
from econode.project.policy import HoldReason, VersionOrigin
from econode.project.repository import TrackedPaths
from econode.project.saved_models import name_set
from econode.project.writing import PARTIAL_PREFIX

_RUNS_KEPT = 20
_EDITED = "it changed here during the run, so the results do not reflect that"
_JOINED = "several runs added lines to it, and all were kept"
_ONE_KEPT = "several runs made it alike, and one copy is kept; to collect lines, create it first"
_DROPPED = "it is empty, yet tools would heed it, so it was not made here"
_TOUCHED = "the run touched it; delete it if you do not take the held results"
_NAMED_MAX = 8
_GIT_STAYS = "changes to version control do not come back"
_UNBUNDLED = "its latest commits are in no bundle, which only the end of a step makes"
_SUBMODULE = "a submodule's commits do not come back"
_REBUILT = "an environment that the run made works only there, so it does not come back"
_OUTSIDE = "it was written outside the project, and later runs will not find it"


class Delivery:
    """Delivers the files of one run, once. Methods raise Problem or OSError.

    The run's `staging` may already have parts of its files.
    """

    def __init__(self, project: Project, run: DeliveredRun, staging: Staging | None = None) -> None:
        self._staging = staging or Staging(project, run.name)
        self._project = project
        self._history = project.history
        self._run = run
        self._baseline = run.baseline
        self._tree = LocalTree(project, run.baseline.terms.links)
        self._results = HeldResults(project)
        self.report = DeliveryReport()
        self._touched_markers: list[bytes] = []
        self._redated: dict[bytes, tuple[int, int]] = {}
        self._settled: dict[bytes, ManifestEntry] = {}
        self._end = RunEnd.EXITED
        self._placer = ChangeWriter(self._tree, run.job, self.report)
        self._placed_topic = name_placed_topic(run.job, run.part)

    def deliver(
        self,
        reported: Sequence[ManifestEntry],
        download: Download,
        settled: Collection[bytes] = (),
        end: RunEnd = RunEnd.EXITED,
    ) -> None:
        """An earlier fetch has already dealt with the `settled` changes, in the same version."""
        has_killed_step = self._history.read(name_killed_topic(self._run.job))
        self._end = RunEnd.STOPPED if has_killed_step else end
        placed = self._history.read(self._placed_topic)
        changes = self._add_undone(reported, placed)
        self._settled = {path: changes.pop(path) for path in settled}
        changes = self._admit(self._drop_repositories(changes, reported))
        if not (changes or self._baseline.overlay):
            return
        changes = self._correct_times(changes)
        # Skipping a download reveals local content, so use only versions that the seller knows.
        known = {path for path in changes if path in self._baseline.sent or path in placed}
        files = [entry for entry in changes.values() if entry.kind is EntryKind.FILE]
        local = self._list_local_chunks(files, known)
        with (
            self._staging.stage(files, local, download) as staged,
            self._history.lock_folder(),
        ):
            try:
                self._settle(changes, staged, placed)
            finally:
                self._history.put(self._placed_topic, self._placer.placed)
                self._note_redated()

    def _note_redated(self) -> None:
        """An undo restores these times too, or a tool would take its old products for fresh."""
        topic = name_touched_topic(self._run.job)
        records = {}
        for path, (old_ns, new_ns) in self._redated.items():
            first_ns = (self._history.get(topic, path) or b"%d" % old_ns).split()[0]
            records[path] = b"%b %d" % (first_ns, new_ns)
        if records:
            self._history.put(topic, records)

    def keep_outside(self, files: Sequence[ManifestEntry], download: Download) -> None:
        """Save what the run wrote outside the project. It is never put in place."""
        classifier = Classifier(self._project.folder)
        folder = f"{RESULTS_FOLDER}/{self._run.name}/outside/".encode()
        results = list(filter(_may_be_result, times.correct_times(files, ())))
        self.report.outside |= {_locate_outside(entry.path): entry for entry in results}
        files = [entry for entry in results if not self._is_saved(folder + entry.path, entry)]
        no_chunks = LocalChunks(b"", (), {})
        staging = Staging(self._project, f"{self._run.name}-outside")
        with (
            staging.stage(files, no_chunks, download) as staged,
            self._history.lock_folder(),
        ):
            for path, source in staged.items():
                kind = classifier.classify(os.fsdecode(b"outside/" + path), to_path(source))
                is_inert = self._is_risky(kind) or is_version_control(path)
                saved = self._results.put_file(self._run.name, b"outside/" + path, source, is_inert)
                self.report.remarks[saved] = _OUTSIDE

    def _is_saved(self, location: bytes, entry: ManifestEntry) -> bool:
        spellings = (location, location + INERT_SUFFIX)
        return fingerprint(entry) in map(self._tree.read_fingerprint, spellings)

    def close(self) -> None:
        """Note that the run's last changes have been delivered."""
        self._history.forget(self._placed_topic)

    # --- before the download ----------------------------------------------------------------------

    def _add_undone(
        self, reported: Sequence[ManifestEntry], placed: Iterable[bytes]
    ) -> dict[bytes, ManifestEntry]:
        """The changes, and the reversal of those that an earlier fetch brought and are gone."""
        changes = {entry.path: entry for entry in reported}
        if self._run.part:
            return changes
        with self._history.lock_folder():
            own = [held for held in self._results.list_all() if held.run == self._run.name]
        if self._baseline.is_delivered:
            waiting = {held.entry.path for held in own if self._results.exists(held)}
            return {path: entry for path, entry in changes.items() if path not in waiting}
        for path in {*placed, *(held.entry.path for held in own)} - changes.keys():
            changes[path] = self._baseline.get_start(path)
        return changes

    def _drop_repositories(
        self, changes: dict[bytes, ManifestEntry], reported: Sequence[ManifestEntry]
    ) -> dict[bytes, ManifestEntry]:
        """git is a tool in a workspace, so its files are no lost results. Commits come bundled."""
        sent, job = self._baseline.sent, self._run.job
        if self._baseline.is_delivered or not is_workspace(self._history, job):
            return changes
        bundled = self._history.read(name_bundled_topic(job))
        for git, digest in digest_references(reported, sent).items():
            if bundled.get(git) != digest:
                self.report.remarks[git] = _UNBUNDLED
        kept = {}
        for path, entry in changes.items():
            git, _ = split_path(path)
            if not git or (self._baseline.terms.is_git_stand_in(path) and not is_sent(git, sent)):
                kept[path] = entry
            elif not is_sent(git, sent):
                self.report.remarks[git] = _GIT_STAYS
            elif has_submodule_commits(path):
                self.report.remarks[os.path.dirname(path)] = _SUBMODULE
        return kept

    def _admit(self, changes: dict[bytes, ManifestEntry]) -> dict[bytes, ManifestEntry]:
        """Drop and report the changes that no seller may make."""
        refused = self.report.refused
        changes = {x: y for x, y in changes.items() if not self._baseline.terms.is_dependency(x)}
        # A seller of release 0.7.0 reports those.
        changes = {x: y for x, y in changes.items() if os.path.basename(x) != CARGOS_NOTES}
        if changes.pop(b".git/index", None):  # even `git status` rewrites it, so it is no loss
            self.report.remarks[b".git/index"] = _GIT_STAYS
        changes = self._drop_environments(self._drop_stand_ins(changes))
        # The seller had a link's content in its place. Removing that must not empty the target.
        removed_links = {
            path
            for path in self._tree.links.keys() & changes.keys()
            if changes[path].kind is not self._get_link_kind(path)
        }
        for path, entry in changes.items():
            if is_version_control(path):
                refused[path] = "it belongs to version control"
            elif _is_econodes(path):
                refused[path] = "Econode keeps its own files there"
            elif entry.kind is EntryKind.LINK and not self._stays_inside(entry):
                refused[path] = "it is a link that leads out of the folder"
            elif path in removed_links:
                refused[path] = "the run removed your link; remove it yourself if that is right"
        return {
            path: entry
            for path, entry in changes.items()
            if path not in refused and removed_links.isdisjoint(list_parents(path))
        }

    def _drop_stand_ins(self, changes: dict[bytes, ManifestEntry]) -> dict[bytes, ManifestEntry]:
        """The `.git` folders that Econode has made hold no results, only notes of git's script."""
        own = set(filter(self._baseline.terms.is_git_stand_in, changes))
        if commands := sorted({f"git {x}" for x in map(read_unanswered, own) if x}):
            named = ", ".join(commands[:_NAMED_MAX])
            remark = f"only the commit was known there, too little for {named}. " + SEND_HISTORY
            self.report.remarks[b".git"] = remark
        elif own:
            self.report.remarks[b".git"] = _GIT_STAYS
        return {path: entry for path, entry in changes.items() if path not in own}

    def _drop_environments(self, changes: dict[bytes, ManifestEntry]) -> dict[bytes, ManifestEntry]:
        baseline = self._baseline
        roots = find_environments(self._settled | changes, baseline.sent, baseline.terms.withheld)
        self.report.remarks |= {roots[path]: _REBUILT for path in roots.keys() & changes.keys()}
        return {path: entry for path, entry in changes.items() if path not in roots}

    def _get_link_kind(self, path: bytes) -> EntryKind:
        return EntryKind.FOLDER if is_folder(self._tree.locate(path)) else EntryKind.FILE

    def _stays_inside(self, link: ManifestEntry) -> bool:
        target = link.content.removeprefix(self._project.prefix)
        # Behind a link, ".." climbs from that link's target.
        parents = list_parents(link.path) if target == link.content else []
        depth = next((n for n, x in enumerate(parents) if x in self._tree.links), len(parents))
        parts = target.split(b"/")
        # A ".." after a name would climb from wherever that name, as a link, leads.
        levels_up = next((index for index, part in enumerate(parts) if part != b".."), len(parts))
        is_plain = not target.startswith(b"/") and b".." not in parts[levels_up:]
        return is_plain and levels_up <= depth and not is_version_control(target)

    def _correct_times(self, changes: dict[bytes, ManifestEntry]) -> dict[bytes, ManifestEntry]:
        edits = {}
        if not self._baseline.is_delivered and any(
            x.kind is EntryKind.FILE for x in changes.values()
        ):
            # A job of release 0.4.0 has no list of what stayed, and a part lacks other inputs.
            seeks_new = bool(self._baseline.terms.sent_ns) and not self._run.part
            edits = times.find_edits(self._tree, self._baseline, self._is_own_work, seeks_new)
        unseen = (path for path in edits.keys() - changes.keys() if not is_version_control(path))
        self.report.remarks |= dict.fromkeys(filter(self._differs_from_sent, unseen), _EDITED)
        corrected = times.correct_times(changes.values(), edits.values())
        return {entry.path: entry for entry in corrected}

    def _differs_from_sent(self, path: bytes) -> bool:
        sent = self._baseline.sent.get(path)
        return sent is None or fingerprint(sent) != self._tree.read_fingerprint(path)

    def _is_own_work(self, path: bytes) -> bool:
        """Whether this machine's version of a path came from this job, or was its start."""
        if former := self._placer.read_former(path):
            return former.written == self._tree.read_fingerprint(path)
        start = self._baseline.overlay.get(path)
        local = self._tree.read_fingerprint(path)
        # Another part, or the job before this one, may have delivered it since.
        if self._run.part or local == self._history.get("delivered", path):
            start = self._baseline.get_start(path)
        return start is not None and fingerprint(start) == local

    def _list_local_chunks(self, files: list[ManifestEntry], known: set[bytes]) -> LocalChunks:
        versions = []
        locations = {}
        for path in (entry.path for entry in files):
            if path in self._baseline.overlay and (held := self._find_started_from(path)):
                versions.append(held.entry)
                locations[path] = self._results.locate(held)
            elif path in known and (version := self._tree.read(path)):
                versions.append(version)
                locations[path] = self._tree.locate(path)
        return LocalChunks(self._project.prefix, versions, locations)

    def _find_started_from(self, path: bytes) -> HeldChange | None:
        for held in self._results.list_at(path):
            if self._is_start(held) and self._results.is_intact(held):
                return held
        return None

    def _is_start(self, held: HeldChange) -> bool:
        is_own = held.counts and held.seller == self._run.seller and self._results.is_own(held)
        return is_own and held.entry == self._baseline.overlay.get(held.entry.path)

    # --- under the lock ---------------------------------------------------------------------------

    def _settle(
        self,
        changes: dict[bytes, ManifestEntry],
        staged: dict[bytes, bytes],
        placed: dict[bytes, bytes],
    ) -> None:
        carried = self._list_carried(changes)
        outcome = {path: held.entry for path, held in carried.items()} | changes
        sources = {path: self._results.locate(held) for path, held in carried.items()} | staged
        judge = DeliveryJudge(self._tree, self._run, self._settled | outcome, placed)
        incoming = {}
        for path, entry in sorted(outcome.items()):
            change = Incoming(entry, sources.get(path, b""), self._tree.read(path))
            if path in judge.respelled and not self._tree.has_spelling(path):
                change.local = ManifestEntry(path, EntryKind.DELETED)
            if path in staged:
                if not self._run.is_unconfirmed:
                    self._note_addition(change)
                    self._handle_appends(change, judge, placed)
                self._note_permissions(entry)
            if change.hold or self._differs(change) or self._is_right_guess(change, judge):
                incoming[path] = change
            elif path in staged and not self._run.is_unconfirmed:
                self.report.rewritten.append(entry)
                self._copy_time(change, judge)
        at_paths = (held for path in changes for held in self._results.list_at(path))
        older = list(filter(self._results.is_own, at_paths))
        for held in filter(self._is_rival, older):
            rival = incoming.get(held.entry.path)
            if rival and fingerprint(rival.entry) != fingerprint(held.entry):
                rival.hold = HoldReason.CHANGED
        self._mark_unfinished(incoming, carried, older, placed)
        judge.decide(incoming)
        if self._run.is_unconfirmed:
            for change in incoming.values():
                change.hold = change.hold or HoldReason.UNKNOWN
        else:
            self._retire(older, incoming)
            self._set_programs_aside(incoming.values())
        self._hold([change for change in incoming.values() if change.hold], carried, placed)
        bare = _list_bare_folders(incoming)
        self._place([x for path, x in incoming.items() if not (x.hold or path in bare)])
        still_held = {held.entry.path for held in self.report.held}
        if still_held:
            self.report.remarks |= dict.fromkeys(self._touched_markers, _TOUCHED)
        self._discard([held for path, held in carried.items() if path not in still_held])

    def _mark_unfinished(
        self,
        incoming: dict[bytes, Incoming],
        carried: dict[bytes, HeldChange],
        older: list[HeldChange],
        placed: dict[bytes, bytes],
    ) -> None:
        """Mark the changes that may be cut short, as far as they must wait for that."""
        judged = dict(carried)
        replaceable = placed  # what an earlier fetch has brought while the command ran
        if is_workspace(self._history, self._run.job):  # it reports all its steps' files each time
            judged |= {x.entry.path: x for x in older if x.run == self._run.name and x.counts}
            replaceable = {}
        for path, change in incoming.items():
            replaces = change.local_fingerprint not in (b"", replaceable.get(path))
            if (held := judged.get(path)) and fingerprint(held.entry) == fingerprint(change.entry):
                is_new_folder = change.entry.kind is EntryKind.FOLDER and not replaces
                change.is_unfinished = held.is_unfinished and not is_new_folder
            elif self._end is RunEnd.RUNNING:
                change.is_unfinished = replaces
            else:
                change.is_unfinished = self._end is RunEnd.STOPPED

    def _set_programs_aside(self, changes: Iterable[Incoming]) -> None:
        """Remove the built programs whose successors are held, so that nobody runs the old ones.

        Their tool builds them again. A program that was built here during the run stays, and so
        does one that git tracks. A seller can only guess an unsent one, so that needs more proof.
        """
        held = [x for x in changes if x.hold and x.local_fingerprint and not x.is_unfinished]
        held = [change for change in held if change.entry.kind is EntryKind.FILE]
        if not held or self._baseline.is_delivered:
            return
        from econode.project.build_folders import BuildFolders  # few deliveries need it

        terms = self._baseline.terms
        builds = BuildFolders(self._tree.locate, terms.working_folder)
        marked = BuildFolders(self._tree.locate, terms.working_folder, trusts_names=False)
        tracked = TrackedPaths()
        outdated = [
            change
            for change in held
            if change.hold not in (HoldReason.CHANGED, HoldReason.OPEN)
            and change.local_fingerprint != fingerprint(change.entry)
            and change.local is not None
            and (change.hold is not HoldReason.WITHHELD or change.local.modified_ns < terms.sent_ns)
            and not self._tree.is_linked(change.entry.path)
            and (marked if change.hold is HoldReason.WITHHELD else builds).is_program(
                change.entry.path
            )
            and self._tree.locate(change.entry.path) not in tracked
        ]
        for change in outdated:
            change.local = ManifestEntry(change.entry.path, EntryKind.DELETED)
        placer = ChangeWriter(self._tree, self._run.job, DeliveryReport())
        try:
            placer.place(
                [
                    FileStep(ManifestEntry(change.entry.path, EntryKind.DELETED))
                    for change in outdated
                ]
            )
        finally:
            self._placer.placed |= placer.placed
            self.report.set_aside.update(placer.placed)

    def _list_carried(self, changes: Mapping[bytes, ManifestEntry]) -> dict[bytes, HeldChange]:
        """The held results that the run started from and has left as they were."""
        unchanged = self._baseline.overlay.keys() - changes.keys()
        if not self._run.part:
            carried = filter(None, map(self._find_started_from, unchanged))
            return {held.entry.path: held for held in carried}
        # Each of many parts takes over only the sets that it has changed.
        touched = {
            x for path in changes for x in (remove_journal_suffix(path), *list_parents(path))
        }
        touched |= set(map(name_set, (b"", *touched)))
        roots = self._baseline.held_sets
        paths = unchanged.intersection(path for root in touched for path in roots.get(root, ()))
        return {held.entry.path: held for held in filter(None, map(self._find_started_from, paths))}

    def _differs(self, change: Incoming) -> bool:
        entry = change.entry
        if change.local is None or change.local_fingerprint != fingerprint(entry):
            return True
        sent = self._baseline.sent.get(entry.path, change.local)
        has_other_mode = (entry.mode ^ change.local.mode) & stat.S_IXUSR
        was_changed_by_run = (entry.mode ^ sent.mode) & stat.S_IXUSR
        return bool(has_other_mode and (was_changed_by_run or self._is_own_work(entry.path)))

    def _note_permissions(self, entry: ManifestEntry) -> None:
        sent = self._baseline.sent.get(entry.path)
        if sent and sent.kind is EntryKind.FILE and (sent.mode ^ entry.mode) & stat.S_IWUSR:
            self.report.remarks[entry.path] = "the run's chmod was not applied"

    def _is_right_guess(self, change: Incoming, judge: DeliveryJudge) -> bool:
        """Whether a file equals a withheld one, and its absence from the next run would say so."""
        if change.entry.kind is not EntryKind.FILE:
            return False
        if not self._baseline.terms.is_withheld(change.entry.path):
            return False
        judge.apply_policy(change)
        return change.is_held_if_new

    def _note_addition(self, change: Incoming) -> None:
        start = self._baseline.get_start(change.entry.path)
        if self._run.part and appending.extends(change.source, start):
            self.report.appended[start.path] = appending.digest_addition(change.source, start)

    def _handle_appends(
        self, change: Incoming, judge: DeliveryJudge, placed: dict[bytes, bytes]
    ) -> None:
        """Deal with a file that has grown both here and in the run, even by equal lines."""
        path = change.entry.path
        if change.local is None or change.local.kind is not EntryKind.FILE:
            return
        if change.local_fingerprint in judge.list_expected(path):
            return
        start = self._baseline.get_start(path)
        location = self._tree.locate(path)
        is_equal = change.local_fingerprint == fingerprint(change.entry)
        is_new_log = start.kind is EntryKind.DELETED and path.endswith(appending.LINE_FORMATS)
        if self._run.part and is_equal and is_new_log and self._is_own_work(path):
            self.report.remarks[path] = _ONE_KEPT
        if not (appending.extends(change.source, start) and appending.extends(location, start)):
            return
        if self._run.part:
            appending.join_additions(location, change.source, start)
            joined = self._project.read_entry(path, change.source)
            change.entry = replace(joined, mode=change.entry.mode)
            placed[path] = change.local_fingerprint
            change.is_append = True
            self.report.remarks[path] = _JOINED
        elif not self._is_own_work(path):
            change.hold = HoldReason.CHANGED

    def _copy_time(self, change: Incoming, judge: DeliveryJudge) -> None:
        """Date a file that the run has rewritten with the same content. `make` goes by that."""
        assert change.local is not None
        modified_ns = change.entry.modified_ns
        if modified_ns <= change.local.modified_ns or self._baseline.is_delivered:
            return
        is_sent = change.entry.path in self._baseline.sent
        hold = judge.apply_policy(change)
        if hold is None or (is_sent and not self._tree.is_linked(change.entry.path)):
            self._redated[change.entry.path] = change.local.modified_ns, modified_ns
            os.utime(self._tree.locate(change.entry.path), ns=(modified_ns, modified_ns))
            if not change.entry.content:
                self._touched_markers.append(change.entry.path)

    def _is_rival(self, held: HeldChange) -> bool:
        """Whether another run has made this held result while this one ran."""
        is_recent = held.held_ns > self._baseline.terms.sent_ns
        return (
            held.counts and is_recent and not (held.run == self._run.name or self._is_start(held))
        )

    def _retire(self, older: list[HeldChange], incoming: dict[bytes, Incoming]) -> None:
        """Withdraw the held results that the run's changes supersede."""
        superseded = []
        outdated = []
        for held in older:
            if held.run == self._run.name or self._is_start(held):
                superseded.append(held)
            elif held.counts and held.seller == self._run.seller:
                change = incoming.get(held.entry.path)
                if (
                    change
                    and change.hold is not HoldReason.CHANGED
                    and not self._baseline.is_delivered
                ):
                    outdated.append(held)
        if units := {held.unit for held in outdated if held.set_root}:
            outdated += [held for held in self._results.list_all() if held.unit in units]
        self._results.save(replace(held, counts=False) for held in outdated)
        self._discard(superseded)

    def _discard(self, records: Collection[HeldChange]) -> None:
        """Move held results to the backups, from where an undo restores those of earlier jobs."""
        restorable = {}
        files = []
        for held in filter(self._results.is_intact, records):
            backup = b""
            if held.entry.kind is EntryKind.FILE:
                files.append(to_path(self._results.locate(held)))
                backup = bytes(self._project.backups.back_up(files[-1]))
            if held.run != self._run.name:
                restorable[held.key] = msgspec.msgpack.encode((held, backup))
        self._history.put(f"job {self._run.job} superseded", restorable)
        for file in files:
            file.unlink()
        self._results.drop(records)

    def _hold(
        self, changes: list[Incoming], carried: dict[bytes, HeldChange], placed: dict[bytes, bytes]
    ) -> None:
        conflicts = {x.set_root or x.entry.path for x in changes if self._is_conflict(x, placed)}
        if self._end is RunEnd.RUNNING:  # no other run may start from half of a running one's file
            cut = (x for x in changes if x.is_unfinished and x.entry.path not in carried)
            conflicts.update(x.set_root or x.entry.path for x in cut)
        try:
            for change in changes:
                path = change.entry.path
                held = carried.get(path) or self._take(change)
                assert change.hold is not None
                held.is_named &= held.reason is change.hold
                held.reason = change.hold
                held.is_own_source = change.is_own_source
                held.is_bound = change.is_bound
                held.is_unfinished = change.is_unfinished
                earlier = [run for run in held.runs if run != self._run.name]
                held.runs = [*earlier[-_RUNS_KEPT:], self._run.name]
                held.local = self._tree.read_fingerprint(path)
                held.sent = (
                    b"" if self._baseline.terms.is_withheld(path) else change.local_fingerprint
                )
                held.set_root = change.set_root
                held.store = change.store
                held.store_rest = change.store_rest
                is_conflict = (change.set_root or path) in conflicts
                held.is_unconfirmed = self._run.is_unconfirmed
                held.counts = not (
                    is_conflict or self._baseline.is_delivered or held.is_unconfirmed
                )
                self.report.held.append(held)
        finally:
            self._results.save(self.report.held)

    def _is_conflict(self, change: Incoming, placed: dict[bytes, bytes]) -> bool:
        """Whether a held change must not count in the next run, because of a version here."""
        if (
            change.hold is HoldReason.WITHHELD
            and change.set_root not in self._baseline.terms.withheld
        ):
            return not change.is_held_if_new  # its return would tell the seller what exists here
        if change.hold is not HoldReason.OPEN:
            return change.hold is HoldReason.CHANGED
        path = change.entry.path
        sent = placed.get(path, fingerprint(self._baseline.sent.get(path)))
        return change.local_fingerprint != sent

    def _take(self, change: Incoming) -> HeldChange:
        assert change.hold is not None
        run = self._run
        held = HeldChange(entry=change.entry, reason=change.hold, run=run.name, seller=run.seller)
        held.held_ns = time.time_ns()
        held.token = self._history.token
        self._results.take(held, change.source, self._is_risky(change.kind))
        return held

    def _is_risky(self, kind: FileKind) -> bool:
        return kind >= FileKind.OPAQUE and not self._run.is_trusted

    def _place(self, changes: list[Incoming]) -> None:
        dropped = (x.entry.path for x in changes if x.empty_fate is EmptyFate.DROPPED)
        self.report.remarks |= dict.fromkeys(dropped, _DROPPED)
        steps = [
            FileStep(
                x.entry, x.source, x.may_execute, x.is_own_source, x.is_append, bool(x.empty_fate)
            )
            for x in changes
            if x.empty_fate is not EmptyFate.DROPPED
        ]
        self._placer.place(steps)
        users = (VersionOrigin.USER, VersionOrigin.RUN_THEN_USER)
        self.report.replaced |= {change.entry.path for change in changes if change.origin in users}
        for held in self.report.held:  # only now do the run's new folders exist
            parents = list_parents(held.entry.path)
            held.anchor = next((x for x in parents if is_folder(self._tree.locate(x))), b"")
        self._results.save(self.report.held)


def _list_bare_folders(incoming: Mapping[bytes, Incoming]) -> set[bytes]:
    """The new folders that contain only held settings. Without those they can break a tool, as
    `profiles/default` does Snakemake. Accepting a file makes its folders."""
    settings = {path for path, x in incoming.items() if x.hold and x.kind is FileKind.SETTINGS}
    above = {parent for path in settings for parent in list_parents(path)}
    above.difference_update(*map(list_parents, incoming.keys() - settings - above))
    return {path for path in above & incoming.keys() if not incoming[path].local_fingerprint}


def _may_be_result(entry: ManifestEntry) -> bool:
    """Whether a file from outside the project is more than a tool's litter, such as `.viminfo`."""
    if entry.kind is not EntryKind.FILE or not entry.content:
        return False
    name = os.path.basename(entry.path)
    is_state = name.startswith(b".") and name not in HIDDEN_STORE_FILES
    return not (entry.path.startswith(b"HOME/.") and (is_state or name.endswith(b"lock")))


def _locate_outside(path: bytes) -> bytes:
    """The location of a file from outside the project, as a shell would spell it."""
    return b"~" + path.removeprefix(b"HOME") if path.startswith(b"HOME/") else b"/" + path


def _is_econodes(path: bytes) -> bool:
    top = os.fsdecode(fold_case(path.partition(b"/")[0]))
    return top == RESULTS_FOLDER or top.startswith(PARTIAL_PREFIX)
