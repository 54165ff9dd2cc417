"""What a coding agent needs of a workspace: git, reasons for failures, and a name for it."""

import re
from functools import partial
from types import SimpleNamespace

import pytest

import econode
from econode import commands
from econode.machine.cache_folder import find_cache
from econode.workspace import Workspace
from tests.exec.test_interfaces_on_nodes import (  # noqa: F401
    _as_the_user,
    call,
    connect_agent,
    open_api,
)
from tests.exec.test_on_nodes import lab, user  # noqa: F401
from tests.exec.test_workspaces_on_nodes import sh
from tests.exec.trips import shell
from tests.exec.workspace_oracle import PROJECT, WorkspaceOracle
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.waiting import wait_until

# ruff: noqa: F811 (the fixtures `lab` and `user`)
COMMIT = "git add -A; git -c user.name=Ann -c user.email=ann@example.org commit -qm"
IGNORE = r"printf 'econode-results\n.venv' >.gitignore"
REPOSITORY = f"git init -q -b main; echo 1 >a.py; {IGNORE}; {COMMIT} first"
GREEDY = "python3 -c 'import time; x = b\"x\" * (600 << 20); time.sleep(60)'"


def follow_advice(folder, notes):
    """Paste the two commands of the note on commits. Returns the second one's output."""
    (note,) = (note for note in notes if "new commits" in note)
    return shell(folder, "; ".join(re.findall("`([^`]+)`", note)))


def read_git(folder):
    return {x: x.read_bytes() for x in (folder / ".git").rglob("*") if x.is_file()}


@pytest.mark.parametrize("seed", [4, pytest.param(5, marks=pytest.mark.full)])
def test_a_history_hides_nothing(user, seed):
    def step(script):
        try:
            done = sh(space, script)
        except econode.CommandFailed as failure:  # a link could not be delivered
            done = failure
        return done.stdout, "\n".join(done.summary.notes)

    shell(user.folder, PROJECT)
    with Workspace(yes=True) as space:
        way = SimpleNamespace(folder=user.folder, step=step, is_trusted=bool)
        way.accept = lambda: user.start("job", "fetch", space.job, "--accept", ".").communicate()
        way.undo = lambda: user.start("job", "undo", space.job).communicate()
        WorkspaceOracle(way, find_cache() / "replaced", seed).play(8)
        step("chmod -R u+w .; find . -name 'outside*' -delete")
        user.type("job", "fetch", space.job, "--leave", ".")


def test_an_edit_waits_until_its_folder_can_be_written(user):
    write = "echo {} | tee data/a.csv data/deep/b.csv other/a.csv".format
    shell(user.folder, f"mkdir -p data/deep other; {write(1)}")
    with Workspace(yes=True) as space:
        sh(space, "chmod 555 data; chmod 0 other", check=True)
        shell(user.folder, write(2))
        for _ in range(2):
            done = sh(space, "cat data/a.csv data/deep/b.csv; stat -c %a data")
            assert done.stdout == "1\n2\n555\n"
            assert "cannot take your edits of data/a.csv, other/a.csv" in done.summary.notes[0]
        with pytest.raises(econode.CommandFailed, match="old files here"):
            sh(space, "chmod 755 data other; mv data moved; ln -s moved data")
        done = sh(space, "cat data/a.csv other/a.csv moved/a.csv")
        assert done.stdout == "2\n2\n1\n"
        assert "changed on both sides: data." in done.summary.notes[0]
        user.type("job", "fetch", space.job, "--leave", "data")


def test_commits_come_home_as_a_bundle_and_change_nothing(user):
    shell(user.folder, f"echo '!.git' >.econodeignore; echo K=1 >.env; {REPOSITORY}")
    with Workspace(yes=True) as space:
        shell(user.folder, f"echo 2 >a.py; {COMMIT} second; echo 3 >a.py")
        before = read_git(user.folder)
        done = sh(space, "git status --short; git diff | tail -n1; git log --format=%s", check=True)
        assert done.stdout == " M a.py\n+3\nsecond\nfirst\n"
        assert "has gone with .git" in done.summary.notes[0]
        assert not sh(space, "git switch -qc fix; git add a.py", check=True).summary.notes
        done = sh(space, "git commit -qm third; git init -q inner", check=True)
        bundle = f"econode-results/{space.job[:12]}-git/commits.bundle"
        assert done.summary.held == {bundle: "commits"}
        assert read_git(user.folder) == before
        assert re.search(r"third.*\+3", follow_advice(user.folder, done.summary.notes), re.DOTALL)
        assert shell(user.folder, "git log --branches --format=%s") == "second\nfirst\n"
        assert sh(space, "git status --short a.py").summary.notes == []
        shell(user.folder, f"rm -r inner; touch b.py; {COMMIT} mine")
        done = sh(space, "git commit -q --allow-empty -m fourth; git switch -q --detach HEAD~3")
        assert "your commits no longer go there" in done.summary.notes[0]
        assert "fourth" in follow_advice(user.folder, done.summary.notes)
        with pytest.raises(econode.CommandFailed, match=r"old files here .* a\.py"):
            space.close()


def test_git_begins_to_work_once_the_user_sends_it(user):
    (user.folder / "b.py").write_text('password = "tr0ub4dor3x"')
    shell(user.folder, f"{REPOSITORY}; git add b.py; echo 2 >a.py")
    with Workspace(yes=True) as space:
        assert "!.git" in " ".join(sh(space, "git diff").summary.notes)
        (user.folder / ".econodeignore").write_text("!.git")
        done = sh(space, "git commit -qam second; git log --format=%s", check=True)
        assert done.stdout == "second\nfirst\n"
        assert "second" in follow_advice(user.folder, done.summary.notes)
        sh(space, "touch .git/index.lock")
        (user.folder / "b.py").write_text("pass")  # it goes now, so git there must look at it again
        assert "index.lock" in " ".join(sh(space, "rm .git/index.lock").summary.notes)
        assert "index.lock" not in " ".join(sh(space, "true").summary.notes)
        late = "until [ -e /tmp/go ]; do sleep .05; done; git commit -qm late --allow-empty"
        sh(space, f"({late}; echo ok) &")
        with commands.start(["sh", "-c", "touch /tmp/go; sleep 999"], inside=space.job) as step:
            wait_until(lambda: "ok" in user.type("job", "logs", space.job)[0], "its commit", 60)
            assert "in no bundle" in " ".join(space.close().notes)
            step.wait()


def test_a_step_that_uses_too_much_memory_ends_alone(user):
    with Workspace(yes=True, cores=1, memory="200MiB") as space:
        sh(space, "sleep 999 >/dev/null 2>&1 & echo $! >/tmp/pid")
        done = sh(space, GREEDY)
        assert done.returncode == 137
        assert re.search("this step was ended, since .* too much memory", done.summary.notes[0])
        many = f'for x in 1 2 3 4 5 6; do setsid -w {GREEDY} & pids="$pids $!"; done; wait $pids'
        assert sh(space, many).returncode == 137
        done = sh(space, f"setsid -w {GREEDY}; kill -0 $(cat /tmp/pid)")
        assert done.returncode == 0
        assert "says: 'a background process was ended" in done.summary.notes[0]


def test_each_step_names_why_the_whole_workspace_has_ended(lab, user):
    space = Workspace(yes=True, time_limit=2)
    for line in ("sleep 999", "true"):
        with pytest.raises(econode.CommandFailed, match="time limit"):
            sh(space, line)
    assert "time limit" in user.type("job", "shell", space.job, "--", "true", code=1)[1]
    with pytest.raises(econode.CommandFailed, match="time limit"):
        space.close()
    with open_api(lab, "--spend", "500") as api:
        job = api.post("/v1/commands", json={"workspace_idle_s": 600, "time_limit_s": 2}).json()
        steps = f"/v1/jobs/{job['id']}/steps"
        part = api.post(steps, json={"argv": ["sleep", "999"]}).json()
        while not part["ended"]:
            part = api.get(f"{steps}/{part['step']}").json()
        assert "time limit" in part["note"]
        assert "time limit" in api.post(steps, json={"argv": ["true"]}).json()["detail"]


async def test_two_chats_keep_their_workspaces_apart(lab, user):
    owners = user.sh("sleep 999", "--detach", "--cores", "1", "--env", "HF_TOKEN=hush")[0].strip()
    async with connect_agent(user, "--folder", ".", "--partner", lab.peer_ids["seller"]) as agent:
        run = partial(call, agent, "run_command")
        assert "has started no job" in await run(command="env", inside=owners)
        user.type("job", "cancel", owners)
        first = await run(command="echo 1 >/tmp/mine", workspace=True, budget=50, cores=1, gpus=0)
        first = first["workspace"]
        assert (await run(command="cat /tmp/mine", inside=first))["output"] == "1\n"
        second = (await run(command="test ! -e /tmp/mine", workspace="new", cores=1))["workspace"]
        assert "does not guess" in await run(command="true", workspace=True)
        assert (await run(command="cat /tmp/mine", workspace=first))["output"] == "1\n"
        await call(agent, "cancel_command", job=second)
        user.type("job", "cancel", first)
        wait_until(lambda: read_job(lab, first)["state"] != "running", "its end", 60)
        again = await run(command="test ! -e /tmp/mine", workspace=True)
        assert (again["exit_code"], again["workspace"] in (first, second)) == (0, False)
        assert "cancelled" in again["notes"][-1]
        assert 0 < read_job(lab, again["workspace"])["budget"] <= 50
        assert "other options" in await run(command="true", workspace=first, cores=2)
        assert "no workspace" in await run(command="true", workspace=owners)
    user.wait_idle()


async def test_an_agent_learns_of_held_code_and_of_a_wait(lab, user):
    (user.folder / "t.py").write_text("assert False")
    user.sh("true")
    async with connect_agent(user, "--folder", ".") as agent:
        await call(agent, "run_command", command="echo pass >t.py")
        run = partial(call, agent, "run_command", command="python3 t.py")
        for workspace in ("new", True):
            done = await run(workspace=workspace, cores=4)
            assert "continues from held results: t.py" in done["notes"][0]
        waiting = await run(workspace="new", cores=4, wait_seconds=1)
        assert (waiting["running"], waiting["exit_code"]) == (True, None)
        assert "before its start" in await call(agent, "cancel_command", job=waiting["job"])
    user.wait_idle()


def read_job(lab, job):
    with lab.connect("buyer") as node:
        return node.jobs.get(job)
