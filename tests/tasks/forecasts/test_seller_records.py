"""The rate of checks, and the lasting records of sellers from which it follows."""

import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
import trio

from crdt import facts
from econode.functions.scheduling.check_rate import CHECK_INTERVAL_MAX, compute_check_interval
from identity.keys import PrivateKey, compute_peer_id
from identity.schema import U63_MAX
from node.ledger.ledger import Ledger
from node.tasks.forecasts import inviters, outvoted, seller_records
from node.tasks.forecasts.outvoted import OutvotedListener, OutvotedSellers
from node.tasks.forecasts.seller_records import FILE_NAME, HonestyRecord, SellerRecords
from protocols.ledger.operations.operation import Transfer
from protocols.step import BatchToStore
from protocols.tasks.shunning import SHUN_MS
from tests.ledger.network import MEMBERS, Network
from tests.ledger.rules.spot_town import SpotTown, make_leaf

FOUNDER, ME = MEMBERS[0], PrivateKey(bytes([99] * 32))
KEYS = [PrivateKey(bytes([100 + n] * 32)) for n in range(5)]
LIAR, CHILD, GRANDCHILD, SIBLING, GUEST = (key.public for key in KEYS)
NEW = HonestyRecord(0, False, False)


def make_node(path, ledger=None, committee=b"", me=ME.public):
    """A light node's context, unless it has a ledger."""
    node = SimpleNamespace(
        home=SimpleNamespace(path=path),
        key=SimpleNamespace(public=me),
        config=SimpleNamespace(network=SimpleNamespace(light=ledger is None)),
        ledger=ledger,
        main_id=committee,
    )
    node.services = {OutvotedSellers: OutvotedSellers(node)}
    return node


async def start(*context):
    records = SellerRecords(make_node(*context))
    await records.load()
    return records


@asynccontextmanager
async def open_family(path):
    """Records over a real ledger of invitations, each through a temporary account."""
    network, (liar, child, grandchild, sibling, guest) = Network(), KEYS
    invited = [(FOUNDER, liar), (liar, child), (child, grandchild), (FOUNDER, sibling)]
    invited += [(FOUNDER, ME), (ME, guest)]
    async with Ledger.open(path / "ledger.sqlite3", network.id) as ledger:
        ledger.append(network.make_genesis_batch())
        for number, (inviter, newcomer) in enumerate(invited):
            between, amount = PrivateKey(bytes([200 + number] * 32)), 100 - 10 * number
            network._nonces |= {between.public: 0, newcomer.public: 0}
            ledger.append(network.order((inviter, Transfer(between.public, amount))))
            ledger.append(network.order((between, Transfer(newcomer.public, amount - 1))))
        ledger.append(network.order((liar, Transfer(SIBLING, 1))))  # A later gift is no invitation.
        yield await start(path, ledger, network.committee.id)


def test_checks_thin_out_for_a_modest_price_and_more_slowly_for_a_suspect():
    plain, suspect = ([compute_check_interval(n, x) for n in range(300)] for x in (False, True))
    assert (plain, suspect) == (sorted(plain), sorted(suspect))
    assert (plain[0], suspect[0], plain[-1], suspect[-1]) == (
        1,
        1,
        CHECK_INTERVAL_MAX,
        CHECK_INTERVAL_MAX,
    )
    assert 30 < sum(1 - each / CHECK_INTERVAL_MAX for each in plain) < 60
    assert suspect[plain.index(CHECK_INTERVAL_MAX) - 1] == 1
    assert (compute_check_interval(-1, False), compute_check_interval(U63_MAX, True)) == (
        1,
        CHECK_INTERVAL_MAX,
    )


async def test_counts_are_written_at_a_stop_and_a_doubt_only_resets_one(tmp_path):
    records = await start(tmp_path)
    for seller in (LIAR, CHILD, CHILD):
        records.note_passed(seller, 7)
    records.note_doubted(LIAR)
    assert not (tmp_path / FILE_NAME).exists()
    await records.leave()
    records = await start(tmp_path)
    assert (records.read(LIAR), records.read(CHILD).passed) == (NEW, 14)


async def test_a_running_node_writes_counts_without_a_stop(tmp_path, autojump_clock):
    records = await start(tmp_path)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(records.run)
        await trio.testing.wait_all_tasks_blocked()
        records.note_passed(CHILD, 3)
        while not (tmp_path / FILE_NAME).exists():
            await trio.sleep(1)
        nursery.cancel_scope.cancel()
    assert (await start(tmp_path)).read(CHILD).passed == 3


async def test_an_outvoted_seller_is_avoided_for_a_week_and_stays_a_suspect(tmp_path, monkeypatch):
    records = await start(tmp_path)
    records.note_passed(LIAR, 60)
    await records.leave()
    records.note_outvoted(LIAR)
    records = await start(tmp_path)  # as after a crash: the count on disk is still 60
    assert records.read(LIAR) == (0, True, True)
    later_ms = seller_records.read_clock_ms() + SHUN_MS
    monkeypatch.setattr(seller_records, "read_clock_ms", lambda: later_ms)
    records.note_passed(LIAR, 2)
    assert records.read(LIAR) == (2, True, False)


async def test_the_released_file_of_outvoted_sellers_counts(tmp_path):
    released = {compute_peer_id(LIAR): seller_records.read_clock_ms()}
    (tmp_path / outvoted.FILE_NAME).write_text(json.dumps(released))
    assert (await start(tmp_path)).read(LIAR) == (0, True, True)


async def test_keys_that_a_liar_invited_earlier_lose_their_good_records(tmp_path):
    async with open_family(tmp_path) as records:
        for seller in (CHILD, GRANDCHILD, SIBLING):
            records.note_passed(seller, 60)
        records.note_outvoted(LIAR)
        suspect = (HonestyRecord(0, True, False), LIAR)
        assert await records.read_all() == {
            LIAR: ((0, True, True), LIAR),
            CHILD: suspect,
            GRANDCHILD: suspect,
            SIBLING: ((60, False, False), None),
        }
        records.note_passed(CHILD, 5)
        await records.leave()
    assert (await start(tmp_path)).read(CHILD) == (5, True, False), "also without the ledger"


async def test_reading_a_new_key_has_its_inviters_traced(tmp_path):
    async with open_family(tmp_path) as records, trio.open_nursery() as nursery:
        records.note_outvoted(LIAR)
        nursery.start_soon(records.run)
        while not records.read(GRANDCHILD).is_suspect:
            await trio.sleep(0.001)
        nursery.cancel_scope.cancel()


async def test_the_owners_guests_do_not_answer_for_the_owners_inviter(tmp_path):
    async with open_family(tmp_path) as records:
        records.note_outvoted(FOUNDER.public)
        for seller in (GUEST, SIBLING):
            records.note_passed(seller, 1)
        await records.read_all()
        assert [records.read(x).is_suspect for x in (GUEST, SIBLING)] == [False, True]


async def test_a_chain_too_long_to_follow_makes_a_suspect(tmp_path, monkeypatch):
    monkeypatch.setattr(inviters, "CHAIN_MAX", 5)
    async with open_family(tmp_path) as records:
        for seller in (CHILD, GRANDCHILD):
            records.note_passed(seller, 1)
        await records.read_all()
        assert [records.read(x).is_suspect for x in (CHILD, GRANDCHILD)] == [False, True]


async def test_forgiveness_lasts_until_the_next_lost_vote(tmp_path, monkeypatch):
    async with open_family(tmp_path) as records:
        records.note_outvoted(LIAR)
        records.note_passed(GRANDCHILD, 0)
        await records.forgive(CHILD)
        await records.read_all()
        assert (records.read(CHILD), records.read(GRANDCHILD).is_suspect) == (NEW, True)
        await records.forgive(LIAR)
        assert (records.read(LIAR), records.read(GRANDCHILD)) == (NEW, NEW)
        assert (await start(tmp_path)).read(LIAR) == NEW
        later_ms = seller_records.read_clock_ms() + 1
        monkeypatch.setattr(seller_records, "read_clock_ms", lambda: later_ms)
        records.note_outvoted(LIAR)
        assert records.read(CHILD).is_suspect


async def test_the_fullest_record_fits_its_file_and_drops_the_oldest_seller(tmp_path):
    records, largest = await start(tmp_path), seller_records._Entry(*[U63_MAX] * 3, LIAR)
    keys = [PrivateKey(n.to_bytes(32)).public for n in range(seller_records.RECORDS_MAX + 1)]
    for key in keys:
        records._put(key, largest)
    await records.leave()
    records = await start(tmp_path)
    assert [records.read(key).passed for key in keys[:2]] == [0, U63_MAX]


@pytest.mark.parametrize(
    "content",
    [b"{", b"\xff", b"[" * 9999, b'{"sellers": {"x": {}}}', b'{"sellers": {"x": {"passed": -1}}}'],
    ids=range(5),
)
async def test_a_damaged_file_is_a_warning_until_it_is_written_again(tmp_path, content):
    (tmp_path / FILE_NAME).write_bytes(content)
    records = await start(tmp_path)
    assert (records.read(LIAR), "damaged" in records.list_warnings()[0]) == (NEW, True)
    records.note_passed(LIAR, 1)
    await records.leave()
    assert records.list_warnings() == (await start(tmp_path)).list_warnings() == []


async def test_an_unwritable_file_is_a_warning_and_the_counts_are_kept(tmp_path):
    records = await start(tmp_path)
    (tmp_path / FILE_NAME).mkdir()
    records.note_passed(LIAR, 1)
    await records.leave()
    assert "cannot be written" in records.list_warnings()[0]
    (tmp_path / FILE_NAME).rmdir()
    await records.leave()
    assert (await start(tmp_path)).read(LIAR).passed == 1


@pytest.mark.parametrize("buyer", ["alice", "m1"])
@pytest.mark.parametrize("has_ended", [False, True])
def test_a_strike_counts_only_in_the_nodes_own_task(tmp_path, buyer, has_ended):
    town = SpotTown()
    town.results["m4"] = lambda number: make_leaf(number, "wrong")
    town.buy()
    while not (town.outcomes() if has_ended else town.of(facts.Outvoted)):
        town.step()
    node = make_node(tmp_path, me=town.keys[buyer])
    place = SimpleNamespace(node=node, services=node.services, chain=town)
    batch = BatchToStore(
        b"", 1, b"", town.state.time_ms, (), (), (), None, tuple(town.of(facts.Fact))
    )
    OutvotedListener(place).on_executed(batch)
    assert SellerRecords(node).read(town.keys["m4"]).is_suspect == (buyer == "alice")
