"""A container reaches nothing of the seller's, keeps to its limits, and ends with the node."""

import errno
import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from econode.agents.calling import RunFailed
from econode.exec.formats.container_paths import find_mount_obstacle
from node.agents.work.limits import CallLimits
from node.machine import priority
from node.machine.descendants import list_descendants
from node.sandbox import folders
from node.sandbox.containers import bubblewrap, namespace_tool
from node.sandbox.containers.spec import Mount
from tests.sandbox.containers import running
from tests.sandbox.containers.running import MIB, PATH, ROOT, python, run, shell, start
from tests.sandbox.containers.systems import require_fuse
from tests.waiting import until, wait_until

pytestmark = pytest.mark.usefixtures("either_system")
DETACHING = shell("setsid sh -c 'echo; exec sleep infinity' & exec sleep infinity")
NODE = f"""
import pathlib, sys, trio
from tests.sandbox.containers import running
async def main():
    top, *trees = (pathlib.Path(x) if x else None for x in (sys.argv[1], *sys.argv[3:]))
    running.IMAGE, running.SYSTEM = trees
    async with running.start(top, {DETACHING}) as (container, output):
        await output.receive_some()
        container.set_frozen(sys.argv[2] == "True")
        print(flush=True)
        await trio.sleep_forever()
trio.run(main)
"""
FILL = "\nfor _ in range(60): f.write(b'x' * 2**20)"
SEGMENT = """
libc = ctypes.CDLL(None)
libc.shmat.restype = ctypes.c_void_p
def fill_segment(size, key=0):
    address = libc.shmat(libc.shmget(key, size, 0o1666), None, 0)
    return ctypes.c_void_p(ctypes.memset(address, 1, size))
"""
MEMORY, DISK = {"memory_bytes": 48 * MIB}, {"disk_bytes": 8 * MIB}
EXCESSES = {
    "allocations": (
        "for n in 'abc': f = open(n, 'w'); os.posix_fallocate(f.fileno(), 0, 4 << 20)",
        DISK,
    ),
    "heap": ("a = b'x' * 10**8", MEMORY),
    "children": ("os.fork(); os.fork(); a = b'x' * (20 << 20)", MEMORY),
    "private mappings": (
        "f = mmap.mmap(-1, 30 << 20, 2); os.fork(); f.write(bytes(30 << 20))",
        MEMORY,
    ),
    "shm": ("f = open('/dev/shm/a', 'wb')" + FILL, MEMORY),
    "memfd": (
        "import ctypes; f = open(ctypes.CDLL(None).memfd_create(b'a', 0), 'wb')" + FILL,
        MEMORY,
    ),
    "mapping": ("f = mmap.mmap(-1, 60 << 20)" + FILL, MEMORY),
    "detached segments": (f"{SEGMENT}for _ in range(60): libc.shmdt(fill_segment(2**20))", MEMORY),
    "removed segments": (
        (
            f"{SEGMENT}n = libc.shmget(0, 60 << 20, 0o1600); address = libc.shmat(n, None, 0)\n"
            "libc.shmctl(n, 0, None); ctypes.memset(address, 1, 60 << 20)"
        ),
        MEMORY,
    ),
    "last thread": (
        (
            "threading.Thread(target=lambda: (b'x' * 10**8, signal.pause())).start()\n"
            "ctypes.CDLL(None).pthread_exit(0)"
        ),
        MEMORY,
    ),
    "folder": ("f = open('a', 'wb')" + FILL, DISK),
    "tmp": ("f = open('/tmp/a', 'wb')" + FILL, DISK),
    "deleted": ("f = open('a', 'wb'); os.unlink('a')" + FILL, DISK),
    "sparse, then exit": ("open('a', 'wb').truncate(60 << 20); os._exit(0)", DISK),
    "processes": ("for _ in range(4): os.fork()", {"processes_max": 8}),
    "cpu": ("while True: pass", {"cpu_s": 1}),
    "wall": ("", {"wall_s": 0.2}),
}


def read_state(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]
    except FileNotFoundError, ProcessLookupError:
        return "Z"


def count_in_state(pids, state):
    return [read_state(pid) for pid in pids].count(state)


async def test_files_outside_are_out_of_reach(tmp_path):
    (tmp_path / "secret").touch()
    (tmp_path / "shared").touch()
    (tmp_path / "shared").chmod(0o666)
    source = f"""
        for path in ("{tmp_path}/secret", "/proc/1/root{tmp_path}/secret", "/etc/shadow"):
            assert not os.path.exists(path), path
        for path in ("/", "/usr", "/etc", "/dev", "..", "/usr/src", "shared"):
            assert os.statvfs(path).f_flag & os.ST_RDONLY, path
        assert sorted(os.listdir("/proc/self/fd")) == list("0123")
        assert not any(os.path.isdir(each.path) for each in os.scandir("/proc/1/fd"))
        open("made", "w")
    """
    await run(tmp_path, python(source), mounts=[Mount(tmp_path / "shared", f"{PATH}/shared")])
    assert (tmp_path / "folder/made").stat().st_uid != 0


@pytest.mark.parametrize("kind", ["tcp", "abstract"])
async def test_no_socket_is_reached(tmp_path, kind):
    family = socket.AF_INET if kind == "tcp" else socket.AF_UNIX
    with socket.socket(family) as server:
        server.bind(("127.0.0.1", 0) if kind == "tcp" else "")
        server.listen()
        source = f"socket.socket({int(family)}).connect({server.getsockname()!r})"
        assert "ConnectionRefusedError" in await run(tmp_path, python(source), 1)


async def test_the_users_own_bubblewrap_is_out_of_reach(tmp_path, monkeypatch):
    """It is process 1, and its file belongs to the user as whom the command runs."""
    copy = tmp_path / "own" / "bin" / "bwrap"
    copy.parent.mkdir(parents=True)
    shutil.copy(bubblewrap.find_bubblewrap(), copy)
    mode = copy.stat().st_mode
    monkeypatch.setattr(bubblewrap, "find_bubblewrap", lambda: str(copy))
    await run(tmp_path, shell("chmod 777 /proc/1/exe"), 1)
    assert copy.stat().st_mode == mode


async def test_other_processes_and_privileges_are_out_of_reach(tmp_path, monkeypatch):
    monkeypatch.setenv("SECRET", "1")
    source = """
        assert max(map(int, filter(str.isdigit, os.listdir("/proc")))) == os.getpid() < 10
        assert "SECRET" not in os.environ
        assert open("/proc/1/environ").read() == ""
        assert "CapPrm:\\t0000000000000000" in open("/proc/self/status").read()
        assert os.path.samefile("/proc/1/mem", "/dev/null")
        assert os.path.samefile("/proc/1/task/1/mem", "/dev/null")
        libc = ctypes.CDLL(None)
        assert libc.ptrace(0x4206, 1, 0, 0) == -1
        assert libc.unshare(0x10000000) == -1
        assert libc.semget(0, 1, 0o1600) == libc.msgget(0, 0o1600) == -1
    """
    await run(tmp_path, python(source), variables={"LD_LIBRARY_PATH": PATH})


async def test_cores_and_priority_cannot_be_raised(tmp_path, monkeypatch):
    monkeypatch.setattr(priority, "find_parent_group", lambda: None)
    source = """
        os.sched_setaffinity(0, range(64))
        libc = ctypes.CDLL(None)
        libc.setpriority(0, 0, 0)
        libc.sched_setscheduler(0, 0, bytes(4))
        libc.setsid()
        path = "/proc/self/autogroup"
        while os.path.exists(path) and "nice 19" not in open(path).read(): pass
        print(len(os.sched_getaffinity(0)), os.nice(0), os.sched_getscheduler(0))
    """
    found = await run(tmp_path, python(source), priority=priority.Priority(is_idle=True))
    assert found == f"1 19 {os.SCHED_IDLE}"


@pytest.mark.parametrize(
    "path", ["", "/", "a", "/a/../usr", "//a", "/usr/lib/a", "/proc/1", "/run", "/a\0", "/\ud800"]
)
async def test_a_path_cannot_cover_the_system(tmp_path, path):
    assert "move the folder" in find_mount_obstacle(path)
    for change in ({"path": path}, {"mounts": [Mount(tmp_path, path)]}):
        with pytest.raises(RunFailed, match="move the folder"):
            await run(tmp_path, ["true"], **change)


@pytest.mark.parametrize("variables", [{"": "a"}, {"a=b": "c"}, {"A": "\0"}, {"A": "\ud800"}])
async def test_impossible_variables_are_refused(tmp_path, variables):
    with pytest.raises(RunFailed, match="expected"):
        await run(tmp_path, ["true"], variables=variables)


@pytest.mark.parametrize("target", [f"{PATH}/link", f"{PATH}/link/a", "/data/link/a"])
async def test_a_link_does_not_redirect_a_mount(tmp_path, target):
    for name in ("folder", "outside"):
        (tmp_path / name).mkdir()
    (tmp_path / "folder/link").symlink_to(tmp_path / "outside")
    mounts = [Mount(tmp_path / "outside", target), Mount(tmp_path / "folder", "/data")]
    with pytest.raises(RunFailed, match="got a link"):
        await run(tmp_path, ["true"], mounts=mounts)
    assert os.listdir(tmp_path / "outside") == []


async def test_cleaning_up_follows_no_link(tmp_path):
    (tmp_path / "kept").touch()
    source = f"mv a b; ln -s {tmp_path} a; ln -s {tmp_path} /tmp/a"
    await run(tmp_path, shell(source), mounts=[Mount(tmp_path / "kept", f"{PATH}/a/kept")])
    assert sorted(os.listdir(tmp_path)) == ["folder", "kept"]


@pytest.mark.parametrize("name", EXCESSES)
async def test_a_command_cannot_outgrow_its_limits(tmp_path, name):
    source, limit = EXCESSES[name]
    changes = limit if limit in (MEMORY, DISK) else {"limits": CallLimits(**limit)}
    with pytest.raises(RunFailed, match=f"limit {min(limit)} = "):
        await run(tmp_path, python(f"{source}\nsignal.pause()"), **changes)


async def test_the_kernel_bounds_processes_between_polls(tmp_path):
    source = "sleep infinity & " * 60 + "echo all"
    async with start(tmp_path, shell(source), limits=CallLimits(processes_max=8)) as (_, output):
        text = b""
        while b"\n" not in text:
            text += await anext(output)
        assert b"fork" in text
        assert b"all" not in text


@pytest.mark.parametrize(("path", "limit"), [("a", DISK), ("/dev/shm/a", MEMORY)])
async def test_fallocate_works_only_within_the_limits(tmp_path, path, limit):
    allowed = [(0, MIB), (3, 1 << 33)]  # mode 3 punches a hole
    refused = [(0, min(limit.values()) + 1), (0, 1 << 32), (1, MIB)]  # mode 1 hides the size
    source = f"""
        libc, file = ctypes.CDLL(None, use_errno=True), open({path!r}, "wb")
        for mode, size in {allowed + refused}:
            failed = libc.fallocate(file.fileno(), mode, ctypes.c_long(0), ctypes.c_long(size))
            print(failed and ctypes.get_errno())
    """
    output = await run(
        tmp_path, python(source), limits=CallLimits(file_bytes_max=64 * MIB), **limit
    )
    assert list(map(int, output.split())) == [0] * 2 + [errno.EOPNOTSUPP] * 3


async def test_forked_pages_count_once(tmp_path):
    source = """
        a = b"x" * (60 << 20)
        for _ in range(5): os.fork() or signal.pause()
        print()
        signal.pause()
    """
    async with start(tmp_path, python(source), memory_bytes=120 * MIB) as (container, output):
        await output.receive_some()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(container.wait, trio.current_time)
            await until(lambda: 60 * MIB < container.memory_bytes < 120 * MIB)
            nursery.cancel_scope.cancel()


async def test_a_segment_counts_once_and_stays_in_its_container(tmp_path):
    key = 0x0EC0 << 16 | os.getpid() & 0xFFFF
    source = f"{SEGMENT}fill_segment(40 << 20, {key}); os.fork() or print(); signal.pause()"
    look = python(f"print(ctypes.CDLL(None).shmget({key}, 0, 0))")
    limits = {"memory_bytes": 72 * MIB, **DISK}
    async with start(tmp_path / "one", python(source), **limits) as (container, output):
        await output.receive_some()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(container.wait, trio.current_time)
            await until(lambda: container.memory_bytes > 40 * MIB)
            assert await run(tmp_path / "two", look) == "-1"
            assert str(key) not in Path("/proc/sysvipc/shm").read_text()
            assert not container._usage.unlinked_files.mapped_on_disk
            nursery.cancel_scope.cancel()
    # Only a process or a descriptor could keep the namespace alive.
    assert not [x for x in Path("/proc/self/fd").iterdir() if "sysvipc" in str(x.resolve())]


async def test_a_container_whose_segments_cannot_be_measured_is_ended(tmp_path, monkeypatch):
    monkeypatch.setattr(namespace_tool, "__file__", str(tmp_path / "absent.py"))
    with pytest.raises(RunFailed, match="shared memory cannot be measured"):
        await run(tmp_path, DETACHING)


@pytest.mark.parametrize("files", [10, 1_500])
async def test_only_the_folders_growth_counts(tmp_path, files):
    (tmp_path / "folder").mkdir()
    for number in range(files):
        (tmp_path / f"folder/{number}").write_bytes(bytes(16 * MIB // files))
    await run(tmp_path, shell("head -c 1M /dev/zero >a"), **DISK)
    with pytest.raises(RunFailed, match="disk_bytes"):
        await run(tmp_path, shell("while :; do head -c 64K /dev/zero >>b; done"), **DISK)


async def test_a_run_that_eats_the_disks_reserve_is_ended(tmp_path, monkeypatch):
    monkeypatch.setattr(folders.Reserve, "is_touched", lambda _: True)
    with pytest.raises(RunFailed, match="nearly full"):
        await run(tmp_path, DETACHING)


async def test_a_pause_and_a_cancellation_reach_all_processes(tmp_path):
    others = list_descendants()
    with trio.CancelScope() as scope:
        async with start(tmp_path, DETACHING) as (container, output):
            await output.receive_some()
            pids = list_descendants(others)
            inner = set(pids) - {container.pid}  # bubblewrap is stopped until the command's end
            container.set_frozen(True)
            await until(lambda: count_in_state(inner, "T") == 2)
            container.set_frozen(False)
            assert count_in_state(inner, "T") == 0
            scope.cancel()
            await container.wait(trio.current_time)
    assert count_in_state(pids, "Z") == len(pids)
    assert os.listdir(tmp_path) == ["folder"]


async def test_a_program_that_keeps_waking_itself_is_ended(tmp_path):
    source = """
        library, timer = ctypes.CDLL("librt.so.1"), ctypes.c_void_p()
        for step in range(1, 600):
            library.timer_create(1, (ctypes.c_int * 16)(0, 0, signal.SIGCONT), ctypes.byref(timer))
            delay = divmod(step * 50_000_000, 10**9)
            library.timer_settime(timer, 0, (ctypes.c_long * 4)(0, 0, *delay), None)
        signal.signal(signal.SIGCONT, lambda *_: None)
        print()
        while True: pass
    """
    async with start(tmp_path, python(source)) as (container, output):
        await output.receive_some()
        container.set_frozen(True)
        with pytest.raises(RunFailed, match="kept running"):
            await container.wait(trio.current_time)


@pytest.mark.parametrize("is_frozen", [False, True])
def test_a_container_ends_with_a_killed_node(tmp_path, is_frozen):
    others = list_descendants()
    if running.SYSTEM:
        require_fuse()
    trees = running.IMAGE or "", running.SYSTEM or ""
    command = [sys.executable, "-c", NODE, tmp_path, str(is_frozen), *trees]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE) as node:
        assert node.stdout.readline()
        pids = list_descendants(others)
        node.kill()
    assert len(pids) == 5
    wait_until(lambda: count_in_state(pids, "Z") == len(pids), "the container's end", 30)
