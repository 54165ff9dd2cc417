"""An Executor's progress bar."""

from concurrent.futures import CancelledError

import pytest

from econode.functions.calls import CallFuture
from econode.functions.progress import ExecutorProgress, warn
from tests.waiting import wait_until


def test_the_bar_makes_way_for_a_warning_and_counts_no_cancelled_call_as_done(capsys):
    progress, futures = ExecutorProgress(lambda: "0 credits"), [CallFuture() for _ in range(4)]
    for future in futures:
        progress.follow(future)
    wait_until(lambda: "0/4" in capsys.readouterr().err, "the bar", 10)
    with pytest.warns(UserWarning, match="alone"):
        warn("alone")
    futures[0].set_result(1)
    futures[1].set_exception(OSError())
    futures[2].set_exception(CancelledError())
    futures[3].cancel()
    *earlier, last = capsys.readouterr().err.split("\r")
    assert any(each.isspace() for each in earlier)
    assert "2/4" in last
    assert "1 failed, 2 cancelled" in last


def test_the_bar_ends_its_line_before_the_last_result_can_be_read(capsys):
    future = CallFuture()
    ExecutorProgress(lambda: f"readable: {future.done()}").follow(future)
    wait_until(lambda: "0/1" in capsys.readouterr().err, "the bar", 10)
    future.set_result(1)
    assert capsys.readouterr().err.endswith("readable: False\n")
