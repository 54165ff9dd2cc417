"""The installer finds or downloads a fit Python, and removes an installation that is broken."""

import hashlib
import os
import platform
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest

from econode.machine.package_index import PYTHON
from node.membership.invitations.commands.launchd import render_agent
from node.sandbox.packages.interpreters import find_installed
from tests.functions.native.pythons import publish

ROOT = Path(__file__).parents[1]
TOOLS = "sh dirname uname grep mkdir mktemp rm sha256sum tar gzip readlink id basename"
OLD = "sys.version_info = (3, 13, 5, 'final'); sys.version = '3.13.5'"
NEW = "sys.version_info = (3, 15, 1, 'final')"


class Machine:
    """A home folder, and a PATH with only basic tools."""

    def __init__(self, folder):
        self.home = folder
        self.build = f"uv-{platform.machine()}-unknown-linux-musl"
        self.bin = folder / "bin"
        self.bin.mkdir()
        for name in TOOLS.split():
            (self.bin / name).symlink_to(shutil.which(name))
        self.environment = {"HOME": str(folder), "PATH": str(self.bin)}
        self.environment["UV_INSTALLER_GITHUB_BASE_URL"] = (folder / "mirror").as_uri()
        self.top = folder / ".local/share/econode"
        self.environment["PYTHON_DOWNLOADS"] = str(self.top / "python")
        script = (ROOT / "requirements/python.sh").read_text()
        (folder / "python.sh").write_text(script.replace("VERSION=3.14", f"VERSION={PYTHON}"))
        shutil.copy(ROOT / "requirements/uv.sha256", folder)

    def add_program(self, name, text):
        (self.bin / name).write_text(text)
        (self.bin / name).chmod(0o755)

    def add_python(self, defect):
        """A python3 that runs `-I -c CODE` after the statement `defect`."""
        lines = ["import sqlite3, sys, urllib.request", defect, "del sys.argv[:3]"]
        self.add_program("python3", "\n".join([f"#!{sys.executable}", *lines, "exec(sys.argv[0])"]))

    def imitate_mac(self):
        self.build = "uv-aarch64-apple-darwin"
        for name in ("uname", "sha256sum"):
            (self.bin / name).unlink()
        self.add_program("uname", '#!/bin/sh\n[ "$1" = -m ] && echo arm64 || echo Darwin')
        self.add_program("shasum", f'#!/bin/sh\n[ "$*" = "-a 256" ] && {shutil.which("sha256sum")}')

    def mirror_uv(self, program):
        """Publish `program` as a release of uv, and return the line that would pin it."""
        (name,) = (x for x in (self.home / "uv.sha256").read_text().split() if self.build in x)
        archive = self.home / "mirror/astral-sh/uv/releases/download" / name
        archive.parent.mkdir(parents=True)
        with tarfile.open(archive, "w:gz", compresslevel=0) as tar:
            tar.add(program, f"{self.build}/uv")
        return f"{hashlib.sha256(archive.read_bytes()).hexdigest()}  {name}\n"

    def run(self, *command, **variables):
        environment = self.environment | variables
        return subprocess.run(
            ["sh", *command], cwd=self.home, env=environment, capture_output=True, text=True
        )


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


def test_a_fit_python_is_taken(machine):
    machine.add_python("")
    assert machine.run("python.sh").stdout == f"{machine.bin}/python3\n"
    assert not machine.top.exists()


def test_the_python_that_has_all_extras_is_preferred(machine):
    machine.add_python("sys.version_info = (3, 14, 8, 'final')")
    (machine.bin / "python3").rename(machine.bin / "python3.14")
    machine.add_python(NEW)
    assert machine.run("python.sh").stdout == f"{machine.bin}/python3.14\n"


@pytest.mark.parametrize(
    ("defect", "reason"),
    [
        (OLD, "is version 3.13.5"),
        ("sys.version_info = (3, 14, 0, 'candidate')", "is the pre-release"),
        ("sys.modules['ensurepip'] = None", "lacks the module ensurepip"),
        ("sqlite3.sqlite_version_info = (3, 34, 1)", "older than 3.37"),
        (f"{NEW}; sys.platform = 'darwin'", "fastecdsa has no wheel"),
        ("sys.exit(1)", "does not start"),
    ],
)
@pytest.mark.parametrize("choice", [{"PYTHON": "python3"}, {"UV_PYTHON_DOWNLOADS": "never"}])
def test_an_unfit_python_is_explained_if_none_may_be_downloaded(machine, defect, reason, choice):
    machine.add_python(defect)
    done = machine.run("python.sh", **choice)
    assert (done.returncode, done.stdout) == (1, "")
    assert reason in done.stderr


def test_a_python_is_downloaded_once(machine):
    machine.add_python(OLD)
    pin = machine.mirror_uv(Path(sys.executable).with_name("uv"))
    (machine.home / "uv.sha256").write_text(pin)
    done = machine.run("python.sh", **publish(machine.home, find_installed(PYTHON)[0]))
    assert done.stdout.startswith(f"{machine.top}/python/cpython-"), done.stderr
    assert not (machine.home / ".local/bin").exists()
    shutil.rmtree(machine.home / "mirror")
    assert machine.run("python.sh").stdout == done.stdout


def test_another_uv_than_the_pinned_one_is_not_run(machine):
    machine.add_python(OLD)
    machine.add_program("forged", '#!/bin/sh\n: >"$HOME/ran"')
    machine.mirror_uv(machine.bin / "forged")
    assert "expected the SHA-256" in machine.run("python.sh").stderr
    assert not (machine.home / "ran").exists()
    assert list((machine.top / "python").iterdir()) == []


def test_a_broken_installation_is_removed_with_its_service(machine):
    command = machine.home / ".local/bin/econode"
    units = machine.home / ".config/systemd/user"
    for folder in (machine.top, command.parent, units, machine.home / ".econode"):
        folder.mkdir(parents=True)
    command.symlink_to(machine.top / "current/bin/econode")
    for name in ("node.key", "node.json"):
        (machine.home / ".econode" / name).touch()
    (units / "econode.service").write_text(f'ExecStart="{command}" "start"\n')
    (units / "econode-1.service").write_text('ExecStart="/opt/other/econode" "start"\n')
    machine.add_program("systemctl", '#!/bin/sh\necho "$@"')
    done = machine.run(ROOT / "install.sh", "--uninstall")
    assert done.returncode == 0, done.stderr
    assert "disable --now econode.service" in done.stdout
    assert os.listdir(units) == ["econode-1.service"]
    assert list((machine.home / ".local").rglob("econode")) == []
    assert (machine.home / ".econode/node.key").exists()


def test_a_mac_runs_its_build_of_uv_only_with_the_pinned_hash(machine):
    machine.imitate_mac()
    machine.add_python(OLD)
    machine.add_program("stand-in", '#!/bin/sh\necho "$@" >"$HOME/ran"')
    pin = machine.mirror_uv(machine.bin / "stand-in")
    assert "expected the SHA-256" in machine.run("python.sh").stderr
    assert not (machine.home / "ran").exists()
    (machine.home / "uv.sha256").write_text(pin)
    machine.run("python.sh")
    assert "python install" in (machine.home / "ran").read_text()


def test_only_this_installations_launchd_agent_is_removed(machine, monkeypatch):
    agents = machine.home / "Library/LaunchAgents"
    agents.mkdir(parents=True)
    for label, folder in {"econode": machine.home / ".local/bin", "econode-1": "/opt"}.items():
        monkeypatch.setattr(sys, "argv", [f"{folder}/econode"])
        (agents / f"{label}.plist").write_bytes(render_agent(label, machine.home, {}))
    machine.add_program("launchctl", '#!/bin/sh\necho "$@"')
    done = machine.run(ROOT / "install.sh", "--uninstall")
    assert f"bootout gui/{os.getuid()}/econode\n" in done.stdout
    assert os.listdir(agents) == ["econode-1.plist"]
