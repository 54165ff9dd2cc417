"""The ledgers in `homes/` replay to the entries and states that their members signed.

If this fails, a final version of the rules or the form of its state has changed. Put the change
into a new version (`protocols/ledger/semantics.py`); never make the homes again.
"""

import sqlite3
import tarfile
from contextlib import closing

import pytest

from identity.errors import EconodeError, InvalidSchema
from node.cli import run
from node.home.config_file import load_config
from node.home.folder import Home
from node.ledger.audit.verify import make_chain, verify_ledger
from node.ledger.excerpts import ExcerptStore
from node.ledger.ledger import Ledger
from node.ledger.replay import replay
from node.ledger.states import read_checkpoint
from protocols.ledger.chain import Chain
from tests.archives import extract
from tests.legacy.make_homes import FOLDER, LIGHT, MEMBERS

COMMITS = ("4485652", "270ddf4", "f276da20", "55ff459b", "b6d4dc9e", "c43813e5")
CHANGED = "a final rule has changed: give it a new version in protocols/ledger/semantics.py"


@pytest.fixture(params=COMMITS)
def homes(request, tmp_path):
    with tarfile.open(FOLDER / f"{request.param}.tar.xz") as tar:
        extract(tar, tmp_path)
    return {name: Home(tmp_path / name) for name in (*MEMBERS, LIGHT)}


@pytest.fixture
def home(homes):
    return homes[MEMBERS[0]]


def begin(home):
    genesis = home.load_genesis()
    return make_chain(genesis, genesis.make_committee())


def open_ledger(home):
    return Ledger.open(home.ledger_path, begin(home).get_committee().network)


async def resume(home):
    async with open_ledger(home) as ledger:
        try:
            return await replay(ledger, home.ledger_path, begin(home))
        except EconodeError as error:
            return error


def query(home, sql):
    with closing(sqlite3.connect(home.ledger_path)) as ledger, ledger:
        return ledger.execute(sql).fetchall()


async def test_the_log_replays_from_its_genesis(home):
    async with open_ledger(home):  # migrates it
        pass
    report = verify_ledger(home.ledger_path, home.load_genesis())
    assert report.findings[:1] == [], CHANGED
    assert report.is_valid
    assert report.held == [(0, report.position)]


async def test_members_resume_from_their_newest_snapshot(homes):
    for home in map(homes.get, MEMBERS):
        replayed = await resume(home)
        assert not isinstance(replayed, EconodeError), CHANGED
        assert [(replayed.start.position,)] == query(home, "SELECT max(position) FROM snapshots")


async def test_snapshots_with_open_tasks_are_written_as_they_were_read(home):
    chain, tasks = begin(home), []
    async with open_ledger(home) as ledger:
        for state in await ledger.read_snapshots(chain.get_committee().id):
            data = state.join(await ledger.read_chunks(state.committee, state.position))
            chain.load_state(data, state.position, read_checkpoint(state.certificate).head)
            assert chain.dump_state() == data, CHANGED
            tasks += chain.state.books.tasks.values()
    packs = {task.terms.checks for task in tasks if task.items > 1}
    assert packs >= {"spot", "all_within_tolerance"}


async def test_the_light_node_reads_its_excerpt(homes):
    home = homes[LIGHT]
    assert load_config(home.config_path, {}).network.light
    async with open_ledger(home) as ledger:
        brief = await ExcerptStore(ledger, begin(home).get_committee().id).load()
    assert brief.position > query(homes[MEMBERS[0]], "SELECT max(position) FROM snapshots")[0][0]


def execute_later(self, position, time_ms, *rest, execute=Chain.execute):
    return execute(self, position, time_ms + 1, *rest)


def refuse_state(*_):
    raise InvalidSchema("an unknown field")


async def test_a_start_under_other_rules_says_to_keep_the_ledger(home, monkeypatch):
    monkeypatch.setattr(Chain, "execute", execute_later)
    diverged = await resume(home)
    query(home, "UPDATE snapshots SET kind = 'begin'")
    monkeypatch.setattr(Chain, "load_state", refuse_state)
    for error in (diverged, await resume(home)):
        assert "keep the file" in str(error)
        assert "damaged" not in str(error)
        assert "move it" not in str(error)


@pytest.mark.parametrize("is_damaged", [False, True])
def test_verify_tells_other_rules_from_damage(home, monkeypatch, capfd, is_damaged):
    if is_damaged:
        query(home, "DROP TRIGGER batches_update")
        query(home, "UPDATE batches SET time_ms = time_ms + 1 WHERE position = 1")
    else:
        monkeypatch.setattr(Chain, "execute", execute_later)
    assert run(["ledger", "verify", "--home", str(home.path)]) == 1
    said = "".join(capfd.readouterr())
    assert ("move it away" in said, "keep the file" in said) == (is_damaged, not is_damaged)
