"""Runs a script of `econode run` whose header names packages.

The WebAssembly sandbox cannot install packages. So such a script is sent through `econode.Executor`
to sellers of the capability `native`, who run it in a sandboxed Python process.
"""

import re
import sys
import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import econode
from econode.functions import travelling
from econode.machine.environments import read_script_header
from node.problem import Problem

_REWORDED = {
    r"\brun_script\b": "the script",
    r"travels only with `env=.*`": "other machines lack (pass its value as an argument)",
    r"\(`files.*?\)": "(--file sends files)",
    r"^workers get other versions than this program has.*": "",
}
"""Rewrites the Executor's warnings for users of `econode run`. The warning about package versions
is dropped, because the script does not use this program's packages."""


@dataclass(frozen=True, slots=True)
class NativeResult:
    """The results of a script. `files` are those that it wrote, by their names in its folder."""

    exit_code: int
    output: bytes
    errors: str
    files: dict[str, Path | bytes]


class _RemoteOnlyExecutor(econode.Executor):
    """An Executor that runs scripts only on other machines.

    Users of `econode run` expect the script to be kept away from their own machine. So this
    Executor never runs it locally, not even to check a result, and does not put returned files into
    the working folder. It submits each script as a task, and never as a direct call to a seller.
    """

    _checks_here = _takes_files = _goes_direct = False


def _open_pool(packages: Sequence[str], options: dict[str, Any]) -> econode.Executor:
    try:
        return _RemoteOnlyExecutor(packages, local=0, **options)
    except econode.Error as error:
        error.remedy = error.remedy.replace('use checks="spot"', "do without: --checks spot")
        raise


@contextmanager
def _reword_warnings() -> Iterator[None]:
    def show(message: Warning | str, *_: Any, **__: Any) -> None:
        for pattern, replacement in _REWORDED.items():
            message = re.sub(pattern, replacement, str(message))
        if message:
            sys.stderr.write(f"warning: {message}\n")

    with warnings.catch_warnings():
        warnings.showwarning = show
        yield


def run_native(
    source: str,
    argv: list[str],
    stdin_source: Path | bytes,
    files: Sequence[Path],
    options: dict[str, Any],
) -> NativeResult:
    """Run a script on the network, and return its output and files.

    `stdin_source` is the script's standard input, and `options` go to `econode.Executor`. Raises
    econode.Error, or Problem for a file that cannot be read.
    """
    packages = read_script_header(source)
    with _reword_warnings(), _open_pool(packages, options) as pool:
        if isinstance(stdin_source, bytes):
            spooled = Path(options["folder"], "input")
            spooled.write_bytes(stdin_source)
            stdin_source = spooled
        try:
            stdin = pool.share(stdin_source)
            shared = {path.name: pool.share(path) for path in files}
        except OSError as error:
            detail = f"cannot read the file: {error.strerror}"
            raise Problem("no-file", detail, where=str(error.filename)) from None
        run: Any = travelling.run_script
        try:
            result = pool.submit(run, source, argv, stdin, shared).result()
        except econode.NotReproducible as error:
            error.remedy = "print what differs between runs, such as times, to standard error"
            raise
    match result:
        case (int(code), bytes(output), str(errors), dict(written)) if all(
            isinstance(name, str) and isinstance(path, Path | bytes)
            for name, path in written.items()
        ):
            return NativeResult(code, output, errors, written)
    raise econode.FunctionFailed("the task's result is not that of a script")
