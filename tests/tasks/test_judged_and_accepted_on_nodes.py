"""Work without one right answer, on real processes: a panel over HTTP, votes with a liar among
them, and a requester's word on a task whose first executor is killed while it works."""

import json
import shutil
import sys

import pytest

import econode
from node.home.config import CapabilityConfig
from node.schemas.task_options import TaskOptions
from node.schemas.tasks import TaskRequest
from protocols.genesis import Parameters
from tests.system.network import ROOT, Network, RealNode, wait_until
from tests.system.own_service import OwnService

RULES = Parameters(
    bid_phase_ms=3_000,
    work_phase_ms=20_000,
    reveal_phase_ms=6_000,
    delivery_phase_ms=20_000,
    accept_phase_ms=60_000,
    inventory_phase_ms=10_000,
)
LIMITS = {("limits", "wall_s"): 30.0, ("agent", "workers"): 2}
WORDS = ["a", "forest", "of", "shadows", "in"]
SIZES = ["short", "long", "short", "long", "short"]
SIZE = "import sys\nfor word in sys.stdin.read().split(): print('{}' if len(word) < 5 else '{}')"
BUDGET = 1_000
WAIT_S = 120.0


@pytest.fixture(scope="module")
def guild(tmp_path_factory):
    """Five members (f = 1). Node 1 is the cheapest, and slow; where it votes it lies."""
    network = Network(tmp_path_factory.mktemp("guild"), 5, parameters=RULES)
    with OwnService(ROOT / "docs" / "examples" / "poem_service.py") as service:
        for number, node in enumerate(network.nodes):
            shutil.copy(ROOT / "tests" / "system" / "slow_work.py", node.home.path)
            seconds = "25" if number == 1 else "0.5"
            work = (sys.executable, "{folder}/slow_work.py", seconds)
            poem = CapabilityConfig(
                name="poem",
                kind="http",
                target=service.url,
                verification="judged",
                judge=service.url + "judge",
            )
            slow = CapabilityConfig(
                name="slow", kind="command", target=work, verification="accepted"
            )
            says = ("long", "short") if number == 1 else ("short", "long")
            size = CapabilityConfig(
                name="size",
                kind="command",
                target=(sys.executable, "-c", SIZE.format(*says)),
                verification="votes",
                answers="short,long",
            )
            price = {("agent", "price_base"): 5 if number == 1 else 20}
            network.configure(node, LIMITS | price, [poem, slow, size])
        try:
            network.start()
            yield network
        finally:
            network.end()


def wait_offered(node: RealNode, capability: str) -> None:
    def is_offered():
        found = node.client.capabilities().capabilities
        return any(item.name == capability and len(item.agents) == 5 for item in found)

    wait_until(is_offered, f"{capability} offered by all", WAIT_S)


def submit(node: RealNode, capability: str, data: bytes, options: TaskOptions) -> str:
    wait_offered(node, capability)
    request = TaskRequest(capability=capability, input=node.client.put_blob(data).digest)
    (task,) = node.client.submit_tasks([request], BUDGET, 200_000, options).tasks
    return task


def wait_for(node: RealNode, task: str, is_there, what: str):
    def look():
        found = node.client.task(task)
        return found if is_there(found) else None

    return wait_until(look, what, WAIT_S)


def test_a_panel_of_three_judges_over_http(guild):
    requester = guild.nodes[0]
    task = submit(requester, "poem", b"sea sun wind", TaskOptions(panel=3))
    ended = wait_for(requester, task, lambda found: found.ended_ms, "a judged poem")
    assert (ended.state, ended.verification, ended.score) == ("settled", "judged", 100)
    path = requester.home.path.with_suffix(".proof")
    fetch = ("proof", "get", "result", task, "--out", path)
    wait_until(lambda: requester.econode(*fetch).code == 0, "a certified end")
    assert "a panel scored the result 100" in requester.econode("proof", "verify", path).out
    assert ended.grade in ("excellent", "satisfactory")
    assert len(ended.scores) == 3
    judges = {score.judge for score in ended.scores}
    assert judges == set(ended.verifiers)
    assert len(judges) == 3
    assert not judges & {ended.executor, requester.peer_id}
    assert b"O sea" in requester.client.result(task)
    shown = json.loads(requester.econode("task", "show", task, "--json").out)
    assert shown["score"] == 100


def test_agents_vote_and_a_liar_is_not_paid(guild):
    """If it is among the first three, the requester has the fourth one vote, too."""
    requester, liar = guild.nodes[0], guild.nodes[1]
    options = TaskOptions(votes=3, votes_max=4, questions=len(WORDS))
    task = submit(requester, "size", "\n".join(WORDS).encode(), options)
    ended = wait_for(requester, task, lambda found: found.ended_ms, "counted votes")
    assert (ended.state, ended.verification) == ("settled", "votes")
    agreed = {each.judge: each.score for each in ended.scores}
    assert len(agreed) == len(ended.verifiers) == (4 if liar.peer_id in agreed else 3)
    assert {score for judge, score in agreed.items() if judge != liar.peer_id} == {100}
    assert agreed.get(liar.peer_id, 0) == 0
    assert requester.client.result(task).decode().split("\n") == SIZES
    shown = requester.econode("task", "show", task).out
    assert "% of the voting weight supports it" in shown


def test_invited_agents_vote_and_the_proof_says_so(guild, tmp_path):
    requester, names = guild.nodes[0], [node.peer_id for node in guild.nodes[2:]]
    wait_offered(requester, "size")
    with econode.connect(requester.home.path) as node:
        with pytest.raises(econode.Error, match="at least three"):
            node.run("size", "x", voters=names[:2])
        with pytest.raises(econode.Error, match="does not offer this kind of task") as refused:
            node.run("size", "x", voters=[*names, requester.peer_id])
        assert requester.peer_id in refused.value.where
        result = node.run("size", "\n".join(WORDS), questions=len(WORDS), voters=names, budget=600)
    assert result.decode().split("\n") == SIZES
    path = tmp_path / "proof.json"
    fetch = ("proof", "get", "result", result.task, "--out", path)
    wait_until(lambda: requester.econode(*fetch).code == 0, "a certified count")
    shown = requester.econode("proof", "verify", path).out
    assert all(said in shown for said in ("invited by the requester", *names))


@pytest.mark.full
def test_a_killed_executor_is_replaced_and_the_requester_accepts(guild):
    requester = guild.nodes[0]
    options = TaskOptions(lease_ms=60_000, heartbeat_ms=6_000)
    opened = requester.client.status().position
    task = submit(requester, "slow", b"stressed", options)
    beating = wait_for(requester, task, lambda found: found.progress_ppm, "a heartbeat")
    slow = guild.nodes[1]
    assert beating.executor == slow.peer_id
    assert 0 < beating.progress_ppm <= 1_000_000
    early = requester.econode("task", "accept", task)
    assert early.code == 1
    assert "too early for that" in early.err
    slow.kill()
    delivered = wait_for(requester, task, lambda found: found.state == "delivered", "a delivery")
    assert delivered.executor not in (slow.peer_id, requester.peer_id)
    assert requester.client.result(task) == b"desserts"
    late = requester.econode("task", "cancel", task)
    assert late.code == 1
    assert "the task's work is done" in late.err
    done = requester.econode("task", "accept", task[:12], "--json")
    assert done.code == 0, done.err
    assert (done.document["state"], done.document["grade"]) == ("settled", "excellent")
    grades = {
        fact["executor"]: fact["grade"]
        for entry in requester.client.facts(opened, 256).entries
        for fact in entry.facts
        if fact["kind"] == "settled" and fact["task"] == task
    }
    assert grades == {slow.peer_id: "poor", delivered.executor: "excellent"}


def test_a_task_is_taken_back(guild):
    requester = guild.nodes[0]
    blob = requester.client.put_blob(b"x").digest
    request = TaskRequest(capability="slow", input=blob)
    (task,) = requester.client.submit_tasks([request], BUDGET, 200_000).tasks
    done = requester.econode("task", "cancel", task, "--json")
    if done.code == 0:
        assert done.document["state"] == "cancelled"
    else:  # the others were faster than this test
        assert "the task's work is done" in done.out + done.err
    assert requester.client.stake().conserved
    assert requester.econode("task", "cancel", "0" * 64).code == 1
