"""Sweeps and queued jobs of release 0.5.0 outlast the upgrade of their buyer and their seller."""

import os

import pytest

from devnet.bench.jobs.gates import SCRIPT, Gates
from tests.legacy.pairs import PARTNERS, find_job, open_old_pair
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.timeout(600)]


@pytest.fixture
def pair(tmp_path):
    with open_old_pair(tmp_path, "b35c80f9") as pair:
        yield pair


def test_unfinished_work_outlasts_each_sides_upgrade(pair):
    """Each node buys and sells, so the first upgrade meets an old buyer and an old seller."""
    gates = Gates(pair.folder)
    jobs = {}
    for buyer, seller in PARTNERS.items():
        cores = pair.get(seller, "queue")["own"]["cores"]
        names = [f"{buyer}{number}" for number in range(4)]
        options = "--detach", "--retry", "--cores", str(cores)
        jobs[buyer] = [find_job(pair.sweep(buyer, names, SCRIPT, *options))]
        wait_until(lambda buyer=buyer: gates.list_waiting(f"{buyer}0"), "the first start", 60)
        gates.open(f"{buyer}0")
        wait_until(lambda buyer=buyer: gates.list_waiting(f"{buyer}1"), "the second start", 60)
        jobs[buyer].append(pair.detach(buyer, "echo once >>queued.csv", cores))

    pair.restart_as_new("bob")
    gates.open("ann1")
    gates.open("bob1")
    pair.restart_as_new("ann")
    for buyer, (swept, queued) in jobs.items():
        wait_until(
            lambda buyer=buyer, swept=swept: (
                gates.open() or pair.get(buyer, f"jobs/{swept}")["state"] != "running"
            ),
            "the sweep's end",
            120,
        )
        pair.wait_done(buyer, queued)
        # The node learns from the seller that a job of release 0.4.0 is unfetched.
        pair.wait(buyer, lambda node, job=queued: node.jobs.get(job)["unfetched"], "list its job")
        assert "4 of 4 done" in pair.run(buyer, "job", "fetch", "--all")
        assert pair.read(buyer, "queued.csv") == "once\n"
        assert [pair.read(buyer, f"{buyer}{number}.txt") for number in range(4)] == ["ok\n"] * 4
        assert gates.count_starts(f"{buyer}0").total() <= 1
        assert gates.count_starts(f"{buyer}3").total() <= 1


def test_stored_chunks_caches_and_held_results_are_used_after_the_upgrade(pair):
    project = pair.projects["ann"]
    (project / "large.dat").write_bytes(os.urandom(4 << 20))
    script = "echo cached >~/.cache/note; echo weights >model.pt"
    job = find_job(pair.run("ann", "exec", "-y", "--", "sh", "-c", script))
    assert not (project / "model.pt").exists()

    for name in ("bob", "ann"):
        pair.restart_as_new(name)
    script = "cat ~/.cache/note model.pt; wc -c <large.dat"
    printed = pair.run("ann", "exec", "-y", "--", "sh", "-c", script)
    assert printed.startswith(f"cached\nweights\n{4 << 20}\n")
    assert list((pair.folder / "bob").glob("commands/*/*-packs/*")) == []  # nothing was sent again

    (copy,) = (pair.folder / "bob").glob("commands/*/checkouts/*/a.txt")
    copy.write_text("changed by the seller's owner")
    assert pair.run("ann", "exec", "-y", "--", "cat", "a.txt").startswith("aeconode: ")

    pair.run("ann", "job", "fetch", job, "--accept", "model.pt")
    assert pair.read("ann", "model.pt") == "weights\n"


def test_a_stored_sweep_is_fetched_from_a_seller_that_has_not_upgraded(pair):
    gates = Gates(pair.folder)
    job = find_job(pair.sweep("ann", "pq", SCRIPT, "--detach"))
    wait_until(lambda: gates.list_waiting("p"), "the first start", 60)
    pair.restart_as_new("ann")
    wait_until(
        lambda: gates.open() or pair.get("ann", f"jobs/{job}")["state"] != "running", "the end", 120
    )
    assert "2 of 2 done" in pair.run("ann", "job", "fetch", job)
    assert [pair.read("ann", f"{name}.txt") for name in "pq"] == ["ok\n"] * 2
