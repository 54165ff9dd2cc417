"""Scripts that come with tasks: the same bytes and fuel everywhere, and nothing gets out."""

import contextlib
import json
import os
import pwd
import struct
import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from econode.formats.script import pack, unpack
from econode.work import Result
from node.agents.capabilities import list_capabilities
from node.agents.work.executor import CallLimits, CapabilityExecutor, Completed
from node.agents.work.worker_process import environment
from node.home.built_in import PYTHON
from node.home.config import Config
from node.problem import Problem
from node.scripts import wasi2
from node.scripts.disk import DISK_BYTES_MAX, ScriptDisk
from node.scripts.host import ScriptEnded
from node.scripts.prepare import CACHE_VARIABLE, can_run_scripts, prepare_scripts
from node.scripts.python import OUT_OF_FUEL

LOOKS_AROUND = """
import datetime, json, os, random, statistics, sys, time, uuid
print(json.dumps([statistics.mean([1, 2, 6]), random.random(), hash("text"), id(sys)]))
print(time.time(), time.monotonic(), datetime.datetime.now(), os.urandom(4), uuid.uuid4())
print({"one", "two", "three"}, os.environ, sys.argv, input())
"""


def test_two_machines_get_the_same_bytes_and_fuel(run):
    here = run(LOOKS_AROUND, "x\n", ["a"])
    program = (
        "import sys; from node.scripts.sandbox import run; print(run(sys.stdin.buffer.read()))"
    )
    elsewhere = subprocess.run(
        [sys.executable, "-c", program],
        input=pack(LOOKS_AROUND, "x\n", ["a"]),
        capture_output=True,
        check=True,
        env=os.environ | {"PYTHONHASHSEED": "7", "SECRET": "of the node", "TZ": "Asia/Tokyo"},
    )
    there = json.loads(eval(elsewhere.stdout))
    assert (here.exit_code, here.errors) == (0, "")
    assert (there["output"], there["fuel"]) == (here.output.decode(), here.fuel)
    assert "SECRET" not in there["output"]


def test_files_go_in_and_out(run):
    source = """
import os, pathlib
os.mkdir("out")
pathlib.Path("/tmp/scratch").touch()
pathlib.Path("same").write_text("as given")
with open("in.csv") as rows, open("out/sum", "w") as total:
    print(sum(map(int, rows)), file=total)
pathlib.Path("bytes").write_bytes(bytes([255, 0]))
"""
    done = run(source, files={"in.csv": b"1\n2\n", "same": b"as given"})
    assert (done.exit_code, done.errors) == (0, "")
    assert done.files == {"out/sum": b"3\n", "bytes": b"\xff\0"}


def test_errors_read_as_python_shows_them(run):
    done = run("def half(n):\n    return 1 / n\n\nhalf(0)\n")
    assert done.exit_code == 1
    assert done.errors == (
        'Traceback (most recent call last):\n  File "script.py", line 4, in <module>\n'
        '    half(0)\n    ~~~~^^^\n  File "script.py", line 2, in half\n    return 1 / n\n'
        "           ~~^~~\nZeroDivisionError: division by zero\n"
    )
    assert run("import sys; sys.exit('no')").errors == "no\n"
    assert run("raise SystemExit(7)").exit_code == 7


FULL_AT_THE_EXIT = """
import os
late = open("late", "w")
late.write("x")
with open("/tmp/all", "wb") as file:
    file.truncate((32 << 20) - os.path.getsize(__file__))
"""


@pytest.mark.parametrize(
    ("source", "code", "said"),
    [
        pytest.param("while True: pass", OUT_OF_FUEL, "used up its fuel", id="endless"),
        pytest.param("x = [bytes(10**6) for _ in range(10**4)]", 1, "MemoryError", id="memory"),
        pytest.param("print('x' * 2_000_000)", 1, "more than 1000000 bytes", id="flood"),
        pytest.param("open('a', 'w').write('x' * 2_000_000)", 1, "wrote 2000000", id="large file"),
        pytest.param("open('/tmp/a', 'wb').write(bytes(40 << 20))", 1, "has 32 MiB", id="disk"),
        pytest.param(FULL_AT_THE_EXIT, 120, "late is not whole", id="disk at the exit"),
        pytest.param("x = [open('script.py') for _ in range(2000)]", 1, "open files", id="open"),
        pytest.param("open('/dev/tty', 'w')", 1, "FileNotFoundError", id="terminal"),
        pytest.param("import os; os._exit(7)", 7, "", id="sudden exit"),
        pytest.param("import os; os.abort()", 134, "the script was stopped", id="abort"),
        pytest.param("import sys; del sys.stderr, sys.excepthook; 1 / 0", 1, "", id="no stderr"),
        pytest.param("def f(): f()\nf()", 1, "RecursionError", id="recursion"),
        pytest.param("open('/etc/passwd')", 1, "FileNotFoundError", id="files"),
        pytest.param("print(", 1, "SyntaxError", id="syntax"),
    ],
)
def test_what_a_script_may_not_do_ends_it_alone(run, source, code, said):
    done = run(source, fuel=10**9)
    assert done.exit_code == code
    assert said in done.errors
    assert run("print(1)").output == b"1\n"


@pytest.mark.parametrize(
    ("source", "said"),
    [
        ("import socket; socket.socket()", "the sandbox has no network"),
        ("import socket; socket.getaddrinfo('localhost', 1)", "the sandbox has no network"),
        ("import threading; threading.Thread().start()", "one process with one thread"),
        ("import subprocess; subprocess.run('true')", "one process with one thread"),
        ("import os; os.system('true')", "has no os.system"),
        ("import os; os.symlink('a', 'b')", "no links"),
        ("import hashlib; hashlib.scrypt", "has no hashlib.scrypt"),
        ("import locale; locale.setlocale(locale.LC_ALL, 'de_DE.UTF-8')", "C locale alone"),
        ("import lzma", "standard library lacks _lzma"),
        ("import numpy", "Send other modules along"),
        ("len(range(2**31))", "32 bits"),
    ],
)
def test_what_the_sandbox_lacks_is_an_error_that_says_so(run, source, said):
    done = run(source)
    assert done.exit_code == 1
    assert said in done.errors.splitlines()[-1]


def test_the_manual_lists_each_module_that_is_missing(run):
    source = """
import importlib, sys
for name in sorted(sys.stdlib_module_names - {"this"}):
    try:
        name.startswith("_") or importlib.import_module(name)
    except ImportError:
        print(name)
"""
    manual = (Path(__file__).parents[2] / "docs" / "extras" / "scripts.md").read_text()
    listed = manual.partition("| the modules ")[2].partition("|")[0]
    assert set(run(source).output.decode().split()) == set(listed.split("`")[1::2])


def test_two_tasks_draw_other_numbers_and_more_fuel_changes_nothing(run):
    source = "import random, uuid; print(random.random(), uuid.uuid4())"
    others = [run(source, "a"), run(source, arguments=["a"]), run(source, files={"a": b""})]
    assert len({word for done in (run(source), *others) for word in done.output.split()}) == 8
    assert run(source, fuel=10**9) == run(source)


NESTS = "x = y = None\nfor _ in range(70_000): x, y = {}, {}\n"
MEMOISES = """
import functools, sys
sys.setrecursionlimit(10**6)
total = functools.cache(lambda n: n and n + total(n - 1))
assert total(2_000) == 2_001_000
total(10**5)
"""


@pytest.mark.parametrize(
    "source",
    [
        MEMOISES,
        NESTS.format("[x]", "[y]") + "x == y",
        NESTS.format("{1: x}", "{1: y}") + "x == y",
        NESTS.format("(x,)", "0") + "isinstance(1, x)",
        "import json; json.loads('[' * 10**5)",
    ],
    ids=["memoised", "lists", "dictionaries", "tuples", "json"],
)
def test_deep_recursion_is_the_scripts_own_error(run, source):
    done = run(source)
    assert done.exit_code == 1
    assert "RecursionError" in done.errors


def test_what_depends_on_the_machine_is_no_result(run):
    """Python does not guard the hash of nested tuples: natively it crashes."""
    with pytest.raises(RuntimeError, match="the sandbox ended the script: stack overflow"):
        run("x = ()\nfor _ in range(10**6): x = (x,)\nhash(x)", fuel=10**11)


async def test_a_worker_has_room_for_the_largest_requests_in_a_row(run, nursery, tmp_path):
    (spec,) = list_capabilities(Config(capability=(PYTHON,)))
    executor = CapabilityExecutor([spec], CallLimits(), 1, tmp_path)
    await nursery.start(executor.run)
    source = "import sys; print(len(open('a').read()), len(sys.stdin.buffer.read()))\n"
    size = DISK_BYTES_MAX - 1_000
    request = pack(source + NESTS.format("[x]", "[y]") + "x == y", b"x" * (30 << 20), (), {})
    request = request.replace(b'"files": {}', b'"files": {"a": "%s"}' % (b"x" * size))
    for _ in range(3):
        done = await executor.execute(spec.id, request)
        assert isinstance(done, Completed), done
        assert json.loads(done.output)["output"] == f"{size} {30 << 20}\n"


@pytest.mark.parametrize("files", [{"../../x": b""}, {"a": b"x" * (DISK_BYTES_MAX + 1)}])
def test_a_file_that_has_no_place_is_named(run, files):
    done = run("", files=files)
    assert done.exit_code == 2
    assert repr(*files) in done.errors


@given(st.randoms(use_true_random=True))
def test_no_call_raises_what_would_cost_the_agent_its_deposit(run, rng):
    from node.scripts import sandbox

    disk = ScriptDisk()
    disk.put("a/b", b"content")
    system = wasi2.WasiPreview2(
        ["a"], {"A": "b"}, b"input", disk, lambda _: None, lambda _: 64, b""
    )
    numbers = (0, 0, 1, 1, 1, 2, 2, 3, 3, 4, 5, 6, 8, 66, 255, -1, 1 << 63)
    calls = [each for each in sandbox._load_interpreter()[2] if "sockets" not in each[0]]
    for interface, name, _, bits in rng.choices(calls, k=1_000):
        system.memory = memoryview(bytearray(b"a/b/..\xff\0" + struct.pack("<II", 1, 5) * 63))
        with contextlib.suppress(ScriptEnded):
            given = system.serve(interface, name, [rng.choice(numbers) % (1 << n) for n in bits])
            assert given is None or 0 <= given < 1 << 63


@pytest.mark.parametrize("data", [b"", b"{}", b"\xff", b'{"script": 1}', b'{"script": "", "x": 1}'])
def test_what_is_no_request_is_answered(run, data):
    from node.scripts import sandbox

    answer = json.loads(sandbox.run(data))
    assert (answer["exit_code"], answer["fuel"]) == (2, 0)


@given(data=st.binary(max_size=50), name=st.text(st.characters(exclude_categories=["Cs"])))
def test_any_bytes_pass(data, name):
    request = json.loads(pack("", data, [name], {name: data}))
    answer = {"exit_code": 0, "output": request["input"], "errors": "", "fuel": 1}
    result = Result(json.dumps(answer | {"files": request["files"]}).encode())
    result.task, result.price, result.executor = "", 0, ""
    assert (unpack(result).output, unpack(result).files) == (data, {name: data})


def test_a_user_without_a_home_runs_all_but_scripts(monkeypatch, tmp_path):
    for name in ("HOME", "XDG_CACHE_HOME", CACHE_VARIABLE):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr(pwd, "getpwuid", lambda _: {}["nobody by this number"])
    assert environment(tmp_path)["HOME"] == str(tmp_path)  # of any capability's process
    assert not can_run_scripts()
    with pytest.raises(Problem, match="no home") as raised:
        prepare_scripts(Config(capability=(PYTHON,)))
    assert "XDG_CACHE_HOME" in raised.value.remedy
