"""Large files are stored in packs, are hashed once on each side, and still arrive intact."""

import errno
import os
import random
import sqlite3
from contextlib import closing
from functools import partial
from math import inf
from unittest.mock import Mock

import pytest

from econode.exec import transfer
from econode.exec.folders import chunking, project
from econode.exec.folders.chunking import cut_bytes
from econode.exec.folders.project import FileChanged
from econode.exec.formats import messages
from econode.exec.formats.manifest import EntryKind, ManifestEntry, encode_manifest, make_key
from econode.exec.formats.messages import Chunks, Done
from node.exec.folders import pack_files
from node.exec.folders.chunk_store import ChunkStore
from tests.exec.trips import Trip, read_tree, shell

SIZE = 1 << 20


def make_chunks(seed):
    return cut_bytes(random.Random(seed).randbytes(SIZE))


def read_disk(folder):
    return b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())


@pytest.fixture
def store(tmp_path):
    with closing(ChunkStore(tmp_path / "store")) as store:
        yield store


def test_an_eviction_leaves_no_byte_of_a_chunk_and_keeps_its_neighbours(store, tmp_path):
    (recipe, kept), (_, gone) = make_chunks(1), make_chunks(2)
    listing, own = cut_bytes(encode_manifest([ManifestEntry(b"a", EntryKind.FILE, recipe)]))
    for _ in range(2):
        store.put(gone | kept | own)
    assert 2 * SIZE < store.count_bytes() < 3 * SIZE
    store.evict(inf, {listing})
    assert store.get(list(kept)) == list(kept.values())
    assert all(store.flag_lacking(list(gone)))
    assert not any(chunk[:64] in read_disk(tmp_path) for chunk in gone.values())
    assert store.count_bytes() < 1.5 * SIZE


@pytest.mark.parametrize("damage", [lambda data: b"x" + data[1:], lambda data: data[:9]])
def test_a_damaged_pack_is_refused_and_sent_again(store, tmp_path, damage):
    store.put(chunks := make_chunks(1)[1])
    (pack,) = tmp_path.glob("store-packs/*")
    pack.write_bytes(damage(pack.read_bytes()))
    with pytest.raises(OSError, match="no longer has"):
        store.get(list(chunks))
    assert store.flag_lacking(list(chunks))[0]
    store.put(chunks)
    assert store.get(list(chunks)) == list(chunks.values())


def test_the_first_damage_reveals_all_and_an_unknown_key_is_none(store, tmp_path, monkeypatch):
    monkeypatch.setattr(pack_files, "PACK_BYTES", 1)
    first, second, kept = (make_chunks(seed)[1] for seed in range(3))
    store.put(first)
    store.put(second)
    for pack in tmp_path.glob("store-packs/*"):
        pack.unlink()
    store.put(kept)
    for key, is_damage in ((make_key(b"unknown"), False), (next(iter(first)), True)):
        with pytest.raises(OSError, match="no longer has"):
            store.get([key])
        assert store.has_found_damage == is_damage
    assert all(store.flag_lacking([*first, *second]))
    assert not any(store.flag_lacking(list(kept)))


@pytest.mark.parametrize(
    "touch",
    [
        "true",
        "echo 22 >d/a.csv",
        "rm d/a.csv",
        "rm -r d",
        "touch d/new",
        "ln -sfn d l",
        "rm -r $PWD",
    ],
)
def test_a_change_of_an_idle_checkout_is_not_the_next_commands_result(tmp_path, touch):
    trip = Trip(tmp_path, "mkdir d; echo 1 >d/a.csv; ln -s d/a.csv l")
    trip.run("echo 3 >d/b.csv")
    (checkout,) = trip.idle
    shell(checkout.folder, touch)
    checkout.discard_if_changed()
    assert checkout.folder.exists() == (touch == "true")
    trip.send()
    assert read_tree(trip.there) == read_tree(trip.home)


def test_chunks_whose_pack_a_crash_has_cut_short_count_as_lacking(store, tmp_path):
    store.put(chunks := make_chunks(1)[1])
    store.close()
    os.truncate(*tmp_path.glob("store-packs/*"), SIZE - 1)
    with closing(ChunkStore(tmp_path / "store")) as restarted:
        assert restarted.flag_lacking(list(chunks)) == bytes(len(chunks) - 1) + b"\1"
        restarted.put(chunks)
        assert restarted.get(list(chunks)) == list(chunks.values())


def test_a_write_that_fails_leaves_nothing_in_its_pack(store, tmp_path, monkeypatch):
    store.put(make_chunks(1)[1])
    monkeypatch.setattr(pack_files, "begin_sync", Mock(side_effect=OSError(errno.ENOSPC, "full")))
    with pytest.raises(OSError, match="full"):
        store.put(make_chunks(2)[1])
    assert len(read_disk(tmp_path / "store-packs")) == SIZE


def test_a_released_store_keeps_its_chunks_beside_new_packs(store, tmp_path):
    old, new = make_chunks(1)[1], make_chunks(2)[1]
    with closing(sqlite3.connect(tmp_path / "store")) as db, db:
        db.execute("CREATE TABLE chunks (key BLOB PRIMARY KEY, data BLOB NOT NULL)")
        db.executemany("INSERT INTO chunks VALUES (?, ?)", old.items())
    store.put(old | new)
    assert store.get([*old, *new]) == [*old.values(), *new.values()]
    assert len(read_disk(tmp_path / "store-packs")) == SIZE
    store.close()
    with closing(sqlite3.connect(tmp_path / "store")) as db:
        assert db.execute("PRAGMA user_version").fetchall() == [(2,)]


def test_only_what_shrinks_is_compressed():
    for data, ratio in ((os.urandom(SIZE), 1.01), (os.urandom(SIZE).hex().encode(), 0.6)):
        encoded = messages.encode(Chunks([data]))
        assert messages.decode(encoded, Chunks).chunks == [data]
        assert len(encoded) < ratio * len(data)


class Host:
    def __init__(self, store):
        self.store = store

    def ask(self, request, _):
        return self.store.list_lacking(request.manifest)[0]

    def ask_all(self, requests, _):
        for request in requests:
            self.store.put({make_key(x): x for x in messages.decode(request, Chunks).chunks})
            yield Done()


@pytest.mark.parametrize("offset", [0, SIZE + SIZE // 2])
@pytest.mark.parametrize("leaves_trace", [True, False])
def test_a_large_file_that_changes_after_its_scan_is_noticed(
    store, tmp_path, monkeypatch, leaves_trace, offset
):
    monkeypatch.setattr(chunking, "LARGE_BYTES", SIZE)
    trip = Trip(tmp_path, f"head -c {2 * SIZE} /dev/urandom >data")
    trip.send()
    shipment = trip.job.shipment
    before = (trip.home / "data").read_bytes()
    assert shipment.entries[b"data"].content == cut_bytes(before)[0]
    (trip.home / "data").write_bytes(before[:offset] + b"changed" + before[offset + 7 :])
    if not leaves_trace:
        monkeypatch.setattr(project.LocalChunks, "_is_as_scanned", lambda x, *_: bool(x.scanned_ns))
    with pytest.raises(FileChanged):
        transfer.upload(Host(store), shipment.entries.values(), shipment.open_unhashed_chunks, None)
    assert (b"changed" in read_disk(tmp_path / "store-packs")) == bool(offset and not leaves_trace)


@pytest.mark.parametrize("change", ["rewritten once", "always rewritten", "always growing"])
def test_a_file_that_changes_during_its_scan_is_never_a_mix_of_versions(tmp_path, change):
    """Nothing is uploaded here, as for a seller that has the chunks of an earlier run."""
    source, path = random.Random(1), tmp_path / "data"
    path.write_bytes(first := source.randbytes(4 * project.SECRET_SEARCH_BYTES))
    hash_file, versions = chunking.hash_file, [first]

    def hash_beside_a_writer(descriptor, _):
        pairs = list(hash_file(descriptor, len(versions[-1])))
        if change == "always growing":
            versions.append(versions[-1] + b"line\n")
        elif change == "always rewritten" or len(versions) == 1:
            versions.append(source.randbytes(len(first)))
            pairs[-1] = make_key(last := versions[-1][-len(pairs[-1][1]) :]), last
        with path.open("r+b") as file:
            file.write(versions[-1])
        return pairs

    with closing(project.Project(str(tmp_path))) as folder, pytest.MonkeyPatch.context() as patch:
        patch.setattr(chunking, "hash_file", hash_beside_a_writer)
        read = partial(folder.read_file, b"data", bytes(path), path.stat(), lambda _: None)
        if change == "always rewritten":
            with pytest.raises(FileChanged):
                read()
        else:
            assert read()[0].content in [cut_bytes(version)[0] for version in versions]


def test_no_chunk_is_read_from_a_file_that_has_taken_the_scanned_ones_place(tmp_path, monkeypatch):
    monkeypatch.setattr(chunking, "LARGE_BYTES", SIZE)
    recipe, chunks = cut_bytes(content := random.randbytes(2 * SIZE))
    entry = ManifestEntry(b"data", EntryKind.FILE, recipe, 0o644, 7)
    source = project.LocalChunks(bytes(tmp_path) + b"/", [entry], {}, scanned_ns=1 << 62)

    def read_last(data):
        (tmp_path / "new").write_bytes(data)
        os.utime(tmp_path / "new", ns=(7, 7))
        (tmp_path / "new").replace(tmp_path / "data")
        return source.read([*chunks][-1:])

    assert (read_last(content), source.has_trusted) == ([*chunks.values()][-1:], True)
    with pytest.raises(FileChanged):
        read_last(content[::-1])
