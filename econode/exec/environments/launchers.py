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
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from econode.plain_text import decode
from econode.problem import Problem
from econode.project.environment_secrets import Secrets, is_secret_variable
from econode.text.wording import Text, flag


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
    "pixi": _Options("--frozen --locked --as-is --skip-deps", "-e --environment"),
    **dict.fromkeys(("conda", "mamba", "micromamba"), _CONDA),
}
_ACTIVATING = ("PATH", "VIRTUAL_ENV", "CONDA_PREFIX")
_PRINT_VARIABLES = "import json, os; print(); print(json.dumps(dict(os.environ)))"
_INLINE_METADATA = re.compile(rb"(?m)^# /// script\s*$")
_PROJECT_FLAGS = ("--no-project", "--no-sync", "--dev", "--no-dev", "--no-default-groups")
_SCRIPT_FLAGS = ("-s", "--script")
_PIXI_HEADING = re.compile(r"(?m)^(?:✨ )?Pixi task \((.+?)(?: in ([\w-]+))?\): ")
"""Precedes each command of a dry run, with the names of the task and of its environment."""
_PIXI_VARIABLES = (
    "PIXI_PROJECT_ROOT",
    "PIXI_PROJECT_NAME",
    "PIXI_PROJECT_MANIFEST",
    "PIXI_PROJECT_VERSION",
    "PIXI_ENVIRONMENT_NAME",
)
_TOML_KEY = re.compile(r"""(\w+)["']?\s*=""")
"""Python's parser cannot read a manifest of pixi, which may be TOML 1.1."""
_REFUSE_ARGUMENTS = """if [ $# != 0 ]; then
echo "econode: $0 takes no further argument; with --each, write a placeholder" >&2
exit 2
fi"""
_PIXI_REMEDY = "write: pixi run sh -c 'ITS COMMANDS'"


class _Step(NamedTuple):
    """One of the commands that a task of pixi runs. `task` is from `pixi task list --json`."""

    task: dict[str, Any]
    environment: str
    line: str


class Resolved(NamedTuple):
    """A command without its launcher, and the variables that activate its environment."""

    argv: list[str]
    variables: dict[str, str]


def resolve(argv: Sequence[str], say: Callable[[Text], None]) -> Resolved | None:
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
        if name == "uv" and command[0].partition("=")[0] in ("-w", "--with"):
            say("in place of that option, use `uv add PACKAGE` or `uv add --script FILE PACKAGE`")
        return None
    if name == "uv" and (command[0].endswith(".py") or set(_SCRIPT_FLAGS) & set(options)):
        options = [option for option in options if option not in _SCRIPT_FLAGS]
        if os.path.isfile(command[0]) and _INLINE_METADATA.search(Path(command[0]).read_bytes()):
            return Resolved(["python", *command], _prepare_script(argv[0], options, command[0]))
        command = ["python", *command]
    if name == "pixi":
        return _resolve_pixi(argv[0], options, command, say)
    variables = _read_variables(argv[0], options)
    if name == "uv" and os.getenv("UV_ENV_FILE"):
        say("the variables in UV_ENV_FILE do not go along; give them by " + flag("--env"))
    return Resolved(command, _select_activating(variables, is_conda=name not in ("uv", "poetry")))


def _read_variables(launcher: str, options: list[str]) -> dict[str, str]:
    """Have a launcher prepare its environment, and return the variables of a command in it."""
    output = _run([launcher, "run", *options, sys.executable, "-IS", "-c", _PRINT_VARIABLES])
    return dict(json.loads(next(x for x in reversed(output.splitlines()) if x.startswith("{"))))


def _select_activating(variables: Mapping[str, str], is_conda: bool) -> dict[str, str]:
    prefix = variables.get("CONDA_PREFIX")
    activated = [key for key, value in variables.items() if prefix and prefix in value]
    selected = {key: variables.get(key, "") for key in (*_ACTIVATING, *activated)}
    if is_conda:  # an active virtual environment must not hide conda's
        selected["VIRTUAL_ENV"] = ""
    return selected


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


def _run(command: list[str], reads_stderr: bool = False) -> str:
    """A launcher's output. Its errors go to the user, and its progress unless `reads_stderr`."""
    stderr = subprocess.STDOUT if reads_stderr else None
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr)
    if done.returncode:
        if reads_stderr:
            sys.stderr.write(os.fsdecode(done.stdout))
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


def _resolve_pixi(
    pixi: str, options: list[str], command: list[str], say: Callable[[Text], None]
) -> Resolved:
    """Turn a task of pixi, or a command that needs the manifest's variables, into a script."""
    tasks = {
        (environment["environment"], task["name"]): task
        for environment in json.loads(_run([pixi, "task", "list", "--json", "--quiet"]))
        for feature in reversed(environment["features"])
        for task in feature["tasks"]
    }
    names = {name for _, name in tasks}
    if len(command) == 1 and command[0].partition(" ")[0] in names:
        with suppress(ValueError):  # the shell will report an open quote
            command = shlex.split(command[0])
    if command[0] in names:
        declares_args = any(x.get("args") for x in tasks.values() if x["name"] == command[0])
        declared, extra = _split_arguments(command[1:], declares_args)
        steps = _plan_task([pixi, "run", *options], [command[0], *declared], tasks)
        flags = [option for option in options if option in _LAUNCHERS["pixi"].flags.split()]
        variables = _read_variables(pixi, [*flags, "-e", steps[0].environment])
        # Only --each adds arguments later. In the place of a declared one, they would be misread.
        takes_extra = bool(extra) or not (declares_args or steps[-1].line.endswith(")"))
        takes_extra &= steps[-1].task["name"] == command[0]
        lines = _render_steps(steps, variables["PIXI_PROJECT_ROOT"], takes_extra, say)
        command = [command[0], *extra]
    else:
        variables = _read_variables(pixi, options)
        is_shell_line = len(command) == 1 and " " in command[0]
        lines = list(command) if is_shell_line else []
    settings = _read_activation(pixi, variables, say)
    if lines or settings:
        settings |= {name: variables[name] for name in _PIXI_VARIABLES if name in variables}
        exports = shlex.join(["export", *(f"{key}={value}" for key, value in settings.items())])
        script = [f'{exports} INIT_CWD="$PWD"', *(lines or ['exec "$0" "$@"'])]
        command = ["bash", "-c", "\n".join(script), *command]
    return Resolved(command, _select_activating(variables, is_conda=True))


def _split_arguments(words: list[str], declares_args: bool) -> tuple[list[str], list[str]]:
    """The values of a task's declared arguments, and the words that pixi appends to its line."""
    if not declares_args:
        return [], words[1:] if words[:1] == ["--"] else words
    end = words.index("--") if "--" in words else len(words)
    return words[:end], words[end + 1 :]


def _plan_task(
    pixi_run: list[str], command: list[str], tasks: Mapping[tuple[str, str], dict[str, Any]]
) -> list[_Step]:
    """Have pixi order a task's dependencies, fill in its templates and choose its environment."""
    output = _run([*pixi_run, "--dry-run", "--color=never", *command], reads_stderr=True)
    parts = _PIXI_HEADING.split(output)
    steps = []
    for name, named_environment, text in zip(parts[1::3], parts[2::3], parts[3::3], strict=True):
        environment = named_environment or "default"
        if (task := tasks.get((environment, name))) is None:
            detail = f"pixi lists no task {name!r} in the environment {environment!r}"
            raise Problem("invalid-request", detail, remedy=_PIXI_REMEDY)
        line = text.strip().removesuffix(f": ({task.get('description')})")
        steps.append(_Step(task, environment, line.strip()))
    if not steps:
        detail = f"expected commands from `pixi run --dry-run {command[0]}`, got {output[-200:]!r}"
        raise Problem("invalid-request", detail, remedy=_PIXI_REMEDY)
    if len({step.environment for step in steps}) > 1:
        listed = ", ".join(f"{step.task['name']} in {step.environment}" for step in steps)
        remedy = "run each by itself: pixi run --skip-deps -e ENVIRONMENT TASK"
        detail = f"expected tasks of one environment, got {listed}"
        raise Problem("invalid-request", detail, remedy=remedy)
    return steps


def _render_steps(
    steps: list[_Step], root: str, takes_extra: bool, say: Callable[[Text], None]
) -> list[str]:
    """Lines of bash that run each step in a subshell, until one fails."""
    lines = [] if takes_extra else [_REFUSE_ARGUMENTS]
    lines.append("shopt -s globstar")  # as in pixi's own shell
    for step in steps:
        name = step.task["name"]
        folder = os.path.relpath(os.path.join(root, step.task.get("cwd") or ""))
        variables = step.task.get("env") or {}
        if any("{{" in text or "{%" in text for text in (folder, *variables.values())):
            detail = f"the task {name!r} has a template in `env` or `cwd`, which only pixi can fill"
            raise Problem("invalid-request", detail, remedy="move it into the task's `cmd`")
        for line in step.line.splitlines():
            say(f"the task {name} runs: {line}")
        if step.task.get("inputs") or step.task.get("outputs"):
            say(f"pixi's cache does not go along, so {name} runs even if it is up to date")
        lines.append(f"(cd {shlex.quote(folder)} || exit")
        for key, value in variables.items():
            escaped = value.replace('"', '\\"')  # pixi lets the shell expand the rest
            lines.append(f'export "{key}={escaped}"')
        lines.append(f'{step.line} "$@"' if takes_extra and step is steps[-1] else step.line)
        lines.append(") || exit")
    return lines


def _read_activation(
    pixi: str, variables: Mapping[str, str], say: Callable[[Text], None]
) -> dict[str, str]:
    """The variables of the manifest's [activation.env] that may go to the seller."""
    manifest = decode(Path(variables["PIXI_PROJECT_MANIFEST"]).read_bytes())
    if "activation" not in manifest:
        return {}
    environment = variables["PIXI_ENVIRONMENT_NAME"]
    hook = json.loads(_run([pixi, "shell-hook", "--json", "--quiet", "--as-is", "-e", environment]))
    keys = set(_TOML_KEY.findall(manifest))
    if "scripts" in keys:
        say("pixi's activation scripts do not go along; give their variables by " + flag("--env"))
    secrets = Secrets(os.environ)
    settings = {}
    # The hook also has the variables of packages, which the seller sets for its own platform.
    for name in sorted(keys.intersection(hook["environment_variables"], variables)):
        without_root = variables[name].replace(variables["PIXI_PROJECT_ROOT"], "")
        if name == "PATH":
            say("the PATH of pixi's [activation] does not go along; call programs by their paths")
        elif is_secret_variable(name, without_root, secrets):
            say(
                f"{name} may hold a secret, so it travels only by " + flag("--env", f"{name}=VALUE")
            )
        else:
            settings[name] = variables[name]
    return settings
