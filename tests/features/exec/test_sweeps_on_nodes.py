"""`exec --each` with two sellers of two cores. In CI, the job `lab` runs a detached sweep."""

import json
import shutil
from contextlib import closing

import pytest

from devnet.bench.jobs.gates import SCRIPT, Gates
from devnet.bench.jobs.night import Night
from devnet.bench.jobs.sites import Loopback
from tests.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.features.exec.test_on_nodes import User
from tests.waiting import wait_until

pytestmark = pytest.mark.full
NAMES = "buyer", "one", "two"


@pytest.fixture(scope="module")
def night(tmp_path_factory):
    folder = tmp_path_factory.mktemp("sweeps")
    with closing(Night(folder, Loopback(NAMES), NAMES, {"one": 2, "two": 2})) as night:
        night.gather(NAMES[1:])
        night.type("buyer", "job", "fetch", "--all")
        yield night
        assert night.lab.count_burned() == 0


@pytest.fixture
def user(night, tmp_path):
    (tmp_path / "project").mkdir()
    user = User(night.lab, tmp_path / "project")
    yield user
    for process in user.processes:
        with process:
            process.kill()


@pytest.fixture
def gates(night):
    return Gates(night.lab.folder)


def detach(user, script, names, *options):
    given = "\n".join(names).encode()
    return user.sh(script, "--each", "-", "--detach", *options, given=given)[0].strip()


def show(user, job, *fields):
    shown = json.loads(user.type("job", "show", job, "--json")[0])
    return [shown[field] for field in fields]


def test_inputs_move_to_the_free_seller_and_each_is_delivered_once(night, user, gates):
    names = [f"a{number}" for number in range(10)]
    (log := user.folder / "all.log").touch()
    for name in names:  # so large that each run gets only its own
        (user.folder / name).write_bytes(bytes(2_000_000))
    script = f"{SCRIPT}; ls a? >> all.log; [ $ECONODE_INPUT_NUMBER != 10 ] || [ -e fixed ]"
    job = detach(user, script, names, "--budget", "200")
    waiting = user.start("job", "wait", job)
    waiting.stderr.readline()
    night.lab.nodes["buyer"].kill()
    night.switch_on("buyer")
    night.lab.wait_trading("buyer")
    wait_until(lambda: gates.open("a", "one") or user.read_job()["done"] == 7, "the moves", 40)
    wait_until(lambda: gates.open("a", "one") or user.read_job()["failed"], "the failure", 60)
    assert "7 of 10 done, 2 still to come" in user.type("job", "fetch", job)[1]
    assert "not all here" in user.sh(script, "--each", "a?", "--resume", code=125)[1]
    following = user.start("job", "logs", job, "--follow")
    gates.open("a")
    assert b"next: econode job fetch" in waiting.communicate(timeout=60)[1]
    assert sorted(following.communicate(timeout=60)[0].decode().split()[1::2]) == names
    assert waiting.returncode == following.returncode == 1
    assert show(user, job, "done", "failed", "unfetched") == [9, 1, True]
    assert "failed: a9: exit code 1" in user.type("job", "fetch", job)[1]
    assert sorted(log.read_text().split()) == sorted(gates.count_starts("a").elements()) == names
    assert show(user, job, "state", "run_state", "held") == ["failed", "released", 0]
    (user.folder / "fixed").touch()
    detach(user, script, names, "--resume")
    wait_until(lambda: gates.open("a9") or user.read_job()["state"] == "done", "the rest", 60)
    assert "10 of 10 done" in user.type("job", "fetch", "--all")[1]


def test_limits_end_inputs_and_one_lost_folder_stops_no_other_fetch(user, tmp_path):
    lost = user.sh("touch lost.txt; exit 3", "--detach")[0].strip()
    shutil.rmtree(user.folder)
    project = user.folder = tmp_path / "other"
    project.mkdir()
    timed = detach(user, "sleep $0; touch $0.txt", ["0", "600"], "--time", "3s")
    poor = detach(user, "sleep $0", ["600"] * 6, "--budget", "2")
    user.folder = tmp_path
    assert "budget" in user.type("job", "wait", lost, timed, poor, code=3)[1]
    text = user.type("job", "fetch", "--all", code=125)[1]
    assert "the job's folder is gone" in text
    assert "failed: 600: it has reached its time limit" in text
    assert list(tmp_path.glob("**/*.txt")) == [project / "0.txt"]
    assert show(user, poor, "failed", "paid", "unfetched") == [6, 2, False]


def test_an_attended_sweep_leaves_a_busy_seller_and_takes_in_a_late_one(night, user, gates):
    ids = night.lab.peer_ids
    user.sh("true", "--on", ids["two"])
    blocker = detach(user, SCRIPT, ["block"], "--on", ids["one"], "--cores", "2")
    night.lab.type("two", "share", "pause")
    (user.folder / "inputs").write_text("b1\nb2\nb3")
    user.variables["PATH"] = ""  # without the program, this machine takes no input
    sweep = user.start("exec", "--each", "inputs", "--", "sh", "-c", SCRIPT)
    next(line for line in sweep.stderr if b"at once" in line)
    night.lab.type("two", "share", "resume")
    wait_until(lambda: gates.open("b", "two") or sweep.poll() is not None, "its end", 60)
    assert (sweep.returncode, b"joins the job" in sweep.stderr.read()) == (0, True)
    assert sorted(gates.count_starts("b").elements()) == ["b1", "b2", "b3", "block"]
    user.type("job", "cancel", blocker)


def test_the_time_limit_of_an_attended_sweep_holds_on_every_machine(user):
    words = "--each", "-", "--time", "1s", "--cores", "2"
    out, text = user.sh("echo x; sleep 600", *words, given=b"1\n2\n3", code=1)
    assert (out, text.count("time limit"), "take over" in text) == ("x\n" * 3, 3, False)


def test_retry_repeats_an_input_after_a_sellers_crash(night, user, gates):
    script = 'echo "start $0"; [ -e half.txt ] || { touch half.txt gate-c; sleep 600; }; rm gate-c'
    job = detach(user, script, ["c"], "--retry", "--on", night.lab.peer_ids["one"])
    wait_until(lambda: gates.list_waiting("c"), "its start", 60)
    night.lab.nodes["one"].kill()
    night.switch_on("one")
    user.type("job", "wait", job)
    assert user.type("job", "logs", job)[0] == "start c\n" * 2


def test_the_largest_sweep_is_queued_and_cancelled(night, user):
    refusal = user.sh("true", "--each", "-", "--detach", given=b"x\n" * 10_001, code=125)[1]
    assert "at most 10,000 inputs" in refusal
    names = [f"d{number}" for number in range(10_000)]
    for name in names:
        (user.folder / name).write_text(name)
    job = detach(user, "sleep 600", names)

    def count_commands():
        queues = night.ask("buyer", "/v1/queue")["sellers"]
        return sum(x["waiting"] + x["started"] for queue in queues for x in queue["jobs"])

    assert count_commands() == 10_000
    user.type("job", "cancel", job)
    wait_until(lambda: not count_commands(), "empty queues", 60)
    assert "0 of 10000 done (--resume" in user.type("job", "fetch", job)[1]
