"""Release 0.4.0 has no queue. Its held and unfetched results outlast the upgrade."""

import pytest

from tests.legacy.pairs import TOO_OLD, find_job, open_old_pair
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401

pytestmark = [pytest.mark.full, pytest.mark.timeout(600)]


def test_held_and_unfetched_results_outlast_both_upgrades(tmp_path):
    def has_fetched_all(node):
        return not any(job["unfetched"] for job in node.jobs.list()["jobs"])

    with open_old_pair(tmp_path, "58f1d4d9") as pair:
        held = find_job(pair.run("bob", "exec", "-y", "mv", "b.txt", "held.pt"))
        jobs = {x: pair.detach(x, "echo logged; cp a.txt before.csv") for x in pair.names}
        from_before = {name: pair.wait_done(name, job) for name, job in jobs.items()}

        pair.restart_as_new("bob")
        for name in pair.names:
            assert TOO_OLD in pair.run(name, "exec", "-y", "true", code=125)
        pair.run("bob", "job", "fetch", held, "--accept")
        assert pair.read("bob", "held.pt") == "b"

        pair.restart_as_new("ann")
        pair.restart_as_new("bob")  # it would otherwise ask Ann again only after a long pause
        for name, before in from_before.items():
            job = before["id"][:12]
            shown = pair.get(name, f"jobs/{job}")
            assert (shown["state"], shown["paid"]) == ("done", before["paid"])
            pair.wait(name, lambda node, job=job: node.jobs.get(job)["unfetched"], "mark the job")
            assert job in pair.run(name, "status")
            assert "logged" in pair.run(name, "job", "logs", job)
            pair.run(name, "job", "fetch", job)
            assert pair.read(name, "before.csv") == "a"
            pair.wait(name, has_fetched_all, "mark all jobs as fetched")
