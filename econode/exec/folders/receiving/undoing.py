"""Takes back what a job has delivered, from the journal of `placing`."""

import os
import shutil
import tempfile
from contextlib import suppress

import msgspec

from econode.exec.folders.baseline import is_workspace, load_terms
from econode.exec.folders.local_tree import LocalTree, fingerprint, is_folder
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.held import INERT_SUFFIX, HeldChange, HeldResults, get_job
from econode.exec.folders.receiving.placing import (
    ChangeWriter,
    DeliveryReport,
    FileStep,
    Former,
    name_placed_topic,
    name_touched_topic,
    name_undo_topic,
)
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.project.file_sets import FileSets
from econode.project.writing import PARTIAL_PREFIX


def undo(project: Project, job: str) -> DeliveryReport:
    """Restore each path that has not changed since, and withdraw the job's held results.

    What this removes is backed up in turn. Raises OSError or Problem.
    """
    history = project.history
    tree = LocalTree(project, load_terms(history, job).links)
    report = DeliveryReport()
    topic = name_undo_topic(job)
    with (
        history.lock_folder(),
        tempfile.TemporaryDirectory(prefix=PARTIAL_PREFIX.encode(), dir=project.prefix) as staging,
    ):
        stored = history.read(topic).items()
        journal = {path: msgspec.msgpack.decode(data, type=Former) for path, data in stored}
        report.refused = _find_obstacles(tree, journal)
        paths = [path for path in journal if path not in report.refused]
        steps = [
            _make_step(path, journal[path], b"%b/%d" % (staging, number))
            for number, path in enumerate(paths)
        ]
        placer = ChangeWriter(tree, job, report)
        for path in paths:
            placer.back_up(path)
        try:
            placer.apply(steps)
        finally:
            history.put("delivered", {path: journal[path].delivered for path in placer.placed})
            history.forget(topic, placer.placed)
            if not is_workspace(history, job):  # whose next step takes the undo as an edit
                restored = {path: tree.read_fingerprint(path) for path in placer.placed}
                history.put(name_placed_topic(job), restored)
        _restore_times(tree, job)
        _restore_held(project, job, report)
    return report


def _find_obstacles(tree: LocalTree, journal: dict[bytes, Former]) -> dict[bytes, str]:
    obstacles = dict.fromkeys(tree.find_open(journal), "it is open here")
    for path, former in journal.items():
        if former.kind is EntryKind.FILE and not os.path.exists(former.content):
            obstacles[path] = "its backup is gone"
        elif tree.read_fingerprint(path) not in (former.written, _read_former(tree, former)):
            obstacles[path] = "it has changed since"
    sets = FileSets(lambda path: path in journal or tree.exists(path))
    stores = {path: sets.find_store(path, is_folder(tree.locate(path))) for path in journal}
    broken = {stores[path] for path in obstacles}
    for store in set(filter(None, stores.values())):
        members = set(tree.list_members(store))
        times = {path: os.lstat(tree.locate(path)).st_ctime_ns for path in members}
        delivered_ns = max((times[path] for path in members & journal.keys()), default=0)
        if any(times[path] > delivered_ns > 0 for path in members - journal.keys()):
            broken.add(store)
    for path in journal:
        if stores[path] is not None and stores[path] in broken:
            obstacles.setdefault(path, "it belongs with a file that has changed since")
    return obstacles


def _read_former(tree: LocalTree, former: Former) -> bytes:
    """The fingerprint of the former version, which an interrupted delivery leaves in place."""
    if former.kind is EntryKind.FILE:
        return fingerprint(tree.project.read_entry(former.content, former.content))
    return fingerprint(ManifestEntry(b"", former.kind, former.content))


def _make_step(path: bytes, former: Former, copy: bytes) -> FileStep:
    if former.kind is not EntryKind.FILE:
        return FileStep(ManifestEntry(path, former.kind, former.content))
    shutil.copy2(os.fsdecode(former.content), os.fsdecode(copy))
    return FileStep(ManifestEntry(path, EntryKind.FILE, mode=os.stat(copy).st_mode & 0o777), copy)


def _restore_times(tree: LocalTree, job: str) -> None:
    history = tree.project.history
    for path, times in history.read(name_touched_topic(job)).items():
        old_ns, new_ns = map(int, times.split())
        location = tree.locate(path)
        with suppress(FileNotFoundError, NotADirectoryError):
            if not tree.is_behind_link(path) and os.lstat(location).st_mtime_ns == new_ns:
                os.utime(location, ns=(old_ns, old_ns))
    history.forget(name_touched_topic(job))


def _restore_held(project: Project, job: str, report: DeliveryReport) -> None:
    """Let the next run start from the held results that this job started from."""
    results = HeldResults(project)
    records = results.list_all()
    for held in records:
        if get_job(held.run) != job:
            held.runs = [run for run in held.runs if get_job(run) != job] or [held.run]
            continue
        held.is_undone = True
        if held.counts:
            held.counts = False
            report.remarks[held.entry.path] = "this job's version stays held, but no longer counts"
    taken = {held.entry.path for held in records if held.counts and results.is_own(held)}
    topic = f"job {job} superseded"
    for data in project.history.read(topic).values():
        held, backup = msgspec.msgpack.decode(data, type=tuple[HeldChange, bytes])
        if held.entry.path not in taken and (not backup or os.path.exists(backup)):
            results.take(held, backup, held.location.endswith(INERT_SUFFIX))
            records.append(held)
    results.save(records)
    project.history.forget(topic)
