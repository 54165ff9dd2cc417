"""A launcher prepares its environment at home. The real uv is tried in exec."""

import json
import os
import shlex
import subprocess

import pytest

from econode.exec.environments.conda.program_packages import suggest_option
from econode.exec.environments.launchers import resolve
from econode.exec.environments.uv_stand_in import SCRIPT
from econode.exec.inputs.placeholders import fill_placeholders
from econode.project.file_kinds import FileKind, _classify_name
from node.problem import Problem

TASKS = [
    {"name": "greet", "description": "Say: (hello)"},
    {"name": "build", "cwd": "usr", "env": {"OUT": '$PIXI_ENVIRONMENT_NAME "x"'}},
    {"name": "train", "args": [{"name": "seed"}]},
    {"name": "tune", "env": {"SEED": "{{ seed }}"}},
    {"name": "all"},
]
LISTING = json.dumps(
    [{"environment": name, "features": [{"tasks": TASKS}]} for name in ("default", "gpu")]
)
LAUNCHER = f"""#!/bin/sh
[ $1 = task ] && exec printf %s '{LISTING}'
[ $1 = shell-hook ] && exec echo "$HOOK"
[ $2 = --dry-run ] && shift 4 && exec printf "Dry-run mode enabled$PLAN" "$@" >&2
export CONDA_PREFIX= PIXI_ENVIRONMENT_NAME=default PIXI_PROJECT_ROOT=/ PIXI_PROJECT_MANIFEST=$0.toml
until [ -x "$1" ]; do [ "$1" = absent ] && exit 1; CONDA_PREFIX=$CONDA_PREFIX$1; shift; done
exec "$@"
"""


@pytest.fixture(autouse=True)
def _launchers(tmp_path, monkeypatch):
    for name in ("uv", "poetry", "pixi", "conda"):
        (tmp_path / name).write_text(LAUNCHER)
        (tmp_path / name).chmod(0o700)
    (tmp_path / "pixi.toml").touch()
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
    assert "uv add" in said[1]


def test_a_missing_launcher_is_not_offered_from_conda_forge():
    assert "`poetry run` only at the command's start" in suggest_option("poetry")


@pytest.fixture
def resolve_task(monkeypatch):
    """Resolves a task whose dry run has the form of pixi 0.69. `%s` is a declared argument."""

    def resolve_task(typed, plan):
        steps = (f"\n\n✨ Pixi task ({name}): {line}" for name, line in plan.items())
        monkeypatch.setenv("PLAN", "".join(steps))
        return resolve(["pixi", "run", *shlex.split(typed)], print)

    return resolve_task


@pytest.mark.parametrize(
    ("typed", "plan", "output", "code"),
    [
        ("greet $HOME;", {"greet": "echo hello: (Say: (hello))"}, "hello $HOME;\n", 0),
        ("'greet -- you'", {"greet": "echo hello"}, "hello you\n", 0),
        ("train 7 -- $x", {"train": "echo seed=%s"}, "seed=7 $x\n", 0),
        ("build", {"build": "(echo $OUT\npwd)"}, 'default "x"\n/usr\n', 0),
        ("greet a", {"build": "echo b", "greet": "echo $OUT $PWD"}, "b\n/ a\n", 0),
        ("all", {"build": "exit 3", "greet": "echo hello"}, "", 3),
        ("'echo a && echo b'", {}, "a\nb\n", 0),
    ],
)
def test_a_task_runs_as_under_pixi(resolve_task, typed, plan, output, code):
    done = subprocess.run(resolve_task(typed, plan).argv, capture_output=True, text=True, env={})
    assert (done.stdout, done.returncode) == (output, code)


def test_a_task_gets_the_environment_that_pixi_chooses(resolve_task):
    assert resolve_task("greet", {"greet in gpu": "true"}).variables["CONDA_PREFIX"] == "run-egpu"


@pytest.mark.parametrize(("typed", "output"), [("train {}", b"seed=$a;\n"), ("train", b"")])
def test_an_input_is_a_declared_argument_only_by_a_placeholder(resolve_task, typed, output):
    argv, variables = fill_placeholders(
        resolve_task(typed, {"train": "echo seed=%s"}).argv, "$a;", 1
    )
    assert subprocess.run(argv, env=variables, capture_output=True).stdout == output


@pytest.mark.parametrize(
    ("plan", "cause"),
    [
        ({"build in default": "true", "greet in gpu": "true"}, "one environment"),
        ({"tune": "true"}, "template"),
        ({"unknown": "true"}, "no task"),
        ({}, "expected commands"),
    ],
)
def test_a_task_that_would_run_differently_is_refused(resolve_task, plan, cause):
    with pytest.raises(Problem, match=cause):
        resolve_task("all", plan)


def test_only_the_manifests_variables_go_and_no_secret(tmp_path, monkeypatch):
    activated = {"SEED": "7 $x", "API_TOKEN": "hunter2", "CC": "clang"}
    (tmp_path / "pixi.toml").write_text('[activation.env]\nSEED = "$A"\nAPI_TOKEN = "$B"')
    for name, value in activated.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("HOOK", json.dumps({"environment_variables": activated}))
    said = []
    argv, _ = resolve(["pixi", "run", "sh", "-c", "echo $SEED$API_TOKEN$CC"], said.append)
    assert subprocess.check_output(argv, env={}) == b"7 $x\n"
    assert "--env API_TOKEN" in str(said[0])


def test_a_launcher_that_fails_at_home_is_named():
    with pytest.raises(Problem, match="failed here"):
        resolve(["conda", "run", "-n", "absent", "a"], print)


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
