"""One owner's machines, by the commands alone."""

import os
import time
import venv
from contextlib import closing

import pytest
from msgspec.structs import replace

import econode
from devnet.bench.jobs.lab import Lab
from devnet.processes import stop_all
from node.problem import Problem
from protocols.membership.invitation import read_line, write_line
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.system.network import run_warm
from tests.system.page_steps import make_address

pytestmark = pytest.mark.timeout(900)
FEE = 1


class House(Lab):
    def ask(self, name, path):
        with self.connect(name) as node:
            return node.ask("GET", path)

    def launch(self, names, *words):
        for name in names:
            listen = () if name in self.peer_ids else ("--listen", make_address())
            self.start(name, *words, *listen)
        for name in names:
            self.wait(name, lambda node: node.ask("GET", "/v1/status"), "start")
            self.peer_ids[name] = self.ask(name, "/v1/status")["peer_id"]

    def switch_off(self, *names):
        stop_all([self.nodes.pop(name) for name in names])

    def invite_own(self, name, *options):
        self.wait_trading(name)
        return self.type(name, "invite", "--mine", *options)["line"]

    def ids(self, names):
        return {self.peer_ids[name] for name in names}

    def wait_trust(self, name, names):
        wanted = self.ids(names) - self.ids([name])
        self.wait(name, lambda x: set(x.ask("GET", "/v1/trusted")["peers"]) == wanted, "trust")

    def wait_free(self, name, names):
        def has_bids(node):
            bids = node.ask("GET", "/v1/commands/bids")["bids"]
            return {x["peer"] for x in bids if not (x["obstacle"] or x["rate"])} == self.ids(names)

        self.wait(name, has_bids, f"get free bids from exactly {names}")

    def wait_warning(self, name, text):
        self.wait(name, lambda x: text in str(x.ask("GET", "/v1/status")["warnings"]), text)

    def run_function(self, name):
        with econode.Executor(node=self.connect(name), local=0) as pool:
            number = int.from_bytes(os.urandom(6))
            assert pool.submit(pow, number, 2).result(120) == number**2
        assert pool.spent == 0

    def run_each(self, name):
        """Run a command for many inputs, and return the machines that took part."""
        project = self.folder / f"project-{os.urandom(4).hex()}"
        project.mkdir()
        for number in range(20):
            (project / f"{number}.txt").write_text(f"{project.name} {number}")
        environment = self.folder / "environment"
        venv.create(environment, symlinks=True)
        variables = {
            "ECONODE_HOME": str(self.folder / name),
            "ECONODE_CACHE": str(self.folder / "cache"),
            "VIRTUAL_ENV": str(environment),
            "PATH": f"{environment}/bin:{os.defpath}",
        }
        words = ["exec", "-y", "--each", "*.txt", "--", "sh", "-c", "sleep 3; cat $0", "{}"]
        done = run_warm(words, project, variables, s_max=180)
        assert done.returncode == 0, done.stderr.decode()
        assert done.stdout.decode().count(project.name) == 20
        job = self.ask(name, "/v1/jobs")["jobs"][0]
        machines = self.ask(name, f"/v1/jobs/{job['id']}")["machines"]
        return {each["seller"] for each in machines if each["seller"] and each["run_ms"]}


@pytest.fixture
def house(tmp_path):
    with closing(House(tmp_path, ["laptop"], {"ECONODE_AGENT_WORKERS": "1"})) as house:
        house.launch(["laptop"], "up")
        yield house
    assert not [path for path in tmp_path.glob("*.log") if "Traceback" in path.read_text()]


def test_three_machines_work_for_each_other_until_one_is_removed(house):
    line = house.invite_own("laptop", "--uses", "2")
    with pytest.raises(Problem, match="only if you have made it yourself"):
        house.type("a", "join", line)
    with pytest.raises(Problem, match="ordinary invitation"):
        house.type("a", "join", write_line(replace(read_line(line), mine=None)), "--mine")
    assert not (house.folder / "a").exists()

    for name in "ab":
        house.launch(name, "join", line, "--mine")
    house.wait_free("a", ["laptop", "b"])
    before = house.ask("a", "/v1/status")["own"]
    house.run_function("a")
    after = house.ask("a", "/v1/status")["own"]
    assert (after["free"], after["bonded"]) == (before["free"], 0)

    house.type("a", "peers", "--remove", house.peer_ids["b"])
    house.wait_trust("laptop", "a")
    house.wait_free("b", [])


@pytest.mark.full
def test_six_machines_join_by_one_line_and_need_neither_founder_nor_credits(house):
    line = house.invite_own("laptop", "--uses", "6")
    house.launch("abcdef", "join", line, "--mine")
    house.wait_free("a", ["laptop", *"bcdef"])
    with pytest.raises(Problem, match="already used"):
        house.type("late", "join", line, "--mine", "--no-start")
    for name in "abcdef":
        house.wait_trust(name, ["laptop", *"abcdef"])
        free = house.ask(name, "/v1/status")["own"]["free"]
        house.type(name, "stake", "transfer", house.peer_ids["laptop"], str(free - FEE))
        own = house.ask(name, "/v1/status")["own"]
        assert (own["free"], own["bonded"]) == (0, 0)
    house.run_function("a")

    house.switch_off("laptop")
    house.wait_free("a", "bcdef")
    assert house.run_each("a") == house.ids("bcdef")
    house.switch_off(*"abcdef")
    house.launch("abcdef", "up")
    house.wait_free("b", "acdef")
    assert house.run_each("b") == house.ids("acdef")
    house.run_function("c")

    house.type("e", "peers", "--grant", house.peer_ids["f"], "--free", "--network")
    house.switch_off("e", "f")
    house.type("a", "peers", "--remove", house.peer_ids["f"])
    house.wait_warning("a", f"{house.peer_ids['e']} has not confirmed")
    house.wait_trust("b", ["laptop", *"abcde"])
    house.switch_off("a")
    house.launch("e", "up")
    house.wait_trust("e", ["laptop", *"abcde"])
    assert house.peer_ids["f"] not in str(house.type("e", "peers", "--rights"))
    assert house.peer_ids["f"] not in (house.folder / "e/config.toml").read_text()

    house.launch(["laptop", "f"], "up")
    house.wait_trust("laptop", "abcde")
    house.wait_trust("f", [])
    house.wait_free("f", [])
    house.switch_off("f")
    (house.folder / "f/machines.json").unlink()
    house.type("f", "join", house.invite_own("laptop"), "--mine")
    house.launch("f", "up")
    house.wait_warning("f", "removed for good")


def test_a_partner_gains_nothing_by_lines_that_are_not_valid_for_it(house):
    line = house.invite_own("laptop", "--uses", "1")
    house.launch("a", "join", line, "--mine")
    house.launch("p", "join", house.type("laptop", "invite")["line"], "--share")
    house.wait_trust("a", ["laptop"])
    house.type("p", "join", line, "--mine")
    house.wait_warning("p", "used up")

    valid = read_line(house.invite_own("laptop"))
    guessed = replace(valid, mine=replace(valid.mine, secret=bytes(32)))
    house.type("p", "join", write_line(guessed), "--mine")
    house.wait_warning("p", "no such invitation")
    house.type("laptop", "invite", "remove", valid.mine.invitation.hex())
    house.type("p", "join", write_line(valid), "--mine")
    house.wait_warning("p", "expired or was revoked")

    strange = house.invite_own("p")
    with pytest.raises(Problem, match="only if you have made it yourself"):
        house.type("a", "join", strange)
    with pytest.raises(Problem, match="belongs to other machines"):
        house.type("a", "join", strange, "--mine")
    house.wait_trust("laptop", "a")
    house.wait_free("p", [])
    house.wait_offer("a", "native", house.peer_ids["p"])
    house.wait_free("a", ["laptop"])
    house.run_function("a")  # at no cost, although the partner sells

    house.type("p", "join", house.invite_own("a"), "--mine")
    house.wait_free("p", ["laptop", "a"])


@pytest.mark.full
def test_a_lone_machine_cannot_leave_unheard_and_can_be_shared(house):
    house.launch("a", "join", house.invite_own("laptop"), "--mine")
    house.wait_trust("a", ["laptop"])
    house.switch_off("laptop", "a")
    house.launch("a", "up", "--share")
    assert 'buyers = ["all"]' in (house.folder / "a/config.toml").read_text()
    with pytest.raises(Problem, match="would go on trusting"):
        house.type("a", "peers", "--remove", house.peer_ids["a"])


@pytest.mark.full
def test_a_long_free_run_goes_on_beside_a_paid_call(house):
    house.launch("a", "join", house.invite_own("laptop"), "--mine")
    house.wait_free("a", ["laptop"])
    house.serve("laptop", "--command", "wc -w", "--name", "count")
    house.wait_offer("a", "count", house.peer_ids["laptop"])
    with econode.Executor(node=house.connect("a"), local=0) as pool, house.connect("a") as node:
        assert pool.submit(time.sleep, 12).result(120) is None  # longer than one step of billing
        running = pool.submit(time.sleep, 5)
        assert node.call("count", "one two").strip() == b"2"
        assert running.result(120) is None
    assert pool.spent == 0


def test_the_machines_hold_one_seat_which_the_laptop_hands_over(house):
    def list_applicants(node):
        return node.ask("GET", "/v1/members")["applicants"]

    line = house.invite_own("laptop")
    house.launch("a", "join", line, "--mine")
    house.launch("b", "join", house.type("laptop", "invite")["line"], "--volunteer")
    house.wait("b", list_applicants, "apply")
    house.type("b", "join", line, "--mine")
    house.wait("b", lambda node: not list_applicants(node), "withdraw")

    house.wait_trust("a", ["laptop", "b"])
    with house.connect("a") as node, pytest.raises(econode.Error, match="sole member"):
        node.ask("POST", "/v1/members/leave", params={"to": house.peer_ids["b"]})
    house.type("laptop", "member", "leave", "--to", house.peer_ids["a"])
    house.switch_off("laptop")
    house.wait_trading("a")
    house.switch_off("a")
    house.launch("a", "up")
    house.wait_trading("b")
    house.type("b", "stake", "transfer", house.peer_ids["a"], "5")
    machines = house.type("b", "peers", "--mine")["machines"]
    assert {each["peer_id"] for each in machines if each["member"]} == house.ids("a")
