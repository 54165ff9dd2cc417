"""A function in `Workers` behaves as in its owner's own Python, and leaves no process behind."""

import subprocess
import sys
from contextlib import closing

import pytest

from econode.agents.calling import RunFailed, attempt
from econode.agents.functions import TaskFunction
from econode.agents.runs import Control
from econode.agents.serving import CannotServe, load
from econode.agents.workers import Workers
from tests.agents.work.test_capabilities import gone
from tests.system.network import wait_until

MODULE = """
import atexit, multiprocessing, os, subprocess, sys, econode
from econode.agents.calling import RunFailed
kept = []
def throw(*given): raise RunFailed(*given)
def spread(method):
    with multiprocessing.get_context(method).Pool(1) as pool:
        return str(pool.map(abs, [-1]))
def start():
    kept.append(subprocess.Popen(["sleep", "30"], start_new_session=True))
    return str(kept[-1].pid)
def run(text: str): return eval(text)
"""
CALLS = (
    "os.environ['OWNERS_KEY'] + os.getcwd()",
    "str(sorted(set(sys.path)))",
    "b''",
    "bytes(3 << 20)" + " " * (1 << 20),
    "(str(each) for each in range(500))",
    "(str(1 // each) for each in (1, 0))",
    "econode.progress(40) or ''",
    "throw('unreachable', 'two\\nlines', True)",
    "throw('refused', 'no', False, 'OwnCode')",
    "sys.exit(2)",
    "3",
)


@pytest.fixture
def workers(tmp_path, monkeypatch):
    (tmp_path / "evaluating.py").write_text(MODULE)
    monkeypatch.setenv("OWNERS_KEY", "hush")
    monkeypatch.syspath_prepend(tmp_path)
    with closing(Workers("evaluating:run", tmp_path, 1, 60)) as workers:
        yield workers


def observe(run, text):
    control, pieces = Control(), bytearray()
    control.emit = pieces.extend
    with control.as_current():
        outcome = attempt(run, text.encode())
    return outcome if isinstance(outcome, bytes) else vars(outcome), pieces, control.read_progress()


def test_calls_end_as_in_this_process(workers, tmp_path):
    here = TaskFunction(load("evaluating:run", tmp_path))
    for text in CALLS:
        assert observe(workers.run, text) == observe(here, text), text[:60]


def test_a_function_may_print_keep_processes_and_tidy_up(workers, capfd):
    assert workers.run(b"spread('fork') + spread('spawn')") == b"[1][1]"
    workers.run(b"kept.append(subprocess.Popen(['sleep', '100'])) or ''")
    assert workers.run(b"str(kept[0].poll())") == b"None"
    workers.run(b"atexit.register(print, 'tidied') and ''")
    workers.close()
    out, errors = capfd.readouterr()
    assert (out, errors.count("tidied")) == ("", 1)


def test_a_daemon_ends_with_its_worker(workers):
    daemon = int(workers.run(b"start()"))
    with pytest.raises(RunFailed, match="exit code 3"):
        workers.run(b"os._exit(3)")
    assert gone(daemon)


def test_a_module_that_ends_its_process_cannot_be_served(tmp_path):
    (tmp_path / "ending.py").write_text("import os; os._exit(4)")
    with pytest.raises(CannotServe, match=r"cannot be loaded: .*exit code 4"):
        Workers("ending:run", tmp_path, 1, 60).start()


def test_a_script_serves_its_own_function_until_it_is_killed(tmp_path):
    (script := tmp_path / "script.py").write_text(f"""{MODULE}
if __name__ == "__main__":
    from econode.agents.workers import Workers
    workers = Workers("__main__:run", ".", 1, 60)
    os.write(1, workers.run(b"str(os.getpid())"))
    os.kill(os.getpid(), 9)
""")
    pid = int(subprocess.run([sys.executable, script], stdout=subprocess.PIPE, timeout=60).stdout)
    wait_until(lambda: gone(pid), "the worker's end")
