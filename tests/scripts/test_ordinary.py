"""Ordinary scripts end in the sandbox as they do in this Python."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

SCRIPTS = tomllib.loads(Path(__file__).with_name("ordinary.toml").read_text(encoding="utf-8"))


def read_case(name):
    """The script, its input, arguments and files."""
    case = SCRIPTS[name]
    files = {
        path: given.encode() if isinstance(given, str) else given["text"].encode(given["encoding"])
        for path, given in case.get("files", {}).items()
    }
    return case["script"], case.get("input", "").encode(), case.get("arguments", []), files


def run_natively(folder, source, data, arguments, files):
    given = {**files, "script.py": source.encode()}
    for name, content in given.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)
        (folder / name).chmod(0o644)
        (folder / name).parent.chmod(0o755)
    done = subprocess.run(
        [sys.executable, "-B", "-S", "script.py", *arguments],
        input=data,
        cwd=folder,
        env={"LANG": "C.UTF-8", "TZ": "UTC", "TMPDIR": str(folder.parent)},
        capture_output=True,
        check=False,
        umask=0o022,
    )
    found = {str(x.relative_to(folder)): x.read_bytes() for x in folder.rglob("*") if x.is_file()}
    return done, {name: content for name, content in found.items() if given.get(name) != content}


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_script_ends_as_it_does_natively(run, tmp_path, name):
    native, written = run_natively(tmp_path / "work", *read_case(name))
    if b"ZoneInfoNotFoundError" in native.stderr:
        pytest.skip("this system has no time zones to compare with (Debian: the package tzdata)")
    assert native.stdout or written
    assert (b"Traceback" in native.stderr) == ("raise" in SCRIPTS[name]["script"]), native.stderr
    done = run(*read_case(name))
    assert done.errors.splitlines()[-1:] == native.stderr.decode().splitlines()[-1:], done.errors
    assert done.output == native.stdout
    assert (done.exit_code, done.files) == (native.returncode, written)
