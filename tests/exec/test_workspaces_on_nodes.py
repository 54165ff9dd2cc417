"""Steps and workspaces through each interface, on a network that `up` and `join` have made."""

import io
import os
import shutil
import signal
import socket
import subprocess
import tarfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from subprocess import DEVNULL, PIPE, STDOUT

import anyio
import pytest

import econode
from econode import commands
from econode.exec.folders.workspace_files import WorkspaceFiles
from econode.exec.formats.streams import STREAMS_MAX
from econode.workspace import Workspace
from node.home.folder import Home
from tests.exec.test_interfaces_on_nodes import (  # noqa: F401
    EXAMPLES,
    _as_the_user,
    call,
    connect_agent,
    make_token,
    open_api,
)
from tests.exec.test_on_nodes import GATED, lab, user  # noqa: F401
from tests.exec.trips import shell
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.sandbox.containers.images import make_system, pack_tree, write_layout
from tests.system.network import ROOT
from tests.system.pages import BLOCK
from tests.waiting import wait_until

# ruff: noqa: F811 (the fixtures `lab` and `user`)
SERVER = """
import http.server, pathlib
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200), self.end_headers()
        self.wfile.write(b"%d" % eval(pathlib.Path("answer.py").read_text()))
http.server.ThreadingHTTPServer.request_queue_size = 128
server = http.server.ThreadingHTTPServer(("127.0.0.1", 8000), Handler)
open("/tmp/ready", "w").close()
server.serve_forever()
"""
SERVE = "python server.py & until [ -e /tmp/ready ]; do sleep .05; done"
CHECK = "import urllib.request as r; assert r.urlopen('http://127.0.0.1:8000').read() == b'42'"


def sh(space, line, **options):
    return space.run(line, shell=True, capture_output=True, text=True, **options)


def test_edits_go_results_come_and_a_conflict_loses_nothing(user):
    commit = "git add -A; git -c user.name=a -c user.email=a commit -qm a; git rev-parse HEAD"
    shell(user.folder, f"git init -q; mkdir d; echo 1 | tee a.py d/b.txt gone.txt; {commit}")
    with Workspace(yes=True) as space:
        done = sh(space, "touch /tmp/kept; python -m venv --without-pip env; echo 1 >r.csv")
        assert (done.summary.arrived, done.summary.held) == (["r.csv"], {})
        shell(user.folder, "rm -r d gone.txt; echo 2 | tee a.py d; chmod +x d; echo K=1 >.env")
        done = sh(
            space, "cat a.py; ls -AF /tmp/kept . | xargs; git describe --always --dirty | tail -c6"
        )
        assert done.stdout == "2\n/tmp/kept .: .git/ a.py d* env/ r.csv\ndirty\n"
        assert done.summary.notes == ["staying here: .env (it may hold a secret)"]
        head = shell(user.folder, f"echo 2 >r.csv; {commit}")
        assert sh(space, "git rev-parse HEAD; cat r.csv").stdout == f"{head}2\n"
        assert sh(space, "echo theirs >a.py").summary.held == {"a.py": "own-source"}
        assert not sh(space, "echo 3 >>r.csv").summary.held
        (user.folder / "a.py").write_text("mine")
        done = sh(space, "cat a.py")
        assert (done.stdout, list(done.summary.held)) == ("mine", ["a.py"])
        assert "changed on both sides: a.py" in done.summary.notes[0]
        assert user.type("job", "shell", space.job, "--", "cat", "r.csv")[0] == "2\n3\n"
        commands.fetch(space.job, accept=["a.py"])
        assert sh(space, "cat a.py; rm r.csv; echo 4 >s.csv").stdout == "theirs\n"
        for number in "123":  # within one second, and of one size
            (user.folder / "m.py").write_text(f"print({number})")
            assert sh(space, "python -c 'import m'").stdout == f"{number}\n"
    assert (user.read_job()["state"], (user.folder / "a.py").read_text()) == ("done", "theirs\n")
    assert [path.name for path in user.folder.glob("*.csv")] == ["s.csv"]


def test_no_step_passes_off_an_old_or_a_half_file(user):
    shell(user.folder, "echo old | tee model.pkl table.csv")
    space = Workspace(yes=True)
    with pytest.raises(econode.CommandFailed, match=r"--accept model\.pkl"):
        sh(space, "echo new >model.pkl")
    half = "echo half >table.csv; echo begun; sleep 999"
    with commands.start(half, shell=True, inside=space.job, stdout=subprocess.PIPE) as step:
        assert step.stdout.readline() == b"begun\n"
        step.kill()
    assert sh(space, "cat table.csv; echo 1 >next.csv").summary.arrived == ["next.csv"]
    endless = "yes; echo after >after.csv"
    with commands.start(endless, shell=True, inside=space.job, stdout=subprocess.PIPE) as step:
        step.stdout.close()
        assert step.wait() == 0
    with pytest.raises(econode.CommandFailed, match=r"model\.pkl, table\.csv"):
        space.close()
    texts = [(user.folder / x).read_text() for x in ("model.pkl", "table.csv", "after.csv")]
    assert texts == ["old\n", "old\n", "after\n"]


def test_edits_survive_leftovers_repeats_and_a_step_that_does_not_start(user, monkeypatch):
    shell(user.folder, "mkdir d; echo 1 | tee d/a.txt f.csv")
    with Workspace(yes=True, outputs=["."]) as space:
        for _ in range(2):
            (user.folder / "f.csv").write_text("1\n")
            assert sh(space, "rm f.csv; mkdir -p d/__pycache__").summary.deleted == ["f.csv"]
        shell(user.folder, "rm -r d; echo 2 >d")
        assert sh(space, "cat d").stdout == "2\n"
        (user.folder / "d").write_text("discarded")
        with monkeypatch.context() as patch:
            patch.setattr(WorkspaceFiles, "commit", lambda *_: 1 / 0)
            with pytest.raises(ZeroDivisionError):
                space.run(["true"])
        (user.folder / "d").write_text("2\n")
        assert sh(space, "cat d").stdout == "2\n"


def test_a_background_write_is_not_overwritten_unseen(user):
    (user.folder / "t.csv").write_text("0")
    with Workspace(yes=True) as space:
        sh(space, f"touch starts.txt; ({GATED}; echo late >t.csv; echo written) &")
        user.open_gate()
        wait_until(lambda: "written" in user.type("job", "logs", space.job)[0], "its output", 60)
        (user.folder / "t.csv").write_text("mine")
        assert sh(space, "cat t.csv").stdout == "mine"
    assert [x.read_text() for x in user.folder.glob("econode-results/*/t.csv")] == ["late\n"]


def test_a_port_takes_the_manuals_connections_and_steps_overlap(user):
    (user.folder / "server.py").write_text(SERVER)
    (user.folder / "answer.py").write_text("42")
    with Workspace(yes=True) as space, ExitStack() as opened:
        sh(space, SERVE, check=True)
        address = "127.0.0.1", space.forward(8000)
        connect = partial(socket.create_connection, address, 60)
        for connection in [opened.enter_context(connect()) for _ in range(STREAMS_MAX)][::-1]:
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            assert opened.enter_context(connection.makefile("rb")).read().endswith(b"42")
        opened.close()
        line = "echo {0} >{0}.csv; until [ -e 0.csv -a -e 1.csv ]; do sleep .05; done"
        with ThreadPoolExecutor() as threads:
            list(threads.map(partial(sh, space, check=True), map(line.format, "01")))
        assert sorted(x.read_text() for x in user.folder.glob("*.csv")) == ["0\n", "1\n"]
        data = os.urandom(3_000_000)
        assert space.run(["cat"], input=data, capture_output=True).stdout == data
        with pytest.raises(subprocess.TimeoutExpired) as raised:
            space.run(
                ["timeout", "999", "sh", "-c", "echo begun; sleep 999"],
                capture_output=True,
                timeout=0.5,
            )
        assert raised.value.stdout in (b"", b"begun\n")
        assert sh(space, "trap 'kill 0' EXIT; sleep 999 &").returncode == 143
        assert "ended: python" in " ".join(space.close().notes)
    with pytest.raises(ConnectionRefusedError):
        connect()


def test_a_workspace_in_an_image_takes_edits_and_ends_when_idle(user, tmp_path):
    image = write_layout(tmp_path / "image", pack_tree(make_system(tmp_path / "tree")))
    with Workspace(yes=True, image=image, idle=3) as space:
        (user.folder / "a.txt").write_text("1")
        assert space.run(["cat", "a.txt"], capture_output=True).stdout == b"1"
        wait_until(lambda: user.read_job()["state"] == "done", "its end", 60)
        with pytest.raises(econode.CommandFailed, match="has ended"):
            space.run(["true"])


@pytest.mark.skipif(not all(map(shutil.which, ("curl", "jq"))), reason="there is no curl or jq")
def test_the_manuals_examples_run(lab, user, capsys):
    examples = dict(BLOCK.findall((ROOT / "docs/workspaces.md").read_text()))
    exec(examples["python"], {})
    assert capsys.readouterr().out == "hello\n"
    user.variables["NODE"] = Home(lab.folder / "buyer").load_info().api_url
    user.variables["ECONODE_TOKEN"] = make_token(lab, "--may", "trade", "--spend", "500/day")
    script = "\n".join([*EXAMPLES["bash"].splitlines()[:2], examples["bash"]])
    assert subprocess.check_output(["bash", "-c", script], env=user.variables) == b"ann\nbob\n"


def observe(module, **options):
    """What a program sees of its commands, through `subprocess.Popen` or `commands.start`."""
    start = partial(module, stdin=DEVNULL, **options)
    seen = {}

    def send(number, trap):
        line = f"{trap} echo ready; while :; do sleep .05; done"
        with start(["sh", "-c", "ulimit -c 0; " + line], stdout=PIPE, stderr=DEVNULL) as process:
            process.stdout.readline()
            running = process.poll()
            process.send_signal(number)
            return running, process.stdout.read(), process.wait()

    for name in ("HUP", "INT", "QUIT", "TERM", "USR1", "KILL"):
        seen[name] = send(signal.Signals[f"SIG{name}"], "")
    for name in ("INT", "TERM", "WINCH"):
        seen[f"trap {name}"] = send(signal.Signals[f"SIG{name}"], f"trap 'echo x; exit 7' {name};")
    both = r"cat; printf 'a\r\nb\303' >&2; printf '\251\r' >&2; exit 3"
    for errors, text, given in [(PIPE, False, b"\0\xff"), (STDOUT, True, "é\r\n")]:
        streams = {"stdin": PIPE, "stdout": PIPE, "stderr": errors}
        with start(both, shell=True, text=text, **streams) as process:
            seen[text] = process.communicate(given), process.returncode, process.args
    with start(["sleep", "999"]) as process:
        with pytest.raises(subprocess.TimeoutExpired):
            process.wait(0.01)
        process.terminate()
    seen["terminate"] = process.returncode
    with start(["yes"], stdout=PIPE) as process:
        process.stdout.readline()
    return seen | {"closed pipe": process.returncode}


def test_commands_and_steps_behave_as_subprocess_does(user):
    at_home = observe(subprocess.Popen)
    assert observe(commands.start, yes=True) == at_home
    with commands.start(["sleep", "999"]) as job:
        assert observe(commands.start, inside=job.job) == at_home
        with commands.start("ps -eo comm", shell=True, inside=job.job, stdout=PIPE) as listing:
            assert b"yes" not in listing.stdout.read()
        job.kill()


def test_job_shell_keeps_the_outputs_apart_and_ended_processes_are_named(user):
    job = user.sh("nohup tail -f /dev/null & until [ -e go ]; do sleep .1; done", "--detach")[0]
    step = "job", "shell", job.strip(), "--", "sh", "-c"
    assert user.type(*step, "cat; echo b >&2; exit 3", given=b"a\4", code=3) == ("a\4", "b\n")
    user.type(*step, "touch go")
    for command in (("logs", "--follow"), ("fetch",)):
        assert "were ended: tail\n" in user.type("job", *command, job.strip())[1]
    assert "were ended" not in user.sh("echo a | tee /dev/null; (sleep .05 &)")[1]


async def test_an_agent_serves_tests_edits_and_tests_again(lab, user):
    (user.folder / "server.py").write_text(SERVER)
    (user.folder / "answer.py").write_text("6 * 9")
    user.variables["ECONODE_TOKEN"] = make_token(lab, "--may", "trade", "--spend", "500/day")
    async with connect_agent(user, "--folder", ".", "--partner", lab.peer_ids["seller"]) as agent:
        step = partial(call, agent, "run_command", workspace=True)
        job = (await step(command=SERVE))["job"].partition("-")[0]
        assert "AssertionError" in (await step(command=f'python -c "{CHECK}"'))["output"]
        (user.folder / "answer.py").write_text("6 * 7")
        assert (await step(command=f'python -c "{CHECK}"'))["exit_code"] == 0
        with open_api(lab, "--spend", "9") as other:
            assert other.post(f"/v1/jobs/{job}/steps", json={"argv": ["id"]}).status_code == 403
            assert other.get(f"/v1/jobs/{job}/steps/{'0' * 14}").status_code == 403
            node = econode.connect(token=other.headers["authorization"].split()[1])
            with pytest.raises(econode.CommandFailed) as raised:
                commands.run(["id"], inside=job, node=node)
            assert raised.value.type == "not-own-work"
        with anyio.move_on_after(1), suppress(Exception):  # the client's time-out
            await step(command="echo begun; sleep 999", wait_seconds=600)
        while not (found := await call(agent, "follow_command", wait_seconds=0.2))["output"]:
            pass
        assert (await call(agent, "cancel_command", job=found["job"]))["exit_code"] == 137
        assert "other options" in await step(command="true", cores=2)
        missing = await call(agent, "run_command", command="echo 'sh: jq: not found'; exit 1")
        assert '"tools": ["jq' in missing["notes"][-2]
        assert "the owner can let it run" in missing["notes"][-1]
    user.wait_idle()


def upload(api, **texts):
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as archive:
        for name, text in texts.items():
            (member := tarfile.TarInfo(name)).size = len(text)
            archive.addfile(member, io.BytesIO(text.encode()))
    stored = api.put("/v1/files/content", content=data.getvalue()).json()
    return {name: stored[name] for name in ("root", "size_bytes")}


def test_a_workspace_over_http_takes_archives_and_stops_costing(lab):
    def run(line, **more):
        part = api.post(f"{path}/steps", json={"argv": ["sh", "-c", line], **more}).json()
        text = "".join(piece["text"] for piece in part.get("pieces", ()))
        while part.get("ended") is False:
            part = api.get(f"{path}/steps/{part['step']}?offset={part['next_offset']}").json()
            text += "".join(piece["text"] for piece in part["pieces"])
        return part.get("detail") or (text, part["exit_code"])

    with open_api(lab, "--spend", "500") as api:
        files = {"a": "1", "b": "1", "c": "1"}
        job = api.post("/v1/commands", json={"workspace_idle_s": 3, "files": files}).json()
        path = f"/v1/jobs/{job['id']}"
        assert run(r"echo 2 >a; printf '\303'; sleep .1; printf '\251'; exit 4") == ("é", 4)
        archive = upload(api, a="1", b="3")
        assert run("cat - *", archive=archive, deleted=["c"], input="0") == ("02\n3", 0)
        for more in ({"files": {"a": "5"}}, {"files": {"a": "1"}, "archive": archive}):
            assert "changed these, too: a" in run("true", **more)
        assert run("echo 7 >b; cat b; mkdir d; chmod a-w d") == ("7\n", 0)
        assert "cannot write d/e" in run("true", files={"d/e": "1"})
        more = {"archive": archive, "files": {"a": "1"}, "overwrite": True}
        assert run("cat a b; rmdir d; sleep 999 &", **more) == ("17\n", 0)
        while not (part := api.get(f"{path}/output?wait=true").json())["ended"]:
            pass
        assert (part["exit_code"], part["ended_programs"]) == (0, ["sleep"])
        assert [x["path"] for x in api.get(f"{path}/changes").json()["changes"]] == ["b"]
        assert run("true") == "this job has ended"
