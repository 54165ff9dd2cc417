"""The blob store against what may go wrong: order, damage, full disks, restarts, foreign names."""

import hashlib
import os
import subprocess
from collections import OrderedDict
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from node.network.replication import blob_store
from node.network.replication.async_blob_store import AsyncBlobStore
from node.network.replication.blob_store import (
    WRITERS_MAX,
    BlobAbsent,
    BlobCorrupt,
    BlobError,
    BlobStore,
    StoreFull,
    finish_all,
)


def digest_of(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def files(folder: Path) -> list[Path]:
    return [path for path in folder.rglob("*") if path.is_file()]


def store_at(folder: Path, bytes_max: int = 1000) -> BlobStore:
    return BlobStore(folder, bytes_max=bytes_max)


def age(folder: Path, data: bytes, stored_s: float) -> None:
    name = digest_of(data).hex()
    os.utime(folder / name[:2] / name, (stored_s, stored_s))


def test_put_get_read_and_a_restart(tmp_path: Path) -> None:
    store = store_at(tmp_path)
    digest = store.put(b"hello")
    assert digest == digest_of(b"hello")
    assert store.put(b"hello") == digest
    assert store.bytes_used == 5
    assert store.put(b"") == digest_of(b"")
    (tmp_path / "partial" / "left").write_bytes(b"half")
    (tmp_path / "ab").mkdir(exist_ok=True)
    (tmp_path / "ab" / "not-a-digest").write_bytes(b"?")
    store = store_at(tmp_path)
    assert store.get(digest) == b"hello"
    assert store.get(digest_of(b"")) == b""
    assert store.read(digest, 1, 3) == b"ell"
    assert (store.size(digest), store.has(digest)) == (5, True)
    assert list((tmp_path / "partial").iterdir()) == []


@given(st.binary(min_size=1, max_size=100), st.data())
def test_chunks_in_any_order_with_repeats(
    tmp_path_factory: pytest.TempPathFactory, data: bytes, draw: st.DataObject
) -> None:
    store = store_at(tmp_path_factory.mktemp("blobs"))
    size = draw.draw(st.integers(1, len(data)))
    chunks = [(at, data[at : at + size]) for at in range(0, len(data), size)]
    order = draw.draw(st.permutations(chunks + chunks[:3]))
    with store.begin(digest_of(data), len(data)) as writer:
        for offset, chunk in order:
            writer.write(offset, chunk)
        writer.finish()
    assert store.get(digest_of(data)) == data


def test_bytes_that_are_not_the_digest_leave_nothing(tmp_path: Path) -> None:
    store = store_at(tmp_path)
    writer = store.begin(digest_of(b"truth"), 5)
    writer.write(0, b"a lie"[:5])
    with pytest.raises(BlobCorrupt):
        writer.finish()
    assert files(tmp_path) == []
    assert store.bytes_used == 0
    assert not store.has(digest_of(b"truth"))
    with pytest.raises(BlobError, match="ended"):
        writer.write(0, b"again")


def test_wrong_calls_are_refused_and_the_writer_goes_on(tmp_path: Path) -> None:
    store = store_at(tmp_path)
    with store.begin(digest_of(b"abcdef"), 6) as writer:
        writer.write(0, b"abc")
        for offset, data in ((-1, b"x"), (4, b"xyz"), (2, b"xx"), (0, b"ab"), (3, b"")):
            with pytest.raises(BlobError):
                writer.write(offset, data)
        with pytest.raises(BlobError, match="3 bytes"):
            writer.finish()
        writer.write(3, b"def")
        writer.finish()
    digest = digest_of(b"abcdef")
    for offset, size in ((-1, 2), (0, 7), (7, 0), (0, -1)):
        with pytest.raises(BlobError):
            store.read(digest, offset, size)
    for wrong in (b"", b"../../../../etc/passwd", bytes(33), "00" * 32):
        with pytest.raises(BlobError):
            store.get(wrong)  # type: ignore[arg-type]
        with pytest.raises(BlobError):
            store.begin(wrong, 1)  # type: ignore[arg-type]
    for size in (-1, 1001):
        with pytest.raises(BlobError):
            store.begin(digest, size)
    with pytest.raises(BlobAbsent):
        store.get(bytes(32))


def test_the_oldest_unpinned_blob_goes_first(tmp_path: Path) -> None:
    blobs = [bytes([index]) * 300 for index in range(4)]
    store = store_at(tmp_path)
    for index, data in enumerate(blobs[:3]):
        store.put(data)
        age(tmp_path, data, 100.0 + index)
    store = store_at(tmp_path)
    store.pin(digest_of(blobs[0]))
    store.put(blobs[3])
    assert [store.has(digest_of(data)) for data in blobs] == [True, False, True, True]
    for data in blobs[2:]:
        store.pin(digest_of(data))
    with pytest.raises(StoreFull):
        store.put(b"x" * 101)
    store.unpin(digest_of(blobs[0]))
    store.put(b"x" * 101)
    assert not store.has(digest_of(blobs[0]))
    assert store.bytes_used <= 1000
    with pytest.raises(BlobAbsent):
        store.unpin(digest_of(blobs[0]))
    with pytest.raises(BlobError):
        store.unpin(store.put(b"x" * 101))


def test_what_is_being_written_counts(tmp_path: Path) -> None:
    store = store_at(tmp_path)
    writer = store.begin(digest_of(b"x" * 900), 900)
    with pytest.raises(StoreFull):
        store.put(b"y" * 101)
    writer.abort()
    store.put(b"y" * 101)
    writers = [store.begin(bytes(32), 0) for _ in range(WRITERS_MAX)]
    with pytest.raises(StoreFull):
        store.begin(bytes(32), 0)
    for writer in writers:
        writer.abort()
        writer.abort()
    assert len(files(tmp_path)) == 1


def test_retention(tmp_path: Path) -> None:
    store = store_at(tmp_path)
    for index, data in enumerate((b"old", b"pinned", b"new")):
        store.put(data)
        age(tmp_path, data, 100.0 + 10 * (index == 2))
    store = store_at(tmp_path)
    store.pin(digest_of(b"pinned"))
    assert store.expire(now_s=115.0, retention_s=10.0) == 1
    assert store.get(digest_of(b"new")) == b"new"
    assert store.get(digest_of(b"pinned")) == b"pinned"
    assert not store.has(digest_of(b"old"))
    age(tmp_path, b"new", 0.0)
    age(tmp_path, b"pinned", 0.0)
    store = store_at(tmp_path)
    store.put(b"new", pin=True)  # is here already, and counts as stored now
    store.unpin(digest_of(b"new"))
    assert store.expire(now_s=1e6, retention_s=1.0) == 1
    assert store.has(digest_of(b"new"))


def test_put_with_pin_keeps_it(tmp_path: Path) -> None:
    store = store_at(tmp_path)
    digest = store.put(b"x" * 900, pin=True)
    with pytest.raises(StoreFull):
        store.put(b"y" * 900)
    store.unpin(digest)
    store.put(b"y" * 900)


def test_damage_on_disk_is_found_and_removed(tmp_path: Path) -> None:
    store = store_at(tmp_path)
    digest = store.put(b"hello")
    (path,) = files(tmp_path)
    path.write_bytes(b"jello")
    with pytest.raises(BlobCorrupt):
        store.get(digest)
    assert files(tmp_path) == []
    digest = store.put(b"hello")
    path.unlink()
    with pytest.raises(BlobAbsent):
        store.get(digest)
    assert not store.has(digest)
    store.put(b"hello")
    path.unlink()
    assert store.get(store.put(b"hello")) == b"hello"


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """A file system of 256 KiB."""
    folder = tmp_path / "disk"
    folder.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", "size=256k", "none", str(folder)]
    if os.geteuid() != 0 or subprocess.run(mount, capture_output=True).returncode:
        pytest.skip("only root may mount a small disk")
    yield folder
    subprocess.run(["umount", str(folder)], check=True)


def test_a_full_disk_leaves_nothing_half_written(small_disk: Path) -> None:
    store = store_at(small_disk, bytes_max=1 << 20)
    kept = store.put(b"kept" * 1000)
    with pytest.raises(StoreFull, match="disk is full"):
        store.put(os.urandom(512 << 10))
    assert len(files(small_disk)) == 1
    assert store.bytes_used == 4000
    assert store.get(kept) == b"kept" * 1000
    store.put(os.urandom(64 << 10))


def test_one_that_fails_does_not_hold_up_those_that_are_finished_with_it(tmp_path: Path) -> None:
    store = store_at(tmp_path)
    first, false, short, last = (store.begin(digest_of(b"%d." % n), 2) for n in range(4))
    for writer, data in ((first, b"0."), (false, b"no"), (short, b"2"), (last, b"3.")):
        writer.write(0, data)
    failed = finish_all([first, false, short, last])
    assert {writer: type(error) for writer, error in failed.items()} == {
        false: BlobCorrupt,
        short: BlobError,
    }
    short.abort()
    assert (store.bytes_used, len(files(tmp_path))) == (4, 2)
    assert [store_at(tmp_path).get(each.digest) for each in (first, last)] == [b"0.", b"3."]


def test_blobs_that_are_put_together_are_synced_before_they_have_names(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, synced = store_at(tmp_path), []
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append(Path(f"/dev/fd/{fd}").resolve()))
    digests = store.put_all([b"one", b"two", b"one"])
    assert digests == [digest_of(b"one"), digest_of(b"two"), digest_of(b"one")]
    assert [each.parent.name for each in synced[:2]] == ["partial", "partial"]
    assert synced[2:] == [tmp_path, *(tmp_path / each.hex()[:2] for each in digests[:2])]


def test_too_many_for_the_store_leave_nothing_half_written(tmp_path: Path) -> None:
    store = store_at(tmp_path)
    with pytest.raises(StoreFull):
        store.put_all([bytes([number]) * 400 for number in range(3)])
    assert (store.bytes_used, files(tmp_path)) == (0, [])


async def test_from_trio(tmp_path: Path) -> None:
    blobs = AsyncBlobStore(store_at(tmp_path, bytes_max=1 << 20))
    data = [os.urandom(1000) for _ in range(20)]
    async with trio.open_nursery() as nursery:
        for each in data + data:
            nursery.start_soon(blobs.put, each)
    for each in data:
        assert await blobs.get(digest_of(each)) == each
    assert await blobs.put_all(data) == list(map(digest_of, data))
    assert blobs.store.bytes_used == 20_000
    writer = await blobs.begin(digest_of(b"ab"), 2)
    await blobs.write(writer, 1, b"b")
    await blobs.write(writer, 0, b"a")
    await blobs.finish(writer)
    assert await blobs.read(digest_of(b"ab"), 0, 2) == b"ab"
    assert await blobs.expire(now_s=1e12, retention_s=1.0) == 21
    assert files(tmp_path) == []


def test_a_full_store_lets_go_what_was_not_used_for_longest(tmp_path: Path) -> None:
    blobs = [bytes([index]) * 300 for index in range(5)]
    store = store_at(tmp_path)
    for data in blobs[:3]:
        store.put(data)
    store.get(digest_of(blobs[0]))
    store.put(blobs[3])
    assert [store.has(digest_of(data)) for data in blobs] == [True, False, True, True, False]
    for data in (blobs[0], blobs[2], blobs[3]):
        store.pin(digest_of(data))
    with pytest.raises(StoreFull, match=r"needed by running tasks.*blob_store_bytes_max"):
        store.put(blobs[4])
    store.unpin(digest_of(blobs[2]))
    store.put(blobs[4])
    assert not store.has(digest_of(blobs[2]))
    assert store.bytes_used == 900


def test_room_is_made_by_looking_at_what_goes(tmp_path: Path) -> None:
    """Not at everything that is there: a full store is full for good."""

    class Watched(OrderedDict[bytes, None]):
        looks = 0

        def __iter__(self) -> Iterator[bytes]:
            for key in super().__iter__():
                Watched.looks += 1
                yield key

    store = store_at(tmp_path, bytes_max=100)
    for number in range(100):
        store.put(bytes([number]))
    store.spare.plain = Watched(store.spare.plain)
    for number in range(100, 150):
        store.put(bytes([number]))
    assert Watched.looks == 50
    assert len(files(tmp_path)) == 100


@pytest.mark.parametrize("harm", ["unlink", "truncate", "alter", "folder"])
def test_a_lost_file_is_told_once_and_may_come_back(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, harm: str
) -> None:
    store = store_at(tmp_path)
    digest = store.put(b"hello", pin=True)
    (path,) = files(tmp_path)
    path.unlink()
    if harm == "truncate":
        path.write_bytes(b"he")
    elif harm == "alter":
        path.write_bytes(b"jello")
    elif harm == "folder":
        path.mkdir()
    for _ in range(3):
        with pytest.raises(BlobAbsent):
            store.get(digest)
    assert not store.has(digest)
    assert store.bytes_used == 0
    assert len([record for record in caplog.records if "was lost on disk" in record.message]) == 1
    if harm == "folder":
        path.rmdir()
    store.put(b"hello")
    with pytest.raises(StoreFull):
        store.put(b"x" * 1000)  # it is pinned as before
    store.unpin(digest)
    store.put(b"x" * 1000)


def test_whoever_let_a_lost_blob_go_is_not_harmed(tmp_path: Path) -> None:
    store = store_at(tmp_path)
    digest = store.put(b"hello", pin=True)
    files(tmp_path)[0].unlink()
    with pytest.raises(BlobAbsent):
        store.read(digest, 0, 5)
    store.unpin(digest)
    with pytest.raises(BlobAbsent):
        store.unpin(digest)


def test_what_was_paid_for_goes_last_and_never_without_a_word(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    paid, other, *more = (bytes([index]) * 300 for index in range(6))
    store = store_at(tmp_path)
    for data in (paid, other, more[0]):
        store.put(data)
    store.keep(digest_of(paid))
    store.keep(digest_of(b"absent"))
    for data in more[1:3]:
        store.put(data)
    assert store.has(digest_of(paid))
    assert (caplog.records, store.spare.list_alarms()) == ([], [])
    for data in more[1:3]:
        store.pin(digest_of(data))
    store.put(more[3])
    assert not store.has(digest_of(paid))
    assert digest_of(paid).hex()[:16] in caplog.text
    (alarm,) = store.spare.list_alarms()
    assert "(1)" in alarm
    assert store.bytes_used == 900


def test_small_blobs_fill_the_store_by_their_number(tmp_path, monkeypatch):
    monkeypatch.setattr(blob_store, "PLAIN_MIN", 2)
    store = store_at(tmp_path, 8 * blob_store.BLOCK_BYTES)
    pinned, paid = store.put(b"pinned", pin=True), store.put(b"paid")
    store.keep(paid)
    alone = [store.put(b"%d" % number) for number in range(20)]
    assert list(filter(store.has, alone)) == alone[-8:]
    together = store.put_all([b"a", b"b", b"c"])
    kept = {pinned, paid, *alone[-5:], *together}
    assert {bytes.fromhex(path.name) for path in files(tmp_path)} == kept
    assert store.spare.list_alarms() == []


def test_a_store_that_opens_with_too_many_blobs_keeps_its_number(tmp_path, monkeypatch):
    digests = store_at(tmp_path).put_all([b"%d" % number for number in range(10)])
    monkeypatch.setattr(blob_store, "PLAIN_MIN", 2)
    store = store_at(tmp_path)
    assert all(map(store.has, digests))
    assert store.has(store.put(b"new"))
    assert len(files(tmp_path)) == 10
