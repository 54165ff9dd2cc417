"""A buyer that is restored from a backup tells the truth about its detached jobs."""

from contextlib import closing

import pytest

from devnet.bench.jobs.gates import SCRIPT, Gates
from devnet.processes import stop_all
from tests.legacy.pairs import Pair
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.waiting import wait_until


@pytest.fixture
def pair(tmp_path):
    with closing(Pair(tmp_path)) as pair:
        pair.pair()
        yield pair
        assert pair.count_burned() == 0


def detach(pair, *words):
    return pair.run("bob", "exec", "-y", "--detach", *words).split()[0]


def test_a_command_that_ended_after_the_backup_and_a_sweep_can_be_fetched(pair):
    gates = Gates(pair.folder)
    sweep = detach(pair, "--each", "*.txt", "--", "cp", "{}", "{}.csv")
    pair.wait_done("bob", sweep)
    single = detach(pair, "--", "sh", "-c", SCRIPT, "single")
    wait_until(lambda: gates.list_waiting("single"), "the command's start", 60)
    backup = str(pair.folder / "bob.backup")
    pair.run("bob", "ledger", "backup", backup, "--with-key")
    gates.open("single")
    pair.wait_done("bob", single)
    later = detach(pair, "--", "cp", "a.txt", "later.csv")
    pair.wait_done("bob", later)

    stop_all([pair.nodes["bob"]])
    (pair.folder / "bob").rename(pair.folder / "former")
    assert "must be run again" in pair.run("bob", "ledger", "restore", backup)
    pair.restart_as_new("bob")

    pair.wait_done("bob", single)
    pair.wait_done("bob", sweep)
    pair.run("bob", "job", "fetch", "--all")
    assert pair.read("bob", "single.txt") == "ok\n"
    assert pair.read("bob", "a.txt.csv") == pair.read("bob", "a.txt")
    assert later in pair.run("bob", "exec", "-y", "true")
    assert "lacks" not in pair.run("bob", "exec", "-y", "true")
