"""The node reports a sandbox's failing system calls, whatever their arguments are."""

import ctypes
import os
import sys

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from econode.runtime.failures import OVERFLOW, PATH_BYTES_MAX, Failures
from node.sandbox.access_watch import AccessWatch
from node.sandbox.system_calls import WATCHED


class Watching:
    """This process stands for both the node and the sandbox."""

    def __init__(self, folder):
        self.reading, writing = os.pipe2(os.O_NONBLOCK)
        self.watch = AccessWatch(folder, [], writing)
        self.failures = Failures()
        self.failures.install(self.reading)
        sys.meta_path.remove(self.failures)

    def open(self, path, flags=os.O_RDONLY, is_waiting=True):
        text = ctypes.create_string_buffer(path)
        arguments = [-100 % 2**64, ctypes.addressof(text), flags]
        self.watch.inspect(os.getpid(), "openat:257:56", arguments, lambda: is_waiting)

    def take(self):
        found = self.failures.list_all(os.getcwd())
        self.failures.begin_call()
        return found


@pytest.fixture
def watching(tmp_path, monkeypatch):
    (tmp_path / "work").mkdir()
    (tmp_path / "work/there").touch()
    monkeypatch.chdir(tmp_path / "work")
    watching = Watching(tmp_path / "work")
    yield watching
    watching.watch.close()
    os.close(watching.reading)


@pytest.mark.parametrize(
    ("path", "flags", "kind"),
    [
        ("there", os.O_RDONLY, None),
        ("new", os.O_CREAT | os.O_TRUNC, None),
        ("/etc/library.conf", os.O_RDONLY, None),
        ("new", os.O_RDWR, "read"),
        ("new", os.O_CREAT | os.O_APPEND, "update"),
        ("out/new", os.O_CREAT | os.O_TRUNC, "write"),
        ("../new", os.O_CREAT | os.O_TRUNC, "write"),
        ("/home/ann/data", os.O_RDONLY, "read"),
        ("/usr/local/data/new", os.O_CREAT | os.O_TRUNC, "write"),
        ("/home/ann/r-packages/data", os.O_RDONLY, "read"),
        ("/dev/shm/psm_1", os.O_RDWR, "read"),
    ],
)
def test_only_accesses_that_may_work_at_home_are_reported(watching, path, flags, kind):
    watching.open(path.encode(), flags)
    assert watching.take() == ([(kind, path)] if kind else [])


def test_nothing_is_reported_once_the_callers_id_may_have_been_reused(watching):
    watching.open(b"absent", is_waiting=False)
    assert watching.take() == []


def test_a_full_pipe_blocks_nobody_and_is_noticed(watching):
    for number in range(200):
        watching.open(b"a/" * 450 + b"%d" % number)
    assert (OVERFLOW, "") in watching.take()


@settings(suppress_health_check=[HealthCheck.function_scoped_fixture], deadline=None)
@given(st.binary(max_size=2_000), st.sampled_from(list(WATCHED)), st.data())
def test_made_up_arguments_give_bounded_reports(watching, path, call, data):
    text = ctypes.create_string_buffer(path)
    word = st.integers(0, 2**64 - 1) | st.sampled_from([ctypes.addressof(text), 2**64 - 100])
    watching.watch.inspect(os.getpid(), call, data.draw(st.tuples(*[word] * 6)), lambda: True)
    found = watching.take()
    assert len(found) <= 2
    assert all(len(name) < PATH_BYTES_MAX for _, name in found)
