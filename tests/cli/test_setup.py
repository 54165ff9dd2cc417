"""`make setup` makes .venv anew when its Python has gone, and leaves a whole one alone."""

import os
import shutil
import subprocess
import sys
import time

import pytest

from tests.cli.people import ROOT

STAMPS = ("run", "project")


@pytest.fixture
def checkout(tmp_path):
    """A folder with a .venv that `make` takes for current; its Python is still to be put there."""
    for name in ("Makefile", "pyproject.toml"):
        shutil.copy(ROOT / name, tmp_path)
    shutil.copytree(ROOT / "requirements", tmp_path / "requirements")
    (tmp_path / ".venv" / "bin").mkdir(parents=True)
    later = time.time() + 10
    for name in STAMPS:
        stamp = tmp_path / ".venv" / f"{name}.stamp"
        stamp.touch()
        os.utime(stamp, (later, later))
        later += 1
    return tmp_path


def _set_up(checkout):
    """Whether `make setup` looked for a Python: it is given one that does not work."""
    done = subprocess.run(
        ["make", "setup", "PYTHON=no-such-python"],
        cwd=checkout,
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert (done.returncode == 0) is ("no suitable no-such-python" not in done.stderr)
    return done.returncode != 0


def _write_command(checkout, folder):
    (checkout / ".venv" / "bin" / "econode").write_text(f"#!{folder}/.venv/bin/python\n")


def _write_python(checkout, options=""):
    """This environment's Python. Through a symbolic link it would not find its packages."""
    python = checkout / ".venv" / "bin" / "python"
    python.write_text(f'#!/bin/sh\nexec {sys.executable} {options} "$@"\n')
    python.chmod(0o755)


def test_a_whole_one_stays(checkout):
    _write_python(checkout)
    _write_command(checkout, checkout)
    assert not _set_up(checkout)


def test_one_whose_python_was_removed(checkout):
    (checkout / ".venv" / "bin" / "python").symlink_to("/no/such/python3.11")
    assert _set_up(checkout)


def test_one_whose_python_is_another_version_without_the_packages(checkout):
    _write_python(checkout, "-S")
    assert _set_up(checkout)


def test_one_that_was_made_in_another_folder(checkout):
    _write_python(checkout)
    _write_command(checkout, "/some/where/else")
    assert _set_up(checkout)
