"""The examples with several owners, on nodes that `up` and `join` have made without `--share`."""

import re
import subprocess
import sys
from contextlib import closing, contextmanager

import pytest

from devnet.bench.jobs.lab import Lab
from devnet.manifest import choose_ports
from tests.system.network import ROOT, make_environment
from tests.system.test_examples import read_shares
from tests.waiting import wait_until

pytestmark = pytest.mark.timeout(600)
EXAMPLES = ROOT / "docs" / "examples"


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    """The buyer and a partner with a bond. A test may let the node `third` join."""
    with closing(Lab(tmp_path_factory.mktemp("examples"), ["buyer", "partner"])) as lab:
        start(lab, "buyer", "up")
        join(lab, "partner")
        lab.type("partner", "stake", "bond", "1000")
        yield lab


def start(lab, name, *words):
    lab.start(name, *words, "--listen", f"/ip4/127.0.0.1/tcp/{choose_ports(1)[0]}")
    lab.wait_trading(name)


def join(lab, name):
    start(lab, name, "join", lab.type("buyer", "invite")["line"])


def make_call(lab, home, example, *words):
    return {
        "args": [sys.executable, EXAMPLES / f"{example}.py", *words],
        "env": make_environment() | {"ECONODE_HOME": str(lab.folder / home)},
        "text": True,
    }


def run(lab, home, example, *words):
    return subprocess.run(**make_call(lab, home, example, *words), capture_output=True)


def buy(lab, example):
    done = run(lab, "buyer", example)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


def assert_needs(done, remedy):
    assert done.returncode == 1
    assert remedy in done.stderr
    assert "Traceback" not in done.stderr


@contextmanager
def selling(lab, home, example, option="--sell"):
    with subprocess.Popen(
        **make_call(lab, home, example, option), stdout=subprocess.PIPE
    ) as seller:
        try:
            assert any("the buyer can start" in line for line in seller.stdout)
            yield seller
        finally:
            seller.terminate()


def is_rising(text):
    shares = read_shares(text)
    return len(shares) > 1 and shares == sorted(set(shares)) and shares[-1] > 80


def is_best_last(text):
    *others, chosen = map(int, re.findall(r"gains (\d+)", text))
    return chosen > max(others)


def is_ranked(text):
    return re.findall(r"(\d+ \w+):", text) == ["81 thorough", "19 curt", "9 vain"]


@pytest.mark.parametrize(
    ("example", "is_right"),
    [
        ("deliberation", is_rising),
        pytest.param("ensemble", is_rising, marks=pytest.mark.full),
        pytest.param("boosting", is_rising, marks=pytest.mark.full),
        pytest.param("federated", is_rising, marks=pytest.mark.full),
        pytest.param("best_value", is_best_last, marks=pytest.mark.full),
        pytest.param("best_answer", is_ranked, marks=pytest.mark.full),
    ],
)
def test_an_example_names_its_seller_and_then_runs_twice(lab, example, is_right):
    assert_needs(run(lab, "buyer", example), f"docs/examples/{example}.py --sell\n")
    with selling(lab, "partner", example):
        first = buy(lab, example)
        assert is_right(first), first
        assert buy(lab, example) == first


@pytest.mark.full
def test_two_partners_share_the_owners(lab):
    join(lab, "third")
    assert_needs(run(lab, "third", "boosting", "--sell=1"), "econode stake bond 1000")
    lab.type("third", "stake", "bond", "1000")
    with selling(lab, "third", "boosting", "--sell=1"):
        assert_needs(run(lab, "buyer", "boosting"), "boosting.py --sell=0,2\n")
        with selling(lab, "partner", "boosting", "--sell=0,2"):
            assert is_rising(buy(lab, "boosting"))


@pytest.mark.full
def test_the_buyer_gives_up_and_cancels_when_the_seller_is_killed(lab):
    call = make_call(lab, "buyer", "boosting")
    with selling(lab, "partner", "boosting") as seller, lab.connect() as node:

        def count_open():
            return node.ask("GET", "/v1/status")["own"]["buying"]

        with subprocess.Popen(**call, stderr=subprocess.PIPE) as buyer:
            try:
                wait_until(count_open, "the first task", 120)
                seller.kill()
                assert "boosting.py --sell" in buyer.communicate(timeout=120)[1]
            finally:
                buyer.kill()
        assert buyer.returncode == 1
        wait_until(lambda: not count_open(), "the end of the open tasks", 60)


def test_a_missing_package_is_named():
    command = [sys.executable, "-S", EXAMPLES / "ensemble.py"]
    assert_needs(subprocess.run(command, capture_output=True, text=True), "make setup-examples")
