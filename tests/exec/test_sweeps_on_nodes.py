"""`exec --each` with two sellers of two cores. In CI, the job `lab` runs a detached sweep."""

import json
import re
import shutil
from contextlib import closing

import pytest

from devnet.bench.jobs.gates import SCRIPT, Gates
from devnet.bench.jobs.night import Night
from devnet.bench.jobs.sites import Loopback
from tests.exec.test_on_nodes import User
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.waiting import wait_until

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


def await_collection(night, user, job, count):
    """The node locks its database, so the keys of the records are looked for in the files."""
    key = b"collected" + re.escape(bytes.fromhex(show(user, job, "id")[0])) + b"(.{16})"

    def count_runs():
        files = night.lab.folder.glob("buyer/commands/runs.sqlite3*")
        return len({run for x in files for run in re.findall(key, x.read_bytes(), re.DOTALL)})

    wait_until(lambda: count_runs() >= count, "the collection of its results", 60)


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


@pytest.mark.full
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


@pytest.mark.full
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


@pytest.fixture
def avoid(night):
    """A function that avoids a seller until the test ends."""
    avoided = []

    def avoid_(peer):
        night.lab.type("buyer", "peers", "--avoid", peer)
        avoided.append(peer)

    yield avoid_
    for peer in avoided:
        night.lab.type("buyer", "peers", "--unavoid", peer)


@pytest.mark.full
def test_a_sweep_under_way_deals_nothing_more_to_an_avoided_seller(night, user, gates, avoid):
    ids = night.lab.peer_ids
    (user.folder / "inputs").write_text("\n".join(f"v{number}" for number in range(10)))
    user.variables["PATH"] = ""  # without the program, this machine takes no input
    sweep = user.start("exec", "-y", "--each", "inputs", "--", "sh", "-c", SCRIPT)
    wait_until(lambda: len(gates.list_waiting("v")) == 4, "two inputs at each seller", 60)
    avoid(ids["one"])
    wait_until(lambda: gates.open("v") or sweep.poll() is not None, "its end", 90)
    assert sweep.returncode == 0
    assert [gates.count_starts("v", name).total() for name in NAMES[1:]] == [2, 8]
    award = night.ask("buyer", "/v1/awards")["awards"][0]
    assert {bid["peer_id"] for bid in award["bids"] if bid["won"]} == {ids["one"], ids["two"]}


@pytest.mark.full
def test_a_waiting_job_leaves_an_avoided_seller(night, user, blockers, avoid):
    job = start(user, "true")
    first = show(user, job, "command")[0]["seller"]
    (other,) = set(blockers) - {first}
    avoid(first)
    user.type("job", "cancel", blockers[other])
    user.type("job", "wait", job)
    assert show(user, job, "command")[0]["seller"] == other
    award = night.ask("buyer", "/v1/awards")["awards"][0]
    assert "still waiting at another seller" in award["reason"]
    assert [(x["won"], "avoids it" in x["obstacle"]) for x in award["bids"]] == [
        (True, False),
        (False, True),
    ]
    user.type("job", "fetch", job)


@pytest.mark.full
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


@pytest.mark.full
def test_an_input_and_a_follower_begin_anew_from_their_own_files(night, user, gates):
    on = "--on", night.lab.peer_ids["one"]
    first = start(user, "echo 1 >first.csv", *on)
    script = f"test ! -e half.csv && touch half.csv && {SCRIPT}; test -e first.csv"
    sweep = detach(user, script, ["anew"], "--after", first, *on)
    wait_until(lambda: gates.list_waiting("anew"), "its start", 60)
    night.switch_off("one")
    night.switch_on("one")
    wait_until(lambda: gates.count_starts("anew") == {"anew": 2}, "its second start", 60)
    wait_until(lambda: gates.open("anew") or show(user, sweep, "done") == [1], "its end", 60)
    assert user.type("job", "logs", sweep)[0] == "start anew\n"
    user.type("job", "fetch", sweep)
    assert (user.folder / "anew.txt").read_text() == "ok\n"


@pytest.mark.full
def test_a_single_commands_results_are_used_while_its_seller_is_off(night, user):
    ids = night.lab.peer_ids
    job = start(user, "echo log; echo 42 >answer.csv", "--on", ids["two"])
    user.type("job", "wait", job)
    await_collection(night, user, job, 1)
    night.switch_off("two")
    try:
        follower = start(user, "cp answer.csv copy.csv", "--after", job, "--on", ids["one"])
        user.type("job", "wait", follower)
        assert night.ask("buyer", f"/v1/jobs/{job}/changes")["ended"]
        user.type("job", "fetch", follower)
        assert user.type("job", "logs", job)[0] == "log\n"
    finally:
        night.switch_on("two")
        night.lab.wait_trading("two")
    assert [(user.folder / x).read_text() for x in ("answer.csv", "copy.csv")] == ["42\n"] * 2


@pytest.mark.full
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
    assert "0 of 10000 done (--resume" in user.type("job", "fetch", job, code=125)[1]


def wait_for(user, job, holds, what):
    wait_until(lambda: holds(json.loads(user.type("job", "show", job, "--json")[0])), what, 90)


def start(user, script, *options):
    return user.sh(script, "--detach", *options)[0].strip()


@pytest.fixture
def blockers(night, user):
    """A job that fills each seller, by that seller."""
    sellers = [night.lab.peer_ids[name] for name in NAMES[1:]]
    jobs = {peer: start(user, "sleep 600", "--on", peer, "--cores", "2") for peer in sellers}
    yield jobs
    states = night.lab.type("buyer", "job", "cancel", *jobs.values())
    assert [x["state"] for x in states] == ["cancelled"] * 2


@pytest.mark.full
def test_a_waiting_job_moves_to_an_idle_seller_under_its_tokens_limit(night, user, gates, blockers):
    (user.folder / "in.csv").write_text("sent")
    with night.lab.connect("buyer") as node:
        token = node.ask("POST", "/v1/tokens", body={"name": "m", "may": "trade", "limit": 5_000})
    user.variables["ECONODE_TOKEN"] = token["secret"]
    job = start(user, 'echo "start moved"; cp in.csv out.csv')
    (user.folder / "in.csv").write_text("edited later")
    following = user.start("job", "logs", job, "--follow")
    (holder,) = (x["seller"] for x in show(user, job, "command"))
    night.lab.nodes["buyer"].kill()
    night.switch_on("buyer")
    night.lab.wait_trading("buyer")
    (other,) = blockers.keys() - {holder}
    night.lab.type("buyer", "job", "cancel", blockers[other])
    assert following.communicate(timeout=90)[0] == b"start moved\n"
    user.type("job", "wait", job)
    user.type("job", "fetch", job)
    assert (user.folder / "out.csv").read_text() == "sent"
    assert show(user, job, "command")[0]["seller"] == other
    assert gates.count_starts("moved") == {"moved": 1}
    with night.lab.connect("buyer") as node:
        moved = node.jobs.get(job)
    assert (moved["token_id"] is not None, moved["paid"] > 0) == (True, True)


def test_a_held_file_pauses_a_chain_across_sellers_until_it_is_accepted(night, user):
    on = {name: ("--on", night.lab.peer_ids[name]) for name in NAMES[1:]}
    first = start(user, "echo 1 >plain.csv; echo 2 >model.pkl", *on["one"])
    out, text = user.sh("cat plain.csv model.pkl >b.csv", "--detach", "--after", first, *on["two"])
    assert "must be on then" in text
    second = out.strip()
    third = start(user, "cat model.pkl b.csv >c.csv", "--after", second, *on["one"])
    wait_for(user, second, lambda job: job["chain"] == "paused", "the pause")
    assert f"job fetch {first}" in show(user, second, "waits")[0]
    assert "model.pkl" in user.type("job", "fetch", first)[1]
    assert show(user, second, "chain") == ["paused"]
    assert "goes on" in user.type("job", "fetch", first, "--accept")[1]
    user.type("job", "wait", third)
    user.type("job", "fetch", third)
    assert (user.folder / "c.csv").read_text().split() == ["2", "1", "2"]


@pytest.mark.full
def test_a_follower_is_fetched_while_its_predecessors_seller_is_off(night, user):
    ids = night.lab.peer_ids
    first = start(user, "echo 1 >a.csv", "--on", ids["two"])
    second = start(user, "cp a.csv b.csv", "--after", first, "--on", ids["one"])
    user.type("job", "wait", second)
    night.switch_off("two")
    try:
        user.type("job", "fetch", second)
    finally:
        night.switch_on("two")
        night.lab.wait_trading("two")
    assert [(user.folder / name).read_text() for name in ("a.csv", "b.csv")] == ["1\n"] * 2


@pytest.mark.full
def test_a_conflict_pauses_a_chain_at_one_seller_and_a_fetch_merges_the_lines(night, user):
    on = "--on", night.lab.peer_ids["one"]
    (user.folder / "all.log").touch()
    sweep = detach(user, "echo $0 >>all.log", ["a", "b"], *on)
    report = start(user, "sort all.log >sorted.txt", "--after", sweep)
    wait_for(user, report, lambda job: "two versions of all.log" in job["waits"], "the pause")
    user.type("job", "fetch", sweep)
    user.type("job", "wait", report)
    user.type("job", "fetch", report)
    assert (user.folder / "sorted.txt").read_text() == "a\nb\n"


def test_an_input_that_clashes_is_listed_as_failed_and_its_resume_frees_the_follower(night, user):
    on = "--on", night.lab.peer_ids["one"]
    sweep = detach(user, "echo $0 >>new.log", ["a", "b"], *on)
    report = start(user, "sort new.log >sorted.txt", "--after", sweep)
    wait_for(user, report, lambda job: job["chain"] == "paused", "the pause")
    user.type("job", "fetch", sweep, code=1)
    assert sorted(x["state"] for x in show(user, sweep, "inputs")[0]) == ["done", "failed"]
    assert "written new.log too" in user.type("job", "logs", sweep, "--failed")[1]
    wait_for(user, report, lambda job: "--resume" in job["waits"], "the remedy")
    given = {"given": b"a\nb"}
    text = user.sh("echo $0 >>new.log", "--each", "-", "--detach", "--resume", *on, **given)[1]
    assert "lacks any results" not in text
    user.type("job", "wait", report)
    user.type("job", "fetch", report)
    assert (user.folder / "sorted.txt").read_text() == "a\nb\n"


@pytest.mark.full
def test_a_follower_names_a_failure_and_a_token_follows_only_its_own_jobs(night, user, gates):
    first = start(user, f"set -- first; sh -c '{SCRIPT}' first; exit 3")
    second = start(user, "true", "--after", first)
    wait_until(lambda: gates.open("first") or show(user, first, "failed") == [1], "its end", 60)
    wait_for(user, second, lambda job: "exit code is 3" in job["waits"], "the cause")
    assert "has not succeeded" in user.sh("true", "--detach", "--after", first, code=125)[1]
    with night.lab.connect("buyer") as node:
        token = node.ask("POST", "/v1/tokens", body={"name": "f", "may": "trade", "limit": 100})
    user.variables["ECONODE_TOKEN"] = token["secret"]
    assert "that you have begun" in user.sh("true", "--detach", "--after", second, code=125)[1]
    night.lab.type("buyer", "job", "cancel", second)


@pytest.mark.full
def test_collected_results_come_while_their_seller_is_off(night, user):
    script = "echo log $0; seq -f $0%g 99999 >$0.txt"
    job = detach(user, script, "ab", "--on", night.lab.peer_ids["two"])
    user.type("job", "wait", job)
    await_collection(night, user, job, 2)
    wait_until(lambda: user.type("job", "logs", job)[0].count("log") == 2, "the logs", 60)
    night.switch_off("two")
    try:
        assert "2 of 2 done" in user.type("job", "fetch", job)[1]
        assert (user.folder / "b.txt").read_text().endswith("99999\n")
    finally:
        night.switch_on("two")
        night.lab.wait_trading("two")


@pytest.mark.full
def test_an_attended_sweep_outlasts_its_node_and_leaves_a_dead_seller(night, user, gates):
    user.sh("true", "--on", night.lab.peer_ids["two"])
    (user.folder / "inputs").write_text("\n".join(f"e{number}" for number in range(8)))
    user.variables["PATH"] = ""
    sweep = user.start("exec", "-y", "--each", "inputs", "--", "sh", "-c", SCRIPT)
    wait_until(lambda: len(gates.list_waiting("e")) == 4, "four starts", 60)
    night.lab.nodes["buyer"].kill()
    night.switch_on("buyer")
    night.lab.nodes["two"].kill()
    try:
        wait_until(lambda: gates.open("e", "one") or sweep.poll() is not None, "its end", 180)
    finally:
        night.switch_on("two")
        night.lab.wait_trading("two")
    text = sweep.stderr.read().decode()
    assert (sweep.returncode, "8 of 8 done" in text, "cannot be reached" in text) == (0, True, True)
    assert set(gates.count_starts("e", "one").values()) == {1}
