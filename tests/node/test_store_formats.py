"""The five stores that use `open_database` read released files, and leave newer ones alone."""

import multiprocessing
import shutil
import sqlite3
from contextlib import closing
from types import SimpleNamespace

import pytest
import trio

from econode.errors import Error
from econode.exec.folders.history import ProjectHistory, locate_history
from econode.exec.formats.manifest import make_key
from econode.functions.results.cache import ResultCache
from econode.gateways.a2a_tasks import TaskBook
from econode.machine.databases import Format, NewerFormat, open_database
from econode.problem import Problem
from econode.tasks.record import InputLocation
from node.commands.access.a2a import _open_task_store
from node.exec.folders.chunk_store import ChunkStore, NewerStore
from node.exec.queue.store import RunStore
from node.ledger.recovery import side_files

SAMPLE = Format(1, ("CREATE TABLE IF NOT EXISTS rows (value)",), "PRAGMA journal_mode = WAL;")


class Runs:
    def __init__(self, folder):
        self.path = folder / "runs.sqlite3"

    def write(self):
        with closing(RunStore(self.path.parent)) as store:
            store.put(("use", b"peer", b"id"), 7)
            trio.run(store.flush)

    def check(self):
        with closing(RunStore(self.path.parent)) as store:
            assert trio.run(store.read_all, "use", int) == [(b"peer", b"id", 7)]

    def refuse(self):
        warnings = set()
        for reads_first in (True, False):
            with closing(RunStore(self.path.parent)) as store:
                if reads_first:
                    assert trio.run(store.read_all, "use", int) == []
                store.put(("use", b"peer", b"id"), None)
                with pytest.raises(OSError, match="its queue cannot be read"):
                    trio.run(store.flush)
                assert store.is_unreadable
                warnings.update(store.list_warnings())
        (warning,) = warnings
        return warning


class Chunks:
    version = 2

    def __init__(self, folder):
        self.path = folder / "chunks.sqlite3"

    def write(self):
        with closing(ChunkStore(self.path)) as store:
            store.put({make_key(b"data"): b"data"})

    def check(self):
        with closing(ChunkStore(self.path)) as store:
            assert store.get([make_key(b"data")]) == [b"data"]

    def refuse(self):
        with closing(ChunkStore(self.path)) as store, pytest.raises(NewerStore) as raised:
            store.evict(float("inf"), set())
        assert str(self.path.parent) not in raised.value.strerror  # the buyer sees this
        return raised.value.strerror


class Notes:
    def __init__(self, folder):
        self.path = locate_history("/project")

    def write(self):
        with closing(ProjectHistory("/project")) as history:
            history.put("topic", {b"key": b"value"})

    def check(self):
        with closing(ProjectHistory("/project")) as history:
            assert history.read("topic") == {b"key": b"value"}

    def refuse(self):
        with pytest.raises(Problem) as raised:
            ProjectHistory("/project")
        return raised.value.render()


class Results:
    call = SimpleNamespace(key=b"key")

    def __init__(self, folder):
        self.path = folder / "calls.sqlite3"

    def write(self):
        with closing(ResultCache(self.path.parent, "spot", 0.0)) as cache:
            cache.record_task(self.call, InputLocation("ab", 0, 1))

    def check(self):
        with closing(ResultCache(self.path.parent, "spot", 0.0)) as cache:
            assert cache.find(self.call) == InputLocation("ab", 0, 1)

    def refuse(self):
        with pytest.raises(Error) as raised:
            ResultCache(self.path.parent, "spot", 0.0)
        return str(raised.value)


class A2aTasks:
    def __init__(self, folder):
        self.path = folder / "a2a.sqlite3"

    def write(self):
        TaskBook(self.path.parent).add("token", "ab", "", 0)

    def check(self):
        assert TaskBook(self.path.parent).list_unfinished("token") == ["ab"]
        assert self.path.stat().st_mode & 0o777 == 0o600

    def refuse(self):
        with pytest.raises(Problem) as raised:
            _open_task_store(self.path.parent)
        return raised.value.render()


@pytest.fixture(params=[Runs, Chunks, Notes, Results, A2aTasks])
def store(request, tmp_path, monkeypatch):
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path))
    store = request.param(tmp_path)
    store.write()
    return store


def execute(path, statement):
    with closing(sqlite3.connect(path)) as db:
        return db.execute(statement).fetchall()


def read_files(folder):
    return {x.name: x.read_bytes() for x in folder.iterdir() if not x.name.endswith("-shm")}


def test_a_new_file_records_its_version(store):
    assert execute(store.path, "PRAGMA user_version") == [(getattr(store, "version", 1),)]
    store.check()


def test_a_released_file_opens_whole_and_keeps_its_version(store):
    execute(store.path, "PRAGMA user_version = 0")
    store.check()
    assert execute(store.path, "PRAGMA user_version") == [(0,)]


def test_a_newer_file_is_refused_and_unchanged(store):
    execute(store.path, "PRAGMA journal_mode = DELETE")  # the store's pragmas would change this
    execute(store.path, "PRAGMA user_version = 7")
    before = read_files(store.path.parent)
    message = store.refuse()
    supported = getattr(store, "version", 1)
    for part in (store.path.name, "is version 7", f"up to version {supported}", "upgrade Econode"):
        assert part in message
    assert "delete" not in message
    assert read_files(store.path.parent) == before


def test_the_log_of_a_crashed_newer_release_is_not_merged(store, tmp_path_factory):
    crashed = tmp_path_factory.mktemp("crashed")
    with closing(sqlite3.connect(store.path)) as db:
        db.executescript("PRAGMA journal_mode = WAL; PRAGMA user_version = 7;")
        shutil.copytree(store.path.parent, crashed, dirs_exist_ok=True)
    shutil.copytree(crashed, store.path.parent, dirs_exist_ok=True)
    assert "is version 7" in store.refuse()
    assert read_files(store.path.parent) == read_files(crashed)


def test_a_newer_schema_that_cannot_be_parsed_is_not_taken_for_damage(tmp_path):
    with closing(open_database(tmp_path / "db", SAMPLE)) as db:
        db.executescript(
            "PRAGMA user_version = 2; PRAGMA writable_schema = ON;"
            " UPDATE sqlite_master SET sql = sql || ' NEW SYNTAX';"
        )
    with pytest.raises(NewerFormat):
        open_database(tmp_path / "db", SAMPLE)


async def test_a_rewind_leaves_newer_a2a_tasks_alone_and_raises_an_alarm(tmp_path, monkeypatch):
    async def succeed():
        return True

    tasks = A2aTasks(tmp_path)
    tasks.write()
    execute(tasks.path, "PRAGMA user_version = 7")
    before = read_files(tmp_path)
    rewinder = side_files._A2aTasks
    monkeypatch.setattr(side_files, "list_rewinders", lambda: {tasks.path.name: rewinder})
    monkeypatch.setattr(side_files.SideFiles, "_get_cuts", lambda _: {})
    services = type("Services", (dict,), {"late_loads": [], "share": lambda *_: None})
    home = SimpleNamespace(path=tmp_path)
    node = SimpleNamespace(home=home, services=services({rewinder: rewinder()}), obstacles=[])
    place = SimpleNamespace(node=node, id=b"id", flush=succeed)
    files = side_files.SideFiles(node)
    await files.rewind(
        SimpleNamespace(place=place, position=3, is_exact=True, is_log_whole=succeed)
    )
    (alarm,) = files.list_alarms()
    assert alarm.endswith("up to version 1; stop the node, and move the file away")
    assert read_files(tmp_path) == before


@pytest.mark.parametrize("version", [0, 1])
def test_a_current_file_opens_while_another_connection_writes(tmp_path, version):
    with closing(open_database(tmp_path / "db", SAMPLE)) as writer:
        writer.execute(f"PRAGMA user_version = {version}")
        writer.execute("INSERT INTO rows VALUES (1)")
        assert writer.in_transaction
        open_database(tmp_path / "db", SAMPLE, timeout_s=0).close()


def test_a_lock_that_stays_fails_after_the_timeout(tmp_path):
    with closing(sqlite3.connect(tmp_path / "db")) as holder:
        holder.execute("BEGIN EXCLUSIVE")
        with pytest.raises(sqlite3.OperationalError, match="locked"):
            open_database(tmp_path / "db", SAMPLE, timeout_s=0.02)


def create_each(paths, barrier):
    for path in paths:
        barrier.wait(60)
        with closing(open_database(path, SAMPLE, timeout_s=60)) as db, db:
            db.execute("INSERT INTO rows VALUES (1)")


def test_processes_that_create_a_file_at_once_all_succeed(tmp_path):
    context = multiprocessing.get_context("spawn")
    paths, barrier = [tmp_path / str(number) for number in range(40)], context.Barrier(2)
    processes = [context.Process(target=create_each, args=(paths, barrier)) for _ in range(2)]
    for process in processes:
        process.start()
    for process in processes:
        process.join()
    assert [process.exitcode for process in processes] == [0, 0]
    for path in paths:
        assert execute(path, "SELECT count(*), user_version FROM rows, pragma_user_version") == [
            (2, 1)
        ]
