"""Extras in a version that does not fit: all commands say so, and `make setup` lifts them."""

import shutil
import subprocess
import tomllib

import pytest

from node.machine import installation
from tests.system.network import ROOT, Network, wait_until


def test_the_extras_are_those_of_the_package():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert project["optional-dependencies"] == installation.EXTRAS
    assert installation.list_incompatible_extras() == []


@pytest.mark.parametrize(
    ("package", "version", "fits"),
    [
        *(("mcp", "1.26.0", False), ("mcp", "2.4", True), ("mcp", "2.10.1", True)),
        *(("mcp", "3.0.0", False), ("a2a-sdk", "0.3.1", False), ("wasmtime", "45.0.0", False)),
        *(("distributed", "2024.1.0", False), ("distributed", "2027.1.0", True)),
    ],
)
def test_versions_are_compared_by_their_numbers(monkeypatch, package, version, fits):
    real = installation.metadata.version
    monkeypatch.setattr(
        installation.metadata, "version", lambda x: version if x == package else real(x)
    )
    assert (installation.list_incompatible_extras() == []) == fits


@pytest.mark.networks
def test_check_doctor_and_start_say_the_same(tmp_path):
    about = tmp_path / "old" / "mcp-1.26.0.dist-info"
    about.mkdir(parents=True)
    (about / "METADATA").write_text("Name: mcp\nVersion: 1.26.0\n")
    (node,) = Network(tmp_path, 1).nodes
    node.environment["PYTHONPATH"] = f"{about.parent}:{ROOT}"
    said = "needs mcp>=2.4,<3, and mcp 1.26.0 is installed"
    assert said in node.econode("config", "check").err
    assert said in node.econode("doctor").out
    try:
        node.start_alone()
        wait_until(lambda: said in node.read_log(), "the note of start")
    finally:
        node.end()


def test_make_setup_lifts_the_extras_that_are_there(tmp_path):
    for name in ("Makefile", "pyproject.toml"):
        shutil.copy(ROOT / name, tmp_path)
    shutil.copytree(ROOT / "requirements", tmp_path / "requirements")
    (tmp_path / ".venv").mkdir()
    (tmp_path / ".venv" / "mcp.stamp").touch()
    done = subprocess.run(["make", "-n", "setup"], cwd=tmp_path, capture_output=True, check=True)
    assert (b"install.sh mcp" in done.stdout, b"install.sh a2a" in done.stdout) == (True, False)
