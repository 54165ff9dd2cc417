"""Runs in threads of the user's own program leave that program as they found it."""

import subprocess
import sys
import threading
from contextlib import suppress

import pytest

from econode.agents.offering import RunCancelled, _call_until_cancelled
from econode.agents.runs import Control

TRACED = """
import contextlib, sys
from econode.agents import offering
from econode.agents import runs
def work(data):
    if sys.argv[1] == "cancelled":
        runs.get_control().cancel()
    return data
with runs.Control().as_current(), contextlib.suppress(offering.RunCancelled):
    offering._call_until_cancelled(work, b"text")
sys.settrace(lambda *_: None)
(lambda: print("traced"))()
"""


@pytest.mark.parametrize("run", ["finished", "cancelled"])
def test_a_program_can_be_traced_after_a_run(run):
    done = subprocess.run([sys.executable, "-c", TRACED, run], capture_output=True, timeout=60)
    assert (done.stdout, done.stderr) == (b"traced\n", b"")


def test_a_cancellation_at_the_end_of_a_run_does_not_hit_the_code_after_it():
    """The thread that cancels holds the control's lock until the function has returned."""
    control, locked, returned = Control(), threading.Event(), []

    def cancel_late():
        with control._lock:
            locked.set()
            while not returned:
                pass
            control.cancel()

    def work(data):
        late.start()
        locked.wait()
        returned.append(data)
        return data

    late, outcome = threading.Thread(target=cancel_late), "cancelled"
    with control.as_current(), suppress(RunCancelled):
        outcome = _call_until_cancelled(work, b"text")
    late.join()
    assert outcome == "cancelled"
