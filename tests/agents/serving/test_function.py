"""A plain function as a capability: loaded, called with bytes or text, and reached by its node
alone."""

import http.client
import os
import subprocess
import sys
import threading
from base64 import b64encode
from contextlib import closing
from pathlib import Path

import pytest

from econode.agents import serving
from econode.agents.functions import TaskFunction
from econode.agents.serving import CannotServe, FunctionServer, RunFailed, load
from econode.agents.workers import Workers

ROOT = Path(__file__).resolve().parents[3]
MODULE = '''
import os, threading, time

def shout(text: "str") -> str:
    """Says it louder.

    And more."""
    return text.upper() + "!"

def raw(data): return bytearray(data[::-1])
def number(data) -> str: return 3
def fail(data): raise KeyError("a")
def leave(data): raise SystemExit(0)
def die(data): os._exit(3)
def hang(data): time.sleep(1000)
def tell_pid(data): return str(os.getpid())
def meet(data):
    """Two calls at once see each other."""
    open(data.decode() + str(os.getpid()), "w").close()
    while len([f for f in os.listdir(os.path.dirname(data)) if "meeting" in f.decode()]) < 2:
        time.sleep(0.01)
    return b"met"
'''


def call(function, data):
    return TaskFunction(function)(data)


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """With a module by a name of its own: a module is imported once."""
    name = f"own_{os.urandom(4).hex()}"
    (tmp_path / f"{name}.py").write_text(MODULE)
    (tmp_path / f"{name}_broken.py").write_text("import no_such_thing\n")
    monkeypatch.setattr(sys, "path", list(sys.path))
    return tmp_path, name


def test_a_function_gets_text_if_it_says_so_and_bytes_otherwise(folder):
    path, name = folder
    shout = load(f"{name}:shout", path)
    assert call(shout, "für".encode()) == "FÜR!".encode()
    assert (
        serving.name_capability(shout),
        serving.read_specification(shout, TaskFunction(shout).contract),
    ) == (
        "shout",
        "Says it louder.",
    )
    assert call(load(f"{name}.py:raw", path), b"\xff\0") == b"\0\xff"
    assert serving.name_capability(load(f"{name}:tell_pid", path)) == "tell-pid"
    with pytest.raises(RunFailed, match="not UTF-8"):
        call(shout, b"\xff")
    with pytest.raises(RunFailed, match="expected bytes or str, got int"):
        call(load(f"{name}:number", path), b"")


def test_the_example_counts_words():
    with closing(Workers("words:count_words", ROOT / "docs" / "examples", 1, 30)) as workers:
        assert workers.start().specification == "The number of words in a text."
        assert workers.run(b"to be or  not") == b"4"


@pytest.mark.parametrize(
    ("target", "cause"),
    [
        ("{}:shuot", "did you mean shout"),
        ("{}", "expected module:function"),
        ("no_such_module:f", "there is no Python module no_such_module in"),
        ("{}_broken:f", "needs the module no_such_thing"),
        ("json:__name__", "has no function __name__"),
    ],
)
def test_what_cannot_be_loaded_is_named(folder, target, cause):
    path, name = folder
    with pytest.raises(CannotServe, match=cause):
        load(target.format(name), path)


def test_a_worker_that_dies_or_hangs_is_replaced(folder):
    path, name = folder
    for function, reason, detail in (
        ("die", "crashed", "exit code 3"),
        ("hang", "timeout", "limit wall_s = 0.5"),
        ("fail", "crashed", rf"KeyError: 'a' \({name}.py:\d+\)"),
        ("leave", "crashed", "SystemExit"),
    ):
        with closing(Workers(f"{name}:{function}", path, 1, 0.5)) as workers:
            workers.start()
            for _ in range(2):
                with pytest.raises(RunFailed, match=detail) as failed:
                    workers.run(b"")
                assert failed.value.reason == reason


def test_a_process_is_kept_and_several_work_at_once(folder):
    path, name = folder
    with closing(Workers(f"{name}:tell_pid", path, 1, 30)) as workers:
        assert workers.run(b"") == workers.run(b"") != str(os.getpid()).encode()
    with closing(Workers(f"{name}:meet", path, 2, 30)) as workers:
        found = []
        where = str(path / "meeting").encode()
        threads = [threading.Thread(target=lambda: found.append(workers.run(where))) for _ in "ab"]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(40)
        assert found == [b"met", b"met"]


def ask(host, path="/", data=b"x", user="node", secret=None, **headers):
    connection = http.client.HTTPConnection("127.0.0.1", host.port, timeout=20)
    token = b64encode(f"{user}:{secret or host.secret}".encode()).decode()
    with closing(connection):
        connection.request("POST", path, data, {"Authorization": f"Basic {token}", **headers})
        answer = connection.getresponse()
        return answer.status, answer.read(), answer.headers.get(serving.FAILURE_HEADER)


@pytest.fixture
def host():
    told = []

    def run(data):
        if data == b"away":
            raise RunFailed("unreachable", "gone", is_passing=True)
        return data.upper() if data != b"bad" else data / 2

    host = FunctionServer(run, lambda _: b"50", tell=told.append)
    host.told = told
    host.start()
    with closing(host):
        yield host


def test_only_the_node_is_answered(host):
    assert ask(host, data=b"abc", **{serving.TASK_HEADER: "ab12"}) == (200, b"ABC", None)
    assert ask(host, "/judge") == (200, b"50", None)
    assert ask(host, secret="x" * 32)[0] == ask(host, user="other")[0] == 401
    assert ask(host, secret="ü")[0] == 401
    assert ask(host, "/other")[0] == 404
    assert [(each.task, each.input_bytes, each.failure) for each in host.told] == [
        ("ab12", 3, ""),
        ("", 1, ""),
    ]


def test_a_host_that_never_started_can_be_closed():
    FunctionServer(bytes.upper).close()


def test_requests_are_bounded_and_failures_told(host, monkeypatch):
    assert ask(host, data=b"bad")[::2] == (422, "crashed")
    assert ask(host, data=b"away") == (503, b"gone", "unreachable")
    monkeypatch.setattr(serving, "INPUT_BYTES_MAX", 4)
    assert ask(host, data=b"12345")[0] == 413
    assert ask(host, data=b"1", **{"Content-Length": "-1"})[0] == 411
    assert [bool(each.failure) for each in host.told] == [True, True]


def test_it_needs_the_standard_library_alone():
    code = (
        "import sys; import econode.agents.serving, econode.agents.workers; "
        "print(*{name.partition('.')[0] for name in sys.modules} - sys.stdlib_module_names)"
    )
    done = subprocess.run(
        [sys.executable, "-S", "-c", code], cwd=ROOT, capture_output=True, text=True, check=True
    )
    assert set(done.stdout.split()) <= {"econode", "__main__", "__mp_main__"}
