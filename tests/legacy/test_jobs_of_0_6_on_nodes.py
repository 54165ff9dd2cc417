"""A pair of release 0.6.0 upgrades one node at a time, and loses no work."""

import os
import re

import pytest

from devnet.bench.jobs.gates import SCRIPT, Gates
from tests.legacy.pairs import PARTNERS, TOO_OLD, find_job, open_old_pair
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.sandbox.containers.images import make_system, pack_tree, write_layout
from tests.waiting import wait_until

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def pair(tmp_path):
    with open_old_pair(tmp_path, "a7d4f2bd") as pair:
        yield pair


def test_a_new_command_is_refused_by_name_and_a_detached_one_is_still_fetched(pair):
    jobs = {name: pair.detach(name, "echo logged; cp a.txt before.csv") for name in PARTNERS}
    for name, job in jobs.items():
        pair.wait_done(name, job)
    pair.restart_as_new("bob")
    pair.run("bob", "name", "set", "annas-box", pair.type("ann", "id")["peer_id"])
    paid = {name: pair.get(name, f"jobs/{job}")["paid"] for name, job in jobs.items()}

    for words in (["true"], ["--detach", "true"], ["--detach", "--each", "*.txt", "true"]):
        refusal = pair.run("bob", "exec", "-y", *words, code=125)
        assert re.search(rf"annas-box.*: it {TOO_OLD}", refusal), refusal
        assert "upgrade" in refusal
        refusal = pair.run("ann", "exec", "-y", *words, code=125)
        assert f"your own machine {TOO_OLD}; upgrade it" in refusal

    for name, job in jobs.items():
        assert "logged" in pair.run(name, "job", "logs", job)
        pair.run(name, "job", "fetch", job)
        assert pair.read(name, "before.csv") == "a"
        assert sum(each["paid"] for each in pair.get(name, "jobs")["jobs"]) == paid[name]
    assert "has deleted" in pair.run("bob", "exec", "--forget")


@pytest.mark.full
def test_large_folders_stay_in_the_stores(pair):
    def copy_large_file():
        for buyer in PARTNERS:
            pair.run(buyer, "exec", "-y", "cp", "large.dat", "copy.dat")
            copy, original = (pair.projects[buyer] / x for x in ("copy.dat", "large.dat"))
            assert copy.read_bytes() == original.read_bytes()
            copy.unlink()

    def count_stored():
        return sum(x.stat().st_size for x in pair.folder.glob("*/commands/*/*-packs/*"))

    for project in pair.projects.values():
        (project / "large.dat").write_bytes(os.urandom(20 << 20))
    copy_large_file()
    stored = count_stored()
    for name in PARTNERS:
        pair.restart_as_new(name)
    copy_large_file()
    assert count_stored() == stored > 40 << 20


@pytest.mark.full
@pytest.mark.parametrize("order", [("ann", "bob"), ("bob", "ann")])
def test_a_chain_a_sweep_an_image_and_held_results_outlast_the_upgrade(pair, tmp_path, order):
    def read_in_image():
        words = "exec", "-y", "--image", str(image), "cat", "model.pt"
        assert pair.run("ann", *words).startswith("weights\n")

    gates = Gates(pair.folder)
    (tmp_path / "tree").mkdir()
    image = write_layout(tmp_path / "image", pack_tree(make_system(tmp_path / "tree", "sh cat")))
    held = find_job(pair.run("ann", "exec", "-y", "--", "sh", "-c", "echo weights >model.pt"))
    read_in_image()
    cores = str(pair.get("bob", "queue")["own"]["cores"])
    swept = find_job(pair.sweep("ann", "pqr", SCRIPT, "--detach", "--retry", "--cores", cores))
    words = "--detach", "--after", swept, "--", "sh", "-c", "cat [pqr].txt >>all.csv"
    follower = pair.run("ann", "exec", "-y", *words)[:12]
    wait_until(lambda: gates.open("p") or gates.list_waiting("q"), "the second start", 60)

    for name in order:
        pair.restart_as_new(name)
    wait_until(
        lambda: gates.open() or pair.get("ann", f"jobs/{follower}")["state"] != "running",
        "the follower's end",
        120,
    )
    pair.wait_done("ann", follower)
    pair.run("ann", "job", "fetch", "--all")
    assert pair.read("ann", "all.csv") == "ok\n" * 3
    assert gates.count_starts("p").total() <= 1
    read_in_image()
    pair.run("ann", "job", "fetch", held, "--accept")
    assert pair.read("ann", "model.pt") == "weights\n"
