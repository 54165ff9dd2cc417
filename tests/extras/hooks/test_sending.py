"""Hooks: every event in order, until it is taken; nothing is skipped, whatever ends in between."""

import base64
import json
import sqlite3
import stat
from contextlib import asynccontextmanager, closing
from types import SimpleNamespace

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from econode.schemas.jobs import JobOrder, JobReport
from node.extras.hooks import courier, post
from node.extras.hooks.book import open_hooks
from node.extras.hooks.records import HookTarget
from node.extras.hooks.schemas import HookOrder
from node.problem import Problem
from node.schemas.events import StreamStart, list_events
from node.schemas.log import Gap, LogEntry, LogPage
from node.tasks.jobs.service import Jobs
from tests.waiting import until

COMMITTEE = bytes(range(32))


class FakeLog:
    """Entries with one fact about a task each, but every third one."""

    def __init__(self):
        self.entries, self.more = [], trio.Event()

    def get_id(self):
        return COMMITTEE

    def grow(self, count):
        for position in range(len(self.entries), len(self.entries) + count):
            facts = ({"kind": "paid"}, {"kind": "task_opened", "task": f"{position:064x}"})
            self.entries.append(
                LogEntry(
                    position=position,
                    time_ms=1,
                    hash="",
                    certified=False,
                    facts=facts[: 1 if position % 3 == 2 else 2],
                )
            )
        self.more.set()
        self.more = trio.Event()

    async def wait_facts(self, position, limit):
        while True:
            found = [e for e in self.entries if e is not None and e.position >= position][:limit]
            if found:
                gaps = tuple(Gap(at, at) for at, e in enumerate(self.entries) if e is None)
                return LogPage(entries=tuple(found), next=found[-1].position + 1, not_held=gaps)
            await self.more.wait()

    def list_ids(self, topics=("tasks",)):
        found = [e for entry in self.entries for e in list_events(entry, topics, StreamStart(0))]
        return [event.id for event in found]


class Receiver:
    """An HTTP server on a port of its own that answers with the next of `statuses`, then 200."""

    def __init__(self):
        self.statuses, self.taken, self.requests = [], [], []
        self.before_answer = trio.Event()
        self.before_answer.set()

    async def serve(self, *, task_status):
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        port = listener.socket.getsockname()[1]
        self.url = f"http://127.0.0.1:{port}/take"
        task_status.started()
        await trio.serve_listeners(self._answer, [listener])

    async def _answer(self, stream):
        async with stream:
            data = b""
            while True:
                head, found, body = data.partition(b"\r\n\r\n")
                lines = head.decode().split("\r\n")
                headers = dict(line.lower().split(": ", 1) for line in lines[1:])
                if found and len(body) >= int(headers["content-length"]):
                    await self._take(stream, lines, body)
                    data = b""
                chunk = await stream.receive_some()
                if not chunk:
                    return
                data += chunk

    async def _take(self, stream, lines, body):
        headers = {key.lower(): value for key, value in (line.split(": ", 1) for line in lines[1:])}
        self.requests.append((lines[0], headers, body))
        await self.before_answer.wait()
        status = self.statuses.pop(0) if self.statuses else 200
        if status == 200:
            self.taken.append(headers["econode-event-id"])
        more = "Location: /elsewhere\r\n" if status == 302 else ""
        more += "Retry-After: 1\r\n" if status == 429 else ""
        await stream.send_all(f"HTTP/1.1 {status} X\r\n{more}Content-Length: 2\r\n\r\nok".encode())


@pytest.fixture
async def receiver(nursery):
    receiver = Receiver()
    await nursery.start(receiver.serve)
    return receiver


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(courier, "PAUSE_S_MIN", 0.001)
    monkeypatch.setattr(courier, "PAUSE_S_MAX", 0.01)


@pytest.fixture
def path(tmp_path):
    return tmp_path / "hooks.sqlite3"


async def add(book, receiver, topics=("tasks",), position=0, **options):
    order = HookOrder(url=receiver.url, topics=topics, **options)
    return await book.add(order, "main", position)


async def test_every_event_comes_once_and_in_order_whatever_is_answered(receiver, path, caplog):
    caplog.set_level("INFO", "econode.hooks")
    log = FakeLog()
    log.grow(40)
    receiver.statuses = [500, 200, 404, 302, 503, 500, 200, 301]
    with open_hooks(path) as book:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(book.run, lambda _: log)
            await add(book, receiver, ("entries", "tasks"))
            await until(lambda: len(receiver.taken) == len(log.list_ids(("entries", "tasks"))))
            log.grow(1)
            await until(lambda: receiver.taken == log.list_ids(("entries", "tasks")))
            nursery.cancel_scope.cancel()
    assert {line.split()[1] for line, _, _ in receiver.requests} == {"/take"}
    told = [record.getMessage() for record in caplog.records if record.name == "econode.hooks"]
    assert told == [
        "hook 127.0.0.1: new",
        "webhook 127.0.0.1 takes no events: the receiver answered with status 503",
        "webhook 127.0.0.1 takes events again",
    ]


async def test_requests_carry_the_event_and_a_signature_of_the_standard(receiver, path):
    log = FakeLog()
    log.grow(1)
    receiver.statuses = [500]
    with open_hooks(path) as book:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(book.run, lambda _: log)
            secret, _ = await add(book, receiver)
            await until(lambda: receiver.taken)
            nursery.cancel_scope.cancel()
    (_, first, _), (line, headers, body) = receiver.requests
    assert line == "POST /take HTTP/1.1"
    assert headers["econode-event"] == "task"
    assert headers["webhook-id"] == first["webhook-id"] == f"{COMMITTEE.hex()[:16]}-0-1"
    key = base64.b64decode(secret.removeprefix("whsec_"))
    stamp = int(headers["webhook-timestamp"])
    assert headers["webhook-signature"] == post.sign(key, headers["webhook-id"], stamp, body)
    assert b'"position":0,"item":1' in body


def test_signatures_are_those_of_the_standard():
    """The example in the tests of its libraries."""
    key = base64.b64decode("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
    signed = (key, "msg_p5jXN8AQM9LWM0D4loKWxJek", 1614265330, b'{"test": 2432232314}')
    assert post.sign(*signed) == "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="


async def test_after_an_end_in_order_nothing_is_sent_again(receiver, path):
    """Not even what was under way."""
    log = FakeLog()
    log.grow(30)
    for _ in range(3):
        receiver.before_answer = trio.Event()
        with open_hooks(path) as book:
            if not book.list():
                await add(book, receiver)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(book.run, lambda _: log)
                count = len(receiver.requests)
                await until(lambda count=count: len(receiver.requests) > count)
                nursery.cancel_scope.cancel()
                receiver.before_answer.set()
    with open_hooks(path) as book:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(book.run, lambda _: log)
            await until(lambda: receiver.taken == log.list_ids())
            nursery.cancel_scope.cancel()
    assert len(receiver.requests) == len(log.list_ids())


async def test_a_hook_goes_on_behind_what_is_not_held_and_says_so(receiver, path, caplog):
    log = FakeLog()
    log.grow(30)
    ids = log.list_ids()
    log.entries[:20] = [None] * 20
    with open_hooks(path) as book:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(book.run, lambda _: log)
            await add(book, receiver, position=5)
            await until(lambda: receiver.taken == [i for i in ids if int(i.split(".")[0]) >= 20])
            nursery.cancel_scope.cancel()
        assert "entries 5 to 19 are not held any more" in book.list()[0].failure
    assert "entries 5 to 19 are not held any more" in caplog.text


async def test_a_target_that_is_away_is_an_alarm_until_it_takes_events(receiver, path):
    log = FakeLog()
    log.grow(1)
    receiver.statuses = [500] * 50
    with open_hooks(path) as book:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(book.run, lambda _: log)
            await add(book, receiver, name="shop")
            await until(lambda: list(book.list_alarms()))
            assert "hook shop accepts no events: the receiver answered with status 500" in next(
                book.list_alarms()
            )
            assert (book.list()[0].position, book.list()[0].taken_ms) == (-1, None)
            receiver.statuses.clear()
            await until(lambda: not list(book.list_alarms()))
            await until(lambda: book.list()[0].position == 0)
            nursery.cancel_scope.cancel()


async def test_a_removed_hook_gets_nothing_more(receiver, path):
    log = FakeLog()
    log.grow(1)
    with open_hooks(path) as book:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(book.run, lambda _: log)
            await add(book, receiver, name="one")
            await add(book, receiver, name="two")
            await until(lambda: len(receiver.taken) == 2)
            await book.remove("one")
            log.grow(3)
            await until(lambda: book.list()[0].position == 3)
            nursery.cancel_scope.cancel()
    assert len(receiver.taken) == 2 + 2
    with open_hooks(path) as book:
        assert [hook.name for hook in book.list()] == ["two"]


async def test_the_file_is_private_and_lists_show_no_secret(path):
    class Secret:
        url = f"http://me:word@127.0.0.1:9/{'T' * 24}/x?key=abc"

    with open_hooks(path) as book:
        secret, hook = await add(book, Secret)
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        assert hook.url == "http://[removed]@127.0.0.1:9/[removed]/x?key=[removed]"
        assert secret not in repr(hook)


async def test_the_url_says_who_logs_in(receiver, path):
    log = FakeLog()
    log.grow(1)
    receiver.url = receiver.url.replace("//", "//me:word@")
    with open_hooks(path) as book:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(book.run, lambda _: log)
            await add(book, receiver)
            await until(lambda: receiver.taken)
            nursery.cancel_scope.cancel()
    login = base64.b64encode(b"me:word").decode()
    assert receiver.requests[0][1]["authorization"] == f"Basic {login}"


async def test_a_disk_that_takes_nothing_refuses_new_hooks_and_loses_no_event(
    receiver, path, monkeypatch, caplog
):
    log = FakeLog()

    def fail(_):
        raise sqlite3.OperationalError("database or disk is full")

    with open_hooks(path) as book:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(book.run, lambda _: log)
            await add(book, receiver)
            for name in ("add", "remove", "update"):
                monkeypatch.setattr(book._store, name, fail)
            with pytest.raises(Problem) as caught:
                await add(book, receiver)
            assert (caught.value.type, caught.value.status) == ("hooks-not-written", 503)
            with pytest.raises(Problem):
                await book.remove("127.0.0.1")
            assert [hook.name for hook in book.list()] == ["127.0.0.1"]
            log.grow(9)
            await until(lambda: receiver.taken == log.list_ids())
            nursery.cancel_scope.cancel()
        monkeypatch.undo()
    assert caplog.text.count("hooks cannot be written") == 1


def test_a_damaged_file_is_refused_with_what_to_do(path):
    path.write_bytes(b"no database" * 100)
    with pytest.raises(Problem) as caught, open_hooks(path):
        pass
    assert caught.value.where == str(path)
    assert "move the file away" in caught.value.remedy


async def test_retry_after_is_waited_for_and_410_ends_the_sending(receiver):
    async def note(_):
        pass

    log = FakeLog()
    log.grow(2)
    receiver.statuses = [429, 200, 410]
    known = {"name": "a", "topics": ("tasks",), "committee": "main", "secret": b"s"}
    one = courier.Courier(HookTarget(url=receiver.url, created_ms=0, position=0, **known), note)
    begun = trio.current_time()
    with trio.fail_after(30):
        await one.run(lambda _: log)
    assert trio.current_time() - begun >= 1
    assert (len(receiver.requests), receiver.taken) == (3, log.list_ids()[:1])
    assert (one.is_failing, "410 (gone)" in one.target.failure) == (True, True)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("120", 120),
        ("Thu, 01 Jan 1970 00:01:00 GMT", 50),
        ("Thu Jan  1 00:01:00 1970", 50),
        ("9" * 400, 3600),
        *[(wrong, 0) for wrong in ("", "-5", "soon", "Thu, 01 Jan 1970 00:00:01 GMT")],
    ],
)
def test_retry_after_is_a_number_or_a_date(text, seconds):
    assert post.read_retry_after(text, 10_000) == seconds


@given(st.text() | st.from_regex(r"\w{3}, \d+ Jan \d+ \d+:\d+:\d+ [+-]\d+", fullmatch=True))
def test_any_retry_after_is_within_bounds(text):
    assert 0 <= post.read_retry_after(text, 10_000) <= post.RETRY_AFTER_S_MAX


async def test_hooks_go_on_when_they_are_run_again_after_a_failure(receiver, path):
    log = FakeLog()
    log.grow(2)
    with open_hooks(path) as book:
        await add(book, receiver)
        with pytest.RaisesGroup(KeyError, flatten_subgroups=True):
            await book.run({}.__getitem__)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(book.run, lambda _: log)
            await until(lambda: receiver.taken == log.list_ids())
            nursery.cancel_scope.cancel()


@asynccontextmanager
async def run_with_jobs(path, log):
    jobs = Jobs(SimpleNamespace(home=SimpleNamespace(path=path.parent)))
    await jobs.load()
    with open_hooks(path) as book:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(jobs.run)
            nursery.start_soon(book.run, lambda _: log, jobs.list_ends)
            yield book, jobs
            nursery.cancel_scope.cancel()


async def test_each_end_of_a_job_is_taken_once_across_a_restart(receiver, path, monkeypatch):
    def end(name, run, failed=0):
        jobs.begin(name.encode(), None, JobOrder(32 * run, name))
        jobs.report(JobReport(32 * run, failed=failed, closed=True))

    monkeypatch.setattr(courier, "_JOBS_POLL_S", 0.01)
    log = FakeLog()
    async with run_with_jobs(path, log) as (book, jobs):
        await add(book, receiver, ("jobs", "tasks"))
        jobs.begin(b"endless", None, JobOrder(32 * "0", "endless"))
        end("a", "1", failed=1)
        log.grow(1)
        await until(lambda: len(receiver.taken) == 2)
        receiver.statuses = [410]
        end("b", "2")
        await until(lambda: book.list()[0].failing)
    async with run_with_jobs(path, log) as (book, jobs):
        end("a", "3")
        await until(lambda: len(receiver.taken) == 4)
    sent = [
        (h, json.loads(body)) for _, h, body in receiver.requests if h["econode-event"] == "job"
    ]
    ends = [f"{job['name']} {job['state']}" for _, job in sent]
    assert ends == ["a failed", "b done", "b done", "a done"]
    ids = [headers["webhook-id"] for headers, _ in sent]
    assert [ids.index(id_) for id_ in ids] == [0, 1, 1, 3]


async def test_the_file_opens_in_releases_with_and_without_the_topic_jobs(receiver, path):
    with open_hooks(path) as book:
        await add(book, receiver, ("jobs", "tasks"))
    with closing(sqlite3.connect(path)) as db:
        assert db.execute("SELECT topics FROM hooks").fetchall() == [("tasks",)]
        db.execute("DROP TABLE job_hooks")
    with open_hooks(path) as book:
        assert book.list()[0].topics == ("tasks",)
