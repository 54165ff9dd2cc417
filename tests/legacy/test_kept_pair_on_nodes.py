"""The homes of two owners of an earlier release open whole, and their half-done sweep goes on."""

import json
import tarfile
import time
from contextlib import closing
from pathlib import Path

import pytest

from devnet.bench.jobs.gates import Gates
from devnet.manifest import choose_ports
from econode.exec.folders.history import locate_history
from econode.machine.cache_folder import CACHE_VARIABLE
from node.exec.system.store import SystemStore
from node.home.folder import Home
from node.ledger.audit.verify import verify_ledger
from node.machine.clock import CLOCK_FILE_VARIABLE
from node.tasks import unread_store
from tests.archives import extract
from tests.legacy.make_homes import FOLDER
from tests.legacy.make_pair import ANSWERS, DONE_INPUTS, INPUTS, MODEL, NOTE, ORIGIN
from tests.legacy.pairs import PARTNERS, Pair
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.waiting import wait_until

WITH_RATINGS = "4c1aa7d4"


@pytest.fixture(params=["f3abfa11", WITH_RATINGS])
def folder(request, tmp_path):
    with tarfile.open(FOLDER / f"{request.param}-pair.tar.xz") as tar:
        extract(tar, tmp_path)
    return tmp_path


def start(pair, stopped_s):
    """A minute after their stop, and on ports that are free here."""
    (clock := pair.folder / "clock").write_text(str(stopped_s + 60 - time.time()))
    pair.environment[CLOCK_FILE_VARIABLE] = str(clock)
    ports = dict(zip(pair.names, choose_ports(2), strict=True))
    for name, partner in PARTNERS.items():
        peer = pair.type(partner, "id")["peer_id"]
        pair.environment |= {
            "ECONODE_NETWORK_LISTEN": f'["/ip4/127.0.0.1/tcp/{ports[name]}"]',
            "ECONODE_NETWORK_PEERS": f'{{"{peer}" = "/ip4/127.0.0.1/tcp/{ports[partner]}"}}',
        }
        pair.start(name)
    for name in pair.names:
        pair.wait_linked(name)


def test_the_ledgers_replay_from_their_genesis(folder):
    for home in (Home(folder / name) for name in PARTNERS):
        report = verify_ledger(home.ledger_path, home.load_genesis())
        assert (report.findings, report.is_valid) == ([], True)
        assert report.held == [(0, report.position)] != [(0, 0)]


def test_the_seller_reads_its_buyers_system(folder):
    (path,) = folder.glob("bob/commands/*/systems-1")
    store = SystemStore(path, read_chunks=None)
    store.load()
    (listing,) = (store.find(bytes.fromhex(x.name)) for x in path.glob("listings/*"))
    note = listing.get_file(listing.find_index(b"note.txt"))
    assert store.contents.confirm(note)
    assert Path(store.contents.locate(note)).read_bytes() == NOTE


def test_the_sweep_ends_and_the_models_record_is_shown(folder, monkeypatch):
    kept = json.loads((folder / "kept.json").read_text())
    job, gates = kept["sweep"], Gates(folder)
    monkeypatch.setenv(CACHE_VARIABLE, str(folder / "cache-ann"))
    locate_history(f"{ORIGIN}/project-ann").rename(locate_history(f"{folder}/project-ann"))
    with closing(Pair(folder)) as pair:
        start(pair, kept["stopped_s"])
        assert pair.get("ann", f"jobs/{job}")["done"] == len(DONE_INPUTS)
        wait_until(
            lambda: gates.open() or pair.get("ann", f"jobs/{job}")["state"] != "running",
            "the sweep's end",
            120,
        )
        assert all(gates.count_starts(name).total() == 1 for name in DONE_INPUTS)
        assert "4 of 4 done" in pair.run("ann", "job", "fetch", job)
        assert [pair.read("ann", f"{name}.txt") for name in INPUTS] == ["ok\n"] * len(INPUTS)
        assert f"{MODEL} ({ANSWERS} answers;" in " ".join(pair.run("ann", "peers").split())
        alarms = [alarm for name in pair.names for alarm in pair.get(name, "status")["alarms"]]
        assert [alarm for alarm in alarms if CLOCK_FILE_VARIABLE not in alarm] == []
        assert pair.count_burned() == 0
        if "unread" in kept:
            check_agent_and_readers(pair, kept["unread"])


def check_agent_and_readers(pair, unread):
    markets = {x["capability"]: x["sellers"] for x in pair.get("ann", "standings")["markets"]}
    assert [(x["right"], x["wrong"]) for x in markets["words"]] == [(2, 1)]
    assert pair.run("ann", "task", "result", unread).strip() == "3"
    assert "removed" in pair.run("bob", "peers", "--readers", "--json")


@pytest.mark.parametrize("folder", [WITH_RATINGS], indirect=True)
async def test_an_unread_result_is_read_without_the_ledger(folder):
    store = unread_store.UnreadStore(folder / "ann" / unread_store.FILE)
    try:
        ((key, _, _),) = await store.list_unread()
        assert len(await store.find_rows(key[0], key[1].hex())) == 1
        assert await store.read(key) == b"3\n"
    finally:
        await store.close()
