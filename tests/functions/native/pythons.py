"""Stand-ins for installations of Python, and for the site from which uv downloads them."""

import io
import json
import sysconfig
import tarfile
from pathlib import Path

import pytest

from econode.machine.package_index import MACHINE, PYTHON, PYTHONS
from node.sandbox.packages.interpreters import Interpreter, find_installed
from tests.pyenv import PYENV


def find_others(monkeypatch: pytest.MonkeyPatch) -> list[Interpreter]:
    """One interpreter of each other minor version on this machine, which the test's nodes then
    find too. Skips the test if there is none."""
    for name, value in PYENV.items():
        monkeypatch.setenv(name, value)
    found = [x for python in PYTHONS if python != PYTHON for x in find_installed(python)[:1]]
    return found or pytest.skip("there is no second Python")


def hide_pythons(folder: Path) -> dict[str, str]:
    """Environment variables under which neither a node nor uv finds an installed Python."""
    hidden = dict.fromkeys(("PATH", "PYENV_ROOT", "UV_PYTHON_INSTALL_DIR"), str(folder / "nothing"))
    return hidden | {"UV_PYTHON_PREFERENCE": "only-managed"}


def publish(folder: Path, real: Interpreter) -> dict[str, str]:
    """Environment variables under which uv downloads from `folder`. The archive is small: its
    Python starts the `real` one."""
    python, archive = real.python, folder / "python.tar.gz"
    settings = f"python/lib/python{python}/{sysconfig._get_sysconfigdata_name()}.py"
    files = {
        f"python/bin/python{python}": f'#!/bin/sh\nexec {real.executable} "$@"\n',
        settings: "# system configuration generated and used by the sysconfig module\n"
        "build_time_vars = {}\n",
    }
    with tarfile.open(archive, "w:gz") as tar:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(text), 0o755
            tar.addfile(entry, io.BytesIO(text.encode()))
    listed = {"name": "cpython", "arch": {"family": MACHINE}, "os": "linux", "libc": "gnu"}
    listed |= {"major": 3, "minor": int(python[2:]), "patch": real.patch, "url": archive.as_uri()}
    key = f"cpython-{python}.{real.patch}-linux-{MACHINE}-gnu"
    (folder / "downloads.json").write_text(json.dumps({key: listed}))
    return {"UV_PYTHON_DOWNLOADS_JSON_URL": str(folder / "downloads.json")}
