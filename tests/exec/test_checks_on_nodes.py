"""`exec --check` with two honest sellers and a liar. In CI, the job `paper` outvotes one."""

import json
import subprocess
import sys
from contextlib import closing

import pytest

from devnet.bench.jobs.night import Night
from devnet.bench.jobs.sites import Loopback
from tests.exec.test_interfaces_on_nodes import call, connect_agent
from tests.exec.test_on_nodes import User
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.system.network import ROOT
from tests.waiting import wait_until

NAMES = "buyer", "one", "two", "liar"
LIE = "echo sum $((41 + ${LIAR:-0})) | tee sum.txt"


@pytest.fixture(scope="module")
def night(tmp_path_factory):
    folder = tmp_path_factory.mktemp("checks")
    with closing(Night(folder, Loopback(NAMES), NAMES, dict.fromkeys(NAMES[1:], 2))) as night:
        night.lab.programs["liar"] = "tests.exec.liar"
        night.lab.environment["PYTHONPATH"] = str(ROOT)
        night.gather(NAMES[1:])
        night.type("buyer", "job", "fetch", "--all")
        yield night
        assert night.lab.count_burned() == 0


class Checker(User):
    def name(self, *sellers):
        return "--on", ",".join(self.lab.peer_ids[x] for x in sellers)

    def check(self, script, *options, code=0, given=b""):
        out, text = self.sh(script, "--check", "--json", *options, code=code, given=given)
        summary = json.loads(out)
        return summary, summary["check"], text

    def read_loss(self, seller):
        with self.lab.visit("buyer") as node:
            bids = node.ask("GET", "/v1/commands/bids")["bids"]
        return next(bid["loss"] for bid in bids if bid["peer"] == self.lab.peer_ids[seller])


@pytest.fixture
def user(night, tmp_path):
    (tmp_path / "project").mkdir()
    user = Checker(night.lab, tmp_path / "project")
    yield user
    for process in user.processes:
        with process:
            process.kill()


def test_all_runs_get_the_same_input_and_an_empty_cache(user):
    user.sh("touch ~/.cache/warm", *user.name("one"))
    script = "ls ~/.cache; touch ~/.cache/x; sort | tee sorted.txt; echo progress >&2; exit 3"
    for _ in range(2):
        out, text = user.sh(script, "--check", *user.name("one", "two"), given=b"b\na\n", code=3)
        assert (out, text.count("progress\n"), " agree\n" in text) == ("a\nb\n", 1, True)
    assert (user.folder / "sorted.txt").read_text() == "a\nb\n"
    assert user.sh("ls ~/.cache", *user.name("one"))[0] == "warm\n"


def test_a_timing_is_named_and_a_random_result_is_held(user):
    honest = user.name("one", "two")
    _, check, _ = user.check("echo sum 42; date +%s%N >stamp.txt; seq 9 >n.txt", *honest)
    assert (check["verdict"], check["varying"]) == ("agree-in-part", ["line 1 of stamp.txt"])
    summary, check, _ = user.check("od -An -N8 -tu8 /dev/urandom >r.txt", *honest, code=125)
    assert (check["verdict"], summary["held"]) == ("unchecked", {"r.txt": "unconfirmed"})
    assert not (user.folder / "r.txt").exists()


@pytest.mark.full
def test_a_sellers_score_is_explained_as_it_is_shown(user):
    seller = user.lab.peer_ids["two"]
    user.sh("true", *user.name("two"))

    def is_derived():
        scores = user.lab.type("buyer", "reputation", "show", seller)["direct"]
        told = user.type("reputation", "explain", seller)[0]
        return any(f"= {x['score_ppm']} ppm" in told for x in scores if x["score_ppm"])

    wait_until(is_derived, "the same score", 40)


@pytest.mark.full
def test_two_versions_are_held_until_one_is_named(user):
    summary, check, text = user.check(LIE, *user.name("one", "liar"), code=125)
    assert (check["verdict"], check["blamed"]) == ("differ", [])
    assert "line 1 of standard output" in text
    versions = {(user.folder / x / "sum.txt").read_text(): x for x in check["versions"]}
    assert sorted(versions) == ["sum 41\n", "sum 42\n"]
    assert (
        "no check has confirmed"
        in user.type("job", "fetch", summary["job"], "--accept", code=125)[1]
    )
    assert not (user.folder / "sum.txt").exists()
    user.type("job", "fetch", summary["job"], "--accept", versions["sum 41\n"])
    assert (user.folder / "sum.txt").read_text() == "sum 41\n"


@pytest.mark.full
def test_another_program_excuses_a_lost_vote(user):
    script = '[ "$LIAR" ] && echo 42 | sed s/x// || echo 41 | tr x y'
    _, check, text = user.check(script, *user.name("liar"))
    assert (check["verdict"], check["blamed"]) == ("outvoted", [])
    assert "the versions of the programs differ" in text


@pytest.mark.full
def test_a_token_blames_nobody_and_never_uses_this_machine(user):
    token = user.lab.type("buyer", "token", "new", "agent", "--may", "trade", "--spend", "500")
    user.variables["ECONODE_TOKEN"] = token["secret"]
    _, check, _ = user.check(LIE, *user.name("liar"))
    assert (check["verdict"], check["blamed"], user.read_loss("liar")) == ("outvoted", [], 0)
    _, check, text = user.check(LIE, *user.name("one", "one"), code=125)
    assert "never checks for a token" in text


@pytest.mark.full
async def test_an_agent_blames_nobody_and_stays_with_the_owners_partners(user):
    def connect(*sellers):
        named = (word for x in sellers for word in ("--partner", user.lab.peer_ids[x]))
        return connect_agent(user, "--folder", str(user.folder), *named)

    async with connect("liar") as agent:
        assert "has not run" in await call(agent, "run_command", command=LIE, check=True)
    async with connect("liar", "one", "two") as agent:
        done = await call(
            agent, "run_command", command=f": {{}}; {LIE}", check=True, each=list("abcdef")
        )
        assert (done["check"][:9], done["output"]) == ("outvoted:", "sum 41\n" * 6)
    assert user.read_loss("liar") == 0


def test_a_liar_is_outvoted_and_blamed(user):
    summary, check, text = user.check(LIE, *user.name("liar"))
    assert (check["verdict"], check["blamed"]) == ("outvoted", [user.lab.peer_ids["liar"]])
    assert ("sum 42\n" in text, summary["arrived"]) == (False, ["sum.txt"])
    assert (user.folder / "sum.txt").read_text() == "sum 41\n"
    assert user.read_job()["state"] == "done"
    wait_until(lambda: user.read_loss("liar"), "a worse record", 40)
    assert user.read_loss("one") == user.read_loss("two") == 0
    records = user.lab.type("buyer", "peers", "--records")
    assert '"suspect": true' not in json.dumps(records)


@pytest.mark.full
def test_this_machine_checks_only_after_a_yes_and_inside_walls(user, tmp_path):
    (secret := tmp_path / "secret").touch()
    script = f"! test -e {secret} && python3 -c 'print(6 * 7)' | tee -a log.txt && cat"
    only = user.name("one", "one")
    user.sh("true", *only)
    refusal = user.type("exec", "--check", *only, "sh", "-c", script, code=125)[1]
    assert "you have not agreed that this machine runs it" in refusal
    out, text = user.sh(script, "--check", *only, given=b"in\n")
    assert (out, "and this machine agree" in text) == ("42\nin\n", True)
    assert (user.folder / "log.txt").read_text() == "42\n"


def test_a_sweep_checks_a_sample_and_every_result_of_a_liar(user):
    user.variables["PATH"] = ""  # without the program, this machine takes no input
    script = "echo $0 $(($0 + ${LIAR:-0})) >out-$0.txt"
    given = "\n".join(map(str, range(20))).encode()
    _, check, _ = user.check(script, "--each", "-", *user.name("one", "two"), given=given)
    assert (check["verdict"], 2 <= check["checks"] < 20) == ("agree", True)
    _, check, _ = user.check(script, "--each", "-", *user.name("liar"), given=b"50\n51\n52")
    assert (check["verdict"], check["checks"]) == ("outvoted", 3)
    written = {path.read_text() for path in user.folder.glob("out-*")}
    assert written == {f"{x} {x}\n" for x in (*range(20), 50, 51, 52)}


@pytest.mark.full
def test_a_budget_and_held_results_bound_a_check(user):
    honest = user.name("one", "two")
    summary, check, text = user.check("sleep 600", *honest, "--budget", "1", code=125)
    assert (check["verdict"], summary["cost"] <= 1, "budget" in text) == ("unchecked", True, True)
    user.sh("echo 1 >next.py", *honest)
    assert "held results" in user.sh("true", "--check", *honest, code=125)[1]


@pytest.mark.full
def test_python_verifies(user):
    program = (
        "from econode import commands\n"
        f"done = commands.run({LIE!r}, shell=True, verify=True, yes=True, capture_output=True,"
        f" on={user.lab.peer_ids['liar']!r})\n"
        "print(done.stdout, done.summary.check['verdict'])"
    )
    command = [sys.executable, "-c", program]
    printed = subprocess.check_output(command, cwd=user.folder, env=user.variables, text=True)
    assert printed == "b'sum 41\\n' outvoted\n"
