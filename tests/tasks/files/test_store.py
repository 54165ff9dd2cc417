"""The file store: its quota, partial files, and sealed files."""

import hashlib
import io
import random
import time

import pytest

from crdt.facts.tasks import FileRef
from identity import file_sealing
from identity.errors import InvalidSeal
from node.network.replication import file_store
from node.network.replication.file_store import FileDraft, FileStore, FileStoreFull
from node.services.files import _copy, read_sealed
from protocols.state_tree import StateTree, hash_chunks
from protocols.tasks.files.tree import CHUNK_BYTES

MB = 1 << 20


def make_store(folder, needed=None, clock=(0,)):
    return FileStore(
        folder, 10 * MB, b"me", b"member".__eq__, lambda: needed or {}, lambda: clock[0]
    )


def put(store, data):
    with store.draft(len(data), b"me") as name:
        (draft := FileDraft(store.locate(name))).write([data])
        store.adopt(name, file := draft.finish())
    return file


def test_strangers_have_a_share_and_evict_no_needed_or_own_file(tmp_path):
    needed, clock = {}, [0]
    store = make_store(tmp_path / "files", needed, clock)
    own = put(store, bytes(4 * MB))
    first, second, third = (FileRef(bytes([n]) * 32, 2 * MB) for n in range(3))
    with pytest.raises(FileStoreFull):
        store.reserve(FileRef(bytes(32), 3 * MB), b"a")
    store.reserve(first, b"a")
    store.reserve(second, b"b")
    needed |= {first: b"a", second: b"b"}
    clock[0] = 3_600
    for sponsor in (b"c", b"member"):
        with pytest.raises(FileStoreFull):
            store.reserve(third, sponsor)
    del needed[second]
    store.reserve(third, b"c")
    assert set(store.entries) == {own, first, third}


def test_a_restart_keeps_whole_files_and_the_proven_chunks_of_others(tmp_path):
    data = random.Random(0).randbytes(4 * CHUNK_BYTES + 1)
    source, target = make_store(tmp_path / "a"), make_store(tmp_path / "b")
    file = put(source, data)
    target.reserve(file, b"me")
    chunks = [file_store.read_chunk(source.locate(file), file, index) for index in range(5)]
    for index in (0, 1, 4):
        file_store.write_chunk(target.locate(file), chunks[index])
    with target.locate(file).with_suffix(".part").open("r+b") as part:
        part.write(b"torn")
    source, target = make_store(tmp_path / "a"), make_store(tmp_path / "b")
    source.load()
    target.load()
    assert target.find(file) is None
    assert file_store.list_proven(target.locate(file), file) == {1, 4}
    path = source.find(file)
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (data, 0o444)
    path.chmod(0o600)
    path.write_bytes(bytes(len(data)))
    assert source.find(file) is None


@pytest.mark.parametrize("size", [0, 1, CHUNK_BYTES, CHUNK_BYTES + 1])
def test_equal_content_seals_to_equal_bytes_that_only_its_key_opens(tmp_path, size):
    data = random.Random(0).randbytes(size)
    head, key = file_sealing.make_head(b"secret", hashlib.sha256(data).digest())
    first, second = (
        _copy(
            FileDraft(tmp_path / x),
            io.BytesIO(data),
            size,
            lambda d: file_sealing.make_head(b"secret", d),
        )
        for x in "ab"
    )
    assert first == second
    assert file_sealing.compute_plain_size(first.size) == size
    assert file_sealing.derive_file_key(b"secret", head) == key
    assert b"".join(read_sealed(tmp_path / "a", first.size, key)) == data
    with pytest.raises(InvalidSeal):
        list(read_sealed(tmp_path / "a", first.size, file_sealing.derive_file_key(b"other", head)))


@pytest.mark.parametrize("size", [0, 1, CHUNK_BYTES, 2 * CHUNK_BYTES, 3 * CHUNK_BYTES + 1])
@pytest.mark.parametrize("step", [9_999, CHUNK_BYTES, MB])
def test_the_root_does_not_depend_on_the_pieces(tmp_path, size, step):
    data = random.Random(0).randbytes(size)
    (draft := FileDraft(tmp_path / "a")).write(file_store.read_pieces(io.BytesIO(data), step))
    chunks = list(file_store.read_pieces(io.BytesIO(data), CHUNK_BYTES))
    assert draft.finish() == FileRef(StateTree(hash_chunks(chunks)).root, size)


def test_unused_files_expire_also_over_a_restart(tmp_path):
    def start():
        store = FileStore(tmp_path, MB, b"me", bool, lambda: needed, read_date=lambda: date_s)
        store.load()
        return store

    needed, date_s = {}, time.time()
    idle, used, named, pinned = (put(start(), bytes([n])) for n in range(4))
    date_s += 900
    store = start()
    assert list(store.expire(1_000)) == []
    store.find(used)
    needed[named], date_s = b"buyer", date_s + 200
    with store.pin(pinned):
        assert list(store.expire(1_000)) == [idle]
    needed.clear()
    date_s += 900
    assert list(store.expire(1_000)) == [used]
    assert set(start().entries) == {named, pinned}


@pytest.mark.parametrize("asker", [b"me", b"member"])
def test_a_restart_leaves_time_to_pin_an_old_file_again(tmp_path, asker):
    def start():
        store = FileStore(tmp_path, MB, b"me", bool, dict, lambda: now_s, lambda: date_s)
        store.load()
        return store

    now_s, date_s = 0.0, time.time()
    old = put(start(), bytes(900_000))
    date_s += 36_000
    store = start()
    with pytest.raises(FileStoreFull):
        store.make_room(300_000, asker)
    assert old in store.entries
    now_s += file_store.FRESH_SECONDS
    store.make_room(300_000, asker)
    assert old not in store.entries
