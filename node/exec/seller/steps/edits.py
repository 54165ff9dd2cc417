"""Writes a buyer's edits into its running workspace.

The edits become part of the run's `inherited` changes, so the run reports its own changes against
them. The caller holds the run's lock `collecting`: between the writing and that record, a
collection would take the buyer's own files for results.
"""

import os
import time
from collections.abc import Iterable, Mapping, Sequence, Set

import trio
from msgspec.structs import replace

from econode.exec.folders.chunking import cut_bytes
from econode.exec.formats.manifest import (
    EntryKind,
    ManifestEntry,
    check_size,
    decode_manifest,
    describe_version,
    encode_manifest,
    list_parents,
)
from econode.exec.formats.steps import CONFLICTS_MAX
from node.exec.folders.checkout import Checkout
from node.exec.folders.obstacles import keep_modes, list_unwritten, plan_writing
from node.exec.queue.hosted import HostedRun
from node.exec.seller.steps.hosted_steps import HostedStep
from node.exec.seller.storage import BuyerStorage, CommandStorage
from node.sandbox.containers.spec import get_container_uid_gid
from node.sandbox.containers.steps import StartedStep, Steps
from protocols.exec.chains import lay_over

_to_thread = trio.to_thread.run_sync


def _describe(entries: Mapping[bytes, ManifestEntry], path: bytes) -> tuple[bytes, int]:
    entry = entries.get(path) or ManifestEntry(path, EntryKind.DELETED)
    return describe_version(entry), entry.mode & 0o100


def drop_unchanged(
    edits: Iterable[ManifestEntry], base: Mapping[bytes, ManifestEntry]
) -> list[ManifestEntry]:
    given = {entry.path: entry for entry in edits}
    return [given[path] for path in given if _describe(given, path) != _describe(base, path)]


def list_conflicts(
    edits: Iterable[ManifestEntry],
    base: Mapping[bytes, ManifestEntry],
    changes: Iterable[ManifestEntry],
) -> list[bytes]:
    """The edited paths at or below which an edit would destroy a change of the workspace."""
    own = {entry.path: entry for entry in drop_unchanged(changes, base)}
    given = {entry.path: entry for entry in edits}
    same_paths = drop_unchanged((given[path] for path in given.keys() & own.keys()), own)
    above = {
        x for path in own if own[path].kind is not EntryKind.DELETED for x in list_parents(path)
    }
    emptied = (path for path in above & given.keys() if given[path].kind is not EntryKind.FOLDER)
    written = (path for path in given if given[path].kind is not EntryKind.DELETED)
    folders = {parent for path in written for parent in list_parents(path)}
    leaves = (path for path in folders & own.keys() if own[path].kind is not EntryKind.FOLDER)
    return sorted({*(entry.path for entry in same_paths), *emptied, *leaves})


def add_content(
    edits: Sequence[ManifestEntry], base: Mapping[bytes, ManifestEntry]
) -> list[ManifestEntry]:
    """The edits, and the deletion of all that `base` has in the folders which they remove."""
    given = {entry.path: entry for entry in edits}
    folders = (path for path in given.keys() & base.keys() if base[path].kind is EntryKind.FOLDER)
    removed = {path for path in folders if given[path].kind is not EntryKind.FOLDER}
    below = list_below(base.keys() - given.keys(), removed) if removed else []
    return [*edits, *(ManifestEntry(path, EntryKind.DELETED) for path in below)]


def list_below(paths: Iterable[bytes], folders: Set[bytes]) -> list[bytes]:
    return sorted(path for path in paths if not folders.isdisjoint(list_parents(path)))


def summarize_paths(paths: Iterable[bytes]) -> tuple[bytes, ...]:
    """As many paths as a response takes, at or above all of these."""
    parts = [path.split(b"/") for path in paths]
    for depth in range(max(map(len, parts), default=0), -1, -1):
        if len(tops := {b"/".join(each[:depth]) for each in parts}) <= CONFLICTS_MAX:
            break
    return tuple(sorted(tops))


async def write_edits(
    storage: CommandStorage,
    run: HostedRun,
    steps: Steps,
    edits: Sequence[ManifestEntry],
    needs_all: bool,
) -> list[bytes]:
    """Returns the paths that could not be written. Raises OSError, InvalidBytes or RunFailed.

    If it `needs_all`, an obstacle that can be seen beforehand leaves the workspace untouched.
    """
    assert run.checkout is not None
    project = run.checkout.folder
    space = storage.open_space(run.buyer)
    now_ns = time.time_ns()  # `make` must see an edit as newer than all that was built here
    edits = [replace(x, modified_ns=now_ns) if x.kind is EntryKind.FILE else x for x in edits]
    writing = await _to_thread(plan_writing, project, edits, run.record.mounted)
    if writing.blocked and needs_all:
        return writing.blocked
    written = await _to_thread(lay_over, {}, writing.edits)
    inherited, chunks = await _to_thread(_merge, space, run.record.inherited, writing.edits)
    failed = set[bytes]()
    async with steps.make_folder() as folder:
        copy = Checkout(folder, space.store, get_container_uid_gid())
        async with space.lock:
            await storage.ensure_free_bytes(space, 2 * copy.count_missing_bytes(written))
            await _to_thread(copy.prepare, written)
        await _to_thread(keep_modes, folder, writing, written)
        if await _finish(await steps.start_writing(folder, set(map(os.fsdecode, writing.removed)))):
            failed = set(await _to_thread(list_unwritten, project, folder, writing.edits))
    if failed:
        done = [entry for entry in writing.edits if entry.path not in failed]
        inherited, chunks = await _to_thread(_merge, space, run.record.inherited, done)
    await _to_thread(space.store.put, chunks)
    run.record.inherited = inherited
    run.save()
    return [*writing.blocked, *failed]


async def _finish(started: StartedStep) -> int | None:
    """Wait for a step's exit code, and drop its output."""
    step = HostedStep(started, False, lambda *_: False)
    offset, exit_code = 0, None
    async with trio.open_nursery() as nursery:
        nursery.start_soon(step.run)
        while exit_code is None:
            log, exit_code = await step.read_log(offset, 1.0)
            offset += len(log)
        nursery.cancel_scope.cancel()
    return exit_code


def _merge(
    space: BuyerStorage, recipe: bytes, edits: Sequence[ManifestEntry]
) -> tuple[bytes, dict[bytes, bytes]]:
    """The recipe and the chunks of all edits so far. Raises InvalidSchema if they are too many."""
    merged = {entry.path: entry for entry in (*space.store.read_manifest(recipe), *edits)}
    # An earlier edit may lie in a folder that has now become a file.
    kept = lay_over({}, merged.values())
    entries = [x for x in merged.values() if x.kind is EntryKind.DELETED or x.path in kept]
    recipe, chunks = cut_bytes(data := encode_manifest(entries))
    check_size(recipe)
    decode_manifest(data)
    return recipe, chunks
