"""The README's five uses, on two real nodes that `up` and `join` have made. `make test` runs it."""

import os
import subprocess
import sys
import venv
from contextlib import closing

import httpx
import pytest

import econode
from devnet.bench.jobs.lab import Lab
from devnet.scripted_model import serving
from node.home.folder import Home
from tests.exec.test_on_nodes import User
from tests.functions.native.seller import needs_landlock
from tests.sandbox.containers.running import require_containers
from tests.system.network import ROOT
from tests.system.pages import list_shown
from tests.waiting import wait_until

pytestmark = [needs_landlock, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with closing(Lab(tmp_path_factory.mktemp("pair"), ["buyer", "seller"])) as lab:
        lab.pair()
        yield lab
        assert lab.count_burned() == 0


def test_the_readmes_programs_sell_hire_and_judge_an_agent(lab):
    readme = ROOT / "README.md"
    seller, buyer = (x for x in list_shown(readme) if x.startswith("# python"))

    def start(name, program):
        environment = os.environ | {"ECONODE_HOME": str(lab.folder / name)}
        command = [sys.executable, "-c", program]
        return subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True)

    with start("seller", seller) as selling:
        try:
            lab.wait_offer("buyer", "shout", lab.type("seller", "id")["peer_id"])
            with start("buyer", buyer) as buying:
                printed = buying.stdout.read()
        finally:
            selling.terminate()
    assert buying.returncode == 0
    assert f"```text\n{printed}```" in readme.read_text()
    with lab.connect("buyer") as node:
        markets = node.ask("GET", "/v1/standings")["markets"]
    assert [x["sellers"][0]["right"] for x in markets if x["capability"] == "shout"] == [1]


def test_a_function_runs_at_the_partner_and_is_checked(lab, tmp_path, monkeypatch):
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path))
    with econode.Executor(node=lab.connect("buyer"), local=0) as pool:
        assert sum(pool.map(lambda number: number**2, range(40))) == 20540
    assert pool.checks == {"spot_by_buyer": 40}
    assert pool.spent > 0


def test_the_partners_model_answers_a_chat(lab):
    def ask(url, key=""):
        body = {"model": name, "messages": [{"role": "user", "content": "Why?"}], "max_tokens": 9}
        headers = {"authorization": f"Bearer {key}"} if key else {}
        with httpx.Client(base_url=url, headers=headers, timeout=120, trust_env=False) as client:
            response = client.post("chat/completions", json=body).raise_for_status()
        return response.json()["choices"][0]["message"]["content"]

    with serving() as model:
        (name,) = lab.type("seller", "serve", "--openai", model.url, "--permanent")["models"]
        token = lab.type("buyer", "token", "new", "me", "--may", "models", "--spend", "500/day")
        lab.wait("buyer", lambda x: x.ask("GET", "/v1/status")["models"]["usable"], "see the model")
        api_url = Home(lab.folder / "buyer").load_info().api_url
        assert ask(f"{api_url}/openai/v1", token["secret"]) == ask(model.url) != ""


def test_the_partner_finds_a_note(lab):
    with lab.connect("buyer") as writer, lab.connect("seller") as reader:
        address = writer.memory("lab").create()["address"]
        writer.memory("lab").allow(reader.ask("GET", "/v1/status")["peer_id"])
        reader.memory("lab").join(address)
        writer.memory("lab").remember("The pump fails")
        wait_until(lambda: reader.memory("lab").recall("pump"), "the note", 120)
        assert [note.text for note in reader.memory("lab").recall("pump")] == ["The pump fails"]


def test_a_command_takes_its_folder_along_and_brings_its_result(lab, tmp_path):
    require_containers()
    venv.create(lab.folder / "environment", symlinks=True)
    (tmp_path / "train.py").write_text("open('scores.csv', 'w').write(str(6 * 7))")
    user = User(lab, tmp_path)
    user.is_forked = False
    _, status = user.type("exec", "--yes", "--", "python", "train.py")
    assert "wrote scores.csv" in status
    assert (tmp_path / "scores.csv").read_text() == "42"
