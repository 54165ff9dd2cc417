"""`econode exec` at a seller with a minimal Debian, also from an environment for ARM.

These tests download real packages from Debian, conda-forge and the package index.
"""

import asyncio
import os
import platform
import shutil
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from devnet.bench.jobs.lab import Lab
from devnet.bench.sharing.bare_node import REPLACE_SYSTEM
from econode.exec.environments.conda.conda_solving import find_channel
from econode.exec.formats.container_paths import is_system_path
from econode.machine.package_index import find_uv
from node.machine.installation import make_command
from tests.exec.installed_projects import (
    install_with_cargo,
    install_with_go,
    install_with_npm,
    install_with_renv,
)
from tests.exec.trips import read_tree
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.sandbox.containers.running import PYTHON

pytestmark = [pytest.mark.full, pytest.mark.timeout(1800)]

ARM_LIBRARIES = "/usr/aarch64-linux-gnu"
EMULATED = f'#!/bin/sh\nexec qemu-aarch64 -cpu cortex-a72 -L {ARM_LIBRARIES} -0 "$0" "$0"3.11 "$@"'
SOURCES = {
    "Makefile": "run: answer\n\t./answer\n",
    "answer.c": '#include <stdio.h>\nint main(void) { puts("42"); }\n',
    "answer.R": "cat(det(diag(c(6, 7))))\n",
    "answer.js": "console.log(6 * 7)\n",
    "Cargo.toml": '[package]\nname = "answer"\nversion = "0.1.0"\nedition = "2021"\n',
    "src/main.rs": 'fn main() { println!("42"); }\n',
}


class _MinimalLab(Lab):
    """The seller runs in a mount namespace, with the programs and libraries of `debian`."""

    def _make_command(self, name, *words):
        command = super()._make_command(name, *words)
        if words[0] != "join":
            return command
        namespace = [shutil.which("unshare"), "--mount", "sh", "-c", REPLACE_SYSTEM]
        return [*namespace, str(self.folder / "debian"), *command]


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("only root can install a Debian")
    if not shutil.which("debootstrap"):
        pytest.skip("this system lacks the program debootstrap")
    folder = tmp_path_factory.mktemp("minimal")
    release = platform.freedesktop_os_release()["VERSION_CODENAME"]
    packages = "--include=bubblewrap,ca-certificates,libsqlite3-0"
    if is_system_path(PYTHON):  # the node itself needs it
        packages += ",python3"
    command = ["debootstrap", "--variant=minbase", packages, release, folder / "debian"]
    subprocess.run(command, check=True)
    with closing(_MinimalLab(folder, ["buyer", "seller"])) as lab:
        lab.pair()
        yield lab


def _exec(lab, folder, *words, **more):
    variables = dict(os.environ, PATH="/absent", VIRTUAL_ENV="", CONDA_PREFIX="") | more
    variables |= {"ECONODE_HOME": f"{lab.folder}/buyer", "ECONODE_CACHE": f"{lab.folder}/cache"}
    command = [*make_command("node.cli"), "exec", "--yes", *words]
    return subprocess.run(
        command, cwd=folder, env=variables, input="", capture_output=True, text=True
    )


@pytest.mark.parametrize("install", [install_with_npm, install_with_cargo, install_with_go])
def test_a_project_runs_with_its_packages_and_the_toolchain_of_home(lab, tmp_path, install):
    project = install(tmp_path)
    before = read_tree(project.folder / "node_modules")
    for _ in range(2):
        words = "--include", project.unit, "--", *project.command
        done = _exec(lab, project.folder, *words, **project.variables)
        assert (done.returncode, done.stdout.split()[-1:]) == (0, ["42"]), done.stderr
        assert f"lacks {project.command[0]}; conda-forge has" in done.stderr
    assert read_tree(project.folder / "node_modules") == before


def test_a_renv_project_runs_in_the_system_of_home_and_is_stopped_in_another_r(lab, tmp_path):
    project = install_with_renv(tmp_path)
    assert (next(project.folder.glob("renv/library/*/R-*/*")) / "credentials").is_symlink()
    words = "--include", project.unit, "--", *project.command
    done = _exec(lab, project.folder, "--with", "r-base", *words, **project.variables)
    assert (done.returncode, done.stdout) == (125, ""), done.stderr
    assert "-conda-linux-gnu. --system" in done.stderr
    variables = project.variables | {"PATH": "/usr/bin:/bin"}
    done = _exec(lab, project.folder, "--system", *words, **variables)
    assert (done.returncode, done.stdout.split()[-1:]) == (0, ["42"]), done.stderr


@pytest.mark.parametrize(
    "typed",
    [
        "--with make --with c-compiler -- make -s",
        "--with r-base -- Rscript answer.R",
        "--with nodejs -- node answer.js",
        "--with rust -- cargo run",
    ],
)
def test_a_language_comes_from_conda_forge(lab, tmp_path, typed):
    (tmp_path / "src").mkdir()
    for name, text in SOURCES.items():
        (tmp_path / name).write_text(text)
    for _ in range(2):  # the second run finds the first one's binaries
        done = _exec(lab, tmp_path, *typed.split())
        assert (done.returncode, done.stdout.strip()) == (0, "42"), done.stderr


async def _install_arm_python(prefix):
    import rattler

    subdir = rattler.Subdir("linux-aarch64")
    records = await rattler.solve(
        [find_channel("conda-forge")],
        ["python=3.11"],
        platforms=[subdir, "noarch"],
        virtual_packages=rattler.VirtualPackage.detect(),
    )
    await rattler.install(records, prefix, platform=subdir, show_progress=False)


def test_an_environment_for_arm_runs_at_the_seller(lab, tmp_path):
    qemu = shutil.which("qemu-aarch64")
    if not (qemu and Path(ARM_LIBRARIES).exists()):
        pytest.skip("this system lacks the program qemu-aarch64, or libc6-arm64-cross")
    prefix = lab.folder / "arm"
    asyncio.run(_install_arm_python(prefix))
    python = prefix / "bin/python"
    python.unlink()
    python.write_text(EMULATED.replace("qemu-aarch64", qemu))
    python.chmod(0o755)
    wheels = ["--python-version=3.11", "--python-platform=aarch64-manylinux_2_28", "numpy"]
    site = prefix / "lib/python3.11/site-packages"
    subprocess.run([find_uv(), "pip", "install", "--target", site, *wheels], check=True)
    program = "import numpy, os; print(os.uname().machine, numpy.__version__, numpy.ones(3).sum())"
    at_home = subprocess.check_output([python, "-c", program], text=True)
    assert at_home.startswith("aarch64")
    done = _exec(lab, tmp_path, "--", python, "-c", program)
    assert done.stdout == at_home.replace("aarch64", platform.machine()), done.stderr
