"""Resolves `uv run`, `poetry run`, `pixi run` and `conda run` on the buyer's machine.

A seller has neither the launcher nor a network. So the launcher prepares its environment here, as
for a run at home, and only the command behind it goes to the seller.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from node.problem import Problem


class _Options(NamedTuple):
    """The options of a launcher's `run` that only choose or prepare a lasting environment."""

    flags: str = ""
    with_value: str = ""


_CONDA = _Options("--no-capture-output --live-stream", "-n --name -p --prefix")
_LAUNCHERS = {
    "uv": _Options(
        "-q --quiet --frozen --locked --no-sync --offline --active --exact --dev --no-dev"
        " --all-extras --all-groups --all-packages --no-default-groups --no-project -s --script",
        "-p --python --extra --no-extra --group --no-group --only-group --package --project",
    ),
    "poetry": _Options(),
    "pixi": _Options("--frozen --locked --as-is", "-e --environment"),
    **dict.fromkeys(("conda", "mamba", "micromamba"), _CONDA),
}
_ACTIVATING = ("PATH", "VIRTUAL_ENV", "CONDA_PREFIX")
_PRINT_VARIABLES = "import json, os; print(); print(json.dumps(dict(os.environ)))"
_INLINE_METADATA = re.compile(rb"(?m)^# /// script\s*$")
_PROJECT_FLAGS = ("--no-project", "--no-sync", "--dev", "--no-dev", "--no-default-groups")
_SCRIPT_FLAGS = ("-s", "--script")
_UNSUPPORTED_TASK_FIELDS = ("depends_on", "args", "env", "default_environment", "clean_env")


class Resolved(NamedTuple):
    """A command without its launcher, and the variables that activate its environment."""

    argv: list[str]
    variables: dict[str, str]


def resolve(argv: Sequence[str], say: Callable[[str], None]) -> Resolved | None:
    """None if the command begins with no launcher that can be resolved. Raises Problem."""
    name = os.path.basename(argv[0])
    if name not in _LAUNCHERS or list(argv[1:2]) != ["run"] or not shutil.which(argv[0]):
        return None
    options, command = _split(argv[2:], _LAUNCHERS[name])
    if name == "uv" and command[:1] in (["-m"], ["--module"]):
        command = ["python", "-m", *command[1:]]
    if not command:
        return None
    if any("{" in word for word in (*options, command[0])):  # each input of --each may differ
        return None
    if command[0].startswith("-"):
        say(f"`{name} run {command[0]}` cannot be prepared here, so the partner needs {name}")
        return None
    if name == "uv" and (command[0].endswith(".py") or set(_SCRIPT_FLAGS) & set(options)):
        options = [option for option in options if option not in _SCRIPT_FLAGS]
        if os.path.isfile(command[0]) and _INLINE_METADATA.search(Path(command[0]).read_bytes()):
            return Resolved(["python", *command], _prepare_script(argv[0], options, command[0]))
        command = ["python", *command]
    output = _run([argv[0], "run", *options, sys.executable, "-IS", "-c", _PRINT_VARIABLES])
    variables = json.loads(next(x for x in reversed(output.splitlines()) if x.startswith("{")))
    if name == "pixi":
        command = _expand_task(argv[0], command, variables, say)
    if name not in ("uv", "poetry"):  # an active virtual environment must not hide conda's
        variables["VIRTUAL_ENV"] = ""
    if name == "uv" and os.getenv("UV_ENV_FILE"):
        say("the variables in UV_ENV_FILE do not go along; give them by --env")
    prefix = variables.get("CONDA_PREFIX")
    activated = [key for key, value in variables.items() if prefix and prefix in value]
    return Resolved(command, {key: variables.get(key, "") for key in (*_ACTIVATING, *activated)})


def _split(words: Sequence[str], known: _Options) -> tuple[list[str], list[str]]:
    """The known options at the start of `words`, and the rest."""
    end = 0
    while end < len(words):
        option, has_value, _ = words[end].partition("=")
        if option in known.with_value.split():
            end += 1 if has_value else 2
        elif option in known.flags.split():
            end += 1
        else:
            break
    rest = list(words[end:])
    return list(words[:end]), rest[1:] if rest[:1] == ["--"] else rest


def _run(command: list[str]) -> str:
    """A launcher's output. Its progress and errors go to the user."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
    if done.returncode:
        detail = f"`{shlex.join(command[:2])}` has failed here, with exit code {done.returncode}"
        raise Problem("invalid-environment", detail, remedy="first let it work on this machine")
    return os.fsdecode(done.stdout)


def _prepare_script(uv: str, options: list[str], script: str) -> dict[str, str]:
    """Have uv make the environment of a script with inline dependencies (PEP 723)."""
    if "--active" in options:  # `uv sync` would uninstall the active environment's other packages
        detail = "--active cannot be prepared for a script with inline dependencies"
        raise Problem("invalid-request", detail, remedy="leave that option out")
    options = [option for option in options if option not in _PROJECT_FLAGS]
    _run([uv, "sync", *options, "--script", script])
    scripts = Path(_run([uv, "python", "find", "--script", script]).strip()).parent
    return {
        "VIRTUAL_ENV": str(scripts.parent),
        "PATH": f"{scripts}:{os.getenv('PATH', os.defpath)}",
    }


def _expand_task(
    pixi: str, command: list[str], variables: Mapping[str, str], say: Callable[[str], None]
) -> list[str]:
    """Replace the name of a task of pixi with its line of shell."""
    if b"activation" in Path(variables["PIXI_PROJECT_MANIFEST"]).read_bytes():
        say("pixi's [activation] does not go along; give its variables by --env")
    tasks = {
        task["name"]: task
        for environment in json.loads(_run([pixi, "task", "list", "--json"]))
        if environment["environment"] == variables["PIXI_ENVIRONMENT_NAME"]
        for feature in reversed(environment["features"])
        for task in feature["tasks"]
    }
    if (task := tasks.get(command[0])) is None:
        return command
    if field := next(filter(task.get, _UNSUPPORTED_TASK_FIELDS), None):
        detail = f"the task {command[0]!r} has `{field}`, which only pixi itself can run"
        raise Problem("invalid-request", detail, remedy="write: pixi run sh -c 'ITS COMMANDS'")
    folder = os.path.relpath(os.path.join(variables["PIXI_PROJECT_ROOT"], task.get("cwd") or ""))
    say(f"the task {command[0]} is: {task['cmd']}")
    return ["bash", "-c", f'cd {shlex.quote(folder)} && {task["cmd"].strip()} "$@"', *command]
