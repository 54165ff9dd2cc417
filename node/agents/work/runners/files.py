"""Runs commands that read a file and write one, such as `ffmpeg -i {input} {output}`.

The node prepares a folder and stores the output (`Staged`). The command runs in that folder
(`run_call`), perhaps in the process of `econode serve`, which is given only the folder's path.
"""

import os
import shutil
from collections.abc import Awaitable, Callable
from pathlib import Path
from secrets import token_hex

import msgspec
import trio

from econode.agents.calling import RunFailed, make_output_failure
from econode.agents.runs import get_control
from econode.formats.file_calls import find_extension, find_files
from econode.formats.file_list import decode_with_files, encode_with_files
from node.agents.work.context import NO_FILE
from node.agents.work.items import RunResult
from node.agents.work.runners.base import CapabilityRun, CapabilityRunner
from node.agents.work.worker_process import remove_tree
from node.home.capability import CapabilitySpec
from node.home.file_command import FileCommand, InvalidParameter
from node.sandbox.folders import Reserve

_INPUT_FILE_NAME = ".source"
_INPUT_MTIME_S = 946_684_800
"""The input file's fixed mtime. Archives record mtimes, so it must be equal on all sellers for
their results to match. It is the year 2000, since zip cannot store dates before 1980.
"""
_COPY_BYTES = 1 << 20
_IN_FOLDER = 'cd "$1" && shift && exec "$@" >&2'
_INTO_FILE = 'cd "$1" && exec >"$2" && shift 2 && exec "$@"'
"""Shell scripts that run a command in its folder. The command's words are passed as arguments, so
the shell never parses them.
"""


class _Call(msgspec.Struct, frozen=True):
    folder: str
    extension: str
    params: dict[str, str]


class Staged(CapabilityRunner):
    """Fetches and stores the files around the call of another runner."""

    def handles(self, spec: CapabilitySpec) -> bool:
        return spec.stages_files

    async def call(self, run: CapabilityRun, data: bytes) -> RunResult:
        return await _run_staged(self.shared.find(run.spec, skip=self), run, data)


async def _run_staged(runner: CapabilityRunner, run: CapabilityRun, data: bytes) -> RunResult:
    """Run one input in a fresh folder. Raises RunFailed or OSError.

    If the input names a file, the result names the output file. Otherwise the input is the file's
    content, and the result is the output's content.
    """
    context = run.context.with_untimed_fetch(run.timer)
    output_bytes_max = run.limits.output_bytes_max
    input_files = find_files(data)
    folder = runner.shared.scratch / token_hex(8)
    try:
        body = decode_with_files(data)[1] if input_files else b""
        params = msgspec.json.decode(body or b"{}", type=dict[str, str])
    except ValueError as error:
        raise _reject("InvalidParameter", f"expected a JSON object of texts: {error}") from None
    if len(input_files) > 1:
        raise _reject("InvalidInput", f"expected one file, got {len(input_files)}")
    folder.mkdir(mode=0o700)
    try:
        if input_files:
            await trio.to_thread.run_sync(
                _copy, await context.fetch(input_files[0]), folder / _INPUT_FILE_NAME
            )
        else:
            await trio.to_thread.run_sync((folder / _INPUT_FILE_NAME).write_bytes, data)
        (folder / _INPUT_FILE_NAME).chmod(0o644)
        os.utime(folder / _INPUT_FILE_NAME, (_INPUT_MTIME_S, _INPUT_MTIME_S))
        request = _Call(
            str(folder), find_extension(input_files[0].name) if input_files else "", params
        )
        output_name = await runner.call(run, msgspec.json.encode(request))
        if isinstance(output_name, RunFailed):
            return output_name
        output = folder / Path(output_name.decode(errors="replace")).name
        if output.is_symlink() or not output.is_file():
            raise _reject("NoOutput", "the command wrote no output file")
        if input_files:
            return encode_with_files([await context.keep(output)], b"")
        if (size := output.stat().st_size) > output_bytes_max:
            raise make_output_failure(size, output_bytes_max)
        return await trio.to_thread.run_sync(output.read_bytes)
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(remove_tree, folder)


def _copy(stored: Path, target: Path) -> None:
    """Copy a stored file; runs in a trio thread. Raises RunFailed.

    A link would not do: through it a command could change the stored file, and `tar` and `gzip`
    treat links specially.
    """
    try:
        reserve = Reserve(target.parent)
        size = stored.stat().st_size
        if reserve.is_touched(size):
            detail = f"the worker's disk has no room for a copy of the input's {size} bytes"
            raise RunFailed(NO_FILE, detail)
        with stored.open("rb") as source, target.open("xb") as copy:
            while copy.write(source.read(_COPY_BYTES)):
                trio.from_thread.check_cancelled()
    except OSError as error:
        raise RunFailed(NO_FILE, f"the worker cannot copy the input: {error.strerror}") from None


async def run_call(
    command: FileCommand,
    folder: Path,
    run: Callable[[tuple[str, ...]], Awaitable[bytes]],
    data: bytes,
) -> bytes:
    """Run `command` in the folder that `Staged` prepared, and return the output file's name.

    `data` is the request from `Staged`, and `run` starts a process. A relative path to the program
    is resolved in `folder`, the owner's. Raises RunFailed or OSError.
    """
    call = msgspec.json.decode(data, type=_Call)
    try:
        (program, *arguments), source, output = command.fill(call.extension, call.params)
    except InvalidParameter as error:
        raise _reject("InvalidParameter", str(error)) from None
    program = str(folder / program) if "/" in program else program
    if shutil.which(program) is None:
        raise RunFailed("unreachable", f"no program {program}", is_passing=True)
    Path(call.folder, _INPUT_FILE_NAME).rename(Path(call.folder, source))
    if command.is_redirected:
        await run(("/bin/sh", "-c", _INTO_FILE, "sh", call.folder, output, program, *arguments))
    else:
        await run(("/bin/sh", "-c", _IN_FOLDER, "sh", call.folder, program, *arguments))
    return output.encode()


def run_measured(run: Callable[[bytes], bytes], data: bytes) -> bytes:
    """Call `run` with a request from `Staged`, and record the sizes of the input and output files
    in this thread's `Control`. The input is measured first, since the command may change it.
    """
    folder = Path(msgspec.json.decode(data, type=_Call).folder)
    control = get_control()
    input_bytes = _read_file_size(folder / _INPUT_FILE_NAME)
    control.file_sizes = input_bytes, 0
    name = run(data)
    control.file_sizes = input_bytes, _read_file_size(folder / name.decode())
    return name


def _read_file_size(path: Path) -> int:
    try:
        return path.lstat().st_size
    except OSError:  # `_run_staged` reports a missing file
        return 0


def _reject(code: str, detail: str) -> RunFailed:
    return RunFailed("crashed", detail, rejection=code)
