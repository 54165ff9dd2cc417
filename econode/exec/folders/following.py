"""Gives a follower the files that the jobs before it have left, once those are at home.

A scan finds most of them. It misses those at paths that stay at home, such as in an ignored folder,
and those that are still held.
"""

from collections.abc import Collection, Iterable

import msgspec

from econode.exec.folders.baseline import Baseline
from econode.exec.folders.continuing import Continuation
from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.inheriting import find_successor
from econode.exec.folders.local_tree import LocalTree, fingerprint
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.held import HeldChange, HeldResults, get_job
from econode.exec.folders.receiving.outdated import OutdatedFiles
from econode.exec.folders.receiving.placing import Former, name_undo_topic
from econode.exec.folders.sending.scanning import Scan
from econode.exec.formats.manifest import EntryKind, list_parents
from econode.project.filtering import Omission, judge_name
from econode.project.policy import HoldReason


def note_followed(history: ProjectHistory, job: str, earlier: Iterable[str]) -> None:
    """Record the jobs whose files a job starts from: the `earlier` ones, and all before those."""
    jobs = {each for named in earlier for each in (named, *list_followed(history, named))}
    history.put(f"job {job} followed", dict.fromkeys(map(str.encode, jobs), b""))


def list_followed(history: ProjectHistory, job: str) -> set[str]:
    """The recorded jobs, with those that have resumed them."""
    jobs = set(map(bytes.decode, history.read(f"job {job} followed")))
    for each in list(jobs):
        while each := find_successor(history, each):
            jobs.add(each)
    return jobs


def add_unsent_results(project: Project, scan: Scan, job: str, continuation: Continuation) -> None:
    """Add the followed jobs' results that the scan has left out, and that are still as they came.

    Only what a run has made goes, so no seller can get a file of the user's by naming it.
    The caller holds the folder's lock. Raises OSError or Problem.
    """
    history, tree = project.history, LocalTree(project, scan.links)
    for earlier in list_followed(history, job) if scan.left else ():
        for path, data in history.read(name_undo_topic(earlier)).items():
            former = msgspec.msgpack.decode(data, type=Former)
            was_users = former.kind is EntryKind.FILE and not former.delivered
            if was_users or path in continuation.overlay or not _is_merely_ignored(path, scan):
                continue
            written = history.get("delivered", path)
            if written and (entry := tree.read(path)) and fingerprint(entry) == written:
                continuation.overlay[path] = entry
                continuation.inherited.add(path)


def _is_merely_ignored(path: bytes, scan: Scan) -> bool:
    """Whether a path stays at home, and no part of it is named like a secret."""
    omissions = {scan.left.get(each) for each in (path, *list_parents(path))} - {None}
    is_secret = Omission.SECRET in map(judge_name, path.split(b"/"))
    return bool(omissions) and omissions <= {Omission.IGNORED, Omission.HIDDEN} and not is_secret


def find_lacking(
    project: Project, baseline: Baseline, job: str, awaited: Collection[str]
) -> HeldChange | None:
    """A held result of a followed job that the follower would lack, and that the user has not
    changed since. The `awaited` jobs hand their files on by themselves."""
    followed = list_followed(project.history, job).difference(awaited)
    results, tree = HeldResults(project), LocalTree(project, baseline.terms.links)
    files = OutdatedFiles(project, baseline.terms)
    for held in results.list_all():
        path = held.entry.path
        if followed.isdisjoint(map(get_job, held.runs)) or path in baseline.overlay:
            continue
        is_current = held.counts or held.reason is HoldReason.WITHHELD
        is_unchanged = results.exists(held) and tree.read_fingerprint(path) == held.local
        if is_current and is_unchanged and files.is_needed(held):
            return held
    return None
