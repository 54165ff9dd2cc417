"""Prepares the Python function, command or URL that `econode serve` calls for each task.

A function runs in its own processes. A command or URL is run by `CapabilityExecutor`, the node's
runner of capabilities, in a thread and with the limits of config.toml. A judge is a second program,
which scores other sellers' results. A command with files takes and returns files by path.
"""

import hashlib
import logging
import os
import secrets
import shlex
import tempfile
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from typing import Any, Literal

import trio

from econode.agents import rlimits
from econode.agents.call_line import CALL
from econode.agents.runs import Control, get_control
from econode.agents.serving import CannotServe, Run, RunFailed, attempt
from econode.agents.workers import Workers
from econode.formats.file_calls import find_extension
from econode.formats.file_list import NamedFile, encode_with_files
from econode.formats.schema_line import split_specification
from node.agents.offers.schemas import OfferSample
from node.agents.work.context import NO_TASK, RunContext
from node.agents.work.executor import (
    CallLimits,
    CapabilityExecutor,
    FailedRun,
    FailureReason,
    Outcome,
    read_limits,
)
from node.agents.work.runners.files import run_measured
from node.agents.work.runners.services import Services
from node.agents.work.service_route import ServiceRoute
from node.home.capability import CapabilitySpec, InvalidCapability
from node.home.config_file import load_config
from node.home.file_command import FileCommand, InvalidParameter, parse_command
from node.home.folder import Home
from node.machine.installation import check_extra
from node.machine.programs import find_fault
from node.problem import Problem

Kind = Literal["function", "command", "http", "mcp", "a2a"]
_IN_FOLDER = 'cd "$1" && shift && exec "$@"'
"""A shell script that starts a command in the user's folder, so that relative paths work."""


@dataclass(frozen=True, slots=True)
class ServedProgram:
    """The function, command or URL that `econode serve` calls for each task.

    For a Python function, an MCP tool or an A2A agent, `name` and `specification` hold its own name
    and description, which are the defaults for the offer.
    """

    run: Run
    judge: Run | None
    output_bytes_max: int
    name: str = ""
    specification: str = ""
    hint: str = ""
    """Advice to show if the program fails on the sample with a type error."""
    tried: list[OfferSample] = field(default_factory=list)
    """For each test run so far, the SHA-256 of the sample input and of the result."""
    rehearse: Callable[[Path, bytes], bytes] | None = None
    """Runs the program on a sample file, as a test. Only a command with files has this."""
    needs_sample: bool = False
    """Whether the default sample does not suit it, so that it is tested only on the owner's."""
    route: ServiceRoute | None = None
    """The route of an HTTP service, whose content type the sample may reveal."""
    first_outcome: bytes | RunFailed | None = None
    """The outcome for the sample, if it has been run already."""
    notice: str = ""
    """A line for the owner to read before the test."""


@contextmanager
def open_program(
    home: Home,
    kind: Kind,
    target: str,
    jobs: int,
    *,
    judge: str | None,
    tool: str | None,
    own: Mapping[str, Any] | None = None,
    command: FileCommand | None = None,
) -> Iterator[ServedProgram]:
    """Start the program for the duration of the block. `tool` names a tool of an MCP server; `own`
    holds limits that override those of config.toml. Raises Problem if it cannot run."""
    limits = read_limits(load_config(home.config_path), own)
    targets = [target] if judge is None else [target, judge]
    with translate_cannot_serve(), ExitStack() as stack:
        if command is not None:
            yield _open_file_command(stack, target, command, jobs, limits)
        elif kind == "mcp":
            yield _open_tool(stack, target, tool, limits)
        elif kind == "a2a":
            yield _open_agent(stack, target, limits)
        else:
            yield open_processes(stack, kind, targets, jobs, limits, own or {}, Path.cwd())


@contextmanager
def translate_cannot_serve() -> Iterator[None]:
    """Turn CannotServe into a Problem."""
    try:
        yield
    except CannotServe as error:
        raise Problem("cannot-serve", str(error), remedy="nothing was offered") from None


def open_processes(
    stack: ExitStack,
    kind: Literal["function", "command", "http"],
    targets: list[str],
    jobs: int,
    limits: CallLimits,
    overridden_limits: Iterable[str],
    folder: Path,
) -> ServedProgram:
    """Start the program and its judge on this machine, in `folder`. Raises CannotServe."""
    if kind == "function":
        return _open_functions(stack, targets, jobs, limits, overridden_limits, folder)
    return _open_services(stack, kind, targets, jobs, limits, folder)


def check_terms(name: str, version: str, verification: str | None, answers: str = "") -> None:
    """Raise Problem if the offer's name, version or verification method is invalid, or `answers`,
    the format of results on which sellers vote. Call this before the program is started.
    """
    try:
        method: Any = verification or ("votes" if answers else "exact")
        CapabilitySpec(name, version, "command", ("x",), method, answers=answers)
    except InvalidCapability as error:
        raise Problem("invalid-option", str(error), remedy="see `econode serve --help`") from None


def try_program(program: ServedProgram, sample: bytes, verification: str | None) -> str | None:
    """Test the program on a sample input, and return the verification method to offer.

    The method `exact` needs a deterministic program, so the sample is run twice. If the results
    differ and the user chose no method, `accepted` is returned. Raises Problem if the program
    fails, or if the user chose `exact` and the results differ.
    """
    first = _run_sample(program, sample, program.first_outcome)
    if verification not in (None, "exact") or _run_sample(program, sample) == first:
        return verification
    if verification is None:
        return "accepted"
    raise Problem(
        "not-exact",
        "the program gave two different results for the same input, but exact results must be"
        " deterministic",
        remedy="let the requester decide what a result is worth: --verification accepted",
    )


def _run_sample(
    program: ServedProgram, sample: bytes, outcome: bytes | RunFailed | None = None
) -> bytes:
    if outcome is None:
        outcome = attempt(program.run, sample)
    if isinstance(outcome, RunFailed):
        raise Problem(
            "cannot-serve",
            f"the program failed on the sample of {len(sample)} bytes: {outcome}",
            remedy=_choose_remedy(program, outcome),
        )
    if len(outcome) > program.output_bytes_max:
        raise Problem(
            "cannot-serve",
            f"its result has {len(outcome)} bytes, but the limit is {program.output_bytes_max}",
            where="config.toml, [limits] output_bytes_max",
            remedy="return less, or raise the limit: --limit output_bytes_max=VALUE",
        )
    input_digest = hashlib.sha256(sample).hexdigest()
    program.tried.append(OfferSample(input_digest, hashlib.sha256(outcome).hexdigest()))
    return outcome


def _choose_remedy(program: ServedProgram, failed: RunFailed) -> str:
    if failed.limit:
        return f"raise the limit: --limit {failed.limit}=VALUE"
    if program.route is not None and (failed.rejection or "").startswith("json-rpc"):
        return (
            "sell an A2A agent with --a2a URL, and an MCP tool with --mcp URL; for another JSON-RPC"
            " service, give a request that it accepts: --sample FILE"
        )
    if program.route is not None and failed.reason == "refused":
        return "check the URL, and give a body that the route accepts, such as JSON: --sample FILE"
    hint = program.hint if str(failed).startswith(("TypeError", "AttributeError")) else ""
    return f"fix the program{hint}, or give an input that it accepts: --sample FILE"


def _open_functions(
    stack: ExitStack,
    targets: list[str],
    jobs: int,
    limits: CallLimits,
    overridden_limits: Iterable[str],
    folder: Path,
) -> ServedProgram:
    """Start the processes that run the Python functions. Only the resource limits given with
    `--limit` apply, not those of config.toml, because a function may hold a large model.
    """
    process_limits = {key: getattr(limits, key) for key in overridden_limits if key in rlimits.KEYS}
    pools = [Workers(target, folder, jobs, limits.wall_s, process_limits) for target in targets]
    descriptions = [stack.enter_context(closing(pool)).start() for pool in pools]
    function = descriptions[0]
    bytes_hint = " (it receives bytes; annotate its parameter as `str` to get text)"
    return ServedProgram(
        pools[0].run,
        pools[1].run if len(pools) > 1 else None,
        limits.output_bytes_max,
        function.name,
        function.specification,
        bytes_hint if function.takes_bytes else "",
        needs_sample=split_specification(function.specification).input is not None,
    )


def _open_tool(
    stack: ExitStack, server: str, tool: str | None, limits: CallLimits
) -> ServedProgram:
    """Connect to a tool of an MCP server; `server` is the server's command or URL."""
    check_extra("mcp", "mcp", "mcp<3")
    from econode.gateways.mcp_tool import McpTool

    folder = Path.cwd()
    is_url = server.startswith(("http://", "https://"))
    endpoint = server if is_url else _split_command(server, folder)
    mcp_tool = stack.enter_context(closing(McpTool(endpoint, tool, folder, limits.wall_s)))
    name = mcp_tool.name.replace("_", "-").lower()
    program = ServedProgram(
        mcp_tool.run, None, limits.output_bytes_max, name, mcp_tool.specification
    )
    arguments = split_specification(mcp_tool.specification).input or {}
    return replace(program, needs_sample=arguments.get("type") == "object")


def _open_agent(stack: ExitStack, url: str, limits: CallLimits) -> ServedProgram:
    """Read the card of the A2A agent at `url`."""
    _make_spec("http", url, Path.cwd())  # checks the URL
    check_extra("a2a", "a2a")
    from econode.gateways import a2a_agent_forms as forms
    from econode.gateways.a2a_agent import TOKEN_VARIABLE, A2aAgent

    token = os.environ.get(TOKEN_VARIABLE, "")
    agent = A2aAgent(url, token, limits.wall_s, limits.output_bytes_max)
    stack.callback(agent.close)
    ignored = ", ".join(map(repr, agent.ignored_urls))
    return ServedProgram(
        agent.run,
        None,
        limits.output_bytes_max,
        forms.name_agent(agent.card),
        forms.describe_agent(agent.card),
        needs_sample=not forms.takes_text(agent.card),
        notice=ignored and f"the card names {ignored}; requests go to the host and port of --a2a",
    )


def _open_services(
    stack: ExitStack,
    kind: Literal["command", "http"],
    targets: list[str],
    jobs: int,
    limits: CallLimits,
    folder: Path | None = None,
) -> ServedProgram:
    folder = folder or Path.cwd()
    specs = [_make_spec(kind, target, folder) for target in targets]
    scratch = stack.enter_context(tempfile.TemporaryDirectory(prefix="econode-serve-"))
    executor = CapabilityExecutor(specs, limits, jobs * len(specs), Path(scratch), folder)
    token = stack.enter_context(_run_in_thread(executor))
    runs = [partial(_run, executor, token, spec.id) for spec in specs]
    (services,) = (runner for runner in executor.list_runners() if isinstance(runner, Services))
    route = services.get_route(targets[0]) if kind == "http" else None
    judge = runs[1] if len(runs) > 1 else None
    return ServedProgram(runs[0], judge, limits.output_bytes_max, route=route)


def parse_file_command(text: str | None, params: list[str]) -> FileCommand | None:
    """Parse the text of --command if it names the files {input} and {output}; return None for a
    command that uses standard input and output. Raises Problem.
    """
    try:
        words = shlex.split(text or "")
    except ValueError:
        words = []  # opening the program reports the error
    try:
        return parse_command(words, params)
    except InvalidParameter as error:
        raise Problem("invalid-option", str(error), where="--param") from None


def try_file_command(
    program: ServedProgram, sample: Path | None, verification: str | None
) -> str | None:
    """Test a command with files on the file `sample`, as `try_program` does for other programs.
    Without a sample, the command is not tested, and its verification defaults to `accepted`.
    """
    if sample is None or program.rehearse is None:
        return verification or "accepted"
    sample_input = encode_with_files([_describe_file(sample)], b"")
    return try_program(
        replace(program, run=partial(program.rehearse, sample)), sample_input, verification
    )


def _describe_file(path: Path) -> NamedFile:
    with path.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").digest()
    return NamedFile(digest, path.stat().st_size, "sample" + find_extension(path.name))


def _open_file_command(
    stack: ExitStack, target: str, command: FileCommand, jobs: int, limits: CallLimits
) -> ServedProgram:
    """Prepare a command with files for running. For a real task, the node puts the input file into
    a working folder; for the test on a sample, this process does that itself.
    """
    words = tuple(_split_command(target, Path.cwd()))
    task_spec = CapabilitySpec("served", "1", "command", words, command=command)
    sample_spec = replace(task_spec, name="tried", stages_files=True)
    scratch = stack.enter_context(tempfile.TemporaryDirectory(prefix="econode-serve-"))
    executor = CapabilityExecutor([task_spec, sample_spec], limits, jobs, Path(scratch))
    run = partial(_run, executor, stack.enter_context(_run_in_thread(executor)))

    def rehearse(sample: Path, data: bytes) -> bytes:
        async def fetch(_: NamedFile) -> Path:
            return sample.absolute()

        async def keep(path: Path) -> NamedFile:
            return await trio.to_thread.run_sync(_describe_file, path)

        return run(sample_spec.id, data, RunContext(fetch=fetch, keep=keep))

    run_task = partial(run_measured, partial(run, task_spec.id))
    return ServedProgram(run_task, None, limits.output_bytes_max, rehearse=rehearse)


def _make_spec(kind: Literal["command", "http"], target: str, folder: Path) -> CapabilitySpec:
    words = _split_command(target, folder) if kind == "command" else []
    command = ("/bin/sh", "-c", _IN_FOLDER, "sh", str(folder), *words)
    try:
        return CapabilitySpec(
            "served", "1", kind, command if words else target, specification=target
        )
    except InvalidCapability as error:
        raise CannotServe(str(error)) from None


def _split_command(command: str, folder: Path) -> list[str]:
    """Split a command into words. Raises CannotServe if it cannot be started."""
    try:
        words = shlex.split(command)
    except ValueError as error:
        raise CannotServe(f"{command!r}: {error}") from None
    fault = find_fault(tuple(words), folder) if words else "there is no program in it"
    if fault is not None:
        raise CannotServe(f"{command!r}: {fault}")
    return words


@contextmanager
def _run_in_thread(executor: CapabilityExecutor) -> Iterator[trio.lowlevel.TrioToken]:
    """Run the executor in a thread for the duration of the block, and yield its trio token."""
    logging.getLogger("econode.agent").addHandler(logging.NullHandler())  # `serve` reports failures
    started: SimpleQueue[trio.lowlevel.TrioToken | BaseException] = SimpleQueue()
    stop = trio.Event()

    async def run() -> None:
        async with trio.open_nursery() as nursery:
            await nursery.start(executor.run)
            started.put(trio.lowlevel.current_trio_token())
            await stop.wait()
            nursery.cancel_scope.cancel()

    def thread_main() -> None:
        try:
            trio.run(run)
        except BaseException as error:  # the waiting thread raises it
            started.put(error)

    thread = threading.Thread(target=thread_main)
    thread.start()
    token = started.get()
    if isinstance(token, BaseException):
        raise token
    try:
        yield token
    finally:
        token.run_sync_soon(stop.set)
        thread.join()


def _run(
    executor: CapabilityExecutor,
    token: trio.lowlevel.TrioToken,
    capability: bytes,
    data: bytes,
    context: RunContext = NO_TASK,
) -> bytes:
    control = get_control()
    scope = trio.CancelScope()
    if control.task == CALL:
        context = replace(context, emit=partial(_emit_in_thread, control))
    with control.stopped_by(lambda: token.run_sync_soon(scope.cancel)):
        run = partial(_run_watched, executor, capability, data, control, scope, context)
        outcome = trio.from_thread.run(run, trio_token=token)
    if isinstance(outcome, FailedRun):
        raise RunFailed(
            outcome.reason.value,
            outcome.detail,
            outcome.is_passing,
            outcome.rejection,
            outcome.limit,
        )
    return outcome.output


async def _emit_in_thread(control: Control, piece: bytes) -> None:
    with trio.CancelScope(shield=True):
        await trio.to_thread.run_sync(control.emit, piece)


async def _run_watched(
    executor: CapabilityExecutor,
    capability: bytes,
    data: bytes,
    control: Control,
    scope: trio.CancelScope,
    context: RunContext,
) -> Outcome:
    """Run one input. Its standard error and progress go to `control`, and `scope` cancels it."""
    run_id = secrets.token_bytes(16)
    control.read_progress = partial(executor.read_progress, run_id)
    with scope, executor.logs.open(run_id) as log:
        log.errors = control.errors
        return await executor.execute(capability, data, run_id, context=context)
    return FailedRun(FailureReason.CRASHED, "the run was cancelled")
