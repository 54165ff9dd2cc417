"""Real build tools and package managers give the results of home at a partner.

These tests download the tools. The seller has this machine's programs.
"""

import os
import shutil
import subprocess
import tarfile
import venv
import zipfile
from contextlib import closing

import pytest

from devnet.bench.jobs.lab import Lab
from econode.machine.package_index import find_uv
from node.machine.installation import make_command
from tests.exec.installed_projects import (
    install_with_go_work,
    install_with_pnpm,
    install_with_yarn,
    write_files,
)
from tests.exec.test_commit import GIT
from tests.exec.trips import shell
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401

pytestmark = [pytest.mark.full, pytest.mark.timeout(900)]

PYPROJECT = """[build-system]
requires = ["setuptools", "setuptools_scm"]
build-backend = "setuptools.build_meta"
[project]
name = "study"
dynamic = ["version"]
[tool.setuptools]
packages = ["study"]
[tool.setuptools_scm]
root = "{}"
"""
HISTORY = f"""git init -q -b trunk; git add -A; {GIT} commit -qm first; {GIT} tag -am x v1.2.0
{GIT} commit --allow-empty -qm second; git tag nightly"""


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with closing(Lab(tmp_path_factory.mktemp("pair"), ["buyer", "seller"])) as lab:
        lab.pair()
        yield lab


def run_there(lab, folder, *words, **more):
    variables = dict(os.environ, VIRTUAL_ENV="", CONDA_PREFIX="") | more
    variables |= {"ECONODE_HOME": f"{lab.folder}/buyer", "ECONODE_CACHE": f"{lab.folder}/cache"}
    command = [*make_command("node.cli"), "exec", "--yes", *words]
    done = subprocess.run(
        command, cwd=folder, env=variables, input="", capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done


def list_built(folder):
    """The names of the archives below a folder, which may be held, and of their members."""
    (source,), (wheel,) = folder.rglob("*.tar.gz"), folder.rglob("*.whl*")
    with tarfile.open(source) as first, zipfile.ZipFile(wheel) as second:
        return (
            source.name,
            wheel.name.removesuffix(".untrusted"),
            sorted(first.getnames()),
            sorted(second.namelist()),
        )


@pytest.mark.parametrize(
    ("release", "within"), [("10.3.4", "."), ("10.3.4", "python"), ("9.2.2", ".")]
)
def test_setuptools_scm_builds_the_version_and_the_files_of_home(lab, tmp_path, release, within):
    venv.create(tools := tmp_path / "tools", symlinks=True)
    packages = "build", "setuptools", f"setuptools_scm=={release}"
    subprocess.run([find_uv(), "pip", "install", "-qp", tools, *packages], check=True)
    top = tmp_path / "repository"
    files = dict.fromkeys(("study/__init__.py", "study/table.csv", "notes.txt", "drafts/a.txt"), "")
    files |= {".gitattributes": "notes.txt export-ignore\ndrafts export-ignore\n"}
    files |= {"pyproject.toml": PYPROJECT.format("." if within == "." else "..")}
    write_files(top / within, files | {".gitignore": "dist\n*.egg-info\n"})
    shell(top, HISTORY)
    write_files(top / within, {"study/untracked.csv": ""})
    control = shutil.copytree(top, tmp_path / "control") / within
    command = tools / "bin/python", "-m", "build", "--no-isolation"
    subprocess.run(command, cwd=control, check=True)
    at_home = list_built(control / "dist")
    assert at_home[0].startswith("study-1.2.1.dev1+g")
    assert "study/table.csv" in at_home[3]
    done = run_there(lab, top / within, "--", *command)
    assert "too little for git" not in done.stderr
    assert list_built(top) == at_home


@pytest.mark.parametrize("options", [(), ("--check",)])
def test_git_works_at_the_top_above_a_project(lab, tmp_path, options):
    write_files(tmp_path, {"top/src/a.txt": "", "top/stays.txt": ""})
    shell(tmp_path / "top", HISTORY)
    script = 'cd "$(git rev-parse --show-toplevel)" && pwd && git describe && git ls-files'
    done = run_there(lab, tmp_path / "top/src", *options, "--", "sh", "-c", script)
    assert done.stdout == shell(tmp_path / "top/src", script).replace("stays.txt\n", "")


@pytest.mark.parametrize("install", [install_with_go_work, install_with_pnpm, install_with_yarn])
def test_a_workspace_runs_with_one_option(lab, tmp_path, install):
    project = install(tmp_path)
    words = "--include", project.unit, "--", *project.command
    assert run_there(lab, project.folder, *words, **project.variables).stdout == "42\n"
