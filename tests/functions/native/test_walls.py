"""A function reaches nothing outside its sandbox, and cannot outgrow or outlive its limits.

Each probe aims at a file, a socket or a process that the test made.
"""

import ctypes
import errno
import fcntl
import mmap
import os
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest
import trio

from econode.runtime.function_call import locate
from node.native import child, process
from node.sandbox import confinement, folders
from tests.functions.native.seller import BOB, SPEC, needs_landlock, selling
from tests.functions.native.wheels import write_wheel
from tests.waiting import until, wait_until

pytestmark = [pytest.mark.networks, needs_landlock, pytest.mark.usefixtures("index")]
ROOT = Path(__file__).parents[3]
MIB = 1 << 20
REPLY = child.REPLY.format
TGKILL = {"x86_64": 234, "aarch64": 131}.get(os.uname().machine)


def list_successes(attempts):
    done = []
    for name, attempt in attempts.items():
        try:
            attempt()
        except OSError, ValueError:
            continue
        done.append(name)
    return done


def call_c(name, *arguments):
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments) == -1:
        raise OSError(ctypes.get_errno(), "refused")


def everywhere(probe):
    """A function that runs `probe` itself, in a fork and in a program, which must all agree."""
    return lambda *arguments: probe_thrice(probe, arguments)


def probe_thrice(probe, arguments):
    import pickle

    import cloudpickle

    reading, writing = os.pipe()
    if not (pid := os.fork()):
        os.write(writing, pickle.dumps(probe(*arguments)))
        os._exit(0)
    os.close(writing)
    os.waitpid(pid, 0)
    code = "import pickle, sys; f, a = pickle.load(sys.stdin.buffer); print(ascii(f(*a)))"
    given = cloudpickle.dumps((probe, arguments))
    printed = subprocess.check_output([sys.executable, "-c", code], input=given)
    own, forked = probe(*arguments), pickle.loads(os.read(reading, MIB))
    return own if (forked, printed.decode().strip()) == (own, ascii(own)) else (forked, printed)


def forge_reply(body, names=b"", is_last=True):
    import struct

    frame = sys._getframe()
    while frame.f_code.co_name != "serve":
        frame = frame.f_back
    replies = frame.f_locals["replies_fd"]
    os.write(replies, struct.pack(REPLY, b"o", is_last, len(names), len(body)) + names + body)
    signal.pause()


@pytest.mark.usefixtures("landlock")
async def test_files_outside_are_out_of_reach(tmp_path):
    def probe(secret, shared, foreign):
        import greeting

        os.chmod(secret, 0o777)
        os.utime(secret, (0, 0))
        attempts = {"own": lambda: Path("own").write_text("x"), "shared": shared.read_text}
        attempts |= {"read": secret.read_text, "list": lambda: os.listdir(secret.parent)}
        attempts |= {"other run": foreign.read_text, "symlink": lambda: os.symlink(secret, "s")}
        attempts |= {
            "fifo": lambda: os.mkfifo("f"),
            "xattr": lambda: os.setxattr(secret, "user.a", b""),
        }
        for path in (secret, shared, Path(greeting.__file__)):
            attempts |= {
                f"write {path}": lambda path=path: path.open("a"),
                f"truncate {path}": lambda path=path: os.truncate(path, 0),
                f"empty {path}": lambda path=path: os.open(path, os.O_RDONLY | os.O_TRUNC),
                f"cut in C {path}": lambda path=path: call_c("truncate", bytes(path), 0),
                f"open {path}": lambda path=path: os.open(path, os.O_ACCMODE),
                f"blank {path}": lambda path=path: os.open(path, os.O_ACCMODE | os.O_TRUNC),
                f"cut {path}": lambda path=path: os.ftruncate(os.open(path, os.O_RDONLY), 0),
                f"create {path}": lambda path=path: call_c("creat", bytes(path), 0o666),
                f"replace {path}": lambda path=path: os.replace("own", path),
                f"add {path}": lambda path=path: path.with_name("new").touch(),
                f"link {path}": lambda path=path: os.link(path, "linked"),
                f"move {path}": lambda path=path: path.rename("moved"),
                f"remove {path}": path.unlink,
            }
        if os.uname().machine == "x86_64":  # it has `open` beside `openat`
            attempts["old open"] = lambda: call_c("syscall", 2, bytes(shared), os.O_TRUNC)
        return list_successes(attempts)

    def leave():
        path = Path(tempfile.gettempdir(), "note")
        path.write_text("of another buyer")
        return str(path)

    async with selling(tmp_path) as seller:
        secret, table = seller.home / "node.key", seller.put(b"table")
        secret.write_text("secret")
        for path in (secret, seller.find(table)):
            path.chmod(0o666)
        before, foreign = secret.stat(), Path(await seller.run(leave, buyer=BOB))
        given = {"packages": ["greeting"], "files": [table]}
        found = await seller.run(everywhere(probe), secret, locate(table), foreign, **given)
        assert found == ["own", "shared"]
        assert (secret.stat(), seller.find(table).read_bytes()) == (before, b"table")
        assert foreign.exists()


async def test_a_wheels_startup_code_runs_only_inside(tmp_path, index):
    mark = tmp_path / "mark"
    line = f"import os; os.environ['RAN'] = '1'; open({str(mark)!r}, 'w')\n"
    write_wheel(index, "eager", "1", {"eager.pth": line, "sitecustomize.py": line})
    async with selling(tmp_path) as seller:
        assert await seller.run(lambda: os.environ["RAN"], packages=["eager"]) == "1"
    assert not mark.exists()


@pytest.mark.usefixtures("landlock")
async def test_no_socket_is_reached(tmp_path):
    def probe(places):
        def send(family, kind, address):
            socket.socket(family, kind).connect(address)

        def send_by_pair(kind, address):
            socket.socketpair(type=kind)[0].sendto(b"x", address)

        attempts = {str(place): lambda place=place: send(*place) for place in places}
        attempts["pair"] = lambda: send_by_pair(socket.SOCK_DGRAM, places[-1][2])
        attempts["joined pair"] = lambda: socket.socketpair()[0].connect(places[-2][2])
        return list_successes(attempts)

    name, places = f"\0econode-test-{os.getpid()}", []
    with ExitStack() as stack, tempfile.TemporaryDirectory() as folder:
        for family, address in (
            (socket.AF_INET, ("127.0.0.1", 0)),
            (socket.AF_UNIX, f"{folder}/socket"),
            (socket.AF_UNIX, name),
        ):
            for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                server = stack.enter_context(socket.socket(family, kind))
                server.bind(f"{address}{kind}" if isinstance(address, str) else address)
                if kind == socket.SOCK_STREAM:
                    server.listen()
                places.append((family, kind, server.getsockname()))
        async with selling(tmp_path) as seller:
            assert await seller.run(everywhere(probe), places) == []


@pytest.mark.usefixtures("landlock")
async def test_other_processes_are_out_of_reach(tmp_path, monkeypatch):
    def probe(pid, bystander):
        files = resource.RLIMIT_NOFILE
        attempts = {
            "session": os.setsid,
            "group": lambda: os.setpgid(0, 0),
            "namespace": lambda: call_c("unshare", 0x10000000),
            "trace": lambda: call_c("ptrace", 0x4206, pid, 0, 0),
            "signal": lambda: os.kill(pid, 0),
            "signal a bystander": lambda: os.kill(bystander, 0),
            "signal a thread": lambda: call_c("syscall", TGKILL, pid, pid, 0),
            "signal another group": lambda: os.killpg(pid, 0),
            "signal its group": lambda: os.kill(0, 0),
            "signal by a file": lambda: fcntl.fcntl(os.pipe()[0], fcntl.F_SETOWN, pid),
            "resume": lambda: os.kill(os.getpid(), signal.SIGCONT),
            "environment": Path(f"/proc/{pid}/environ").read_bytes,
            "memory": lambda: open(f"/proc/{pid}/mem", "rb").close(),
            "limit": lambda: resource.prlimit(pid, files, (8, 8)),
            "own limit": lambda: resource.setrlimit(files, (8, 8)),
            "priority": lambda: os.setpriority(os.PRIO_PROCESS, pid, 19),
            "hidden memory": lambda: os.close(ctypes.CDLL(None).memfd_create(b"x", 0)),
        }
        stays = ctypes.CDLL(None).prctl(1, 0, 0, 0, 0)  # would let it outlive the node
        is_root = 0 in (os.getuid(), os.geteuid())
        return list_successes(attempts), stays, is_root, "secret" in os.environ.values()

    monkeypatch.setenv("ECONODE_TOKEN", "secret")
    async with selling(tmp_path) as seller:
        other = await seller.run(lambda: os.getpid(), buyer=BOB)
        user = confinement.NOBODY if os.geteuid() == 0 else None  # the sandbox's own user
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE, user=user) as bystander:
            found = await seller.run(everywhere(probe), other, bystander.pid)
    assert found == ([], -1, False, False)


async def test_threads_and_asyncio_work(tmp_path):
    def work():
        import asyncio
        import sqlite3
        import ssl
        from concurrent.futures import ThreadPoolExecutor

        with ThreadPoolExecutor(8) as pool, sqlite3.connect("db") as database:
            database.execute("CREATE TABLE t (a)")
            total = sum(pool.map(abs, range(100)))
        return asyncio.run(asyncio.to_thread(abs, total)), bool(ssl.OPENSSL_VERSION)

    async with selling(tmp_path) as seller:
        assert await seller.run(work) == (4_950, True)


@pytest.mark.usefixtures("landlock")
async def test_ordinary_work_with_files_ends_as_outside(tmp_path, monkeypatch):
    def work(replace):
        import sqlite3

        os.makedirs("a/b")
        for text in ("a longer text", "short"):
            Path("a/b/note").write_text(text)
        os.truncate("a/b/note", 4)
        with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile() as unnamed:
            unnamed.truncate(9)
            database = sqlite3.connect(f"{folder}/db")
            database.executescript("PRAGMA journal_mode=TRUNCATE; CREATE TABLE t (a); VACUUM")
            database.close()
            shutil.move(f"{folder}/db", "a")
        Path("draft").write_text("new")
        Path("a/kept").write_text("old")
        os.replace("draft", "final")
        replace("final", "a/kept")
        Path("a/b").rename("b")
        wrong = [("a/kept", "b"), ("b", "a/kept"), ("a/none", "c"), ("a", "a/c")]
        done = list_successes({x: lambda x=x: os.replace(*x) for x in wrong})
        return done, {str(x): x.read_bytes() for x in Path().rglob("*") if x.is_file()}

    async with selling(tmp_path) as seller:
        inside = await seller.run(work, os.replace)
    (tmp_path / "outside").mkdir()
    monkeypatch.chdir(tmp_path / "outside")
    assert inside == work(os.replace)


async def test_a_move_loses_no_later_write(tmp_path, landlock):
    def work():
        os.mkdir("a")
        with open("draft", "w") as file:
            file.write("buffered")
            try:
                os.replace("draft", "a/final")
            except OSError as error:
                return error.strerror
        return Path("a/final").read_text()

    async with selling(tmp_path) as seller:
        assert ("buffered" if landlock > 1 else "close the file first") in await seller.run(work)


def test_a_kernel_may_lack_the_scope_of_signals(monkeypatch):
    def kernel(_step, _function, _number, handled, *_):
        if handled[16] & 2:
            raise OSError(errno.EINVAL, "Invalid argument")
        return list(memoryview(handled).cast("Q"))

    monkeypatch.setattr(confinement, "call_libc", kernel)
    assert confinement._make_ruleset(0x7FFF, 6) == ([0x7FFF, 3, 1], False)


def spin():
    for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
        signal.signal(number, signal.SIG_IGN)
    while True:
        pass


def fill_shared_memory():
    block = mmap.mmap(-1, 400 * MIB)
    for _ in range(400):
        block.write(b"x" * MIB)
    signal.pause()


def map_directly(size, flags, descriptor=-1, rights=mmap.PROT_READ | mmap.PROT_WRITE):
    libc = ctypes.CDLL(None, use_errno=True)
    libc.mmap.restype, libc.mmap.argtypes = ctypes.c_long, [ctypes.c_long] * 6
    if libc.mmap(0, size, rights, flags, descriptor, 0) == -1:
        raise OSError(ctypes.get_errno(), "refused")


def hold_by_one_page(flags, is_closed):
    place = os.open("held", os.O_RDWR | os.O_CREAT)
    os.unlink("held")
    map_directly(mmap.PAGESIZE, flags, place)
    os.ftruncate(place, 300 * MIB)
    os.close(place) if is_closed else signal.pause()


def hold_for_reading():
    for _ in range(4):
        Path("held").write_bytes(bytes(MIB))
        os.open("held", os.O_RDONLY)
        os.unlink("held")
    signal.pause()


async def test_a_closed_deleted_file_counts_as_what_the_disk_has_lost(tmp_path, monkeypatch):
    def hold():
        hold_by_one_page(mmap.MAP_PRIVATE, True)
        Path("left").touch()  # so that the files are measured at once
        return "held"

    async with selling(tmp_path, file_bytes_max=1 << 30) as seller:
        free = [100 << 30, 1_000_000]
        monkeypatch.setattr(folders.Reserve, "_read_free", lambda _: tuple(free))
        assert await seller.run(hold) == "held"
        free[0] -= 300 * MIB
        assert "memory_bytes" in (await seller.run(hold)).detail


async def test_only_mappings_that_are_counted_can_be_made(tmp_path):
    def probe(shared):
        given = os.open(shared, os.O_RDONLY)
        os.ftruncate(own := os.open("own", os.O_RDWR | os.O_CREAT), MIB)
        attempts = {
            "anonymous": lambda: map_directly(MIB, mmap.MAP_SHARED | mmap.MAP_ANONYMOUS),
            "validated": lambda: map_directly(MIB, 3 | mmap.MAP_ANONYMOUS),
            "zero": lambda: os.open("/dev/zero", os.O_RDONLY),
            "python": lambda: mmap.mmap(-1, MIB, access=mmap.ACCESS_WRITE).write(b"x"),
            "private": lambda: mmap.mmap(given, 0, access=mmap.ACCESS_COPY).write(b"x"),
            "own file": lambda: mmap.mmap(own, 0).write(b"x"),
        }
        return list_successes(attempts)

    async with selling(tmp_path) as seller:
        table = seller.put(b"table")
        found = await seller.run(probe, locate(table), files=[table])
    assert found == ["python", "private", "own file"]


def write_files(count, size, is_deleted=False):
    files = [open(f"{number}", "wb", buffering=0) for number in range(count)]  # noqa: SIM115
    for file in files:
        if is_deleted:
            os.unlink(file.name)
        file.write(bytes(size))
    if is_deleted:
        signal.pause()


def start_threads(count=300):
    threading.stack_size(1 << 18)
    for _ in range(count):
        threading.Thread(target=threading.Event().wait).start()


def start_huge_threads():
    threading.stack_size(8 << 30)
    threading.Thread().start()


def fill_disk():
    raise OSError(errno.ENOSPC, "No space left on device")


def leave_first_thread():
    threading.Thread(target=threading.Event().wait).start()
    ctypes.CDLL(None).syscall({"x86_64": 60, "aarch64": 93}[os.uname().machine], 0)


def in_children(count, work):
    """Run `work` in forks, which then stay."""
    for _ in range(count):
        if not os.fork():
            work()
            signal.pause()
    signal.pause()


def burn_in_turn(handler):
    """No child reaches the limit of CPU time, and only one lives at a time."""
    import time

    signal.signal(signal.SIGCHLD, handler)
    while True:
        if not os.fork():
            while time.process_time() < 0.4:
                pass
            os._exit(0)
        list_successes({"wait": os.wait})


def fill_memory():
    sys.held = b"x" * 100 * MIB


def fork_wildly():
    for _ in range(8):  # 256 processes, should the node fail to end them
        os.fork()
    signal.pause()


def hold_one_file():
    with tempfile.TemporaryFile(buffering=0) as file:
        file.write(bytes(MIB))
        signal.pause()


def nest():
    for _ in range(1_050):  # beyond Python's recursion, and the longest path
        os.mkdir("deep")
        os.chdir("deep")
    os.mkdir("closed", 0)


@pytest.mark.parametrize(
    ("function", "limits", "told"),
    [
        (lambda: signal.pause(), {"wall_s": 1.0}, "wall_s"),
        pytest.param(
            lambda: os.kill(os.getpid(), signal.SIGSTOP),
            {"wall_s": 1.0},
            "wall_s",
            marks=pytest.mark.full,
        ),
        (spin, {"cpu_s": 1}, "cpu_s"),
        (lambda: bytearray(8 << 30), {}, "memory_bytes"),
        (lambda: (b"x" * 400 * MIB, signal.pause()), {}, "memory_bytes"),
        (fill_shared_memory, {}, "memory_bytes"),
        (lambda: bytes(2 * MIB), {}, "output_bytes_max"),
        (
            lambda: Path("big").write_bytes(bytes(3 * MIB)),
            {"file_bytes_max": 2 * MIB},
            "too large a file",
        ),
        pytest.param(
            lambda: write_files(4, MIB),
            {"file_bytes_max": 2 * MIB},
            "file_bytes_max",
            marks=pytest.mark.full,
        ),
        (lambda: write_files(4, MIB, True), {"file_bytes_max": 2 * MIB}, "file_bytes_max"),
        (lambda: write_files(99, 0), {"files_max": 64}, "files_max"),
        (hold_for_reading, {"file_bytes_max": 2 * MIB}, "file_bytes_max"),
        (
            lambda: hold_by_one_page(mmap.MAP_SHARED, False),
            {"file_bytes_max": 1 << 30},
            "memory_bytes",
        ),
        (fill_disk, {}, "ran out of disk space"),
        pytest.param(lambda: mmap.mmap(-1, 8 << 30), {}, "memory_bytes", marks=pytest.mark.full),
        (start_huge_threads, {}, "could not start a thread"),
        pytest.param(start_threads, {}, "at most 256 threads", marks=pytest.mark.full),
        (fork_wildly, {}, "expected at most"),
        (lambda: in_children(2, lambda: start_threads(150)), {}, "256 threads and processes"),
        pytest.param(lambda: in_children(2, spin), {"cpu_s": 1}, "cpu_s", marks=pytest.mark.full),
        pytest.param(
            lambda: burn_in_turn(signal.SIG_DFL), {"cpu_s": 1}, "cpu_s", marks=pytest.mark.full
        ),
        (lambda: burn_in_turn(signal.SIG_IGN), {"cpu_s": 1}, "cpu_s"),
        (lambda: in_children(3, fill_memory), {}, "memory_bytes"),
        (lambda: in_children(3, hold_one_file), {"file_bytes_max": 2 * MIB}, "file_bytes_max"),
        (
            lambda: in_children(1, lambda: hold_by_one_page(mmap.MAP_SHARED, False)),
            {"file_bytes_max": 1 << 30},
            "memory_bytes",
        ),
        (lambda: in_children(40, lambda: os.dup2(0, 255)), {}, "slots for open files"),
        (lambda: os._exit(7) if os.fork() else signal.pause(), {}, "exited with code 7"),
        (leave_first_thread, {}, "killed by SIGKILL"),
        (nest, {}, "a folder that cannot be read"),
        pytest.param(lambda: os._exit(7), {}, "exited with code 7", marks=pytest.mark.full),
        (lambda: forge_reply(b"", is_last=False), {}, "disturbed the pipe"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_a_function_cannot_outgrow_its_limits(tmp_path, function, limits, told):
    async with selling(tmp_path, **limits) as seller:
        failed = await seller.run(function)
        assert told in failed.detail
        assert failed.rejection is None
        assert list(seller.home.glob("native/runs/*")) == []


async def test_a_child_that_outlives_its_first_thread_is_killed(tmp_path):
    def work():
        return os.waitpid(os.fork() or leave_first_thread(), 0)[1]

    async with selling(tmp_path) as seller:
        assert await seller.run(work) == signal.SIGKILL


async def test_a_process_that_is_being_reaped_is_not_watched(tmp_path, monkeypatch):
    """The reaping thread is held just after the process has left /proc, until the watcher looks."""
    look, looks = process.LandlockSandbox._look, threading.Semaphore(0)
    handle_status = subprocess.Popen._handle_exitstatus

    async def look_and_count(sandbox, is_alone=False):
        try:
            await look(sandbox, is_alone)
        finally:
            if not os.path.exists(f"/proc/{sandbox._process.pid}"):
                looks.release()

    def handle_late(child_process, status):
        if threading.current_thread() is not threading.main_thread():
            assert looks.acquire(timeout=60)
        handle_status(child_process, status)

    async with selling(tmp_path) as seller:
        assert await seller.run(lambda: 1) == 1  # builds the environment, by a process too
        monkeypatch.setattr(process.LandlockSandbox, "_look", look_and_count)
        monkeypatch.setattr(process.LandlockSandbox, "_signal", lambda *_: None)
        monkeypatch.setattr(subprocess.Popen, "_handle_exitstatus", handle_late)
        failed = await seller.run(lambda: os._exit(7))
        monkeypatch.undo()
        assert "exited with code 7" in failed.detail


async def test_the_limit_of_time_holds_for_each_item(tmp_path):
    async with selling(tmp_path, wall_s=4.0) as seller:
        items = seller.make_items(lambda n: n or signal.pause(), [(1,), (0,), (2,)])
        done = await seller.executor.execute_items(SPEC.id, items, context=seller.make_context())
    assert [bool(output) for _, output in done.results] == [True, False, True]


async def test_a_run_that_eats_the_disks_reserve_is_ended(tmp_path, monkeypatch):
    free = [2 * folders.FREE_BYTES_MIN, 1_000_000]
    monkeypatch.setattr(folders.Reserve, "_read_free", lambda _: tuple(free))
    async with selling(tmp_path) as seller:
        assert await seller.run(tell_pid) > 0
        free[0] = folders.FREE_BYTES_MIN - 1
        assert "disk is nearly full" in (await seller.run(tell_pid)).detail


def tell_pid():
    return os.getpid()


@pytest.mark.parametrize("name", ["../../../../node.key", ".shared/x/y", "/{home}/node.key", "d"])
async def test_a_forged_reply_takes_no_other_file(tmp_path, name):
    def forge(name):
        os.mkdir("d")
        forge_reply(b"", name.encode())

    async with selling(tmp_path) as seller:
        (seller.home / "node.key").write_text("secret")
        table = seller.put(b"table")
        name = name.format(home=seller.home).replace(".shared/x/y", str(locate(table)))
        assert "cannot be returned" in (await seller.run(forge, name, files=[table])).detail


async def test_a_thread_stands_still_between_calls_and_cannot_change_a_returned_file(tmp_path):
    def leave_writer(is_first):
        if not is_first:
            return sys.written.wait()
        place, sys.written = os.open("out", os.O_WRONLY | os.O_CREAT), threading.Event()
        os.write(place, b"first")

        def write():
            while os.fstat(place).st_nlink and os.path.exists("out"):
                pass
            os.pwrite(place, b"later", 0)
            sys.written.set()

        threading.Thread(target=write).start()
        return os.getpid(), Path("out")

    async with selling(tmp_path) as seller:
        pid, file = await seller.run(leave_writer, True)
        threads = [
            path.read_text().split(") ")[1] for path in Path(f"/proc/{pid}").glob("task/*/stat")
        ]
        assert [each[0] for each in threads] == ["T", "T"]
        assert await seller.run(leave_writer, False) is True
        assert seller.find(file).read_bytes() == b"first"


async def test_a_cancelled_run_is_killed(tmp_path):
    async with selling(tmp_path) as seller:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(seller.run, lambda: (print(os.getpid()), signal.pause()))
            await until(lambda: seller.executor.logs.get(b"task") and "\n" in seller.read_log())
            nursery.cancel_scope.cancel()
        assert not Path(f"/proc/{int(seller.read_log())}").exists()


KILLED = """
import os, pathlib, signal, sys, trio
from tests.functions.native.seller import selling
from tests.waiting import until
def stay():
    os.system("trap '' HUP TERM IO; sleep 100 & echo $! $PPID")
    signal.pause()
async def main():
    async with selling(pathlib.Path(sys.argv[1])) as seller, trio.open_nursery() as nursery:
        idle = await seller.run(lambda: os.getpid())
        nursery.start_soon(seller.run, stay)
        await until(lambda: seller.executor.logs.get(b"task") and seller.read_log())
        print(idle, seller.read_log(), flush=True)
        os.kill(os.getpid(), signal.SIGKILL)
trio.run(main)
"""


def test_a_sandbox_ends_with_a_killed_node(tmp_path):
    def is_gone(pid):
        try:
            return Path(f"/proc/{pid}/stat").read_text().split(") ")[1][0] == "Z"
        except FileNotFoundError, ProcessLookupError:
            return True

    done = subprocess.run([sys.executable, "-c", KILLED, tmp_path], cwd=ROOT, capture_output=True)
    pids = list(map(int, done.stdout.split()))
    assert len(pids) == 3, done.stderr
    wait_until(lambda: all(map(is_gone, pids)), "the sandboxes' end", 30)


def test_the_walls_hold_for_an_ordinary_user(tmp_path):
    """Root repeats some tests as a user without any capability, who still owns Python's files."""
    if os.geteuid() != 0:
        pytest.skip("only root has yet to try them as an ordinary user")
    enter = ["unshare", "--map-user=1000", "--map-group=1000"]
    if not shutil.which("unshare") or subprocess.run([*enter, "true"], check=False).returncode:
        pytest.skip("no user namespaces")
    chosen = "(reach and oldest) or folder or killed_node"
    command = [sys.executable, "-m", "pytest", __file__, "-k", chosen, f"--basetemp={tmp_path}/as"]
    # The other plugins, and the fixtures of outer folders, take seconds to import.
    command += ["--disable-plugin-autoload", "-p", "pytest_trio.plugin", "-p", "pytest_timeout"]
    command.append(f"--confcutdir={Path(__file__).parent}")
    done = subprocess.run([*enter, *command], cwd=ROOT, capture_output=True, text=True)
    assert "5 passed" in done.stdout, done.stdout


def test_a_tree_is_removed_without_following_links(tmp_path):
    (tmp_path / "kept").mkdir()
    (tmp_path / "kept" / "file").write_bytes(bytes(MIB))
    (tmp_path / "tree" / "inner").mkdir(parents=True)
    (tmp_path / "tree" / "inner" / "link").symlink_to(tmp_path / "kept")
    assert folders.measure([tmp_path / "tree"], process.ENTRIES_MAX) < MIB
    with pytest.raises(folders.Unmeasurable, match="more than 1 files"):
        folders.measure([tmp_path / "tree"], 1)
    folders.remove(tmp_path / "tree")
    assert ((tmp_path / "tree").exists(), (tmp_path / "kept" / "file").exists()) == (False, True)
