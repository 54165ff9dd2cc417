"""Large results travel back while their seller still reads them, and are placed only when whole."""

import os
import shutil
from collections import defaultdict
from contextlib import closing
from math import inf
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
import trio
import trio.testing

from econode.exec import transfer
from econode.exec.folders.receiving.delivery import Delivery
from econode.exec.folders.receiving.judging import DeliveredRun
from econode.exec.formats import messages
from econode.exec.formats.manifest import count_bytes, split_keys
from econode.exec.formats.messages import Chunks, FilePiece, Get, Outcome, Poll, Progress
from econode.exec.formats.states import RunState
from econode.exec.link import SellerLink
from econode.exec.run.early_download import EarlyDownload
from econode.exec.run.remote_command import RemoteCommand
from econode.problem import Problem
from econode.project.writing import PARTIAL_PREFIX
from node.exec.channel import Channel
from node.exec.queue.hosted import HostedRun
from node.exec.queue.records import RunRecord
from node.exec.queue.selling import HostedSales
from node.exec.queue.store import RunStore
from node.exec.seller.requests import CommandServer
from tests.exec.trips import OPENED, Trip, read_tree, shell
from tests.waiting import wait_until

SIZE, RUN = 10_000_000, b"r" * 16
MAKE = f"head -c {SIZE} /dev/urandom >out.dat"


class Partner:
    """A seller's store, and a buyer's early download from it. The line drops after `gets_left`."""

    def __init__(self, top, script=""):
        self.trip = Trip(top, f"echo x >note.txt; {script}")
        self.trip.send()
        self.job, self.home = self.trip.job, self.trip.home
        self.sent, self.gets_left, self.lies = b"", inf, False
        early = EarlyDownload(self, self.trip.project, self.job.id, self.job.shipment.baseline)
        self.early = OPENED.enter_context(closing(early))

    def with_timeout(self, _):
        return self

    def make_problem(self, detail):
        return Problem("seller-failed", detail)

    def ask_all(self, requests, _):
        for request in requests:
            self.gets_left -= 1
            if self.gets_left < 0:
                raise self.make_problem("the line has dropped")
            recipe = messages.decode(request, Get).recipe
            chunks = self.trip.store.get(split_keys(recipe))
            self.sent += recipe
            yield Chunks([chunk[::-1] for chunk in chunks] if self.lies else chunks)

    def collect(self, script, announce=None):
        """Returns the pieces that were announced, unless `announce` takes them."""
        shell(self.trip.there, script)
        pieces = []
        recipe = self.job.checkout.collect(
            self.job.shipment.entries, (), 1 << 30, True, announce=announce or pieces.extend
        )
        self.changes = self.trip.store.read_manifest(recipe)
        return pieces

    def fetch_early(self, pieces, is_done=None):
        size = count_bytes(self.sent + b"".join(piece.keys for piece in pieces))
        self.early.add_pieces(pieces)
        wait_until(
            is_done or (lambda: count_bytes(self.sent) == size), "the pieces are asked for", 60
        )

    def deliver(self):
        self.early.finish()
        run = DeliveredRun(self.job.id, "bob", True, self.job.shipment.baseline)
        delivery = Delivery(self.trip.project, run, self.early.staging)
        delivery.deliver(self.changes, lambda keys: transfer.download(self, None, keys))
        assert read_tree(self.home) == read_tree(self.trip.there)
        assert not self.list_partial()
        return delivery.report

    def list_partial(self):
        return list(self.home.glob(f"{PARTIAL_PREFIX}*"))


def test_chunks_come_while_the_seller_reads_and_none_comes_twice(tmp_path):
    partner = Partner(tmp_path)
    partner.collect(
        f"{MAKE}; mkdir d; head -c {SIZE} /dev/urandom >d/b.dat; printf 1 >small.txt",
        partner.fetch_early,
    )
    assert count_bytes(partner.sent) > SIZE
    assert list(read_tree(partner.home)) == ["note.txt"]
    assert not partner.deliver().remarks
    assert count_bytes(partner.sent) == 2 * SIZE + 1


@pytest.mark.parametrize("edit", ["printf new | dd of=out.dat conv=notrunc", "sed -i 1d out.dat"])
def test_only_the_changed_chunks_of_a_file_that_was_sent_come_back(tmp_path, edit):
    partner = Partner(tmp_path, MAKE)
    partner.fetch_early(partner.collect(edit), lambda: partner.sent)
    partner.deliver()
    assert count_bytes(partner.sent) < SIZE / 10


def test_a_file_that_a_fetch_during_the_run_has_brought_is_not_sent_again(tmp_path):
    partner = Partner(tmp_path)
    partner.trip.fetch(MAKE, is_over=False)
    pieces = partner.collect("printf more >>out.dat")
    marker = FilePiece(b"marker", pieces[0].keys[:24])
    partner.fetch_early([*pieces, marker], lambda: partner.sent)
    assert partner.sent == marker.keys
    partner.deliver()
    assert count_bytes(partner.sent) < SIZE / 10


@pytest.mark.parametrize(
    "distort",
    [
        lambda pieces: pieces[::-1],
        lambda pieces: pieces[1:],
        lambda pieces: pieces * 2,
        lambda pieces: [FilePiece(b"../elsewhere.dat", piece.keys) for piece in pieces],
    ],
    ids=["reordered", "missed", "too long", "other path"],
)
def test_the_final_list_decides_what_a_file_holds(tmp_path, distort):
    partner = Partner(tmp_path)
    partner.fetch_early(distort(partner.collect(MAKE)))
    partner.deliver()
    assert not (partner.home.parent / "elsewhere.dat").exists()


def test_a_malformed_piece_is_ignored(tmp_path):
    partner = Partner(tmp_path)
    pieces = partner.collect(MAKE)
    partner.fetch_early(pieces[:1])
    partner.early.add_pieces([FilePiece(b"out.dat", b"short")])
    partner.deliver()


def test_wrong_content_is_not_kept(tmp_path):
    partner = Partner(tmp_path)
    partner.lies = True
    partner.fetch_early(partner.collect(MAKE), lambda: partner.sent)
    with pytest.raises(Problem, match="other content"):
        partner.deliver()
    assert os.listdir(partner.home) == ["note.txt"]


def test_the_delivery_fetches_what_a_dropped_line_has_left_out(tmp_path):
    partner = Partner(tmp_path)
    partner.gets_left = 2
    partner.fetch_early(partner.collect(MAKE), lambda: partner.gets_left < 0)
    partner.gets_left = inf
    partner.deliver()
    assert count_bytes(partner.sent) == SIZE


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_later_fetch_brings_all_after_an_interruption(tmp_path, is_killed):
    partner = Partner(tmp_path)
    partner.fetch_early(partner.collect(MAKE))
    partner.early.finish()
    if not is_killed:
        partner.early.close()
    assert bool(partner.list_partial()) == is_killed
    assert not (partner.home / "out.dat").exists()
    partner.trip.deliver(partner.changes)
    assert read_tree(partner.home) == read_tree(partner.trip.there)
    assert not partner.list_partial()


def test_parts_that_were_deleted_meanwhile_come_again(tmp_path):
    partner = Partner(tmp_path)
    partner.fetch_early(partner.collect(MAKE))
    partner.early.finish()
    shutil.rmtree(*partner.list_partial())
    partner.deliver()


def test_a_follower_asks_for_each_piece_once():
    pieces = (FilePiece(b"a", b"1"), FilePiece(b"a", b"2"), FilePiece(b"b", b"3"))
    seller = Mock()
    seller.ask.side_effect = [
        Progress(True, pieces=pieces[:2]),
        Progress(True, pieces=pieces[2:]),
        Progress(True, outcome=Outcome(0)),
    ]
    command = RemoteCommand(SellerLink(None, "peer", "bob"))
    command.polled_seller = seller
    taken = []
    command.follow(print, print, on_pieces=taken.extend)
    assert tuple(taken) == pieces
    assert [call.args[0].known_pieces for call in seller.ask.call_args_list] == [0, 2, 3]


async def test_a_waiting_poll_gets_new_pieces_if_it_asks_and_has_paid(tmp_path, autojump_clock):
    record = RunRecord(b"job", b"/project", (), state=RunState.RUNNING)
    run = HostedRun(RunStore(tmp_path), b"buyer", RUN, record)
    services = defaultdict(Mock, {Channel: Mock(wait_for_send_capacity=AsyncMock())})
    services[HostedSales] = Mock(find_run=lambda *_: run, explain_wait=lambda _: "")
    CommandServer(SimpleNamespace(services=services, lost_machines=()))

    async def poll(known_pieces):
        request = messages.encode(Poll(RUN, 0, "", known_pieces=known_pieces))
        return messages.decode(await services[Channel].serve(b"buyer", b"job", request), Progress)

    pieces = [FilePiece(b"out.dat", b"%d" % n) for n in range(messages.PIECES_AT_ONCE + 1)]

    async def announce():
        await trio.testing.wait_all_tasks_blocked()
        run.add_pieces(pieces)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(announce)
        first = await poll(0)
    assert [*first.pieces, *(await poll(len(first.pieces))).pieces] == pieces
    assert trio.current_time() == 0  # on the test's clock, no poll has waited for its timeout
    assert not (await poll(None)).pieces  # release 0.7.0 does not ask
    record.is_unpaid = True
    assert not (await poll(0)).pieces
