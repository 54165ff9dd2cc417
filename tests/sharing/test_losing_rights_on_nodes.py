"""Each right, crossed with each moment at which the owner can take it back."""

import os
import shutil
import venv
from contextlib import closing
from typing import NamedTuple

import pytest

import econode
from tests.exec.test_on_nodes import User
from tests.membership.machines.test_on_nodes import House
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.system.network import run_warm


class Right(NamedTuple):
    """The options of the owner's `econode peers`, and a script that makes `result` by the right."""

    give: str
    take: str
    script: str = "touch result.txt"
    buyer: str = "partner"
    outlasts_run: bool = True
    """Whether the results of a command that has ended still arrive."""


RIGHTS = {
    "trust": Right("--trust {}", "--untrust", "touch result.py", "owner", outlasts_run=False),
    "free": Right("--grant {} --free", "--revoke"),
    "read": Right("--grant {} --read data=data", "--revoke", "cp /shared/data/result.txt ."),
    "network": Right("--grant {} --network", "--revoke", "[ $https_proxy ] && touch result.txt"),
    "buying": Right("--grant {} --free", "--block"),
    "mine": Right("", "--remove", outlasts_run=False),
}


@pytest.fixture(scope="module")
def house(tmp_path_factory):
    with closing(House(tmp_path_factory.mktemp("rights"), ["partner", "owner"])) as house:
        house.pair()
        house.peer_ids = {name: house.type(name, "id")["peer_id"] for name in house.names}
        venv.create(house.folder / "environment", symlinks=True)
        (house.folder / "data").mkdir()
        (house.folder / "data/result.txt").touch()
        yield house
        assert house.count_burned() == 0


class Holder(User):
    def __init__(self, house, folder, name):
        super().__init__(house, folder)
        self.name = name
        self.right = RIGHTS[name]
        self.peer = house.peer_ids["partner"]
        self.variables["ECONODE_HOME"] = str(house.folder / self.right.buyer)

    def give(self):
        if self.name == "mine":
            self.lab.type("partner", "join", self.lab.invite_own("owner"), "--mine")
            self.lab.wait_trust("partner", ["owner"])
        else:
            self.lab.type("owner", "peers", *self.right.give.format(self.peer).split())
        self.wait_bid()

    def take(self):
        self.lab.type("owner", "peers", self.right.take, self.peer)

    def wait_bid(self):
        is_free = self.name in ("free", "buying", "mine")

        def has_bid(node):
            bids = node.ask("GET", "/v1/commands/bids")["bids"]
            return any(not bid["obstacle"] and is_free == (not bid["rate"]) for bid in bids)

        self.lab.wait(self.right.buyer, has_bid, "get a bid")

    def wait_function_offer(self):
        """A node that has just restarted bids for commands before its offer is in the ledger."""
        (seller,) = set(self.lab.names) - {self.right.buyer}
        self.lab.wait_offer(self.right.buyer, "native", self.lab.peer_ids[seller])

    def read_job(self):
        return self.lab.ask(self.right.buyer, "/v1/jobs")["jobs"][0]

    def has_effect(self, *words):
        """Whether a command delivers the right's result. By default it runs the right's script."""
        words = words or ("exec", "-y", "sh", "-c", self.right.script)
        print(run_warm(words, self.folder, self.variables).stderr.decode())
        results = list(self.folder.glob("result.*"))
        for path in results:
            path.unlink()
        if self.name == "free" and any(x["paid"] for x in self.read_job()["machines"]):
            return False
        return bool(results)

    def reset(self):
        for process in self.processes:
            with process:
                process.kill()
        for option in ("--block", "--unblock", "--revoke") * (self.name == "buying"):
            self.lab.type("owner", "peers", option, self.peer)
        if self.name == "mine":  # a removal is for good
            self.lab.switch_off(*self.lab.names)
            for name in self.lab.names:
                (self.lab.folder / name / "machines.json").unlink()
            self.lab.launch(self.lab.names, "up")


def lose_while_idle(holder):
    assert holder.has_effect()
    holder.take()
    assert not holder.has_effect()


def lose_during_a_run(holder):
    process = holder.begin(f"echo begun; read line; {holder.right.script}")
    holder.take()
    if holder.name == "trust":
        assert b"result.py" in process.communicate(b"\n", 120)[1]
    else:
        assert process.wait(120) == 125
    assert not list(holder.folder.glob("result.*"))


def lose_before_a_fetch(holder):
    holder.sh(holder.right.script, "--detach")
    holder.lab.wait("owner", lambda _: holder.read_job()["state"] == "done", "end the job")
    holder.take()
    assert holder.has_effect("job", "fetch", holder.read_job()["id"]) == holder.right.outlasts_run


def lose_before_a_restore(holder):
    house = holder.lab
    backup = str(holder.folder.parent / "backup")
    house.type("owner", "ledger", "backup", backup, "--with-key")
    house.switch_off("partner")  # it would tell the restored node of its own removal
    holder.take()
    house.switch_off("owner")
    shutil.rmtree(house.folder / "owner")
    assert house.type("owner", "ledger", "restore", backup)["unconfirmed"]
    house.launch(house.names, "up")
    house.wait_warning("owner", "peers --confirm")
    house.wait_linked("partner")
    assert house.ask("owner", "/v1/trusted")["peers"] == []
    assert not holder.has_effect()
    house.type("owner", "peers", "--confirm")
    holder.wait_bid()
    assert holder.has_effect()
    holder.take()


@pytest.mark.parametrize(
    "lose", [lose_while_idle, lose_during_a_run, lose_before_a_fetch, lose_before_a_restore]
)
@pytest.mark.parametrize("right", RIGHTS)
def test_a_right_that_was_taken_back_has_no_effect(house, tmp_path, right, lose):
    (tmp_path / "project").mkdir()
    holder = Holder(house, tmp_path / "project", right)
    holder.give()
    try:
        lose(holder)
    finally:
        holder.reset()


def test_a_running_executor_notices_the_end_of_trust(house, tmp_path, monkeypatch):
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path))
    monkeypatch.setattr("econode.functions.trust.FRESH_SECONDS", 0)
    holder = Holder(house, tmp_path, "trust")
    holder.give()
    holder.wait_function_offer()
    number = int.from_bytes(os.urandom(4))
    with econode.Executor(node=house.connect("owner"), local=0, cache=True) as pool:
        assert pool.submit(lambda: lambda: 7).result(120)() == 7
        unchecked = pool.submit(abs, number)
        assert (unchecked.result(120), unchecked.checks) == (number, "trusted")
        holder.take()
        with pytest.warns(match="no longer trusted"), pytest.raises(TypeError, match="`trust`"):
            pool.submit(lambda: lambda: 8).result(120)
    with econode.Executor(node=house.connect("owner"), local=0, cache=True) as pool:
        repeated = pool.submit(abs, number)
        assert repeated.result(120) == number
        assert repeated.checks not in ("trusted", "spot")


def test_a_later_call_sees_the_owners_change_to_a_granted_folder(house, tmp_path):
    holder = Holder(house, tmp_path, "read")
    holder.give()
    holder.wait_function_offer()
    path = house.folder / "data/deep/table"
    path.parent.mkdir()
    with econode.Executor(node=house.connect("partner"), local=0, checks="none") as pool:
        for size in (1, 2, 3):
            path.unlink(missing_ok=True)
            path.write_bytes(bytes(size))
            assert pool.submit(os.path.getsize, "/shared/data/deep/table").result(120) == size
    holder.take()
