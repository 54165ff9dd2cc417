"""A pair of release 0.7.0 upgrades one node at a time with work under way, and then goes back."""

import subprocess
import sys

import httpx
import pytest

from devnet.bench.jobs.gates import SCRIPT, Gates
from node.home.folder import Home
from tests.exec.home_system import HomeSystem
from tests.legacy.pairs import AGENT, PARTNERS, find_job, open_old_pair
from tests.models import servers
from tests.models.owners import list_models
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.sandbox.containers.systems import require_fuse
from tests.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.timeout(600)]

ALIASES = "\n[api.model_aliases]\n"
PANEL = 'jury = { models = ["one", "two", "three"] }\n'
SUBMIT = "import sys, econode; print(econode.connect().submit('words', sys.argv[1]))"
WAIT = "import sys, econode; print(econode.connect().wait(sys.argv[1]).decode())"
RUN = "import econode; print(econode.connect().run('words', 'a b c').decode())"


class Owners:
    """Ann buys, and Bob sells an agent, three models and his machine."""

    def __init__(self, pair, system):
        self.pair, self.system = pair, system

    def type_in_system(self, *words):
        done = subprocess.run(
            self.system.wrap(sys.executable, "-m", "node.cli", *words),
            cwd=self.pair.projects["ann"],
            env=self.pair.list_variables("ann") | {"HOME": str(self.pair.folder / "home")},
            input="",
            capture_output=True,
            text=True,
            timeout=120,
        )
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def submit(self, text):
        return self.pair.run_python("ann", "-c", SUBMIT, text).strip()

    def read_result(self, task):
        return self.pair.run_python("ann", "-c", WAIT, task).strip()

    def wait_delivered(self, task):
        self.pair.wait("ann", lambda node: node.task(task)["state"] == "delivered", "get a result")

    def check_trade(self):
        pair, home = self.pair, Home(self.pair.folder / "ann")
        pair.wait_offer("ann", "words", pair.get("bob", "status")["peer_id"])
        assert pair.run_python("ann", "-c", RUN).strip() == "3"
        url = f"{home.load_info().api_url}/openai/v1"
        with httpx.Client(base_url=url, timeout=60, trust_env=False) as client:
            client.headers["authorization"] = f"Bearer {home.token_path.read_text().strip()}"
            wait_until(lambda: {"one", "two", "three"} <= list_models(client).keys(), "models", 60)
            asked = {"model": "jury", "messages": [{"role": "user", "content": "yes"}]}
            answer = client.post("chat/completions", json=asked).json()
        assert answer["choices"][0]["message"]["content"].strip() == "yes", answer
        assert "panel" in answer["usage"]


@pytest.fixture
def owners(tmp_path):
    require_fuse()
    system = HomeSystem(tmp_path / "system")
    system.write("/usr/bin/greet", "#!/bin/sh\ncat /usr/share/greet/words\n", 0o755)
    system.write("/usr/share/greet/words", "hello\n")
    with (
        servers.serving(servers.Plain, "one", "two", "three") as server,
        open_old_pair(tmp_path, "f3abfa11") as pair,
    ):
        owners = Owners(pair, system)
        pair.run("bob", "serve", "--openai", server.url, "--permanent")
        pair.configure("bob", lambda text: text + AGENT)
        pair.configure("ann", lambda text: text.replace(ALIASES, ALIASES + PANEL))
        yield owners


@pytest.mark.parametrize("order", [("ann", "bob"), ("bob", "ann")])
def test_no_work_is_lost_on_the_way_there_and_back(owners, order):
    pair, gates = owners.pair, Gates(owners.pair.folder)
    old = pair.releases["ann"]
    owners.check_trade()
    unanswered = owners.submit("one two three four")
    owners.wait_delivered(unanswered)
    whole_machine = "--detach", "--retry", "--cores", str(pair.get("bob", "queue")["own"]["cores"])
    sweep = find_job(pair.sweep("ann", "pqr", SCRIPT, *whole_machine))
    wait_until(lambda: gates.open("p") or gates.list_waiting("q"), "the second start", 60)
    greet = "exec", "-y", "--system", *whole_machine, "--", "sh", "-c", "greet >$0.csv"
    waiting_job = owners.type_in_system(*greet, "before")
    waiting_task = owners.submit("one two")  # the sweep has all of Bob's cores
    for name in order:
        pair.run(name, "ledger", "backup", str(pair.folder / f"{name}.backup"))
        pair.restart_as_new(name)

    assert owners.read_result(unanswered) == "4"
    wait_until(
        lambda: gates.open() or pair.get("ann", f"jobs/{sweep}")["state"] != "running",
        "the sweep's end",
        120,
    )
    assert "3 of 3 done" in pair.run("ann", "job", "fetch", sweep)
    assert [pair.read("ann", f"{name}.txt") for name in "pqr"] == ["ok\n"] * 3
    assert gates.count_starts("p").total() <= 1
    pair.wait_done("ann", waiting_job)
    pair.run("ann", "job", "fetch", waiting_job)
    assert pair.read("ann", "before.csv") == "hello\n"
    assert owners.read_result(waiting_task) == "2"
    owners.check_trade()

    pair.run("ann", "task", "rate", unanswered, "right")
    unanswered = owners.submit("one")
    owners.wait_delivered(unanswered)
    unfetched = owners.type_in_system(*greet, "between")
    pair.wait_done("ann", unfetched)
    for name in order:
        pair.restart_as(name, old)

    assert owners.read_result(unanswered) == "1"
    pair.run("ann", "job", "fetch", unfetched)
    owners.type_in_system("exec", "-y", "--system", "--", "sh", "-c", "greet >after.csv")
    assert [pair.read("ann", f"{x}.csv") for x in ("between", "after")] == ["hello\n"] * 2
    owners.check_trade()
    assert [alarm for name in PARTNERS for alarm in pair.get(name, "status")["alarms"]] == []
