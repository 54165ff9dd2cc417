"""A node of release 0.7.0 and one of today's buy from each other. Each types its own release."""

from contextlib import ExitStack

import httpx
import pytest

from devnet.processes import stop_all
from node.home.folder import Home
from tests.functions.native.seller import needs_landlock
from tests.legacy.pairs import PARTNERS, find_job, open_old_pair
from tests.models import servers
from tests.models.owners import list_models
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.waiting import wait_until

FUNCTION = """\
import econode
with econode.Executor(local=0) as pool:
    print(sum(pool.map(abs, range(-20, 0))))
"""
TASK_AND_CALL = """\
import sys, econode
with econode.connect() as node:
    print(node.run(sys.argv[1], "a b").decode().strip(), node.call(sys.argv[1], "a b c").decode())
"""
both_ways = pytest.mark.parametrize("buyer", PARTNERS)


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    """Ann's node is of 0.7.0, and Bob's has been upgraded."""
    with open_old_pair(tmp_path_factory.mktemp("releases"), "f3abfa11") as pair:
        pair.restart_as_new("bob")
        yield pair


def serve(pair, stack, seller, *words, modules=None):
    pair.environment["PYTHONPATH"] = str(pair.releases[seller]) + (f":{modules}" if modules else "")
    pair.serve(seller, *words)
    stack.callback(lambda: stop_all([pair.sellers.pop(seller)]))


@both_ways
def test_a_command(pair, buyer):
    pair.run(buyer, "exec", "-y", "cp", "a.txt", "plain.csv")
    job = find_job(pair.sweep(buyer, "pq", "echo $0 >$0.csv", "--detach"))
    pair.wait_done(buyer, job)
    pair.run(buyer, "job", "fetch", job)
    assert [pair.read(buyer, f"{x}.csv") for x in ("plain", "p", "q")] == ["a", "p\n", "q\n"]
    assert "has no program 'no-such'" in pair.run(buyer, "exec", "-y", "no-such", code=125)


@both_ways
@needs_landlock
def test_a_function(pair, buyer):
    assert pair.run_python(buyer, "-c", FUNCTION).startswith("210\n")
    machines = pair.get(buyer, "jobs")["jobs"][0]["machines"]
    assert sum(each["calls"] for each in machines if each["seller"]) >= 20


@both_ways
@needs_landlock
def test_a_function_that_names_econodes_own_objects(pair, buyer):
    program = (
        "from econode import Executor, progress\n"
        "with Executor(local=0) as pool:\n"
        "    print(pool.submit(lambda: (progress.__name__, Executor.__name__)).result())"
    )
    assert pair.run_python(buyer, "-c", program).startswith("('progress', 'Executor')\n")


@both_ways
def test_a_models_answer(pair, buyer):
    with ExitStack() as stack:
        server = stack.enter_context(servers.serving(servers.Plain, name := f"for-{buyer}"))
        serve(pair, stack, PARTNERS[buyer], "--openai", server.url)
        home = Home(pair.folder / buyer)
        client = httpx.Client(base_url=f"{home.load_info().api_url}/openai/v1", trust_env=False)
        client.headers["authorization"] = f"Bearer {home.token_path.read_text().strip()}"
        stack.enter_context(client)
        wait_until(lambda: name in list_models(client), "the model", 60)
        asked = {"model": name, "messages": [{"role": "user", "content": "one two"}]}
        answer = client.post("chat/completions", json=asked, timeout=60).json()
    assert answer["choices"][0]["message"]["content"] == " one two"
    assert answer["usage"]["cost"] > 0


@both_ways
def test_a_task_and_a_call(pair, buyer):
    seller, name = PARTNERS[buyer], f"words-for-{buyer}"
    with ExitStack() as stack:
        serve(pair, stack, seller, "--command", "wc -w", "--name", name)
        pair.wait_offer(buyer, name, pair.get(seller, "status")["peer_id"])
        assert pair.run_python(buyer, "-c", TASK_AND_CALL, name).split() == ["2", "3"]


def test_an_old_buyer_pays_the_price_that_a_function_sets(pair, tmp_path):
    (tmp_path / "bidding.py").write_text("def bid(job):\n    return 300\n")
    words = ("--command", "wc -w", "--name", "dear", "--price", "bidding:bid")
    with ExitStack() as stack:
        serve(pair, stack, "bob", *words, modules=tmp_path)
        pair.wait_offer("ann", "dear", pair.get("bob", "status")["peer_id"])
        assert pair.run_python("ann", "-c", TASK_AND_CALL, "dear").split() == ["2", "3"]
    assert 300 in [task["price"] for task in pair.get("ann", "tasks")["tasks"]]


def test_todays_commands_work_with_a_running_node_of_that_release(pair):
    def type_new(*words):
        return pair.run_python("ann", "-m", "node.cli", *words)

    with ExitStack() as stack:
        serve(pair, stack, "bob", "--command", "wc -c", "--name", "letters")
        pair.wait_offer("ann", "letters", pair.get("bob", "status")["peer_id"])
        stack.callback(pair.releases.update, dict(pair.releases))
        pair.releases["ann"] = pair.releases["bob"]
        assert "letters" in type_new("task", "plan", "--capability", "letters")
        submit = "task", "submit", "--capability", "letters", "--input", "a.txt", "--wait"
        assert "1" in type_new(*submit).split()
        type_new("token", "new", "app", "--may", "read")
        type_new("status")
