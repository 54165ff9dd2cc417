"""A seller's quota takes caches first, and never a result that was not fetched."""

import os
import random
import sqlite3
import threading
from collections import defaultdict
from contextlib import closing
from types import SimpleNamespace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from econode.exec.folders import chunking
from econode.exec.folders.chunking import cut_bytes
from econode.exec.formats.manifest import CHUNK_BYTES_MAX, EntryKind, ManifestEntry, encode_manifest
from econode.exec.formats.messages import Outcome
from econode.exec.formats.states import RunState
from node.exec.folders.surroundings import create_surroundings
from node.exec.queue.hosted import BuyerRuns, HostedRun
from node.exec.queue.records import RunRecord
from node.exec.queue.selling import HostedSales
from node.exec.queue.store import RunStore
from node.exec.seller import storage
from node.exec.seller.caches import HomeCaches
from node.home.config import Config, Storage
from node.sandbox import folders

MB = 1_000_000


def store_folder(space):
    content, chunks = cut_bytes(os.urandom(3 * MB))
    recipe, parts = cut_bytes(encode_manifest([ManifestEntry(b"a", EntryKind.FILE, content)]))
    space.store.put(chunks | parts)
    space.store.note_use(recipe)
    return recipe, list(chunks)


def test_a_huge_file_has_few_chunks_and_an_insertion_changes_few(monkeypatch):
    monkeypatch.setattr(chunking, "_COARSE_BYTES", MB)
    data = random.Random(1).randbytes(20 * MB)
    _, chunks = cut_bytes(data)
    assert b"".join(chunks.values()) == data
    assert max(map(len, chunks.values())) <= CHUNK_BYTES_MAX
    assert len(chunks) < 130
    _, changed = cut_bytes(data[:MB] + b"inserted" + data[MB:])
    assert len(changed.keys() - chunks.keys()) < 10


async def test_a_cache_counts_each_file_once_and_is_cleared_even_while_in_use(tmp_path):
    caches = HomeCaches(tmp_path)
    async with caches.lend(b"/p") as folder, caches.lend(b"/p") as other:
        assert folder != other
        (folder / "a").write_bytes(bytes(MB))
        os.link(folder / "a", folder / "b")
    assert MB < caches.count_bytes() < 2 * MB
    async with caches.lend(b"/p") as folder:
        await caches.clear(b"/p")
        assert (folder / "a").exists()
    assert (caches.count_bytes(), folder.exists()) == (0, False)


async def test_the_quota(tmp_path, monkeypatch):
    monkeypatch.setattr(storage, "_RECENT_SECONDS", -1)
    config = Config(storage=Storage(command_bytes_max=20 * MB))
    services = {
        RunStore: RunStore(tmp_path),
        HostedSales: SimpleNamespace(
            runs=defaultdict(BuyerRuns), list_awaited_jobs=lambda _: set()
        ),
    }
    disk = storage.CommandStorage(SimpleNamespace(services=services, config=config))
    space, other = disk.open_space(b"a" * 32), disk.open_space(b"b" * 32)
    (_, cached), (changes, result) = store_folder(space), store_folder(space)
    run = HostedRun(services[RunStore], b"a" * 32, b"run", RunRecord(b"job", b"/p", ()))
    run.end(Outcome(0, "", changes))
    space.commands.add(run)
    assert all(other.store.flag_lacking(cached))
    await disk.ensure_free_bytes(space, 5 * MB)
    with pytest.raises(OSError, match="command_bytes_max"):
        await disk.ensure_free_bytes(space, 9 * MB)
    assert all(space.store.flag_lacking(cached))
    assert not any(space.store.flag_lacking(result))
    run.change_state(RunState.RELEASED)
    await disk.ensure_free_bytes(space, 9 * MB)


def test_files_from_outside_the_project_stay_if_a_newer_release_wrote_the_store(tmp_path):
    run = HostedRun(RunStore(tmp_path), b"a" * 32, b"run", RunRecord(b"job", b"/p", ()))
    space = storage.BuyerStorage(tmp_path / (b"a" * 32).hex(), BuyerRuns())
    with closing(sqlite3.connect(space.folder / "chunks.sqlite3")) as db:
        db.execute("PRAGMA user_version = 7")
    run.folder.mkdir()
    home = create_surroundings(run.surroundings, b"/p")[0].source
    (home / "model.pt").write_text("weights")
    space.collect_leftovers(run)
    assert (home / "model.pt").exists()
    assert not run.record.leftovers.lost


async def test_other_commands_go_on_while_a_forgotten_project_is_removed(tmp_path, monkeypatch):
    space = storage.BuyerStorage(tmp_path, BuyerRuns())
    _, keys = store_folder(space)
    async with space.borrow_checkout(b"/p") as checkout:
        checkout.prepare({})
    remove, begun, may_end, ended = folders.remove, trio.Event(), threading.Event(), []

    def remove_slowly(folder):
        trio.from_thread.run_sync(begun.set)
        may_end.wait()
        remove(folder)

    async def forget():
        ended.append(await space.forget(b"/p"))

    monkeypatch.setattr(folders, "remove", remove_slowly)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(forget)
        await begun.wait()
        nursery.start_soon(forget)
        await wait_all_tasks_blocked()
        meanwhile = space.lock.locked(), list(ended)
        may_end.set()
    assert (meanwhile, ended) == ((False, []), [True, True])
    assert not checkout.folder.exists()
    assert all(space.store.flag_lacking(keys))
    space.store.close()
