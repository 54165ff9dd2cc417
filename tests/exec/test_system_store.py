"""A seller's store of a buyer's system: once, verified, and deleted when nothing names it."""

import os
from math import inf
from unittest.mock import Mock

import pytest

from econode.exec.folders.chunking import cut_bytes
from econode.exec.formats.manifest import EntryKind, ManifestEntry, encode_manifest, make_key
from econode.exec.formats.system_messages import (
    BLOCK_BYTES,
    SystemBlock,
    SystemFileIndex,
    SystemPart,
)
from identity.errors import InvalidSchema
from node.exec.seller.lazy_files import LazyFiles, LazyPart, Wants
from node.exec.system.store import SystemStore
from tests.waiting import until

LARGE = os.urandom(BLOCK_BYTES + 10)


def cut(data):
    return [data[start : start + BLOCK_BYTES] for start in range(0, len(data), BLOCK_BYTES)]


def make_entry(name, data, modified_ns=10**9):
    return ManifestEntry(
        name, EntryKind.FILE, b"".join(map(make_key, cut(data))), 0o644, modified_ns
    )


class Shop:
    def __init__(self, folder):
        self.folder = folder
        self.chunks = {}
        self.restart()

    def restart(self):
        self.store = SystemStore(self.folder, lambda keys: [self.chunks[key] for key in keys])
        self.store.load()

    def adopt(self, *entries):
        recipe, chunks = cut_bytes(encode_manifest(entries))
        self.chunks |= chunks
        return self.store.adopt(SystemPart(b"/usr", recipe))

    def put(self, listing, index, data, numbers=None):
        blocks = [SystemBlock(SystemFileIndex(listing.id, index), *x) for x in enumerate(cut(data))]
        blocks = blocks if numbers is None else [blocks[number] for number in numbers]
        self.store.put(blocks, [listing] * len(blocks))

    def list_lacking(self, listing):
        return list(self.store.list_lacking(listing))


@pytest.fixture
def shop(tmp_path):
    return Shop(tmp_path / "systems")


def test_a_file_counts_once_all_its_blocks_have_come_in_any_order(shop):
    listing = shop.adopt(make_entry(b"a", LARGE), make_entry(b"copy", LARGE))
    shop.put(listing, 0, LARGE, [1, 1])
    assert shop.list_lacking(listing) == [0]
    with pytest.raises(InvalidSchema, match="not the one that is listed"):
        shop.put(listing, 0, LARGE[::-1], [0])
    shop.put(listing, 1, LARGE, [0])
    assert shop.list_lacking(listing) == []


def test_trees_share_the_files_and_keep_each_ones_time(shop):
    first = shop.adopt(make_entry(b"a", LARGE), make_entry(b"twin", LARGE, 5))
    shop.put(first, 0, LARGE)
    with pytest.raises(OSError, match="full"):
        shop.store.write_tree(first, b"/usr", len(LARGE))
    tree = shop.store.write_tree(first, b"/usr", 2 * len(LARGE))
    assert [(tree / x).stat().st_mtime_ns for x in ("a", "twin")] == [10**9, 5]
    assert (tree / "twin").read_bytes() == LARGE
    upgraded = shop.adopt(make_entry(b"a", LARGE, 7))
    new_tree = shop.store.write_tree(upgraded, b"/usr", len(LARGE))
    assert ((new_tree / "a").stat().st_mtime_ns, tree.exists()) == (7, False)
    assert len(LARGE) < shop.store.count_bytes() < 1.3 * len(LARGE)


def test_a_tree_in_use_is_neither_replaced_nor_changed(shop):
    old, new = (shop.adopt(make_entry(b"a", b"text", time)) for time in (1, 2))
    shop.put(old, 0, b"text")
    tree = shop.store.write_tree(old, b"/usr", 1 << 20)
    with shop.store.hold([old.id]):
        shop.store.write_tree(new, b"/usr", 1 << 20)
        shop.store.evict(inf, [])
    assert ((tree / "a").stat().st_mtime_ns, (tree / "a").read_bytes()) == (1, b"text")


def test_after_a_crash_unsynced_files_are_verified(shop):
    listing = shop.adopt(make_entry(b"a", LARGE), make_entry(b"b", b"text"))
    shop.put(listing, 0, LARGE)
    shop.put(listing, 1, b"text")
    tree = shop.store.write_tree(listing, b"/usr", 1 << 20)
    (tree / "a").write_bytes(bytes(len(LARGE)))  # as after a loss of power
    shop.restart()
    assert (shop.list_lacking(listing), shop.store.find_tree(listing.id)) == ([0], None)
    shop.put(listing, 0, LARGE)
    shop.store.write_tree(listing, b"/usr", 1 << 20)
    shop.store.sync()
    size = shop.store.count_bytes()
    shop.restart()
    assert (shop.store.find_tree(listing.id), shop.store.count_bytes()) == (tree, size)


def test_a_file_goes_with_the_last_listing_that_names_it(shop):
    old = shop.adopt(make_entry(b"a", LARGE), make_entry(b"b", b"text"))
    new = shop.adopt(make_entry(b"b", b"text"))
    shop.put(old, 0, LARGE)
    shop.put(old, 1, b"text")
    shop.store.evict(inf, [new.id])
    assert (shop.list_lacking(old), shop.list_lacking(new)) == ([0], [])
    shop.store.evict(inf, [])
    assert shop.store.count_bytes() == 0
    assert not [path for path in shop.folder.rglob("*") if path.is_file()]


def test_a_buyer_cannot_test_guesses_about_files_that_containers_do_not_show(shop, tmp_path):
    (tmp_path / "guess").write_bytes(b"1234")
    listing = shop.adopt(make_entry(b"guess", b"1234"))
    assert not shop.store.obtain(listing, 0, bytes(tmp_path))
    (tmp_path / "link").symlink_to("/usr/bin")
    with open("/usr/bin/env", "rb") as file:
        listing = shop.adopt(make_entry(b"env", file.read()))
    for target in (bytes(tmp_path / "link"), b"/usr/../usr/bin"):
        assert not shop.store.obtain(listing, 0, target)
        listing.is_compared[0] = False
    assert shop.store.obtain(listing, 0, b"/usr/bin")


@pytest.mark.parametrize("target", [b"/usr\0", b"/home/ann/../../usr", b"usr", b"/proc", b"/\xff"])
def test_a_part_needs_a_path_at_which_it_could_be_mounted(shop, target):
    with pytest.raises(InvalidSchema, match="expected"):
        shop.store.adopt(SystemPart(target, b""))


def test_long_links_count_as_the_disk_counts_them(shop):
    links = [ManifestEntry(b"%03d" % number, EntryKind.LINK, b"x" * 100) for number in range(500)]
    tree = shop.store.write_tree(shop.adopt(*links), b"/usr", 1 << 30)
    assert shop.store.count_bytes() >= sum(512 * x.lstat().st_blocks for x in tree.iterdir())


def test_the_listings_of_running_commands_are_bounded_together(shop, monkeypatch):
    monkeypatch.setattr("node.exec.system.store._ALIVE_ENTRIES_MAX", 2)
    monkeypatch.setattr("node.exec.system.store._LOADED_MAX", 1)
    used = [shop.adopt(make_entry(name, b"text")) for name in (b"a", b"b")]
    with pytest.raises(OSError, match="too many different systems"):
        shop.adopt(make_entry(b"c", b"text"))
    used.clear()
    assert shop.adopt(make_entry(b"c", b"text"))


async def test_a_file_is_asked_for_again_until_it_has_come(shop, nursery, monkeypatch):
    """Its first blocks may have been lost, or another run's request may have failed."""
    listing = shop.adopt(make_entry(b"a", LARGE))
    wants, run, asked = Wants(), Mock(phase=""), []

    async def make_room(size):
        assert size <= 2 * len(LARGE)

    def announce():
        if reads := wants.list_after(asked[-1].number if asked else 0):
            asked.append(reads)

    files = LazyFiles(run, [LazyPart(listing, b"/opt/a")], shop.store, wants, make_room, announce)
    for name in ("_ASK_AGAIN_SECONDS", "_NOTICE_SECONDS"):
        monkeypatch.setattr(f"node.exec.seller.lazy_files.{name}", 0.01)
    files._note_miss(0, 0)
    nursery.start_soon(files.watch)
    await until(lambda: len(asked) > 2)
    assert {reads.needed for reads in asked} == {(SystemFileIndex(listing.id, 0),)}
    run.set_phase.assert_called_with("it waits for a file from your machine: /opt/a/a", "file")
    shop.put(listing, 0, LARGE)
    files.note_supply()
    assert wants.list_after(0) is None


def test_a_listing_must_have_the_folder_of_each_entry(shop):
    with pytest.raises(InvalidSchema, match="in no listed folder"):
        shop.adopt(make_entry(b"a/b", b"text"))
