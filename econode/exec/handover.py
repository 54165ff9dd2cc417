"""Hands a Python program's request to a `helper` process, and reads its summary."""

import json
import os
import re
import signal
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict
from subprocess import DEVNULL, PIPE
from typing import Annotated, Any, TypedDict

import msgspec

from econode.connection import connect_anew
from econode.errors import CommandFailed, Error
from econode.exec.describe.forms import JOB
from econode.exec.describe.interfaces import (
    describe_workspace,
    list_offered,
    read_options,
    word_problem,
)
from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.formats.steps import IDLE_SECONDS_MAX
from econode.exec.summary import Summary
from econode.node import Node
from econode.problem import Problem

_JOB_ID_BYTES = 64
_START = "import sys; sys.path[:] = {!a}; from econode.exec.helper import main; main()"
"""The helper starts in the project, whose modules must not shadow those of the client."""


# `make generate` writes this class, from `describe.options`.
class CommandOptions(TypedDict, total=False):
    """The keyword arguments for starting a command. They mean the same as `econode exec`'s options.

    Nothing is ever asked, and inputs and checks run only at partners.

    Attributes:
        on: Run only at this partner, or these: bob,cy.
        cores: The cores to reserve. Default: borrow idle ones; in a sweep, 1.
        memory: The memory to reserve. For example, 8GiB.
        gpus: The GPUs to reserve. Default: all granted; in a sweep, 1.
        time_limit: Send TERM after this run time, and kill a minute later. In seconds.
        retry: Continue from its files after a partner's reboot or failure.
        verify: Also run it at another owner's machine, and compare first.
        env: Send these environment variables. Without it, a command is refused if its code names a
            variable that is set here.
        tools: Bring a missing program from conda-forge: make, r-base.
        system: Run in a copy of this machine's system, which the partner can read, or in the
            partner's. Default: as answered before.
        image: Run in this image: one of Docker or Podman, an OCI layout or an archive.
        entrypoint: With `image`: replace its entry point; '' removes it.
        budget: The most credits to spend.
        root: Send this folder, and start in the current one.
        include: Also send a hidden path, a link's target, or (read-only) an outside path.
        outputs: Let it write, replace and delete any data in this folder.
        detach: Return once the partner has everything. The command goes on.
        after: Start when this job has succeeded, from its files. A list names several.
        each: Run once for each matching file, or for each line of a file. The placeholders are {},
            {.}, {/}, {//}, {/.} and {#}. A list gives the inputs themselves.
        columns: With `each`: read a CSV or TSV table, and fill {1} and {name}.
        resume: With `each`: skip the inputs that have succeeded.
        after_edit: With resume=True: what becomes of the finished inputs if files have changed.
            Give redo or keep. Default: ask, or refuse without a terminal.
        all_inputs: With `each`: let every run see all inputs.
        yes: Agree that a partner can read the current folder, and ask nothing.
        inside: The id of a running job or workspace, in whose container the command runs as a step.
            Of the other options, only `env` applies then.
    """

    on: Annotated[str, msgspec.Meta(min_length=1)] | None
    cores: Annotated[int, msgspec.Meta(ge=1, le=512)] | None
    memory: str | None
    gpus: Annotated[int, msgspec.Meta(ge=0, le=64)] | None
    time_limit: Annotated[int, msgspec.Meta(ge=1, le=31536000)] | None
    retry: bool
    verify: bool
    env: Mapping[str, str]
    tools: Sequence[str]
    system: bool | None
    image: Annotated[str, msgspec.Meta(min_length=1)] | None
    entrypoint: str | None
    budget: Annotated[int, msgspec.Meta(ge=0, le=1125899906842624)] | None
    root: str | None
    include: Sequence[str]
    outputs: Sequence[str]
    detach: bool
    after: str | Sequence[str] | None
    each: str | Sequence[str] | None
    columns: bool
    resume: bool
    after_edit: str | None
    all_inputs: bool
    yes: bool
    inside: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{4,64}$", max_length=64)] | None


def read_argv(
    args: str | Sequence[str | os.PathLike[str]], shell: bool, env: Mapping[str, str] | None
) -> list[str]:
    """Check a command and its variables. Raises TypeError or ValueError."""
    words = [args] if isinstance(args, str | os.PathLike) else args
    argv = list(map(os.fsdecode, words))
    if not (argv and argv[0]) or "\0" in "".join(argv):
        raise ValueError(f"expected a command without a null character, got {args!r:.200}")
    # With `subprocess`, it is usual to pass all variables and a few more.
    if env and os.environ and os.environ.keys() <= set(env):
        raise ValueError(
            "`env` goes to the partner: name only the variables that the command needs"
        )
    return ["sh", "-c", *argv] if shell else argv


def read_keywords(options: CommandOptions) -> dict[str, Any]:
    """Check the keywords that a Python program has given. Raises TypeError or ValueError."""
    forms = {each.name: each.form for each in list_offered(Interface.PYTHON).values()}
    forms["inside"] = JOB
    if unknown := options.keys() - forms.keys():
        known = ", ".join(forms)
        raise TypeError(f"unexpected keyword argument {min(unknown)!r}; the options are {known}")
    given = {}
    for name, value in options.items():
        if value is not None:
            try:
                plain = msgspec.to_builtins(value, enc_hook=_make_plain)
                given[name] = msgspec.convert(plain, forms[name].annotate())
            except TypeError as error:
                remedy = "; give the command's `job`" if name in ("after", "inside") else ""
                raise TypeError(f"invalid option `{name}`: {error}{remedy}") from None
            except msgspec.ValidationError as error:
                raise ValueError(f"invalid option `{name}`: {error}") from None
    return given


def _make_plain(value: Any) -> object:
    return list(value) if isinstance(value, Iterator | range) else os.fspath(value)


def make_start_request(
    args: str | Sequence[str | os.PathLike[str]],
    shell: bool,
    stdin: object,
    options: CommandOptions,
) -> dict[str, Any]:
    """Raises TypeError or ValueError."""
    argv = read_argv(args, shell, options.get("env"))
    given = read_keywords(options)
    if given.get("detach") and stdin == PIPE:
        raise ValueError("a detached command needs its whole input at once: give a file as `stdin`")
    if "inside" not in given:
        return encode_start(_describe(given, argv=argv))
    if others := given.keys() - {"inside", "env"}:
        raise ValueError(f"a step has its job's partner, files and limits: omit `{min(others)}`")
    return make_step_request(given["inside"], argv, given.get("env"))


def make_workspace_request(idle_s: int, options: CommandOptions) -> dict[str, Any]:
    """Raises TypeError or ValueError."""
    if not (isinstance(idle_s, int) and 0 < idle_s <= IDLE_SECONDS_MAX):
        raise ValueError(f"expected `idle` from 1 to {IDLE_SECONDS_MAX} seconds, got {idle_s!r}")
    read_argv(["sh"], False, options.get("env"))
    given = read_keywords(options)
    for name in ("detach", "inside"):
        if given.get(name):
            raise ValueError(f"a workspace is one run that lasts with this program: omit `{name}`")
    return encode_start(_describe(given, **describe_workspace(idle_s)))


def _describe(given: Mapping[str, Any], **fixed: Any) -> Options:
    try:
        return read_options(Interface.PYTHON, given, **fixed)
    except Problem as problem:
        worded = word_problem(Interface.PYTHON, problem)
        raise ValueError(": ".join(filter(None, (worded.where, worded.detail)))) from None


def encode_start(options: Options) -> dict[str, Any]:
    return {"action": "start", "options": asdict(options), "interface": options.interface}


def make_step_request(
    job: str, argv: Sequence[str], variables: Mapping[str, str] | None
) -> dict[str, Any]:
    return {"action": "step", "job": job, "argv": argv, "variables": variables}


def make_job_request(
    action: str, job: str, accept: Iterable[str | os.PathLike[str]] = ()
) -> dict[str, Any]:
    """Raises TypeError or ValueError."""
    if not re.fullmatch("[0-9a-fA-F]{4,64}", job):
        raise ValueError(f"expected a job's id, or a prefix of 4 digits or more, got {job!r:.80}")
    if isinstance(accept, str | bool):
        raise TypeError(f'expected a list of paths to accept, such as ["."], got {accept!r}')
    return {"action": action, "job": job, "accept": list(map(os.fsdecode, accept))}


@contextmanager
def open_input(data: bytes | str | None) -> Iterator[int]:
    """Yield a standard input that holds `data`. Unlike a pipe, it also suits a detached command."""
    if data is None:
        yield DEVNULL
        return
    with tempfile.TemporaryFile() as file:
        file.write(data.encode() if isinstance(data, str) else data)
        file.seek(0)
        yield file.fileno()


class Handover:
    """Start a process with `argv` and `descriptors`, and then call `note_spawned`."""

    def __init__(self, request: dict[str, Any], node: Node | None, is_quiet: bool) -> None:
        if sys.platform == "win32":
            raise Error("not-supported", "commands need Linux or macOS", remedy="use WSL")
        self.connection = connect_anew(node)
        self.job = ""
        self._summary: Summary | None = None
        self._action = request["action"]
        request = (
            {"interface": Interface.PYTHON}
            | request
            | {
                "node": self.connection.describe(),
                "is_quiet": is_quiet,
                "parent": os.getpid(),
            }
        )
        # The request holds a token, which other users could read in a command line.
        self._exchange = tempfile.TemporaryFile()  # noqa: SIM115
        self._exchange.write(json.dumps(request).encode())
        self._exchange.seek(0)
        reading, writing = os.pipe()
        self.started_pipe = os.fdopen(reading, "rb", 0)
        self._helpers_end = os.fdopen(writing, "wb", 0)
        signals, signalling = os.pipe()
        self._helpers_signals = os.fdopen(signals, "rb", 0)
        self._signals = os.fdopen(signalling, "wb", 0)
        self.descriptors = self._exchange.fileno(), writing, signals
        start = _START.format(list(map(os.path.abspath, sys.path)))
        self.argv = [sys.executable, "-P", "-c", start, *map(str, self.descriptors)]

    def note_spawned(self) -> None:
        self._helpers_end.close()
        self._helpers_signals.close()

    def pass_signal(self, number: int) -> bool:
        """Have the helper signal the command. False if the signal is for the helper itself.

        Killing the helper cancels a whole job, even while the line is down. Any signal to the
        helper of `attach` leaves the job alone.
        """
        is_own = self._action == "start" and number != signal.SIGKILL
        if not (self.job and number and (is_own or self._action == "step")):
            return False
        data = bytes([signal.Signals(number)])
        with suppress(BrokenPipeError, ValueError):  # the helper has ended
            self._signals.write(data)
        return True

    def read_job(self) -> str:
        """Wait until the command's output is about to follow. Empty if the helper ends first."""
        with self.started_pipe:
            self.job = self.started_pipe.read(_JOB_ID_BYTES).decode()
        return self.job

    def read_summary(self, exit_code: int) -> Summary:
        """The summary of a helper that has ended."""
        if self._summary is None:
            self._exchange.seek(0)
            _request, _, line = self._exchange.read().partition(b"\n")
            self.close()
            if line.endswith(b"\n"):
                self._summary = Summary(**json.loads(line))
            else:
                self._summary = self._describe_abrupt_end(exit_code)
            self.job = self.job or self._summary.job
        return self._summary

    def _describe_abrupt_end(self, exit_code: int) -> Summary:
        cause = f"was ended by signal {-exit_code}" if exit_code < 0 else "has crashed"
        error = {
            "type": "interrupted",
            "detail": f"the process that attended the command {cause}",
            "where": "",
            "remedy": "`fetch` gets its files and its cost so far" if self.job else "",
        }
        return Summary(self.job, error=error)

    def close(self) -> None:
        self.note_spawned()
        for file in (self._exchange, self.started_pipe, self._signals):
            file.close()


def check_summary(summary: Summary, stdout: Any = None, stderr: Any = None) -> None:
    if summary.error is not None:
        raise CommandFailed(summary, stdout, stderr)
