"""A node offers `python` and `wasm` only as what this machine runs exactly as all others do."""

import dataclasses
import fcntl
import os
import platform
import shutil
import subprocess
import sys
from importlib import metadata
from pathlib import Path

import msgspec
import pytest

from econode.formats.script import pack
from node.agents.capabilities import list_capabilities
from node.home.built_in import FILE_STATS, PYTHON, WASM
from node.home.capability import make_spec
from node.home.config import Config
from node.home.config_file import load_config
from node.problem import Problem
from node.scripts import engine, known, prepare
from tests.scripts.test_ordinary import SCRIPTS, read_case

FORMER_IDS = {
    "be9c1310e1feaa24db1c5a096ae99278e536d144f7694046e1660dea009586e4",
    "a5dba8fa37f528551d8dac3adb2c54f695cea3712eebe0e50785da0e5d53df31",
}
ALL = Config(capability=(PYTHON, FILE_STATS, WASM))


def test_a_former_home_offers_todays_sandbox_under_todays_id():
    config = load_config(Path(__file__).with_name("former_offers.toml"))
    offered = list_capabilities(config)
    assert offered == [make_spec(PYTHON), make_spec(WASM)]
    for item, spec in zip(config.capability, offered, strict=True):
        written = dataclasses.replace(spec, version=item.version, specification=item.specification)
        assert written.id.hex() in FORMER_IDS
        assert spec.id.hex() not in FORMER_IDS


def test_an_owners_own_specification_names_the_sandbox_too():
    spec = make_spec(msgspec.structs.replace(PYTHON, version="ours", specification="For us."))
    assert (spec.version, spec.specification) == ("ours", f"For us.\n{PYTHON.specification}")


def test_this_machine_gives_the_known_answers(run):
    assert prepare.prepare_capabilities(ALL) == ALL
    assert b"RecursionError" in known.compute_answer(PYTHON.name)
    assert b'"exit_code":0' in known.compute_answer(WASM.name)


def test_another_wasmtime_is_not_offered_and_the_node_goes_on(monkeypatch, caplog):
    monkeypatch.setattr(metadata, "version", lambda _: "45.0.0")
    with pytest.raises(Problem, match=r"wasmtime 45\.0\.0 is installed"):
        prepare.prepare_scripts(Config(capability=(WASM,)))
    assert prepare.prepare_capabilities(ALL).capability == (FILE_STATS,)
    assert "capability wasm is not offered" in caplog.text


def test_an_engine_that_counts_other_fuel_is_not_offered(monkeypatch, caplog):
    def make_command(module):
        change = (
            "import wasmtime; s = wasmtime.Store; g = s.get_fuel; s.get_fuel = lambda x: g(x)-1"
        )
        return [
            sys.executable,
            "-c",
            f"{change}; import runpy; runpy.run_module({module!r}, {{}}, '__main__')",
        ]

    monkeypatch.setattr(prepare, "make_command", make_command)
    assert prepare.prepare_capabilities(Config(capability=(WASM,))).capability == ()
    assert f"expected an answer with SHA-256 {known.DIGESTS[WASM.name]}" in caplog.text


@pytest.fixture
def damaged(run, monkeypatch, tmp_path):
    """A cache of its own, whose compiled Python differs in one bit."""
    whole = prepare.get_compiled_path()
    monkeypatch.setenv(prepare.CACHE_VARIABLE, str(tmp_path))
    shutil.copy(prepare.get_digest_path(whole), tmp_path)
    content = bytearray(whole.read_bytes())
    content[len(content) // 2] ^= 1
    prepare.get_compiled_path().write_bytes(content)
    return prepare.get_compiled_path()


def test_a_worker_does_not_run_a_damaged_cache(damaged):
    with pytest.raises(RuntimeError, match="damaged"):
        engine.load_python(damaged)


@pytest.mark.full
def test_the_start_mends_the_cache_and_leaves_what_other_nodes_run_with(damaged):
    others = [damaged.with_name(name) for name in ("guest-idle", "guest-running", "python-former")]
    for path in others:
        path.touch()
    Path(f"{others[0]}.used").touch()
    with open(f"{others[1]}.used", "a+") as held:
        fcntl.flock(held, fcntl.LOCK_SH)
        prepare.compile_python()
    assert prepare.is_intact(damaged)
    assert [path.exists() for path in others] == [False, True, True]


COMPILES_FOR = """
import sys, wasmtime
from pathlib import Path
from node.scripts import engine, prepare
plain = engine.make_config
def make_config():
    config = plain()
    config.target = "x86_64-unknown-linux-gnu"
    for flag in sys.argv[1:]:
        config.cranelift_flag_enable(flag)
    return config
engine.make_config = make_config
engine.main(prepare.get_compiled_path())
"""
VERIFIES = """
import sys, wasmtime
from node.scripts import known, modules, sandbox
modules.compile_module = wasmtime.Module  # a further process would not be emulated
known.main(list(known.DIGESTS))
for request in sys.stdin.buffer:
    sys.stdout.buffer.write(sandbox.run(request) + b"\\n")
"""
NEHALEM = ("has_sse3", "has_ssse3", "has_sse41", "has_sse42", "has_popcnt", "has_cmpxchg16b")


@pytest.mark.full
@pytest.mark.timeout(900)
def test_a_verifier_on_another_processor_gets_the_same_bytes_and_fuel(run, tmp_path):
    """Nehalem has neither AVX nor FMA. Python is compiled for it outside of the emulator, which
    would take minutes; the emulator would end at any instruction that Nehalem lacks."""
    qemu = shutil.which("qemu-x86_64")
    if qemu is None or platform.machine() != "x86_64":
        pytest.skip("there is no qemu-x86_64 (Debian: the package qemu-user), or this is no x86_64")
    from node.scripts import sandbox

    there = os.environ | {prepare.CACHE_VARIABLE: str(tmp_path)}
    subprocess.run([sys.executable, "-c", COMPILES_FOR, *NEHALEM], env=there, check=True)
    requests = [pack(*read_case(name)) for name in SCRIPTS]
    verified = subprocess.run(
        [qemu, "-cpu", "Nehalem", "-s", "128M", sys.executable, "-c", VERIFIES],
        input=b"\n".join(requests),
        env=there,
        stdout=subprocess.PIPE,
        check=True,
    )
    assert verified.stdout.split(b"\n")[:-1] == [sandbox.run(request) for request in requests]
