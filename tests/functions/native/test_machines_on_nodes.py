"""Buyers and sellers with another architecture, Python or release, on real nodes."""

import json
import subprocess
import sys
import tomllib
from contextlib import contextmanager

import pytest
from msgspec.structs import replace

import econode
from econode.machine import package_index
from econode.machine.environments import format_capability_version
from econode.machine.package_index import MACHINE
from node.home.built_in import NATIVE
from node.home.config_file import render_table
from protocols.ledger.semantics import SUPPORTED
from tests.functions.native.pythons import find_others, hide_pythons, publish
from tests.functions.native.seller import needs_landlock
from tests.functions.native.wheels import write_wheel
from tests.system.lossy import read_facts
from tests.system.network import ROOT, Network, make_environment, wait_until
from tests.system.releases import unpack_release

pytestmark = needs_landlock
EARLIER, EARLIER_RULES = "f276da20", 6
BUYER = """\
import dataclasses, subprocess, sys, econode

@dataclasses.dataclass
class Found:
    square: int
    python: str

def work(n):
    import sqlite3, ssl
    code = "import sys; print('{}.{}'.format(*sys.version_info), end='')"
    child = subprocess.check_output([sys.executable, "-c", code], text=True)
    assert sys.version.startswith(child)
    return Found(n * n, child)

if __name__ == "__main__":
    for local in (0, 1):
        with econode.Executor(local=local, node=econode.connect(sys.argv[1])) as pool:
            found = list(pool.map(work, range(4)))
        print(sum(each.square for each in found), *{each.python for each in found})
"""


@contextmanager
def trading(folder, environment=None, root=ROOT, buyer_shares=False):
    """A buyer's node and its only seller, which runs the program in `root`."""
    network = Network(folder, 2, semantics=SUPPORTED if root == ROOT else EARLIER_RULES)
    buyer, seller = network.nodes
    network.configure(buyer, {}, [replace(NATIVE, buyers=(seller.peer_id,))] * buyer_shares)
    offered = replace(NATIVE, buyers=(buyer.peer_id,))
    network.configure(seller, {}, [offered])
    if root != ROOT:  # it would refuse the keys that came later
        listen = json.dumps(network.list_listen(seller))
        entry = render_table("capability", replace(offered, programs=None))
        seller.home.config_path.write_text(f"[network]\nlisten = {listen}\n{entry}")
    seller.environment, seller.root = environment or {}, root
    try:
        network.start()
        wait_until(lambda: buyer.client.auctions.plan_tasks("native-accepted", 1).asks, "an offer")
        yield buyer, seller
        assert not {fact["kind"] for fact in read_facts(buyer, 1)} & {"outvoted", "slashed"}
    finally:
        network.end()


def list_versions(node):
    return {each.version for each in node.client.capabilities().capabilities}


def make_buyer(folder, interpreter):
    """Returns the Python of a virtual environment with what an Executor needs."""
    python = str(folder / interpreter.python / "bin" / "python")
    uv = [package_index.find_uv(), "venv", "-q", "--python", interpreter.executable]
    subprocess.run([*uv, folder / interpreter.python], cwd=folder, check=True)
    command, environment = package_index.make_command(
        "install", interpreter.python, MACHINE, python
    )
    needed = tomllib.loads((ROOT / "client/pyproject.toml").read_text())["project"]["dependencies"]
    subprocess.run([*command, *needed], env=environment, cwd=folder, check=True)
    return python


def buy(python, node, root=ROOT):
    script = node.home.path.with_name("buyer.py")
    script.write_text(BUYER)
    environment = make_environment(root) | {"ECONODE_CACHE": str(script.with_name("cache"))}
    command = [python, script, node.home.path]
    return subprocess.run(
        command, env=environment, cwd=script.parent, capture_output=True, text=True, timeout=200
    )


def test_a_buyer_on_another_architecture_locks_for_the_seller(tmp_path, index, monkeypatch):
    foreign = "aarch64" if MACHINE == "x86_64" else "x86_64"
    for machine in (foreign, MACHINE):
        files, tag = {"built.py": f"FOR = {machine!r}"}, f"py3-none-manylinux_2_28_{machine}"
        write_wheel(index, "built", "1.0", files, tag=tag)
    monkeypatch.chdir(tmp_path)
    with trading(tmp_path / "nodes", hide_pythons(tmp_path)) as (buyer, _):
        monkeypatch.setattr(package_index, "MACHINE", foreign)
        with econode.Executor(["built"], local=0, node=econode.connect(buyer.home.path)) as pool:
            assert pool.submit(lambda: __import__("built").FOR).result() == MACHINE


@pytest.mark.full
@pytest.mark.timeout(600)
def test_a_seller_serves_each_python_that_it_has_also_after_a_crash(tmp_path, monkeypatch):
    others = find_others(monkeypatch)
    wanted = {format_capability_version(each.python, MACHINE) for each in others}
    with trading(tmp_path / "nodes") as (buyer, seller):
        wait_until(lambda: wanted <= list_versions(buyer), "the other offers")
        assert seller.client.status().own.offers == ("native", "native-accepted")
        wait_until(lambda: all(x in str(read_facts(seller, 1)) for x in wanted), "a stored offer")
        seller.kill()
        seen = len(seller.log_path.read_text())
        seller.start()
        wait_until(lambda: "ready: " in seller.log_path.read_text()[seen:], "the start")
        before_ready = seller.log_path.read_text()[seen:].partition("ready: ")[0]
        assert before_ready.count("offering native for Python") == len(others)
        for other in others:
            done = buy(make_buyer(tmp_path, other), buyer)
            assert done.stdout == f"14 {other.python}\n" * 2, done.stderr


@pytest.mark.full
@pytest.mark.timeout(600)
@pytest.mark.parametrize("buyer_shares", [False, True])
def test_a_seller_downloads_the_python_of_its_buyer(tmp_path, monkeypatch, buyer_shares):
    other = find_others(monkeypatch)[0]
    environment = hide_pythons(tmp_path) | publish(tmp_path, other)
    with trading(tmp_path / "nodes", environment, buyer_shares=buyer_shares) as (buyer, seller):
        if buyer_shares:
            wait_until(
                lambda: format_capability_version(other.python, MACHINE) in list_versions(buyer),
                "its own",
            )
        assert not (seller.home.path / "native" / "pythons").exists()
        done = buy(make_buyer(tmp_path, other), buyer)
        assert done.stdout == f"14 {other.python}\n" * 2, done.stderr
        assert f"asking uv to download Python {other.python}" in seller.log_path.read_text()


@pytest.mark.full
@pytest.mark.timeout(600)
def test_the_earlier_release_is_passed_over_with_a_reason_both_ways(tmp_path):
    earlier, python = unpack_release(EARLIER, tmp_path), sys.executable
    with trading(tmp_path / "old", root=earlier) as (buyer, seller):
        told = buy(python, buyer).stderr
        assert "an older Econode are passed over" in told
        assert seller.peer_id in told
    with trading(tmp_path / "new") as (buyer, seller):
        assert "upgrade Econode here to use them" in buy(python, buyer, earlier).stderr
