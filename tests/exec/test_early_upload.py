"""Files leave while the scan still runs, and are laid out while they arrive."""

import mmap
import os
import random
import shutil
import tracemalloc
from collections import defaultdict
from contextlib import closing, suppress
from math import inf
from types import SimpleNamespace

import pytest
import trio

from econode.exec import transfer
from econode.exec.folders import chunking, project
from econode.exec.folders.chunking import cut_bytes
from econode.exec.folders.scope import Scope
from econode.exec.folders.sending.shipment import pack
from econode.exec.formats import messages
from econode.exec.formats.manifest import EntryKind, ManifestEntry, encode_manifest, make_key
from econode.exec.formats.messages import Chunks, Done, Expect, Lacking
from econode.exec.run import upload
from econode.problem import InvalidBytes, Problem
from node.exec.queue.hosted import BuyerRuns
from node.exec.queue.selling import HostedSales
from node.exec.queue.store import RunStore
from node.exec.seller import storage, uploads
from node.home.config import Config, Storage
from tests.exec.trips import OPENED, Trip, read_tree, shell

BATCH, QUOTA, BUYER = 20_000, 20_000_000, b"b" * 32
FILLER = "for n in $(seq 40); do head -c 4000 /dev/urandom >$n.dat; done"


class Partner:
    """A seller's real handling of uploads, without nodes. Its line drops after `requests_left`."""

    peer = "bob"

    def __init__(self, top, script):
        self.trip = Trip(top, script)
        self.home, self.root = self.trip.home, bytes(self.trip.home)
        sales = SimpleNamespace(runs=defaultdict(BuyerRuns), list_awaited_jobs=lambda _: set())
        config = Config(storage=Storage(command_bytes_max=2 * QUOTA))  # a buyer gets half
        node = SimpleNamespace(
            services={RunStore: RunStore(top), HostedSales: sales}, config=config
        )
        self.disk = node.services[storage.CommandStorage] = storage.CommandStorage(node)
        self.space = self.disk.open_space(BUYER)
        OPENED.enter_context(closing(self.space.store))
        self.server = uploads.UploadServer(node)
        self.received, self.chunks, self.requests_left = bytearray(), [], inf

    def with_timeout(self, _):
        return self

    def ask(self, request, kind):
        return next(self.ask_all([messages.encode(request)], kind))

    def ask_all(self, requests, kind, at_once=1):
        for data in requests:
            if self.requests_left <= 0:
                raise Problem("seller-failed", "the line has dropped")
            self.requests_left -= 1
            request = messages.decode(data, messages.Request)
            self.received += repr(request).encode()
            self.chunks += getattr(request, "chunks", ())
            yield trio.run(self.server.handle, BUYER, request)

    def scan(self):
        early = upload.EarlyUpload(self, self.root, list)
        scope = Scope(self.root, self.root)
        shipment = pack(self.trip.open_project(self.root), scope, self.peer, recipient=early)
        early.end_scan()
        early.wait()
        return shipment

    def upload(self, shipment):
        entries = shipment.entries.values()
        return transfer.upload(self, entries, shipment.open_unhashed_chunks, None, None, self.root)

    @property
    def checkout(self):
        ((_, checkout),) = self.space.idle_checkouts
        return checkout

    def prepare(self, recipe):
        """Prepare the checkout as an order does, and return its files."""
        self.space.end_layout()
        checkout = self.space.take_checkout(self.root)
        checkout.discard_if_changed()
        checkout.prepare(self.space.read_entries([recipe]))
        self.space.idle_checkouts.append((self.root, checkout))
        return read_tree(checkout.folder)


@pytest.fixture(autouse=True)
def _small_batches(monkeypatch):
    for module in (upload, chunking):
        monkeypatch.setattr(module, "BATCH_BYTES", BATCH)
    monkeypatch.setattr(upload, "_WAITING_BATCHES_MAX", inf)
    monkeypatch.setattr(uploads, "_EARLY_BYTES_MIN", BATCH)


def test_the_files_are_in_place_when_the_scan_ends_and_travel_once(tmp_path):
    script = f"mkdir -p a/b; head -c 900000 /dev/urandom >a/large; cd a/b; {FILLER}"
    partner = Partner(tmp_path, script)
    shipment = partner.scan()
    assert read_tree(partner.checkout.folder) == read_tree(partner.home)
    stamp = (large := partner.checkout.folder / "a/large").stat().st_ctime_ns
    assert partner.prepare(partner.upload(shipment)) == read_tree(partner.home)
    assert (len(set(partner.chunks)), large.stat().st_ctime_ns) == (len(partner.chunks), stamp)


def test_a_small_change_waits_for_its_offer(tmp_path):
    partner = Partner(tmp_path, "echo one >a")
    partner.scan()
    assert not partner.received


PRIVATE = {
    "a key": "echo ghp_$(echo x7Kq9ZtB2mVw8Lc4Rn6Yd1Fh5Js3Pg0AeUiO) >private",
    "a password": "echo 'password = \"k3!vq9zr\"' >private",
    "a variable's secret": 'echo "$MY_TOKEN" >private',
    "a key after much else": 'head -c 900000 /dev/urandom >private; echo " $MY_TOKEN" >>private',
    "a name": "echo words >private.pem",
    "a folder's name": "mkdir .ssh; echo words >.ssh/private",
    "an ignored file": "echo private >.econodeignore; echo words >private",
    "a link without consent": "echo words >../private; ln -s ../private private",
    "an image": "cd ..; echo '[{\"Layers\": []}]' >manifest.json;"
    " tar cf project/private manifest.json",
}


@pytest.mark.parametrize("case", PRIVATE)
def test_nothing_leaves_early_that_the_scan_keeps_at_home(tmp_path, monkeypatch, case):
    monkeypatch.setenv("MY_TOKEN", "Zq81kd93LmXp27vB")
    partner = Partner(tmp_path, f"{FILLER}; {PRIVATE[case]}")
    shipment = partner.scan()
    assert not [path for path in shipment.entries if b"private" in path]
    listed = b"".join(entry.recipe for entry in shipment.entries.values())
    assert partner.chunks
    assert all(make_key(chunk) in listed for chunk in partner.chunks)
    assert b"private" not in partner.received.replace(partner.root, b"")


@pytest.mark.parametrize("requests", [1, 4, 9])
def test_an_interrupted_upload_goes_on_where_it_was(tmp_path, requests):
    partner = Partner(tmp_path, f"{FILLER}; head -c 500000 /dev/urandom >large")
    partner.requests_left = requests
    partner.scan()
    partner.requests_left = inf
    assert partner.prepare(partner.upload(partner.scan())) == read_tree(partner.home)
    assert len(set(partner.chunks)) == len(partner.chunks)


def run_at_first_chunk(monkeypatch, change):
    add_chunk, changes = upload.EarlyUpload.add_chunk, [change]

    def change_and_add(*arguments):
        if changes:
            changes.pop()()
        return add_chunk(*arguments)

    monkeypatch.setattr(upload.EarlyUpload, "add_chunk", change_and_add)


@pytest.mark.parametrize("is_mapped", [False, True])
def test_a_file_that_changes_while_it_leaves_arrives_whole(tmp_path, monkeypatch, is_mapped):
    partner, new = Partner(tmp_path, "head -c 6000000 /dev/zero >data"), os.urandom(6_000_000)
    with (partner.home / "data").open("r+b", 0) as file, mmap.mmap(file.fileno(), 0) as mapping:
        mapping[:] = b"1" * len(new)  # later writes to these pages leave the times alone
        target = mapping if is_mapped else file
        run_at_first_chunk(monkeypatch, lambda: target.write(new))
        assert partner.prepare(partner.upload(partner.scan())) == {"data": (new, False)}


@pytest.mark.parametrize("change", ["echo two | tee a b", "rm a b", PRIVATE["a key"] + "; cp p* a"])
def test_a_file_that_changes_later_in_the_scan_is_read_again(tmp_path, monkeypatch, change):
    partner = Partner(tmp_path, "echo one >a")
    run_at_first_chunk(monkeypatch, lambda: shell(partner.home, f"touch b; {change}"))
    found = partner.prepare(partner.upload(partner.scan()))
    assert found.get("a") == ((b"two\n", False) if "two" in change else None)
    assert set(found) - {"a"} == (set() if "rm" in change.split() else {"b"})


@pytest.mark.parametrize("seed", range(12))
def test_whatever_came_before_a_command_finds_the_files_of_home(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(project, "_SETTLED_NS", 10**12)  # so that each scan reads all
    dice = random.Random(seed)
    partner = Partner(tmp_path, "")
    for _ in range(6):
        for name in dice.sample("abcd", 3):
            path = dice.choice([name, f"{name}/x", f"{name}/x/y"])
            size = dice.choice([0, 10, 30_000, 300_000])
            make = dice.choice([f"head -c {size} /dev/urandom >"] * 3 + ["ln -s e ", "mkdir "])
            shell(partner.home, f"rm -rf {name}; mkdir -p $(dirname {path}) e; {make}{path}")
        monkeypatch.setattr(upload, "_WAITING_BATCHES_MAX", dice.choice([0, 1, inf]))
        partner.requests_left = dice.randrange(12)
        with suppress(Problem):
            partner.upload(partner.scan())
        if dice.random() < 0.3:
            trio.run(partner.disk.clear_for_outputs, partner.space)
            partner.space.store.evict(inf, set())
        partner.requests_left = inf
        if dice.random() < 0.7:
            assert partner.prepare(partner.upload(partner.scan())) == read_tree(partner.home)


def announce(partner, *entries, content=b"x"):
    recipe, chunks = cut_bytes(content)
    partner.ask(Expect(partner.root, recipe, encode_manifest(entries)), Lacking)
    partner.ask(Chunks(list(chunks.values())), Done)


def test_no_expected_file_is_written_through_a_link_or_outside(tmp_path):
    partner = Partner(tmp_path, "echo one >a")
    (outside := tmp_path / "outside" / "below").mkdir(parents=True)
    entries = partner.space.read_entries([recipe := partner.upload(partner.scan())])
    partner.prepare(recipe)
    shell(partner.checkout.folder, f"ln -s {outside.parent} link; ln -s {outside}/new to-file")
    partner.checkout.collect(entries, (), QUOTA, is_over=True)
    for path in (b"link/new", b"link/below/new", b"to-file"):
        announce(partner, ManifestEntry(path, EntryKind.FILE, make_key(b"x"), 0o644))
    with pytest.raises(InvalidBytes):
        announce(partner, ManifestEntry(b"../new", EntryKind.FILE, make_key(b"x"), 0o644))
    assert read_tree(outside.parent) == {"below": None}


def test_copies_of_one_key_cannot_fill_the_memory(tmp_path):
    partner, key = Partner(tmp_path, ""), make_key(b"x")
    tracemalloc.start()
    for number in range(8):
        files = encode_manifest([ManifestEntry(b"%d" % number, EntryKind.FILE, key * 100_000)])
        partner.ask(Expect(partner.root, key, files), Lacking)
    partner.received.clear()
    kept, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert kept < 50_000_000


def test_a_checkout_that_vanishes_after_its_last_look_is_written_anew(tmp_path):
    partner = Partner(tmp_path, FILLER)
    partner.prepare(recipe := partner.upload(partner.scan()))
    shutil.rmtree(partner.checkout.folder)
    partner.checkout.prepare(partner.space.read_entries([recipe]))
    assert read_tree(partner.checkout.folder) == read_tree(partner.home)


@pytest.mark.parametrize("room", [inf, QUOTA // 2])
def test_copies_of_one_chunk_cannot_fill_the_disk(tmp_path, monkeypatch, room):
    partner = Partner(tmp_path, "")

    def count_written():
        return sum(x.stat().st_size for x in partner.space.folder.rglob("*") if x.is_file())

    def measure_disk(_):
        return SimpleNamespace(free=storage._RESERVE_BYTES + room - count_written())

    monkeypatch.setattr(shutil, "disk_usage", measure_disk)
    recipe, _ = cut_bytes(content := os.urandom(8_000))
    partner.ask(Chunks([content]), Done)
    for number in range(40):
        files = encode_manifest([ManifestEntry(b"%d" % number, EntryKind.FILE, recipe * 200)])
        partner.ask(Expect(partner.root, recipe, files), Lacking)
    for _ in range(400):
        partner.ask(Chunks([]), Done)
    assert 3_000_000 < count_written() <= min(room, QUOTA)
