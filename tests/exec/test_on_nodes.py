"""`econode exec` on a network that `up` and `join` have made."""

import json
import os
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import termios
import venv
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import cached_property
from pathlib import Path
from subprocess import PIPE

import httpx
import pytest

import econode
from devnet.bench.jobs.lab import Lab
from devnet.live_files import read_files
from devnet.processes import stop_all
from devnet.warm import can_start
from econode.client.transport import finish
from econode.machine.machine_size import read_memory_bytes
from econode.machine.package_index import find_uv
from node.home.folder import Home
from node.sandbox.containers.bubblewrap_path import NOT_INSTALLED
from tests.exec.oracle import Oracle
from tests.exec.samples import SAMPLES
from tests.exec.trips import read_tree, shell
from tests.functions.native.wheels import write_wheel
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.sandbox.containers.images import make_system, pack_tree, write_layout
from tests.system.network import run_warm
from tests.waiting import wait_until

ECONODE = str(Path(sys.executable).with_name("econode"))
GATED = "echo begun | tee -a starts.txt; until [ -e gate ]; do sleep .1; done; rm gate; echo ended"


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    size = {"ECONODE_AGENT_WORKERS": "4", "ECONODE_AGENT_CORES": "4"}
    with closing(Lab(tmp_path_factory.mktemp("pair"), ["buyer", "seller"], size)) as lab:
        lab.pair()
        venv.create(lab.folder / "environment", symlinks=True)
        lab.peer_ids = {name: lab.type(name, "id")["peer_id"] for name in lab.names}
        yield lab
        assert lab.count_burned() == 0


class User:
    is_forked = True
    """Whether `type` spares the imports. `start` always runs the installed command."""

    def __init__(self, lab, folder):
        self.lab, self.folder, self.processes = lab, folder, []
        self.variables = {
            "ECONODE_HOME": str(lab.folder / "buyer"),
            "ECONODE_CACHE": str(lab.folder / "cache"),
            "VIRTUAL_ENV": str(lab.folder / "environment"),
            "PATH": f"{lab.folder}/environment/bin:{os.defpath}",
        }

    def start(self, *words, **streams):
        streams = {"stdin": PIPE, "stdout": PIPE, "stderr": PIPE} | streams
        process = subprocess.Popen(
            [ECONODE, *words], cwd=self.folder, env=self.variables, **streams
        )
        self.processes.append(process)
        return process

    def type(self, *words, given=b"", code=0):
        if self.is_forked and not given and can_start(self.variables):
            process = run_warm(words, self.folder, self.variables)
            out, errors = process.stdout, process.stderr
        else:
            out, errors = (process := self.start(*words)).communicate(given, 120)
        assert process.returncode == code, errors.decode()
        return out.decode(errors="surrogateescape"), errors.decode()

    def sh(self, script, *options, **more):
        return self.type("exec", "-y", *options, "--", "sh", "-c", script, **more)

    def begin(self, script=GATED):
        process = self.start("exec", "-y", "sh", "-c", script)
        assert process.stdout.readline() == b"begun\n"
        return process

    def open_gate(self):
        marks = sorted(self.lab.folder.glob("seller/commands/*/checkouts/*/starts.txt"))
        max(marks, key=lambda path: path.stat().st_ctime).with_name("gate").touch()

    def read_job(self):
        with self.lab.connect("buyer") as node:
            return node.jobs.list(limit=1)["jobs"][0]

    def wait_idle(self):
        def is_idle(node):
            return [x["free_cores"] for x in node.ask("GET", "/v1/commands/bids")["bids"]] == [4]

        self.lab.wait("buyer", is_idle, "see the seller idle")


@pytest.fixture
def user(lab, tmp_path):
    (tmp_path / "project").mkdir()
    user = User(lab, tmp_path / "project")
    user.wait_idle()
    yield user
    for process in user.processes:
        with process:
            process.kill()


def test_the_owner_sees_and_cancels_and_a_read_token_gets_no_command(lab, user):
    at_seller = "--home", str(lab.folder / "seller")
    first, second = (
        user.sh("sleep 999\n\t# hush", "--detach", "--cores", "4")[0].strip() for _ in range(2)
    )
    wait_until(lambda: user.read_job()["run_state"] == "queued", "the finer state", 60)
    for home in ((), at_seller):
        assert re.search(f"{second} .* queued .*hush.*\n +it waits", user.type("queue", *home)[0])
    for words in (("queue", *at_seller), ("job", "show", second)):
        assert r"sh -c 'sleep 999\n# hush'" in user.type(*words)[0]
    assert "1 command started, 1 waiting" in user.type("status", *at_seller)[0]
    for name in lab.names:
        with lab.connect(name) as node:
            token = node.ask("POST", "/v1/tokens", body={"name": "wall", "may": "read"})["secret"]
        url = Home(lab.folder / name).find_dashboard().partition("#")[0]
        headers = {"authorization": f"Bearer {token}"}
        with httpx.Client(base_url=url, headers=headers, trust_env=False) as reader:
            assert second in reader.get("v1/queue").text
            for path in ("queue", "jobs", f"jobs/{first}", "usage", "status"):
                assert "hush" not in reader.get(f"v1/{path}").text
            assert reader.post(f"v1/queue/{first}/cancel").status_code == 403
    lab.type("seller", "job", "cancel", second)
    lab.type("seller", "job", "cancel", first)
    wait_until(lambda: "owner has cancelled" in user.read_job()["reason"], "the buyer knows", 60)
    assert "job fetch --all" in user.type("status")[0]


NAME_REQUESTS = """
import sys
from node import cli
from econode.exec.link import NodeLink, messages
from econode.exec.place.auction import BidCollector
send, rank = NodeLink.send, BidCollector.rank
def name_request(link, seller, data, terms=b""):
    print("order" if terms else messages.decode(data, dict)["type"])
    return send(link, seller, data, terms)
NodeLink.send = name_request
BidCollector.rank = lambda *arguments: print("bids") or rank(*arguments)
cli.main()
"""


def test_an_edit_needs_few_requests_and_few_modules(user):
    def copy(text):
        (user.folder / "a.txt").write_text(text)
        words = [sys.executable, "-c", NAME_REQUESTS, "exec", "-y", "cp", "a.txt", "b.csv"]
        out = subprocess.check_output(
            words, cwd=user.folder, env=user.variables, stdin=subprocess.DEVNULL, text=True
        )
        assert (user.folder / "b.csv").read_text() == text
        return " ".join(word for word in out.split() if word != "poll")

    large = os.urandom(100_000).hex()
    assert copy(large) == "bids probe probe offer chunks order get fetched"
    assert copy("edited") == "probe probe bids offer order fetched"
    user.variables["PYTHONPROFILEIMPORTTIME"] = "1"
    # What is loaded until `site` has run depends on the system's Python, and not on us.
    modules = set(re.findall(r"(?m)\| +(\S+)$", user.sh("true")[1].split("| site\n", 1)[1]))
    assert not modules & {"pydantic", "httpx", "crdt", "node.commands.tree", "importlib.metadata"}
    assert "asyncio" not in modules
    assert 100 < len(modules) < 420
    user.type("exec", "--forget", "-y")
    assert copy("again").startswith("bids")


def test_streams_files_and_the_exit_code_pass_through(user):
    data = os.urandom(3_000_000)
    script = "cat; echo $PWD $X $(nproc) >&2; echo 1 | tee a.csv > b.py; exit 3"
    out, errors = user.sh(script, "--env", "X=y", "--cores", "2", given=data, code=3)
    assert os.fsencode(out) == data
    assert f"\n{user.folder} y 2\n" in errors
    assert (list(read_tree(user.folder)), "wrote a.csv" in errors) == (["a.csv"], True)
    job = user.read_job()
    assert (job["state"], job["command"]["exit_code"], job["held"]) == ("failed", 3, 0)
    assert job["machines"][0]["paid"] == pytest.approx(2 * job["machines"][0]["run_ms"] / 10_000)
    user.type("job", "fetch", job["id"][:6], "--accept")
    assert sorted(os.listdir(user.folder)) == ["a.csv", "b.py"]


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("true", "--yes agrees"),
        ("-y no-such-program", "no-such-program"),
        ("-y A=1 env", "--env"),
        ("-y ./foreign", "built for i386"),
        ("-y --cores 9 true", "only 4 cores"),
    ],
)
def test_a_known_obstacle_is_named_before_the_folder_is_sent(user, words, cause):
    content = b"\x7fELF".ljust(18) + b"\x03\0" + os.urandom(16)
    (user.folder / "foreign").write_bytes(content)
    assert cause in user.type("exec", *words.split(), code=125)[1]
    stores = user.lab.folder.glob("seller/commands/*/chunks*")
    assert not any(content in path.read_bytes() for path in stores)


def test_uv_run_brings_a_package_that_no_index_has_once_the_user_agrees(user, tmp_path):
    files = {"lab/__init__.py": "print(42)", "lab/.env": "A=1"}
    needs = f'dependencies = ["lab @ {write_wheel(tmp_path, "lab", "1", files).as_uri()}"]'
    (user.folder / "pyproject.toml").write_text(f'[project]\nname = "a"\nversion = "1"\n{needs}')
    (user.folder / "main.py").write_text("import lab")
    del user.variables["VIRTUAL_ENV"]
    user.variables |= {"UV_PYTHON": sys.executable, "UV_CACHE_DIR": str(tmp_path / "uv")}
    user.type("exec", "-y", "true")
    command = find_uv(), "run", "--offline", "main.py"
    assert "lab (not agreed" in user.type("exec", "--", *command, code=1)[1]
    output, status = user.type("exec", "-y", "--", *command)
    assert (output, "lab/.env (a secret)" in status) == ("42\n", True)
    output, status = user.sh("uv sync && uv run --frozen main.py && julia", code=127)
    assert (output, "--with julia" in status) == ("42\n", True)
    (user.folder / "pyproject.toml").unlink()
    shutil.rmtree(user.folder / ".venv")
    (user.folder / "main.py").write_text(f"# /// script\n# {needs}\n# ///\nimport lab")
    assert user.type("exec", "--", *command)[0] == "42\n"


@pytest.fixture
def terminal():
    outer, inner = os.openpty()
    yield outer, inner
    os.close(outer)
    os.close(inner)


def test_a_terminal_gets_colours_and_no_other_sequences(user, terminal):
    outer, inner = terminal
    script = r"[ -t 1 ] && printf '\033[31mred\033]52;c;AA\007\033[6n'"
    assert user.start("exec", "-y", "sh", "-c", script, stdout=inner).wait(60) == 0
    assert os.read(outer, 99) == b"\x1b[31mred\x1b[0m"


@pytest.mark.parametrize("ending", [b"exit 7\r", signal.SIGKILL])
def test_a_shell_has_a_terminal_and_the_users_is_restored(user, terminal, ending):
    def answer(keys, text):
        os.write(outer, keys)
        while text not in shown:
            assert select.select([outer], [], [], 60)[0], shown
            shown.extend(os.read(outer, 4_096))

    (outer, inner), shown = terminal, bytearray()
    modes = termios.tcgetattr(inner)
    process = user.start("exec", "-yt", "--env", "PS1=go>", "sh", stdin=inner, stdout=inner)
    answer(b"", b"go>")
    answer(b"sh -c 'echo $((1+1))x; exec sleep 999'\r", b"2x")
    termios.tcsetwinsize(inner, (31, 97))
    process.send_signal(signal.SIGWINCH)
    answer(b"\x03", b"^C")
    answer(b"until stty size | grep 31; do :; done\r", b"31 97")
    answer(rb"printf '\033[?1049h\033]52;c;AA\007\033[6n!'" + b"\r", b"\x1b[?1049h!")
    if ending == signal.SIGKILL:
        process.kill()
    answer(b"" if ending == signal.SIGKILL else ending, b"\x1b[?1049l")
    assert process.wait(60) == (-9 if ending == signal.SIGKILL else 7)
    assert termios.tcgetattr(inner) == modes


def test_a_port_is_named_and_its_connection_outlasts_a_kill_of_the_own_node(lab, user):
    echo = "import socket; c = socket.create_server(('', 7007)).accept()[0]\n"
    echo += "while data := c.recv(9999): c.sendall(data)"
    job = user.type("exec", "-y", "--detach", "python", "-c", echo)[0].strip()
    piped = bytes(range(256)) * 99 + b"x" * 9_000
    assert os.fsencode(user.type("job", "shell", job, "--", "cat", given=piped)[0]) == piped
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = taken.getsockname()
        words = "job", "logs", job, "--port", f"{address[1]}:7007"
        assert "cannot be used" in user.type(*words, code=1)[1]
    process, data = user.start(*words), os.urandom(3_000_000)
    assert any(b"--port 7007" in line for line in process.stderr)
    with socket.create_connection(address, 90) as client, ThreadPoolExecutor() as pool:
        pool.submit(lambda: (client.sendall(data), client.shutdown(socket.SHUT_WR)))
        received = client.recv(1)
        lab.nodes["buyer"].kill()
        lab.start("buyer")
        assert received + b"".join(iter(lambda: client.recv(1 << 20), b"")) == data
    assert process.wait(60) == 0


def test_two_streams_into_one_pipe_keep_their_order(user):
    script = "for n in 1 2 3; do printf o$n; printf e$n >&2; done"
    process = user.start("exec", "-y", "sh", "-c", script, stderr=subprocess.STDOUT)
    assert b"o1e1o2e2o3e3" in process.communicate(timeout=60)[0]


def list_held(user):
    """The names of the held files, if nothing has arrived."""
    assert os.listdir(user.folder) == ["econode-results"]
    return sorted(path.name for path in user.folder.glob("econode-results/*/*"))


def test_ctrl_c_reaches_the_program_and_a_second_one_kills_it(user):
    process = user.begin(f"trap 'echo saved | tee state.txt' INT; {GATED}")
    process.send_signal(signal.SIGINT)
    assert process.stdout.readline() == b"saved\n"
    process.send_signal(signal.SIGINT)
    assert (process.wait(60), list_held(user)) == (130, ["starts.txt", "state.txt"])
    job = user.read_job()
    assert (job["state"], job["failed"], job["reason"]) == ("cancelled", 0, "")
    assert "has already ended (cancelled)" in user.type("job", "cancel", job["id"])[0]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
@pytest.mark.parametrize("options", [(), ("--each", "*.in")])
def test_a_job_that_its_owner_ends_is_cancelled(user, options, number):
    script = "trap 'exit 1' INT; touch ready-$0; sleep 999 & wait"
    mark = f"{number}-{len(options)}"
    (user.folder / "a.in").touch()
    options += "--on", user.lab.peer_ids["seller"]
    process = user.start("exec", "-y", *options, "--", "sh", "-c", script, mark, "{}")
    wait_until(
        lambda: sorted(user.lab.folder.glob(f"seller/commands/**/ready-{mark}")), "it runs", 60
    )
    process.send_signal(number)
    wait_until(lambda: user.read_job()["state"] != "running", "it ends", 30)
    assert (user.read_job()["state"], user.read_job()["failed"]) == ("cancelled", 0)


def test_ctrl_c_in_a_terminal_is_no_failure_after_a_restart_of_the_own_node(lab, user, terminal):
    outer, inner = terminal
    script = "import time; open('awaits-key', 'w'); time.sleep(999)"
    process = user.start("exec", "-yt", "python", "-c", script, stdin=inner, stdout=inner)
    wait_until(lambda: sorted(lab.folder.glob("seller/commands/**/awaits-key")), "it runs", 60)
    wait_until(lambda: not termios.tcgetattr(inner)[3] & termios.ISIG, "keys are passed on", 60)
    stop_all([lab.nodes["buyer"]])
    lab.start("buyer")
    os.write(outer, b"\x03")
    assert process.wait(90) == 130
    assert user.read_job()["state"] == "cancelled"


def test_the_pool_says_that_the_seller_runs_commands(lab):
    def is_known(node):
        seller = node.ask("GET", "/v1/pool")["machines"][1]
        return (seller["runs_commands"], seller["processor"]) == (True, os.uname().machine)

    lab.wait("buyer", is_known, "see the seller's processor")


@pytest.mark.parametrize(
    ("writer", "errors", "exit_code"),
    [
        ("yes begun", PIPE, 128 + signal.SIGPIPE),
        ("python -c 'while True: print(\"begun\")'", subprocess.STDOUT, 1),
    ],
)
def test_a_closed_pipe_ends_a_command_as_at_home(user, writer, errors, exit_code):
    script = f"echo kept >kept.csv; exec {writer} 2>/dev/null"
    process = user.start("exec", "-y", "sh", "-c", script, stderr=errors)
    assert b"begun\n" in process.stdout
    process.stdout.close()
    assert process.wait(60) in (exit_code, 120)  # Python's, if its last flush fails too
    assert (user.folder / "kept.csv").read_text() == "kept\n"


def test_a_command_waits_for_cores_and_a_killed_one_frees_them(user):
    first, second = user.begin(), user.start("exec", "--cores", "4", "true")
    assert any(b"waits for free cores" in line for line in second.stderr)
    first.kill()
    assert second.wait(60) == 0


def test_an_urgent_job_is_next_and_the_rate_follows_the_load(user):
    first = user.begin()
    wide = "--cores", "4", "--detach"
    plain, errors = user.sh("date +%s%N", *wide)
    assert "for 1,613 credits an hour; it is the only bidder" in errors
    urgent, errors = user.sh("date +%s%N", "--urgent", *wide)
    assert "bids 2 times" in errors
    assert "winning bid" in user.type("job", "show", urgent.strip())[0]
    first.kill()
    began = [int(user.type("job", "logs", job.strip(), "-f")[0]) for job in (urgent, plain)]
    assert began == sorted(began)


def test_a_time_limit_is_named_and_lets_the_command_save(user):
    script = "trap 'echo saved > state.txt; exit' TERM; sleep 999 & wait"
    errors = user.sh(script, "--time", "1s", code=125)[1]
    assert ("TERM after 1s" in errors, list_held(user)) == (True, ["state.txt"])


def test_a_budget_stops_the_command_and_its_files_are_held(user):
    assert "raise the budget" in user.sh(GATED, "--budget", "1", code=125)[1]
    assert (user.read_job()["paid"], list_held(user)) == (1, ["starts.txt"])


def test_a_command_outlasts_a_pause_and_a_kill_of_its_own_node(lab, user):
    process = user.begin()
    lab.type("seller", "share", "pause")
    lab.wait("buyer", lambda node: node.tabs()["prepaid"]["runs"][0]["frozen"], "see it frozen")
    wait_until(lambda: "has frozen" in user.read_job()["waits"], "the job says why it waits", 60)
    lab.nodes["buyer"].kill()
    lab.start("buyer")
    lab.type("seller", "share", "resume")
    user.open_gate()
    assert (process.communicate(timeout=90)[0], process.returncode) == (b"ended\n", 0)
    assert (user.folder / "starts.txt").read_text() == "begun\n"


def test_a_detached_commands_files_come_while_it_runs_and_after_a_crash(lab, user):
    def has_logged(word):
        return lambda node: word in node.ask("GET", f"/v1/jobs/{job}/log")["text"]

    job = user.sh(f"{GATED}; tee last.txt; sleep 999", "--detach", given=b"input")[0].strip()
    lab.wait("buyer", has_logged("begun"), "get the log")
    assert "still running" in user.type("job", "fetch", job)[1]
    assert os.listdir(user.folder) == ["starts.txt"]
    token = lab.type("buyer", "token", "new", "other", "--may", "trade", "--spend", "9")["secret"]
    with lab.connect("buyer") as node:
        url = finish(node._caller._look()).url
    with econode.connect(url=url, token=token) as other, pytest.raises(econode.Refused):
        other.ask("GET", f"/v1/jobs/{job}/log")
    user.open_gate()
    lab.wait("buyer", has_logged("input"), "get the log")
    script = "echo x >> n.txt; wc -l < n.txt; [ $(wc -l < n.txt) = 2 ] || sleep 999"
    retried = user.sh(script, "--detach", "--retry", "--cores", "1")[0].strip()
    script = "cat; ls . ~/.cache; touch half ~/.cache/half; printf waits; "
    script += "until [ -e go ]; do sleep .1; done; rm go half; echo 42 >answer.csv"
    anew = user.sh(script, "--detach", "--cores", "1", given=b"given\n")[0].strip()
    queued = user.sh("cat", "--detach", "--cores", "4", given=b"kept")[0].strip()
    wait_until(lambda: user.type("job", "logs", retried)[0], "the first start", 60)
    wait_until(lambda: "waits" in user.type("job", "logs", anew)[0], "its first start", 60)
    first_start = user.type("job", "logs", anew)[0]
    user.type("job", "shell", job, "--", "true")  # so it cannot simply be repeated
    lab.nodes["seller"].kill()
    lab.start("seller")
    wait_until(lambda: "".join(user.type("job", "logs", anew)).count("waits") == 2, "anew", 60)
    (half,) = lab.folder.glob("seller/commands/*/checkouts/*/half")
    half.with_name("go").touch()
    out, errors = user.type("job", "logs", anew, "-f")
    assert (out, out.startswith("given\n"), "half" in out) == (first_start, True, False)
    assert f"{first_start}\neconode: the seller's node has restarted" in errors
    user.type("job", "fetch", anew)
    assert (user.folder / "answer.csv").read_text() == "42\n"
    assert [user.type("job", "logs", x, "-f")[0] for x in (retried, queued)] == ["1\n2\n", "kept"]
    assert user.type("job", "logs", job, "-f", code=1)[0] == "begun\nended\ninput"
    assert "cut short" in user.type("job", "fetch", job, code=125)[1]
    user.type("job", "fetch", job, "--accept")
    assert (user.folder / "last.txt").read_text() == "input"
    lab.wait("buyer", lambda x: x.ask("GET", f"/v1/jobs/{job}")["state"] == "failed", "see its end")


def test_only_what_the_user_declines_or_ends_counts_as_cancelled(user):
    user.type("exec", "true", code=125)
    assert user.read_job()["state"] == "cancelled"
    user.sh("exit 130", code=130)
    assert user.read_job()["state"] == "failed"
    with open("/dev/full", "wb") as full:
        assert user.start("exec", "sh", "-c", "echo 1; sleep 999", stdout=full).wait(120) == 125
    assert "No space left" in user.read_job()["reason"]
    (job,) = re.findall(r"`econode job fetch (\w+)`", user.type("exec", "--forget", code=125)[1])
    assert user.read_job()["state"] == "cancelled"
    assert "sleep 999" in user.type("job", "show", job)[0]


def test_all_inputs_get_the_folders_environment_although_it_is_not_active(user):
    del user.variables["VIRTUAL_ENV"]
    user.variables["PATH"] = os.defpath
    venv.create(user.folder / ".venv", symlinks=True)
    for number in range(6):
        (user.folder / f"{number}.in").touch()
    out, errors = user.sh("python -c 'import sys; print(sys.prefix)' {}", "--each", "*.in")
    assert re.search(r"\(ran .*\d here", errors)
    assert out.splitlines() == [str(user.folder / ".venv")] * 6


def test_a_cancelled_job_frees_the_seller(user):
    user.type("job", "cancel", user.sh(GATED, "--detach")[0].strip())
    user.wait_idle()
    assert user.read_job()["state"] == "cancelled"


def test_each_spreads_lists_failures_and_resumes(user):
    names = ["bad", "a b", "$(c)", "-d", "e'\"", *"fghi"]
    for name in names:
        (user.folder / f"{name}.in").write_text(name)
    # The runs at home wait until one has ended at the partner.
    script = """[ -d /run/container ] || until ls $SELLER/*.txt >/dev/null 2>&1; do sleep .1; done
    echo {/.}$ECONODE_HOME; grep -qv bad {} && cp {} {.}.txt; code=$?; echo {/.}; exit $code"""
    options = "--each", "*.in", "--memory", f"{read_memory_bytes() // 4}B"
    options += "--env", f"SELLER={user.lab.folder}/seller/commands/*/checkouts/*"
    out, errors = user.sh(script, *options, code=1)
    lines = out.splitlines()
    assert (lines[::2], sorted(lines[1::2])) == (lines[1::2], sorted(names))
    assert all(part in errors for part in ("failed: bad.in: exit code 1", "8 of 9", " here"))
    user.type("job", "fetch", user.read_job()["id"], "--accept")  # odd names are held
    (user.folder / "bad.in").write_text("good")
    assert user.sh(script, *options, "--resume")[0] == "bad\nbad\n"
    assert all(x.with_suffix(".txt").read_text() == x.read_text() for x in user.folder.glob("*.in"))


def test_an_interrupted_sweep_names_its_cost(user):
    (user.folder / "inputs").write_text("0\n3600\n")
    sweep = user.start("exec", "--yes", "--each", "inputs", "--", "sh", "-c", "sleep {}; echo done")
    assert sweep.stdout.readline() == b"done\n"
    sweep.send_signal(signal.SIGINT)
    errors = sweep.communicate(timeout=120)[1].decode()
    assert re.search(r"stopped after 1 input, \S+ credits so far; --resume", errors), errors
    user.wait_idle()


def test_json_names_the_failed_inputs_of_a_detached_sweep(user):
    job = user.sh("exit {}", "--each", "-", "--detach", given=b"0\n3")[0].strip()
    user.type("job", "wait", job, code=1)
    summary = json.loads(user.type("job", "fetch", job, "--json")[0])
    assert (summary["exit_code"], list(summary["failed_inputs"])) == (1, ["3"])


def test_a_table_is_swept_and_each_input_is_shown_and_logged_by_itself(user):
    (user.folder / "grid.csv").write_bytes(b'\xef\xbb\xbfname;size\r\n"a b";0\r\n$(c);3\r\n')
    script = "echo {name}; exit {size}"
    job = user.sh(script, "--each", "grid.csv", "--columns", "--detach")[0].strip()
    user.type("job", "wait", job, code=1)

    def list_inputs():
        return json.loads(user.type("job", "show", job, "--json")[0])["inputs"]

    wait_until(lambda: [x["exit_code"] for x in list_inputs()] == [0, 3], "both endings", 60)
    assert {(x["seller"], x["run_ms"] > 0) for x in list_inputs()} == {
        (user.lab.peer_ids["seller"], True)
    }
    assert re.search(r"2 +\$\(c\),3 +failed", user.type("job", "show", job)[0])
    out, names = user.type("job", "logs", job, "--failed")
    assert (out, "input 2, $(c),3: exit code 3" in names) == ("$(c)\n", True)
    assert user.type("job", "logs", job, "--input", "1")[0] == "a b\n"


def test_a_chain_at_one_seller_runs_while_the_buyer_is_off(lab, user):
    script = f"{GATED}; echo one >model.pt; rm old.csv"
    (user.folder / "old.csv").touch()
    first = user.sh(script, "--detach")[0].strip()
    out, text = user.sh("cp model.pt second.csv; ls >seen.txt", "--detach", "--after", first)
    assert "may be off now" in text
    last = user.sh("cat second.csv >>third.csv; touch ended", "--detach", "--after", out.strip())[0]
    assert (user.read_job()["chain"], user.read_job()["after"][:12]) == ("waiting", out.strip())
    lab.nodes["buyer"].kill()
    wait_until(lambda: any(lab.folder.glob("seller/commands/*/checkouts/*/starts.txt")), "it", 60)
    user.open_gate()
    wait_until(
        lambda: sorted(lab.folder.glob("seller/commands/*/checkouts/*/ended")), "the end", 60
    )
    lab.start("buyer")
    lab.wait_trading("buyer")
    user.type("job", "wait", last.strip())
    assert "--leave old.csv" in user.type("job", "fetch", last.strip(), code=125)[1]
    user.type("job", "fetch", last.strip(), "--leave", "old.csv")
    user.type("job", "fetch", last.strip())
    assert (user.folder / "third.csv").read_text() == "one\n"
    assert (user.folder / "seen.txt").read_text().split() == [
        *("model.pt", "second.csv", "seen.txt", "starts.txt")
    ]
    assert not (user.folder / "model.pt").exists()  # it is held, as after any run


class OnNodes:
    """The oracle's way through the real commands."""

    def __init__(self, user, is_trusted):
        self.user, self.folder, self.is_trusted = user, user.folder, is_trusted

    def type(self, *words, given=b""):
        return self.read(self.user.start(*words), given)

    def read(self, process, given=b""):
        out, errors = process.communicate(given, 120)
        self.exit_code = process.returncode
        if match := re.search(rb"job (\w{12}) (runs|will)", errors):
            self.job = match[1].decode()
        return (out or b"").decode(), errors.decode()

    def stop(self, script):
        job = self.start_waiting(script)
        self.type("job", "cancel", job)
        self.type("job", "wait", job)
        return self.type("job", "fetch", job)[1]

    def start_waiting(self, first, second=""):
        job = self.start(f"{first}echo begun; until [ -e /tmp/gate ]; do sleep .1; done\n{second}")
        wait_until(lambda: "begun" in self.type("job", "logs", job)[0], "the first part", 60)
        return job

    def peek(self, first, second):
        job = self.start_waiting(first, "rm /tmp/gate\n" + second)
        self.type("job", "fetch", job)
        self.user.type("job", "shell", job, "--", "touch", "/tmp/gate")
        return job

    def run_into_head(self, script):
        process = self.user.start("exec", "-y", "--cores", "1", "sh", "-c", script)
        assert process.stdout.readline() == b"y\n"
        process.stdout.close()
        process.stdout = None
        return self.read(process)[1]

    def run_with(self, script, name, value, is_sent):
        self.user.variables[name] = value
        return self.run(script, *["--env", name] * is_sent)[1]

    def run(self, script, *options, **more):
        return self.type("exec", "-y", "--cores", "1", *options, "sh", "-c", script, **more)

    def run_as_token(self, script):
        self.user.variables["ECONODE_TOKEN"] = self.token
        try:
            return self.run(script)
        finally:
            del self.user.variables["ECONODE_TOKEN"]

    @cached_property
    def token(self):
        rights = ("--may", "trade", "--spend", "500/day")
        return self.user.lab.type("buyer", "token", "new", "oracle", *rights)["secret"]

    def start(self, script):
        return self.run(script, "--detach")[0].strip()

    def finish(self, job):
        return self.type("job", "logs", job, "-f")[0], self.type("job", "fetch", job)[1]

    def each(self, script, inputs):
        return self.run(script, "--each", "-", given="\n".join(inputs).encode())[1]

    def accept(self, paths):
        return self.type("job", "fetch", self.job, "--accept", *paths)[1]


def test_each_kind_of_step_ends_as_at_home(user):
    oracle = Oracle(OnNodes(user, False), user.lab.folder / "cache/replaced", 1)
    for step in (oracle.run, *oracle.steps, *oracle.concurrent_steps, *oracle.accidents):
        oracle.perform(step)


def test_a_tokens_jobs_caches_and_partners_are_its_own(lab, user):
    rights = ("--may", "trade", "--spend", "500/day")
    agent = User(lab, user.folder)
    agent.variables["ECONODE_TOKEN"] = lab.type("buyer", "token", "new", "own", *rights)["secret"]
    job = agent.sh("echo agent; echo 1 > agent.csv", "--detach")[0].strip()
    assert "was not sent" in user.type("exec", "true", code=125)[1]

    said = user.sh("echo owner | tee ~/.cache/mark; : > ~/.lock; echo 1 > ~/.viminfo")[1]
    assert job not in said
    assert "outside" not in said
    assert f"results of job {job}" in agent.sh("true", "--fresh-cache")[1]
    assert user.sh("cat ~/.cache/mark")[0] == "owner\n"

    last = agent.sh("echo newest")
    assert (user.type("job", "logs")[0], last[0]) == ("owner\n", "newest\n")
    listed = json.loads(agent.type("job", "list", "--json")[0])["jobs"]
    assert (len(listed), len({x["token_id"] for x in listed})) == (3, 1)
    # Its exit code depends on whether earlier tests have left stopped jobs.
    assert job in user.start("job", "fetch", "--all").communicate(timeout=120)[1].decode()
    assert not (user.folder / "agent.csv").exists()
    agent.type("job", "fetch", "--all")
    assert (user.folder / "agent.csv").exists()

    assert agent.type("job", "fetch", "--all")[1].endswith("has unfetched results\n")
    agent.type("job", "cancel", agent.sh("sleep 999", "--detach")[0].strip())
    assert "to fetch a cancelled job, give its id" in agent.type("job", "fetch", "--all")[1]


def test_a_first_run_prints_at_most_eight_lines(user):
    shell(user.folder, "echo 1 | tee a.csv .env .notes keep.py; ln -s /etc etc")
    script = """
    echo 2 | tee a.csv keep.py new.py m.pt b.odd c.yaml /tmp/left ~/result.csv; touch __init__.py
    """
    lines = user.sh(script, "--time", "1h", code=125)[1].splitlines()
    assert len(lines) <= 8, "\n".join(lines)
    assert all(name in lines[-2] for name in ("keep.py", "new.py", "m.pt", "b.odd", "c.yaml"))


def test_a_command_finds_its_root_its_included_files_and_the_users_zone(user, tmp_path):
    shell(
        tmp_path, "mkdir -p project/sub ann/.cache/huggingface/hub/models--a--b; echo 1 > one.csv"
    )
    shell(tmp_path / "ann/.cache/huggingface/hub/models--a--b", "echo 2 > blob; ln -s blob weights")
    user.folder /= "sub"
    user.variables |= {"HOME": str(tmp_path / "ann"), "TZ": "XYZ-3"}
    script = """cat ../../one.csv ~/.cache/huggingface/hub/models--a--b/weights &&
    cat $HF_HUB_CACHE/*/weights && ! touch ../../one.csv && date +%z > ../zone.csv"""
    options = re.findall(r"(--include) (\S+)", user.sh(script, code=1)[1])
    assert user.sh(script, "--root", "..", *sum(options, ()))[0] == "1\n2\n2\n"
    assert (tmp_path / "project/zone.csv").read_text() == "+0300\n"
    user.type("job", "undo", user.read_job()["id"])
    assert os.listdir(tmp_path / "project") == ["sub"]


def test_files_outside_the_project_are_saved_or_named(user):
    script = "echo 1 | tee ~/a.csv ../b.csv /tmp/c.csv; ln -s /etc/passwd ~/link"
    script += "; truncate -s 2100M ~/big"
    errors = user.sh(script, code=125)[1]
    saved = [x.name for x in user.folder.glob("econode-results/*/outside/**/*") if not x.is_dir()]
    assert sorted(saved) == ["a.csv", "b.csv"]
    assert all(part in errors for part in ("a.csv", "discarded: /tmp/c.csv", "many: ~/big"))


def test_a_refused_result_does_not_hide_the_commands_failure(user):
    assert "not delivered: out" in user.sh("ln -s /etc out; exit 3", code=3)[1]
    assert "not delivered: out" in user.type("job", "fetch", user.read_job()["id"], code=3)[1]
    script = "ln -s /etc out; [ $0 = a ]"
    text = user.sh(script, "--each", "-", given=b"a\nb\n", code=1)[1]
    assert "not delivered: out" in text


def test_a_projects_cache_lasts_until_it_is_cleared_or_forgotten(user, tmp_path):
    def is_at_seller():
        files = read_files(user.lab.folder / "seller/commands")
        return [path for path, content in files.items() if mark in content]

    mark = os.urandom(8).hex().encode()
    (user.folder / "a.txt").write_bytes(mark + b"\n")
    script = "cat a.txt >> ~/.cache/runs; wc -l < ~/.cache/runs"
    assert [int(user.sh(script, *x)[0]) for x in ((), (), ["--fresh-cache"])] == [1, 2, 1]
    (other := tmp_path / "other").mkdir()
    assert User(user.lab, other).type("exec", "-y", "sh", "-c", "ls ~/.cache")[0] == ""
    assert is_at_seller()
    user.type("exec", "--forget")
    assert not is_at_seller()
    assert "--yes agrees" in user.type("exec", "true", code=125)[1]


@pytest.mark.parametrize(("options", "seen"), [((), "1"), (("--all-inputs",), "4")])
def test_each_shows_large_inputs_alike_on_all_machines(user, options, seen):
    shell(user.folder, "truncate -s 6M 1.in 2.in 3.in 4.in; touch .env")
    out, errors = user.sh("echo $PWD $(ls -A | wc -l)", "--each", "*.in", *options)
    assert out == f"{user.folder} {seen}\n" * 4
    assert ("--all-inputs" in errors) == (not options)


def test_grants_hold_until_they_are_revoked(lab, user, tmp_path):
    (models := tmp_path / "models").mkdir()
    (models / "weights").write_text("begun\n")
    buyer = lab.peer_ids["buyer"]
    rights = lab.type(
        "seller", "peers", "--grant", buyer, "--free", "--index", "--read", f"m={models}"
    )
    assert [each["right"] for each in rights["rights"]] == ["free", "index", "read"]
    os.mkfifo(models / "pipe")
    (models / "pipe").chmod(0o666)
    with open(models / "pipe", "r+b", buffering=0):
        user.sh("echo x | dd of=/shared/m/pipe oflag=nonblock", code=1)
    process = user.begin("! touch /shared/m/x && cat /shared/m/weights; sleep 999")
    assert lab.type("seller", "peers", "--revoke", buyer) == {"rights": []}
    assert b"withdrawn" in process.communicate(timeout=60)[1]
    assert (process.returncode, user.read_job()["paid"]) == (125, 0)
    user.sh("test -e /shared/m", code=1)


@pytest.fixture(scope="class")
def trusted(lab):
    lab.type("buyer", "peers", "--trust", lab.peer_ids["seller"])
    yield
    lab.type("buyer", "peers", "--untrust", lab.peer_ids["seller"])


@pytest.mark.usefixtures("trusted")
class TestTrusted:
    def test_a_series_ends_as_at_home(self, user):
        Oracle(OnNodes(user, True), user.lab.folder / "cache/replaced", 2).play(3)

    @pytest.mark.parametrize("name", SAMPLES)
    def test_a_program_equals_its_run_at_home(self, user, tmp_path, name):
        command, files = SAMPLES[name]
        needed = [command.split()[0], *["cc"] * ("Makefile" in files)]
        if not all(shutil.which(each, path=user.variables["PATH"]) for each in needed):
            pytest.skip("this system lacks the program")
        for path, text in files.items():
            (user.folder / path).write_text(text)
        home = shutil.copytree(user.folder, tmp_path / "home")
        done = subprocess.run(command.split(), cwd=home, env=user.variables, stdout=PIPE, text=True)
        assert done.returncode in (0, 7)
        assert user.type("exec", "-y", *command.split(), code=done.returncode)[0] == done.stdout
        assert read_tree(user.folder) == read_tree(home)


def test_a_seller_that_shared_before_runs_no_command_until_it_agrees(lab, user):
    config = lab.folder / "seller" / "config.toml"
    config.write_text(config.read_text().replace('commands = "on"', ""))
    lab.type("seller", "share", "on")
    assert "econode share" in user.sh("true", code=125)[1]
    wait_until(lambda: "; no commands: " in user.type("status")[0], "status says so", 30)
    lab.type("seller", "share", "--commands")
    user.sh("true")


def test_a_command_shows_in_awards_prices_and_its_sellers_record(lab, user):
    user.sh("sleep 0.1; : secret", "--on", seller := lab.peer_ids["seller"])
    with lab.connect("buyer") as node:
        award = node.ask("GET", "/v1/awards")["awards"][0]
        prices = {x["kind"]: x for x in node.ask("GET", "/v1/market/prices")["direct"]}
        sold, founder = node.ask("GET", "/v1/standings", params={"history": True})["standings"]
        seen = {}
        for may in ("read", "trade"):
            token = node.ask("POST", "/v1/tokens", body={"name": f"awards-{may}", "may": may})
            url = Home(lab.folder / "buyer").find_dashboard().partition("#")[0]
            headers = {"authorization": f"Bearer {token['secret']}"}
            seen[may] = httpx.get(f"{url}v1/awards", headers=headers, trust_env=False).json()
    (bid,) = award["bids"]
    assert (award["reason"], bid["peer_id"], bid["won"]) == ("you chose it", seller, True)
    assert "secret" in award["name"]
    assert seen["read"]["awards"][0] == award | {"name": ""}
    assert seen["trade"]["awards"] == []
    assert prices["command"]["recent"][0] == bid["price"] >= prices["command"]["asks"][0] > 0
    assert [x["peer_id"] for x in sold["opinions"]] == [lab.peer_ids["buyer"]]
    assert sold["history"][-1][1] == sold["score_ppm"] > 0
    assert (founder["new"], founder["task_score_ppm"]) == (True, None)
    assert re.search(r"\d+ of \d+ delivered(?s:.*) for you", user.type("peers")[0])


def test_an_avoided_seller_gets_no_work_but_gives_up_its_results(lab, user):
    job = user.sh("echo done > earlier.txt", "--detach")[0].strip()
    user.type("peers", "--avoid", seller := lab.peer_ids["seller"])
    remedy = f"econode peers --unavoid {seller}"
    try:
        assert "avoided" in user.type("peers", "--rights")[0]
        assert remedy in user.sh("true", code=125)[1]
        assert remedy in user.sh("true", "--on", seller, code=125)[1]
        with lab.connect("buyer") as node:
            with pytest.raises(econode.Error, match="avoids it"):
                node.ask("POST", "/v1/commands", body={"argv": ["true"]})
            with pytest.raises(econode.Error, match="avoided") as refused:
                node.plan("native-accepted")
            assert remedy in refused.value.remedy
        user.type("job", "wait", job)
        user.type("job", "fetch", job)
        assert (user.folder / "earlier.txt").read_text() == "done\n"
    finally:
        user.type("peers", "--unavoid", seller)
    user.sh("true")
    assert "not on the list" in user.type("peers", "--unavoid", seller, code=1)[1]


@pytest.mark.full
def test_avoidance_awards_and_scores_outlast_a_restart(lab, user):
    def read(node):
        standing = node.ask("GET", "/v1/standings", params={"history": True})["standings"][0]
        return standing["avoided"], standing["history"], node.ask("GET", "/v1/awards")

    user.sh("sleep 0.1")
    user.type("peers", "--avoid", seller := lab.peer_ids["seller"])
    try:
        with lab.connect("buyer") as node:
            _, history, awards = read(node)
        stop_all([lab.nodes.pop("buyer")])
        lab.start("buyer")
        lab.wait_trading("buyer")
        with lab.connect("buyer") as node:
            is_avoided, later_history, later_awards = read(node)
            assert (is_avoided, later_history[: len(history)]) == (True, history)
            assert later_awards == awards
            with econode.Executor(node=node, local=1) as executor:
                assert list(executor.map(abs, range(-50, 0))) == list(range(50, 0, -1))
            assert read(node)[2] == awards
        assert "avoids it" in user.sh("true", code=125)[1]
    finally:
        user.type("peers", "--unavoid", seller)


def test_a_command_runs_in_an_image_and_names_its_commit(user, tmp_path):
    system = pack_tree(make_system(tmp_path / "tree"))
    settings = {"Env": ["PATH=/bin", "WORD=hello"], "Entrypoint": ["sh", "-c"], "Cmd": ["echo own"]}
    image = "--image", write_layout(tmp_path / "image", system, **settings)
    shell(user.folder, "git init -q; git -c user.name=a -c user.email=a commit --allow-empty -qm a")
    head = shell(user.folder, "git rev-parse HEAD")
    assert user.sh("git rev-parse HEAD")[0] == head
    assert "the image was not sent" in user.type("exec", *image, "true", code=125)[1]
    script = "git rev-parse HEAD; echo $WORD {} $(ls /usr) >>out.txt; git log; awk"
    out, text = user.type("exec", "-y", *image, "--", script, code=127)
    assert (out, "too little for git log" in text) == (head, True)
    assert "the image has no program awk" in text
    for content in user.lab.folder.glob("cache/images/*/[0-9]*"):
        if content.name.isdigit() and content.read_bytes() == Path("/bin/sh").read_bytes():
            content.unlink()  # so a further upload would fail
    assert user.type("exec", *image)[0] == "own\n"
    assert user.type("exec", *image, "--each", "*.txt", "--", "cat out.txt; : {}")[0].startswith(
        "hello"
    )
    foreign = write_layout(tmp_path / "foreign", system, architecture="s390x")
    assert "built for linux on s390x" in user.type("exec", "--image", foreign, "x", code=125)[1]
    assert "--image tex -- ls" in user.type("exec", "docker", "run", "tex", "ls", code=125)[1]


def test_both_owners_learn_that_containers_do_not_work(lab, user, tmp_path):
    """This leaves the seller without containers, so it is the last test here."""
    lab.nodes["seller"].kill()
    hiding = "import shutil; find = shutil.which\n"
    hiding += "shutil.which = lambda name, **more: None if name == 'bwrap' else find(name, **more)"
    (tmp_path / "sitecustomize.py").write_text(hiding)
    lab.environment["PYTHONPATH"] = str(tmp_path)
    lab.start("seller")

    def has_remedy(text):
        return NOT_INSTALLED in text

    lab.wait(
        "seller", lambda x: any(map(has_remedy, x.ask("GET", "/v1/status")["warnings"])), "warn"
    )
    wait_until(lambda: has_remedy(user.sh("true", code=125)[1]), "the remedy", 60)
