"""A launcher prepares its environment at home. The real uv is tried in features/programs."""

import json
import os
import subprocess

import pytest

from econode.project.file_kinds import FileKind, _classify_name
from node.environments.launchers import resolve
from node.environments.uv_stand_in import SCRIPT
from node.problem import Problem

TASKS = [{"name": "greet", "cmd": "echo hello"}, {"name": "all", "depends_on": ["greet"]}]
LISTING = json.dumps([{"environment": "default", "features": [{"tasks": TASKS}]}])
LAUNCHER = f"""#!/bin/sh
[ $1 = task ] && exec echo '{LISTING}'
export CONDA_PREFIX= PIXI_ENVIRONMENT_NAME=default PIXI_PROJECT_ROOT=/ PIXI_PROJECT_MANIFEST=$0
until [ -x "$1" ]; do [ "$1" = absent ] && exit 1; CONDA_PREFIX=$CONDA_PREFIX$1; shift; done
exec "$@"
"""


@pytest.fixture(autouse=True)
def _launchers(tmp_path, monkeypatch):
    for name in ("uv", "poetry", "pixi", "conda"):
        (tmp_path / name).write_text(LAUNCHER)
        (tmp_path / name).chmod(0o700)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.defpath}")


@pytest.mark.parametrize(
    ("typed", "passed", "command"),
    [
        ("uv run --extra gpu a.py --frozen", "--extragpu", "python a.py --frozen"),
        ("uv run --python=3.12 -m pytest -q", "--python=3.12", "python -m pytest -q"),
        ("uv run -- make", "", "make"),
        ("poetry run train -n 2", "", "train -n 2"),
        ("conda run -n lab python a.py", "-nlab", "python a.py"),
        ("pixi run -e cuda python", "-ecuda", "python"),
    ],
)
def test_the_launcher_gets_its_options_and_the_seller_the_rest(typed, passed, command):
    argv, variables = resolve(typed.split(), pytest.fail)
    assert (argv, variables["CONDA_PREFIX"]) == (command.split(), f"run{passed}")


def test_an_unknown_option_is_named_and_the_command_stays():
    said = []
    assert resolve(["uv", "run", "--with", "rich", "a.py"], said.append) is None
    assert "--with" in said[0]


def test_a_task_of_pixi_gets_its_arguments_as_text():
    argv, _ = resolve(["pixi", "run", "greet", "$HOME;"], print)
    assert subprocess.check_output(argv) == b"hello $HOME;\n"


@pytest.mark.parametrize(
    ("typed", "cause"), [("pixi run all", "depends_on"), ("conda run -n absent a", "failed here")]
)
def test_what_cannot_be_prepared_is_refused(typed, cause):
    with pytest.raises(Problem, match=cause):
        resolve(typed.split(), print)


def test_a_partner_cannot_plant_the_lock_that_uv_obeys_here():
    assert _classify_name("train.py.lock") is FileKind.CODE


@pytest.mark.parametrize(("folder", "is_run"), [(".", True), ("plain", True), ("other", False)])
def test_the_stand_in_for_uv_serves_only_its_own_project(tmp_path, folder, is_run):
    for name in ("pyproject.toml", "plain/data", "other/pyproject.toml"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    script = SCRIPT.replace("/bin/uv", "/bin/absent")
    variables = {"VIRTUAL_ENV": f"{tmp_path}/.venv", "PATH": os.defpath}
    done = subprocess.run(
        ["sh", "-c", script, "uv", "run", "true"], cwd=tmp_path / folder, env=variables
    )
    assert (done.returncode == 0) == is_run
