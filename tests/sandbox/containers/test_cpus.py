"""A container's files, its threads' masks and its borrowed cores agree, and a binding works."""

import errno
import os
from contextlib import asynccontextmanager

import pytest
import trio

from node.agents.work.throttle import Affinity
from node.machine.priority import NORMAL
from node.sandbox.containers import bubblewrap
from node.sandbox.containers.cores import CpuLease
from node.sandbox.containers.placement import fit_binding
from tests.sandbox.containers.running import python, run, shell, start

CPUS = tuple(sorted(os.sched_getaffinity(0))[:2])
BOTH = NORMAL._replace(cpus=CPUS)
needs_two = pytest.mark.skipif(len(CPUS) < 2, reason="this machine has one CPU")
REPORT = """
import time
def read_numbers(path, prefix):
    lines = (line for line in open(path) if line.startswith(prefix))
    return {int(x) for line in lines for x in line.split()[-1].split(",")}
def await_cpus(count):
    while not (len(os.sched_getaffinity(0)) == os.cpu_count() == count): time.sleep(0.01)
    allowed = os.sched_getaffinity(0)
    while allowed != read_numbers("/proc/cpuinfo", "processor"): time.sleep(0.01)
    assert allowed == read_numbers("/sys/devices/system/cpu/online", "")
"""


@asynccontextmanager
async def watch(top, source, **changes):
    """Yield a running container, and a function that awaits its next line."""
    async with (
        start(top, python(REPORT + source), priority=BOTH, **changes) as (container, output),
        trio.open_nursery() as nursery,
    ):

        async def read_line():
            text = b""
            while not text.endswith(b"\n"):
                text += await anext(output)
            return text.decode().strip()

        nursery.start_soon(container.wait, trio.current_time)
        yield container, read_line
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("wanted", "cpus", "expected"),
    [
        ({5}, {2, 5, 7}, {5}),
        ({5, 6}, {2, 5, 7}, {5}),
        ({0}, {2, 5, 7}, {5}),
        ({1}, {2, 5, 7}, {7}),
        (range(3), {2, 5, 7}, {2, 5, 7}),
        ({9, 12}, {2, 5, 7}, {2, 5}),
        ((), {2}, set()),
    ],
)
def test_a_binding_stays_within_the_containers_cpus(wanted, cpus, expected):
    assert fit_binding(wanted, frozenset(cpus)) == expected


@needs_two
@pytest.mark.parametrize("watched", [None, ()])
async def test_threads_and_children_can_be_bound(tmp_path, watched):
    source = f"""
        thread = threading.Thread(target=signal.pause, daemon=True)
        thread.start()
        child = subprocess.Popen(["sleep", "infinity"])
        for target in (thread.native_id, child.pid, os.getpid(), 0):
            for cpus in ({{{CPUS[1]}}}, {{{CPUS[0]}}}, {set(CPUS)}):
                os.sched_setaffinity(target, cpus)
                assert os.sched_getaffinity(target) == cpus
    """
    await run(tmp_path, python(source), priority=BOTH, cores=2, watched_environment=watched)


@needs_two
async def test_a_bound_program_counts_only_its_part(tmp_path):
    source = "nproc; taskset -c 0 nproc"
    assert await run(tmp_path, shell(source), priority=BOTH, cores=2) == "2\n1"


@pytest.mark.parametrize("has_listener", [True, False])
async def test_a_binding_gains_no_cpu(tmp_path, monkeypatch, has_listener):
    if not has_listener:  # the kernel refuses an empty filter, as it does a second listener
        number, _, fallback = bubblewrap.plan_listener(os.uname().machine, [])
        monkeypatch.setattr(bubblewrap, "plan_listener", lambda *_: (number, b"", fallback))
    source = f"""
        own = os.sched_getaffinity(0)
        for cpus in (range(64), [{CPUS[0]}], [{CPUS[-1]}], [5_000]):
            os.sched_setaffinity(0, cpus)
            assert os.sched_getaffinity(0) == own
    """
    await run(tmp_path, python(source))


async def test_a_bad_binding_gets_an_error(tmp_path):
    source = f"""
        libc, full = ctypes.CDLL(None, use_errno=True), b"\\xff" * 8
        calls = [(0, 8, None), (0, 8, ctypes.c_long(-8)), (0, 8, bytes(8)), (0, 0, full)]
        for call in (*calls, (1, 8, full), (-1, 8, full), ({os.getpid()}, 8, full)):
            print(libc.sched_setaffinity(*call) and ctypes.get_errno())
        seccomp = {{"x86_64": 317, "aarch64": 277}}[os.uname().machine]
        print(libc.syscall(seccomp, 1, 8, None) and ctypes.get_errno())  # a listener of its own
    """
    found = [errno.errorcode[int(x)] for x in (await run(tmp_path, python(source))).split()]
    assert " ".join(found) == "EFAULT EFAULT EINVAL EINVAL EPERM ESRCH ESRCH EBUSY"


async def test_a_container_without_cpus_of_its_own_lists_all_and_cannot_bind(tmp_path):
    source = f"""
os.sched_setaffinity(0, [{CPUS[0]}])
assert os.sched_getaffinity(0) == read_numbers("/proc/cpuinfo", "processor")
print(len(os.sched_getaffinity(0)), os.cpu_count(), os.environ["OMP_NUM_THREADS"])
"""
    found = await run(tmp_path, python(REPORT + source), is_pinned=False)
    assert found == f"{len(os.sched_getaffinity(0))} 1 1"


@needs_two
async def test_the_files_and_the_bindings_follow_a_borrowed_core(tmp_path):
    source = f"""
await_cpus(1); print("alone")
await_cpus(2)
children = [subprocess.Popen(["sleep", "infinity"]).pid for _ in range(2)]
for pid, cpu in zip(children, {CPUS}): os.sched_setaffinity(pid, [cpu])
print("borrowed")
await_cpus(1)
for pid, cpu in zip(children, {CPUS}): assert os.sched_getaffinity(pid) == os.sched_getaffinity(0)
for cpu in {CPUS}: os.sched_setaffinity(0, [cpu]); await_cpus(1)
print("returned")
await_cpus(2)
while (found := [os.sched_getaffinity(x) for x in children])[0] == found[1]: time.sleep(0.01)
print(found)
"""
    other = CpuLease(1, CPUS)
    other.hold()
    try:
        async with watch(tmp_path, source, borrows_up_to=2) as (_, read_line):
            assert await read_line() == "alone"
            other.release()
            assert await read_line() == "borrowed"
            other.hold()
            assert await read_line() == "returned"
            other.release()
            assert await read_line() == str([{cpu} for cpu in CPUS])
    finally:
        other.release()


@needs_two
async def test_a_binding_does_not_lead_back_to_the_owners_core(tmp_path):
    source = """
own = os.sched_getaffinity(0); print()
while os.sched_getaffinity(0) == own: time.sleep(0.01)
os.sched_setaffinity(0, own); await_cpus(1); print(*os.sched_getaffinity(0))
while os.sched_getaffinity(0) != own: time.sleep(0.01)
await_cpus(1); print("back")
"""
    async with watch(tmp_path, source) as (container, read_line):
        await read_line()
        affinity = Affinity(list, container)
        others = frozenset(CPUS) - affinity.read_usual_cpus()
        affinity.move_to(others)
        assert await read_line() == str(*others)
        affinity.restore()
        assert await read_line() == "back"
