"""The devnet's first market and command fail unless all that they report has happened.

test_readme_lines.py has the good case in CI.
"""

import io
import json
import os
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from devnet import first_command, first_market, manifest
from devnet.command_report import render_report
from devnet.first_command import PROGRAM, FirstCommand
from devnet.first_market import FirstMarket
from devnet.market_report import JudgedOrder
from devnet.orchestrator import Devnet
from devnet.reporter import PlainReporter
from devnet.selling import prepare_selling
from node.home.config_edits import set_key
from tests.functions.native.seller import needs_landlock
from tests.sandbox.containers.running import require_containers
from tests.system.network import econode

pytestmark = [pytest.mark.full, needs_landlock]
AT_THE_SELLER = "\nimport os\nif 'project' in os.getcwd():\n    "


@pytest.fixture(autouse=True)
def own_cache(tmp_path, monkeypatch):
    require_containers()
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@contextmanager
def start(folder, claims=True):
    plan = manifest.open_folder(folder, 4, [], 1)
    assert prepare_selling(folder, plan) is None
    for node in plan.nodes:
        set_key(manifest.get_home(folder, node).config_path, "agent", "claim_at_once", claims)
    network = Devnet(folder, plan, PlainReporter(io.StringIO()))
    try:
        network.start()
        yield network
    finally:
        network.stop()


def give_up_on(monkeypatch, step):
    """Make the wait in one step short, since nothing is going to happen in it."""
    wait_until = Devnet.wait_until

    def wait_briefly(network, name, is_done, s_max, otherwise):
        wait_until(network, name, is_done, 3 if name == step else s_max, otherwise)

    monkeypatch.setattr(Devnet, "wait_until", wait_briefly)


def test_the_plot_and_the_rating_are_checked(tmp_path, monkeypatch):
    with start(tmp_path / "net") as network:
        report = FirstCommand(network).run()
        assert (report.failure, report.ledgers, len(report.bids)) == ("", 4, 3)
        assert report.observer not in (report.buyer, report.seller)
        assert report.score_ppm > report.score_before_ppm == 0
        assert abs(report.paid - report.cost) < 1
        assert Path(report.folder, "results/loss.svg").read_text().startswith("<svg")
        assert len(render_report(report)) <= 13

        # A buyer publishes its second rating only after an hour.
        give_up_on(monkeypatch, "gossiping the rating")
        assert "got no rating" in FirstCommand(network).run().failure

        monkeypatch.setattr(first_command, "PROGRAM", tmp_path / "train.py")
        faults = {
            "os.remove('results/loss.svg')": "results/loss.svg did not come back",
            "open('results/loss.svg', 'a').write(' ')": "loss.svg differs",
            "raise SystemExit(3)": "it ended with 3",
        }
        for statement, failure in faults.items():
            first_command.PROGRAM.write_text(PROGRAM.read_text() + AT_THE_SELLER + statement)
            assert failure in FirstCommand(network).run().failure

    with start(tmp_path / "net") as network:  # it goes on with the earlier payments and ratings
        monkeypatch.undo()
        monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
        assert FirstCommand(network).run().failure == ""


def test_the_market_is_checked(tmp_path, monkeypatch):
    for _ in range(2):  # the second start must not profit from the records of the first
        with start(tmp_path / "net") as network:
            report = FirstMarket(network).run()
        assert (report.failure, report.later_seller) == ("", "node-3")
        assert report.orders[0] == JudgedOrder(seller="node-4", is_accepted=False)

    with start(tmp_path / "net") as network:
        # The control: a cheap agent that is right keeps the work.
        monkeypatch.setattr(first_market, "guess", first_market.add)
        assert "node-4 still got the last" in FirstMarket(network).run().failure


def test_the_payment_is_checked(tmp_path, monkeypatch):
    give_up_on(monkeypatch, "ordering the payment")
    with start(tmp_path / "net", claims=False) as network:
        assert "was not paid" in FirstCommand(network).run().failure


def test_without_containers_the_devnet_says_why_and_runs_the_tasks(tmp_path, monkeypatch):
    hiding = "import shutil; find = shutil.which\n"
    hiding += "shutil.which = lambda name, **more: None if name == 'bwrap' else find(name, **more)"
    (tmp_path / "sitecustomize.py").write_text(hiding)
    (tmp_path / "job").mkdir()
    (tmp_path / "job" / "text").write_text("to be")
    words = [sys.executable, "-m", "node.cli", "devnet", "--json", "--job", tmp_path / "job"]
    done = subprocess.check_output(words, env=os.environ | {"PYTHONPATH": str(tmp_path)})
    summary = json.loads(done)
    assert summary["settled"] == 1
    assert "sudo apt install bubblewrap" in summary["command"]["skipped"]


def test_the_command_does_not_wait_for_a_liars_bid():
    done = econode("devnet", "--byzantine", "1", "--exit", "--json", s_max=300)
    assert (done.code, json.loads(done.out)["command"]["ledgers"]) == (0, 4)
