"""A pair of release 0.6.0 upgrades one node at a time, goes back, and loses no work."""

import os

import pytest

from devnet.bench.jobs.gates import SCRIPT, Gates
from tests.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.containers.images import make_system, pack_tree, write_layout
from tests.features.exec.test_sweep_upgrades_on_nodes import find_job, sweep
from tests.features.runs.test_releases_on_nodes import PARTNERS, ROOT, open_old_pair
from tests.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.timeout(600)]


@pytest.fixture
def pair(tmp_path):
    with open_old_pair(tmp_path, "a7d4f2bd") as pair:
        yield pair


def test_the_releases_send_large_folders_both_ways_and_use_their_stores(pair):
    def copy_large_file():
        for buyer in PARTNERS:
            pair.run(buyer, "exec", "-y", "cp", "large.dat", "copy.dat")
            copy, original = (pair.projects[buyer] / x for x in ("copy.dat", "large.dat"))
            assert copy.read_bytes() == original.read_bytes()
            copy.unlink()

    def renew():
        for project in pair.projects.values():
            (project / "large.dat").write_bytes(os.urandom(20 << 20))

    def count_stored():
        return sum(x.stat().st_size for x in pair.folder.glob("*/commands/*/*-packs/*"))

    old = pair.releases["bob"]
    renew()
    copy_large_file()
    for name, release in (("bob", ROOT), ("ann", ROOT), ("bob", old), ("ann", old)):
        stored = count_stored()
        pair.restart_as(name, release)
        copy_large_file()
        assert count_stored() == stored > 40 << 20
        renew()
        copy_large_file()


@pytest.mark.parametrize("order", [("ann", "bob"), ("bob", "ann")])
def test_a_chain_a_sweep_an_image_and_held_results_outlast_the_upgrade(pair, tmp_path, order):
    def read_in_image():
        words = "exec", "-y", "--image", str(image), "cat", "model.pt"
        assert pair.run("ann", *words).startswith("weights\n")

    gates, old = Gates(pair.folder), pair.releases["ann"]
    (tmp_path / "tree").mkdir()
    image = write_layout(tmp_path / "image", pack_tree(make_system(tmp_path / "tree", "sh cat")))
    held = find_job(pair.run("ann", "exec", "-y", "--", "sh", "-c", "echo weights >model.pt"))
    read_in_image()
    cores = str(pair.get("bob", "queue")["own"]["cores"])
    swept = find_job(sweep(pair, "ann", "pqr", SCRIPT, "--detach", "--retry", "--cores", cores))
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

    for name in order:
        pair.restart_as(name, old)
        read_in_image()
    pair.run("ann", "job", "fetch", held, "--accept")
    assert pair.read("ann", "model.pt") == "weights\n"
