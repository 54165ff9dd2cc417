"""What proves the members of each epoch stays when its entries go, and is enough for everybody."""

import contextlib
import sqlite3
from itertools import chain, pairwise
from pathlib import Path

import pytest
import trio

from node.ledger.audit.exports import export_logs
from node.ledger.audit.imports import import_archive, verify_archive
from node.ledger.audit.prove import prove
from node.ledger.audit.prune import find_target, prune
from node.ledger.audit.verify import verify_ledger
from node.ledger.epoch_ends import collect_ends, read_ends, seek_ends
from node.ledger.ledger import Ledger
from node.ledger.served import count_ends, read_committed
from node.ledger.states import build_ends
from node.pbft.serving import Serving
from node.problem import Problem
from protocols.ledger.operations.operation import Transfer
from protocols.ledger.proofs.light import make_anchor, verify_bundle
from protocols.messages import OfferState
from protocols.pbft.followed import Followed
from protocols.step import ServeOffer
from tests.ledger.network import CREATED_MS, Network
from tests.ledger.rules.village import ALICE, BOB, form, make_main
from tests.ledger.test_crossing_prove import change_members, renew, take, write

LAST = 12
STATE = 10
EPOCHS = 3


@pytest.fixture
def network() -> Network:
    return Network()


@pytest.fixture
def path(tmp_path: Path, network: Network) -> Path:
    """Three changes of the members, pruned up to a state behind all of them."""

    async def run() -> None:
        async with opened(tmp_path / "ledger.sqlite3", network) as ledger:
            ledger.append(network.make_genesis_batch())
            for batch in network.make_epochs():
                ledger.append(batch)
                ledger.put_certificate(*certify(network, batch.entry))
            while network.chain.get_position() < LAST:
                batch = network.make_batch()
                ledger.append(batch)
                ledger.put_certificate(*certify(network, batch.entry))
                if batch.position == STATE:
                    await ledger.keep_state(network.make_snapshot())
            await ledger.flush()
            target = await find_target(ledger, network.committee.id, before=None, until_ms=None)
            assert target is not None
            assert (await prune(ledger, target)).position == STATE

    trio.run(run)
    return tmp_path / "ledger.sqlite3"


@contextlib.asynccontextmanager
async def opened(path: Path, network: Network):
    async with Ledger.open(path, network.id) as ledger:
        yield ledger


def certify(network: Network, entry):
    return entry.header.author, entry.header.position, network.certify(entry)


def test_a_ledger_pruned_past_changes_of_the_members_is_proven(
    path: Path, network: Network
) -> None:
    report = verify_ledger(path, network.genesis)
    assert report.findings == []
    assert report.is_valid
    assert (report.held, report.epoch) == ([(0, 0), (STATE + 1, LAST)], EPOCHS)


def test_a_certificate_that_comes_back_after_a_restart_is_no_fault(
    path: Path, network: Network
) -> None:
    """A member keeps the one of its epoch's beginning among its votes, and tells it again."""

    async def put() -> None:
        async with opened(path, network) as ledger:
            ends = await collect_ends(ledger, network.committee.id, LAST)
            assert ends == []  # of the entries nothing is left
            data = await ledger.read_epoch_ends(network.committee.id)
            assert len(data) == EPOCHS
            begun = network.chain.get_committee().start
            offer = await ask(ledger, network, 0)
            followed = Followed(network.committee)
            followed.take(offer.epochs)
            (end,) = followed.list_ends(EPOCHS)[EPOCHS - 1 :]
            ledger.put_certificate(network.committee.id, begun, end.certificate)

    trio.run(put)
    assert verify_ledger(path, network.genesis).findings == []


async def ask(ledger: Ledger, network: Network, epoch: int) -> OfferState:
    serve = ServeOffer(network.committee.id, bytes(32), 0, epoch)
    (offer,) = await Serving(ledger).answer(serve)
    assert isinstance(offer, OfferState)
    return offer


def test_who_only_has_the_genesis_is_shown_the_way(path: Path, network: Network) -> None:
    async def follow() -> None:
        async with opened(path, network) as ledger:
            offer = await ask(ledger, network, 0)
            followed = Followed(network.committee)
            followed.take(offer.epochs)
            assert followed.last == network.chain.get_committee()
            assert (await ask(ledger, network, 2)).epochs == offer.epochs[2:]

    trio.run(follow)


def test_light_proofs_go_on(path: Path, network: Network) -> None:
    bundle = prove(path, network.id, network.committee.id, position=LAST)
    proven = verify_bundle(bundle, make_anchor(network.genesis), CREATED_MS + 60_000)
    assert proven.anchor.epoch == EPOCHS


def test_they_travel_with_exported_logs(path: Path, network: Network, tmp_path: Path) -> None:
    file, target = tmp_path / "logs.econode", tmp_path / "target.sqlite3"
    export_logs(path, network.id, file)
    assert verify_archive(file, network.genesis).findings == []
    import_archive(file, target, network.genesis, CREATED_MS + 60_000)
    assert verify_ledger(target, network.genesis).is_valid
    again = tmp_path / "again.econode"
    export_logs(target, network.id, again)
    assert again.read_bytes() == file.read_bytes()


@pytest.mark.parametrize(
    "sql",
    [
        "DELETE FROM epoch_ends WHERE epoch = 1",
        "UPDATE epoch_ends SET data = (SELECT data FROM epoch_ends WHERE epoch = 0)",
        "UPDATE epoch_ends SET data = x'00' WHERE epoch = 2",
    ],
)
def test_what_is_missing_or_changed_is_found(path: Path, network: Network, sql: str) -> None:
    with contextlib.closing(sqlite3.connect(path)) as ledger:
        ledger.execute(sql)
        ledger.commit()
    assert not verify_ledger(path, network.genesis).is_valid


def test_a_neighbour_is_shown_epochs_whose_entries_are_gone(tmp_path: Path) -> None:
    main = make_main()
    work = form(main)
    change_members(main, 12)
    last = len(main.entries) - 1
    main.run((ALICE, Transfer(BOB, 1)))
    path = write(tmp_path / "l", main)

    async def keep_ends() -> None:
        async with Ledger.open(path, main.first.network) as ledger:
            await ledger.change([build_ends(main.id, await collect_ends(ledger, main.id, last))])

    trio.run(keep_ends)
    with contextlib.closing(sqlite3.connect(path)) as ledger:
        for table in ("records", "entries", "certificates"):
            ledger.execute(f"DROP TRIGGER {table}_delete")
            ledger.execute(f"DELETE FROM {table} WHERE position BETWEEN 1 AND ?", (last,))
        ledger.commit()
    while (body := renew(path, main, work)) is not None:
        take(work, body)
    border = work.state.get_border(main.id)
    assert border is not None
    assert border.epochs[-1].epoch == 12


def test_what_was_pruned_is_said_to_be_elsewhere(path: Path, network: Network) -> None:
    with pytest.raises(Problem) as caught:
        prove(path, network.id, network.committee.id, position=3)
    assert f"does not hold the log up to position {STATE}" in caught.value.remedy
    assert "ask one that keeps everything" in caught.value.remedy


async def test_batches_and_ends_are_served_epoch_by_epoch(tmp_path, network):
    id_ = network.committee.id
    async with opened(tmp_path / "whole.sqlite3", network) as ledger:
        ledger.append(network.make_genesis_batch())
        for batch in chain(network.make_epochs(), (network.make_batch() for _ in range(3))):
            ledger.append(batch)
            ledger.put_certificate(*certify(network, batch.entry))
        await ledger.flush()
        ends, last = await collect_ends(ledger, id_, LAST), batch.position
        assert len(ends) == await count_ends(ledger, id_) == EPOCHS
        bounds = {"count_max": 99, "bytes_max": 1 << 20}
        borders = [0, *(end.entry.header.position for end in ends), last]
        for epoch, (before, end) in enumerate(pairwise(borders)):
            assert await read_ends(ledger, id_, epoch, **bounds) == ends[epoch:]
            found = await read_committed(ledger, id_, before + 1, **bounds)
            assert [each.seq for each in found] == list(range(before + 1, end + 1))
            assert [each.seq for each in found if each.certificate] == [end]
        for bound, count in (({"count_max": 2}, 2), ({"bytes_max": 1}, 1)):
            assert len(await read_committed(ledger, id_, last - 2, **bounds | bound)) == count


@pytest.mark.parametrize("certified", [EPOCHS - 2, EPOCHS - 1])
async def test_a_last_end_that_awaits_its_certificate_is_no_alarm(
    tmp_path, network, caplog, certified
):
    async with opened(tmp_path / "whole.sqlite3", network) as ledger:
        ledger.append(network.make_genesis_batch())
        for batch in network.make_epochs():
            ledger.append(batch)
            if network.epochs[batch.position].epoch < certified:
                ledger.put_certificate(*certify(network, batch.entry))
        await ledger.flush()
        assert await seek_ends(ledger, lambda: Network().chain, network.chain.get_committee())
    assert ("lacks the proof" in caplog.text) == (certified < EPOCHS - 1)
