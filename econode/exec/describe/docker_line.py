"""Translates `docker run` into the `econode exec --image` that does the same."""

import os
import re
import shlex
from collections.abc import Sequence

from econode.problem import Problem

_SWITCHES = re.compile(r"--(rm|interactive|tty|detach|init|read-only|privileged|quiet)|-[itdqP]+")
_LONG_NAMES = {"-v": "--volume", "-w": "--workdir", "-e": "--env", "-p": "--publish"}
_LONG_NAMES |= {"-u": "--user", "-m": "--memory"}
_NEEDLESS = ("--user", "--name", "--platform", "--pull", "--shm-size", "--ipc", "--workdir")


def refuse_docker_run(argv: Sequence[str]) -> None:
    """Raise Problem with the equivalent line, if a command is `docker run` or `podman run`."""
    words = list(argv[1:])
    if words[:1] == ["container"]:
        del words[0]
    if os.path.basename(argv[0]) not in ("docker", "podman") or words[:1] != ["run"]:
        return
    line, unmatched = _translate(words[1:])
    remedy = f"run its image directly: {line}"
    if unmatched:
        remedy += f" (that has nothing for {', '.join(unmatched)})"
    raise Problem("invalid-request", "a partner runs no container engine for you", remedy=remedy)


def _translate(words: list[str]) -> tuple[str, list[str]]:
    given: list[tuple[str, str]] = []
    while words and words[0].startswith("-"):
        word = words.pop(0)
        name, has_value, value = word.partition("=")
        if _SWITCHES.fullmatch(name):
            given.append((name, ""))
            continue
        if word[:2] in _LONG_NAMES and len(name) > 2:  # as in -v/a:/b
            name, value = word[:2], word[2:]
        elif not has_value:
            value = words.pop(0) if words and not words[0].startswith("-") else ""
        given.append((_LONG_NAMES.get(name, name), value))
    options = ["--image", words[0] if words else "IMAGE"]
    unmatched = []
    volumes = {}
    for name, value in given:
        if name in ("--volume", "--mount") and (pair := _read_volume(name, value)):
            source, target = pair
            volumes[target] = source
            if os.path.relpath(source).startswith(".."):
                options += ["--include", source]
        elif (more := _translate_option(name, value)) is not None:
            options += more
        else:
            unmatched.append(name)
    command = words[1:]
    line = ["econode", "exec", *options, *(["--", *command] if command else [])]
    for target in sorted(volumes, key=len, reverse=True):  # files keep their paths of home
        inside = re.compile(rf"(?<![\w./]){re.escape(target)}(?![\w.-])")
        source = volumes[target].replace("\\", "\\\\")
        line = [x if x in volumes.values() else inside.sub(source, x) for x in line]
    start = dict(given).get("--workdir", "").rstrip("/")
    folder = next(
        (y + start[len(x) :] for x, y in volumes.items() if f"{start}/".startswith(f"{x}/")), ""
    )
    if start and not folder:
        unmatched.append("--workdir")
    elif folder and folder != os.getcwd():
        return f"cd {shlex.quote(folder)} && {shlex.join(line)}", unmatched
    return shlex.join(line), unmatched


def _read_volume(name: str, value: str) -> tuple[str, str] | None:
    """A folder of this machine, and its place in the container. None for a named volume."""
    source, target, *_ = *value.split(":"), ""
    if name == "--mount":
        fields = {key: text for key, _, text in (x.partition("=") for x in value.split(","))}
        source = fields.get("source") or fields.get("src", "")
        target = fields.get("target") or fields.get("dst") or fields.get("destination", "")
    if not (source.startswith(("/", ".")) and target.strip("/")):
        return None
    return os.path.abspath(source), target.rstrip("/")


def _translate_option(name: str, value: str) -> list[str] | None:
    """None if `exec` has nothing for an option."""
    if name in _NEEDLESS or name in ("--rm", "--init", "--interactive", "--read-only", "--quiet"):
        return []
    if re.fullmatch(r"-[itdq]+|--tty|--detach", name):
        letters = name[2] if name.startswith("--") else name
        return ["--detach"] if "d" in letters else ["--tty"] * ("t" in letters)
    if name in ("--env", "--entrypoint"):
        return [name, value]
    if name == "--publish" and (ports := re.search(r"(\d+:)?\d+(?=(/tcp)?$)", value)):
        return ["--port", ports[0]]
    if name == "--gpus":
        return ["--gpus", value if value.isdigit() else "1"]
    if name == "--cpus" and value.isdigit():
        return ["--cores", value]
    if name == "--memory" and (size := re.fullmatch(r"(\d+)([MG])B?", value.upper())):
        return ["--memory", f"{size[1]}{size[2]}iB"]
    return None
