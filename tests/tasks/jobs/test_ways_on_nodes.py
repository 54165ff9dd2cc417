"""One table: each behaviour of a job, through each of the four ways in."""

import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from msgspec.structs import replace

import econode
from node.home.built_in import NATIVE
from node.home.config import CapabilityConfig
from node.schemas.tasks import TaskRequest
from tests.functions.native.seller import needs_landlock
from tests.system.holder import Holder
from tests.system.lossy import read_facts
from tests.system.network import wait_until
from tests.system.town import Town
from tests.tasks.jobs.ways import END, Folder, Graph, Map, Pool, Spent

pytestmark = [needs_landlock, pytest.mark.timeout(400)]
SOURCE = """import time
def run(x):
    assert x != b"bad"
    time.sleep(600 * (x == b"stuck"))
    return x * 2
"""
OFFERS = (
    CapabilityConfig(name="double", kind="python", target="double:run"),
    CapabilityConfig(
        name="end",
        kind="command",
        target=("tail", "-c", "{count}", "{input}", ">", "{output}"),
        params=("count=5:0..999999",),
        verification="exact",
    ),
)
STUCK = CapabilityConfig(
    name="stuck", kind="command", target=("sleep", "600"), verification="accepted"
)
QUEUE = 30


@pytest.fixture(scope="module")
def town(tmp_path_factory):
    """The buyer is no member, so no fees come back to it."""
    town = Town(tmp_path_factory.mktemp("ways") / "town", 4, 1)
    (buyer,), peers = town.outside, [node.peer_id for node in town.members]
    growth = {"peers": peers, "credits_max": 50_000, "queue_tasks": QUEUE, "queue_s": 1}
    for node in (*town.members, buyer):
        values = {("growth", key): value for key, value in growth.items()}
        values |= {("growth", "buy" if node is buyer else "serve"): True}
        values |= {("agent", "memory_bytes"): 8 * 10**9, ("committees", "home"): "main"}
        (node.home.path / "double.py").write_text(SOURCE)
        offers = [*OFFERS, replace(NATIVE, buyers=(buyer.peer_id,))]
        offers = [] if node is buyer else [STUCK] if node is town.members[0] else offers
        town.configure(node, values, offers)
    try:
        town.start()
        plan = buyer.client.auctions.plan_tasks
        wait_until(lambda: len(buyer.client.capabilities().capabilities) >= 4, "the offers")
        wait_until(lambda: all(len(plan(x, 1).asks) == 3 for x in ("native", "end")), "prices")
        yield town
        assert not any("Traceback" in node.read_log() for node in (*town.members, buyer))
    finally:
        town.end()


@pytest.fixture(params=[Map, Folder, Graph, Pool])
def way(request, town, tmp_path, monkeypatch):
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path / "cache"))
    way = request.param(town.outside[0], tmp_path)
    way.start, way.before = way.buyer.client.status().position + 1, read_free(way.buyer)
    return way


def read_free(buyer):
    def read():
        return buyer.client.stake(buyer.peer_id).accounts[0]

    wait_until(lambda: not read().escrow, "the end of all tasks")
    return read().free


def make_texts(count):
    return [f"t{number}" for number in range(count)]


def check(way, texts):
    """Runs the job. Returns the terms of the tasks that the test has opened in `main`."""
    assert way.run(texts) == [text * 2 for text in texts]
    return [x["terms"] for x in read_facts(way.buyer, way.start) if x["kind"] == "task_opened"]


def await_job(way, state):
    wait_until(lambda: [(x["state"], x["held"]) for x in way.list_jobs()] == [(state, 0)], state)
    return way.list_jobs()[0]


def test_short_inputs_share_packs_with_spot_checks_and_the_job_knows_its_cost(way):
    way.checks = "spot"
    terms, job = check(way, make_texts(150)), await_job(way, "done")
    assert job["tasks"] == len(terms) < 75
    assert all(each["checks"].startswith("spot") for each in terms)
    assert (job["total"], job["done"], job["failed"]) == (150, 150, 0)
    assert job["paid"] == way.before - read_free(way.buyer)


@pytest.fixture(scope="module")
def large(tmp_path_factory):
    path = tmp_path_factory.mktemp("large") / "large.bin"
    path.write_bytes(random.Random(0).randbytes(65 << 20))
    return path


@pytest.mark.full
def test_a_file_may_be_larger_than_any_input(way, large):
    assert way.cut(large).read_bytes() == large.read_bytes()[-END:]


def test_an_interrupted_job_pays_for_each_input_once(way):
    way.interrupt(texts := make_texts(200))
    assert sum(each.get("items") or 1 for each in check(way, texts)) == len(texts)


def test_a_job_stays_within_its_budget(way):
    way.budget = 200
    with pytest.raises(Spent, match="budget"):
        way.run(make_texts(40))
    # A graph knows all its inputs, and is refused before it begins.
    assert 100 * (type(way) is not Graph) <= way.before - read_free(way.buyer) <= 200


def test_a_job_is_cancelled_by_its_id(way):
    with ThreadPoolExecutor(1) as thread:
        running = thread.submit(way.run, ["stuck"])
        way.await_tasks(1)
        with way.connect() as node:
            node.jobs.cancel(way.list_jobs()[0]["id"][:12])
        with pytest.raises(Spent, match="cancel"):
            running.result()
    job = await_job(way, "cancelled")
    assert (job["failed"], job["paid"]) == (0, way.before - read_free(way.buyer))
    assert type(way) is not Pool or way.pool.spent == job["paid"]


def test_a_job_tells_the_exception_of_an_input_that_no_task_failed_for(town):
    def check(number):
        raise ValueError(f"row {number} is missing \udc80" + "!" * 1_000)

    with econode.connect(town.outside[0].home.path) as node:
        with econode.Executor(local=0, node=node) as pool:
            assert pool.submit(check, 7).exception()
        job = node.jobs.list()["jobs"][0]
        assert (job["state"], job["reason"][:30]) == ("failed", "ValueError: row 7 is missing ?")
        list(node.map("double", [*make_texts(300), "bad", *make_texts(300)]))
        job = node.jobs.list()["jobs"][0]
        assert (job["failed"], "AssertionError" in job["reason"]) == (1, True)


def test_a_submission_that_had_a_failure_pays_only_for_the_corrected_file(town, tmp_path):
    way = Folder(buyer := town.outside[0], tmp_path)
    with pytest.raises(Spent, match="rejected"):
        way.run(["a", "bad", "c"])
    start = buyer.client.status().position + 1
    assert way.run(["a", "b", "c"]) == ["aa", "bb", "cc"]
    assert sum(x["kind"] == "task_opened" for x in read_facts(buyer, start)) == 1
    assert await_job(way, "done")["reason"] == ""


def test_a_key_belongs_to_its_token_and_to_the_latest_attempt(town):
    buyer, job = town.outside[0], {"key": "shared", "name": "\x1b[2Jkeys"}
    other = econode.connect(buyer.home.path, token=Holder(buyer, "other", "trade").secret)
    with econode.connect(buyer.home.path) as node, other as other:
        first = node.map("double", ["a", "b"], ahead=1, **job)
        task = next(first).result.task
        again = {x.number: x.result.task for x in node.map("double", ["c", "a", "a"], **job)}
        assert [again[number] == task for number in range(3)] == [False, True, False]
        with pytest.raises(econode.Refused, match="another program has resumed"):
            next(first)
        assert task not in [x.result.task for x in other.map("double", ["a"], **job)]
        assert [x.result for x in node.map("end", ["a"], **job)] == [b"a"]
    listed = buyer.econode("job", "list").out
    assert (listed.count("keys"), "\x1b" in listed) == (2, False)


def test_a_job_never_gives_results_of_two_versions(town):
    home = town.members[1].home.path
    old = econode.capability(name="score", version="1")(lambda _: b"old")
    new = econode.capability(name="score", version="2")(lambda _: b"new")

    def await_only(version):
        def list_versions():
            offered = town.outside[0].client.capabilities().capabilities
            return [each.version for each in offered if each.name == "score"]

        wait_until(lambda: list_versions() == [version], "the offer")

    with econode.connect(town.outside[0].home.path) as node:
        with old.offered(home):
            await_only("1")
            first = node.map("score", ["a", "b"], key="june", ahead=1)
            assert next(first).result == b"old"
        with new.offered(home):
            await_only("2")
            with pytest.raises(econode.Refused, match="now stands for"):
                next(first)
            with pytest.warns(UserWarning, match="1 of this job's inputs ran with another version"):
                results = [x.result for x in node.map("score", ["a", "b"], key="june")]
            assert results == [b"new", b"new"]


def test_the_fees_for_keys_count_against_the_budget(town, tmp_path):
    way = Map(town.outside[0], tmp_path)
    before, job = read_free(way.buyer), {"name": way.name, "job_budget": 10_000}
    with way.connect() as node:
        assert [x.result for x in node.map("double", ["a"], sealed=True, **job)] == [b"aa"]
    assert await_job(way, "done")["paid"] == before - read_free(way.buyer)


@pytest.fixture(scope="module")
def grown(town):
    """The queue of `main` stays long, and a second committee sells the same work."""
    client, buyer = town.members[1].client, town.outside[0]
    client.submit_tasks([TaskRequest(STUCK.name, client.put_blob(b"").digest)] * 2 * QUEUE)
    wait_until(lambda: len(buyer.client.committees().committees) > 1, "a second committee", 90)

    def is_used():
        with econode.connect(buyer.home.path) as node:
            return any(
                node.task(x.result.task)["committee"] for x in node.map("double", ["a", "b"])
            )

    wait_until(is_used, "its sellers", 90)


def test_tasks_go_to_a_grown_committee(grown, way):
    way.committee = None
    assert len(check(way, make_texts(8))) < await_job(way, "done")["tasks"]
