"""WASI modules that come with tasks: the same everywhere, and whatever they do ends them alone."""

import contextlib
import json
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st
from wasmtime import wat2wasm

from econode.formats.script import pack, read
from node.agents.capabilities import list_capabilities
from node.agents.work.executor import CallLimits, CapabilityExecutor, Completed
from node.home.built_in import WASM
from node.home.config import Config
from node.scripts import compiler, modules, wasi
from node.scripts.disk import (
    CREATE,
    DIRECTORY,
    DISK_BYTES_MAX,
    NAMES_MAX,
    Denied,
    Errno,
    ScriptDisk,
)


def make(body, more='(memory (export "memory") 1)'):
    """A module that imports the calls which `body` names."""
    imports = [
        f'(import "{modules.WASI}" "{name}" (func ${name} (param'
        + "".join(" i32" if each == "i" else " i64" for each in taken)
        + (")))" if name == "proc_exit" else ") (result i32)))")
        for name, taken in wasi.SIGNATURES.items()
        if f"${name} " in body
    ]
    return bytes(wat2wasm(f'(module {"".join(imports)} {more} (func (export "_start") {body}))'))


def call(name, *values):
    sized = zip(wasi.SIGNATURES[name], values, strict=True)
    taken = " ".join(f"(i{32 if each == 'i' else 64}.const {value})" for each, value in sized)
    return f"(call ${name} {taken})" + ("" if name == "proc_exit" else " drop ")


def move(name, fd, at, size):
    """Reads or writes one buffer."""
    return f"(i64.store (i32.const 0) (i64.const {at + (size << 32)}))" + call(name, fd, 0, 1, 8)


def run(*given, **more):
    return json.loads(modules.run(pack(*given, **more)))


# Joins three bytes of its input and of the file "d/in" into "out"; prints time and chance.
JOINS = make(
    call("args_get", 50, 100 - len("program.wasm "))
    + call("path_open", 3, 0, 100, 4, 0, wasi.READ, 0, 0, 8)
    + call("path_open", 3, 0, 105, 3, CREATE, wasi.WRITE, 0, 0, 8)
    + call("fd_seek", 4, -3, 2, 8)
    + move("fd_read", 0, 200, 3)
    + move("fd_read", 4, 203, 3)
    + move("fd_write", 5, 200, 6)
    + call("clock_time_get", 0, 0, 300)
    + call("random_get", 308, 8)
    + "(f32.store (i32.const 316) (f32.div (f32.load (i32.const 400)) (f32.const 0)))"
    + move("fd_write", 1, 300, 20)
    + call("proc_exit", 7)
)
GIVEN = (JOINS, "abc", ["d/in", "out"], {"d/in": b"...de\xff"})


def test_input_arguments_and_files_go_in_and_out():
    done = run(*GIVEN)
    assert (done["exit_code"], done["errors"]) == (7, "")
    assert {name: read(data) for name, data in done["files"].items()} == {"out": b"abcde\xff"}
    now_ns, chance, nan = struct.unpack("<QQI", read(done["output"]))
    assert (now_ns // 10**9, nan) == (946_684_800, 0x7FC00000)
    assert chance


async def test_a_worker_gets_the_same_bytes_and_burns_only_fuel_that_is_bought(nursery, tmp_path):
    (spec,) = list_capabilities(Config(capability=(WASM,)))
    executor = CapabilityExecutor(
        [spec], CallLimits(wall_s=0.001), 1, tmp_path
    )  # sold time comes on top
    await nursery.start(executor.run)
    request = pack(*GIVEN, fuel=4 * 10**9)
    for _ in range(3):  # it has no room for the memory of two runs
        done = await executor.execute(spec.id, request, lease_ms=100_000)
        assert done == Completed(modules.run(request))
    for lease_ms in (0, 19_999):
        unpaid = await executor.execute(spec.id, request, lease_ms=lease_ms)
        assert b"a lease of 20 s" in unpaid.output


GROWS = "(loop (br_if 0 (i32.ge_s (memory.grow (i32.const 1)) (i32.const 0))))"
FILLS = "(memory.fill (i32.const 0) (i32.const 1) (i32.const 65536))"
ENDINGS = {
    "endless": (make("(loop br 0)"), 152, "used up its fuel"),
    "endless filling": (make(f"(loop {FILLS} br 0)"), 152, "used up its fuel"),
    "endless calls": (make(f"(loop {call('sched_yield')} br 0)"), 152, "used up its fuel"),
    "growth": (make(f"{GROWS} (call $proc_exit (i32.div_u (memory.size) (i32.const 64)))"), 64, ""),
    "huge memory": (make("", "(memory 65536)"), 126, "more memory"),
    "huge table": (make("", "(table 1000000 funcref)"), 126, "tables"),
    "many tables": (make("", "(table 1 funcref)" * 5), 126, "tables"),
    "flood": (make(f"(loop {move('fd_write', 1, 0, 60_000)} br 0)"), 1, "1000000 bytes"),
    "trap": (make("(drop (i32.load (i32.const -1)))"), 134, "memory out of bounds"),
    "data outside": (make("", '(memory 0) (data (i32.const 9) "x")'), 134, "out of bounds"),
    "foreign import": (make("", '(import "env" "f" (func))'), 126, "env.f"),
    "relaxed": (
        make(f"(drop (f32x4.relaxed_madd {'(v128.const i64x2 0 0)' * 3}))"),
        126,
        "relaxed",
    ),
    "library": (bytes(wat2wasm("(module)")), 126, "_start"),
    "cut short": (JOINS[:-9], 126, "end-of-file"),
    "text": (b"(module)", 126, "no core module"),
}


@pytest.mark.parametrize("name", ENDINGS)
def test_what_a_module_may_not_do_is_a_result(name):
    module, code, said = ENDINGS[name]
    done = run(module, fuel=2 * 10**7)
    assert done["exit_code"] == code
    assert said in done["errors"]


def make_costly(size=600):
    """9 KB whose every local is changed within every loop."""
    loads = "".join(f"(local.set {n} (i32.load (local.get {n})))" for n in range(size))
    ends = "(br_if 0 (local.get 0)) end " * size
    return make(f"(local{' i32' * size}) {'loop ' * size} {loads} {ends}")


def test_what_depends_on_the_machine_is_no_result(monkeypatch):
    with pytest.raises(RuntimeError, match="stack overflow"):
        run(make("(call 0)"))
    monkeypatch.setattr(compiler, "CPU_S_MAX", 1)
    with pytest.raises(RuntimeError, match="compiling the module takes over 1 s"):
        run(make_costly())


@pytest.mark.parametrize("name", ["../x", "", "a/b", "x" * 600])
def test_a_file_that_has_no_place_is_named(name):
    done = run(JOINS, files={"a": b"", name: b""})
    assert done["exit_code"] == 2
    assert repr(name[:100]) in done["errors"]


def test_files_are_moved_listed_and_bounded():
    disk = ScriptDisk()
    disk.put("f", b"x")
    system = wasi.WasiPreview1([], b"", disk, lambda _: None)
    system.memory = memoryview(bytearray(b"d/f".ljust(100)))
    system.path_create_directory(3, 0, 1)
    system.path_rename(3, 2, 1, 3, 0, 3)
    assert [name for name, _ in disk.root.list_files()] == ["d/f"]
    system.fd_readdir(3, 14, 80, 0, 10)
    listed = struct.unpack_from("<I16xIB3xc16xIB3x2s16xIB3xc", system.memory, 10)
    assert listed == (76, 1, 3, b".", 2, 3, b"..", 1, 3, b"d")
    system.path_open(3, 0, 0, 3, 0, wasi.WRITE, 0, 0, 10)
    with pytest.raises(Denied, match=Errno.NOSPC.name):
        system.fd_filestat_set_size(4, 1 << 40)
    with pytest.raises(Denied, match=Errno.NOTEMPTY.name):
        system.path_remove_directory(3, 0, 1)
    system.path_unlink_file(3, 0, 3)
    system.path_remove_directory(3, 0, 1)
    assert not disk.root.entries


class Program:
    """Calls the system as a module does, with paths for texts."""

    def __init__(self, *files):
        self.disk = ScriptDisk()
        for name in files:
            self.disk.put(name, b"x")
        self.system = wasi.WasiPreview1([], b"", self.disk, lambda _: None)
        self.system.memory = memoryview(bytearray(4_096))

    def __call__(self, name, *given):
        """The error's name, or the numbers that the call left at address 0."""
        values, at = [], 1_024
        for each in given:
            if isinstance(each, str):
                self.system.memory[at : at + len(each)] = each.encode()
                values += [at, len(each)]
                at += len(each)
            else:
                values.append(each)
        try:
            getattr(self.system, name)(*values)
        except Denied as denied:
            return denied.errno.name
        return struct.unpack_from("<8Q", self.system.memory)

    def open(self, path, how=0, rights=wasi.READ | wasi.WRITE):
        opened = self("path_open", 3, 0, path, how, rights, 0, 0, 0)
        return opened if isinstance(opened, str) else opened[0] & 0xFFFF


@pytest.mark.parametrize(
    ("given", "errno"),
    [
        (("path_unlink_file", 3, "d/f/"), "NOTDIR"),
        (("path_unlink_file", 3, "d/"), "ISDIR"),
        (("path_filestat_get", 3, 0, "d/f/.", 0), "NOTDIR"),
        (("path_filestat_get", 3, 0, "none/../d", 0), "NOENT"),
        (("path_filestat_get", 3, 0, "/d", 0), "NOTCAPABLE"),
        (("path_filestat_get", 3, 0, "d/../..", 0), "NOTCAPABLE"),
        (("path_open", 3, 0, "new/", CREATE, wasi.WRITE, 0, 0, 0), "ISDIR"),
        (("path_open", 3, 0, "d", DIRECTORY, wasi.WRITE, 0, 0, 0), "ISDIR"),
        (("path_rename", 3, "d/f", 3, "g/"), "NOTDIR"),
        (("path_rename", 3, "d", 3, "d/in"), "INVAL"),
        (("path_rename", 3, "d", 3, "e"), "NOTEMPTY"),
        (("path_rename", 3, "d", 3, "x" * 511), "NAMETOOLONG"),
        (("path_readlink", 3, "d", 0, 9, 0), "INVAL"),
        (("path_filestat_set_times", 3, 0, "d", 1, 1, 3), "INVAL"),
        (("fd_tell", 3, 0), "ISDIR"),
        (("fd_fdstat_set_rights", 0, wasi.WRITE, 0), "NOTCAPABLE"),
    ],
)
def test_paths_are_refused_as_wasi_says_and_nothing_changes(given, errno):
    program = Program("d/f", "e/f")
    assert program(*given) == errno
    assert sorted(path for path, _ in program.disk.root.walk()) == ["d", "d/f", "e", "e/f"]


def test_times_sizes_and_rights_can_be_set():
    program = Program("d/e/f")
    program("path_rename", 3, "d/", 3, "moved/")
    fd = program.open("moved/./e//f")
    program("fd_allocate", fd, 5, 5)
    program("fd_allocate", fd, 0, 2)
    assert not isinstance(program("fd_advise", fd, 0, 9, 0), str)
    program("fd_filestat_set_times", fd, 7, 0, 1)
    program("path_filestat_set_times", 3, 0, "moved/e/f", 0, 8, 4)
    assert program("fd_filestat_get", fd, 0)[4:7] == (10, 7, 8)
    program("fd_fdstat_set_rights", fd, wasi.READ, 0)
    assert program("fd_allocate", fd, 0, 99) == "BADF"
    assert [path for path, _ in program.disk.root.list_files()] == ["moved/e/f"]


def test_a_file_takes_room_while_it_has_a_name_or_is_open():
    program, most = Program(), DISK_BYTES_MAX
    first, second = program.open("a", CREATE), program.open("b", CREATE)
    program("fd_filestat_set_size", first, most)
    program("path_unlink_file", 3, "a")
    assert program("fd_filestat_set_size", second, 1) == "NOSPC"
    program("fd_close", first)
    program("fd_filestat_set_size", second, most)
    assert program("fd_filestat_get", second, 0)[4] == most
    for _ in range(NAMES_MAX + 1):
        program("fd_close", program.open("c", CREATE))
        assert not isinstance(program("path_unlink_file", 3, "c"), str)


def test_two_tasks_draw_other_numbers():
    module = make(call("random_get", 64, 16) + move("fd_write", 1, 64, 16))
    assert run(module, "a")["output"] == run(module, "a", fuel=10**7)["output"]
    assert run(module, "a")["output"] != run(module, "b")["output"]


@given(st.randoms(use_true_random=True))
def test_no_call_raises_what_would_cost_the_agent_its_deposit(rng):
    system = wasi.WasiPreview1(["a"], b"input", ScriptDisk(), lambda _: None)
    numbers = (0, 0, 1, 1, 2, 3, 3, 3, 4, 8, 8, 66, 255, -1, 1 << 63, (1 << 63) - 1)
    for name, taken in rng.choices(sorted(wasi.SIGNATURES.items()), k=500):
        system.memory = memoryview(bytearray(b"a/b/..\xff\0" + struct.pack("<II", 1, 5) * 31))
        values = [rng.choice(numbers) % (1 << (32 if each == "i" else 64)) for each in taken]
        with contextlib.suppress(Denied, wasi.ScriptEnded):
            getattr(system, name)(*values)
