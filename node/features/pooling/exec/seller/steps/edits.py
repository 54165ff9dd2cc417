"""Writes a buyer's edits into its running workspace.

The edits become part of the run's `inherited` changes, so the run reports its own changes against
them. The caller holds the run's lock `collecting`: between the writing and that record, a
collection would take the buyer's own files for results.
"""

import os
import time
from collections.abc import Iterable, Mapping, Sequence

import trio
from msgspec.structs import replace

from econode.folders.chunking import cut_bytes
from econode.formats.commands.manifest import (
    Entry,
    Kind,
    check_size,
    decode_manifest,
    describe_version,
    encode_manifest,
    list_parents,
)
from econode.formats.commands.messages import split_log
from node.containers.spec import get_container_uid_gid
from node.containers.steps import Steps
from node.features.pooling.exec.seller.steps.hosted_steps import HostedStep
from node.features.pooling.exec.seller.storage import CommandStorage, Space
from node.features.pooling.runs.hosted import HostedRun
from node.folders.checkout import Checkout
from protocols.runs.chains import lay_over

_ERROR_CHARS_MAX = 300
_to_thread = trio.to_thread.run_sync


def _describe(entries: Mapping[bytes, Entry], path: bytes) -> tuple[bytes, int]:
    entry = entries.get(path) or Entry(path, Kind.DELETED)
    return describe_version(entry), entry.mode & 0o100


def drop_unchanged(edits: Iterable[Entry], base: Mapping[bytes, Entry]) -> list[Entry]:
    given = {entry.path: entry for entry in edits}
    return [given[path] for path in given if _describe(given, path) != _describe(base, path)]


def list_conflicts(
    edits: Iterable[Entry], base: Mapping[bytes, Entry], changes: Iterable[Entry]
) -> list[bytes]:
    """The edited paths at or below which an edit would destroy a change of the workspace."""
    own = {entry.path: entry for entry in drop_unchanged(changes, base)}
    given = {entry.path: entry for entry in edits}
    same_paths = drop_unchanged((given[path] for path in given.keys() & own.keys()), own)
    above = {x for path in own if own[path].kind is not Kind.DELETED for x in list_parents(path)}
    emptied = (path for path in above & given.keys() if given[path].kind is not Kind.FOLDER)
    return sorted({*(entry.path for entry in same_paths), *emptied})


async def write_edits(
    storage: CommandStorage, run: HostedRun, steps: Steps, edits: Sequence[Entry]
) -> None:
    """Raises OSError, InvalidBytes or RunFailed."""
    space = storage.open_space(run.buyer)
    now_ns = time.time_ns()  # `make` must see an edit as newer than all that was built here
    edits = [replace(x, modified_ns=now_ns) if x.kind is Kind.FILE else x for x in edits]
    written = await _to_thread(lay_over, {}, edits)
    inherited, chunks = await _to_thread(_merge, space, run.record.inherited, edits)
    async with steps.make_folder() as folder:
        copy = Checkout(folder, space.store, get_container_uid_gid())
        async with space.lock:
            await storage.ensure_free_bytes(space, 2 * copy.count_missing_bytes(written))
            await _to_thread(copy.prepare, written)
        replaced = [os.fsdecode(x.path) for x in edits if x.kind is not Kind.FOLDER]
        made = [os.fsdecode(x.path) for x in edits if x.kind is Kind.FOLDER]
        step = HostedStep(
            await steps.start_writing(folder, replaced, made), False, lambda *_: False
        )
        async with trio.open_nursery() as nursery:
            nursery.start_soon(step.run)
            while step.is_active:
                await step.read_log(0, 1.0)
            nursery.cancel_scope.cancel()
    log, exit_code = await step.read_log(0, 0)
    if exit_code:
        cause = b"".join(data for _, data in split_log(log)).decode(errors="replace")
        raise OSError(0, f"the workspace cannot take your edits: {cause[:_ERROR_CHARS_MAX]}")
    await _to_thread(space.store.put, chunks)
    run.record.inherited = inherited
    run.save()


def _merge(space: Space, recipe: bytes, edits: Sequence[Entry]) -> tuple[bytes, dict[bytes, bytes]]:
    """The recipe and the chunks of all edits so far. Raises InvalidSchema if they are too many."""
    merged = {entry.path: entry for entry in (*space.store.read_manifest(recipe), *edits)}
    # An earlier edit may lie in a folder that has now become a file.
    kept = lay_over({}, merged.values())
    entries = [x for x in merged.values() if x.kind is Kind.DELETED or x.path in kept]
    recipe, chunks = cut_bytes(data := encode_manifest(entries))
    check_size(recipe)
    decode_manifest(data)
    return recipe, chunks
