"""Wrappers that run in a seller's sandbox: for a chunk of `Executor.map`, for a batch of joblib's
calls, and for a whole script.

Sellers import them by name, so they may use only the standard library and `econode`. A change to
their results needs a new `CAPABILITY_VERSION`.

A checker runs each call again and compares the results, so these functions keep timings and local
paths out of the comparison.
"""

import filecmp
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from econode.formats.file_list import FILES_MAX
from econode.functions.script_process import run_main
from econode.runtime.failures import FAILURES
from econode.runtime.surroundings import LISTED, READ, SURROUNDINGS
from econode.runtime.working_folder import list_files
from econode.values import Unchecked

_TIMINGS = ("fit_time", "score_time", "fit_error")
"""The keys of scikit-learn's results that differ from run to run."""


def run_chunk(function: Callable[..., Any], chunk: list[tuple[Any, ...]]) -> list[Any]:
    """Run the calls of one chunk of `Executor.map`."""
    return [function(*args) for args in chunk]


def run_batch(batch: Callable[[], list[Any]]) -> list[Any]:
    """Run joblib's calls, and keep scikit-learn's timings out of the checks."""
    return [
        {key: Unchecked(part) if key in _TIMINGS else part for key, part in result.items()}
        if type(result) is dict
        else result
        for result in batch()
    ]


def run_script(
    source: str, argv: list[str], given: Path, files: Mapping[str, Path]
) -> tuple[int, bytes, Unchecked, dict[str, Path | bytes]]:
    """Run a script with `files` in its folder, and the file `given` as its standard input.

    Returns the script's exit code, its standard output, its standard error, and the files that it
    wrote. Python's shutdown is imitated, so the process can run nothing afterwards.
    """
    folder = Path.cwd()
    spool = Path(tempfile.mkdtemp())
    name = Path(argv[0]).name
    (spool / "script").write_bytes(source.encode())
    files = {name: spool / "script", **files}
    sys.argv = argv
    for target, path in files.items():
        shutil.copyfile(path, target)  # the sandbox allows no links
    SURROUNDINGS.notes.clear()
    code = run_main(source, folder / name, (given, spool / "output", spool / "errors"))
    notes = dict(SURROUNDINGS.notes)
    FAILURES.clear()  # a script is meant to have only the packages and files that it names
    os.chdir(folder)
    output, errors = (_read_stream(spool / stream, folder) for stream in ("output", "errors"))
    written = _collect_written(folder, files)
    # The buyer gets notes on the paths that the script looked for, to see whether its own machine
    # has them. Drop the notes on folders that exist in the sandbox.
    SURROUNDINGS.notes = {
        (kind, path): None
        for kind, path in notes
        if kind not in (READ, LISTED) or path.startswith(("/", "..")) or not os.path.isdir(path)
    }
    return code, output, Unchecked(errors.decode(errors="replace")), written


def _read_stream(path: Path, folder: Path) -> bytes:
    """Read captured output.

    In text, `.` replaces the working folder's path, which would differ between a run and its check.
    """
    data = path.read_bytes()
    try:
        if b"\0" in data:
            return data
        return data.decode().replace(str(folder), ".").encode()
    except UnicodeError:
        return data


def _collect_written(folder: Path, inputs: Mapping[str, Path]) -> dict[str, Path | bytes]:
    """Collect the files that the script created or changed. The first `FILES_MAX` are returned as
    paths, and any further ones as their content.

    Only the files that are returned by path stay in the folder.
    """
    written: dict[str, Path | bytes] = {}
    for path in list_files(folder):
        is_unchanged_input = str(path) in inputs and filecmp.cmp(
            path, inputs[str(path)], shallow=False
        )
        if not is_unchanged_input:
            written[str(path)] = path if len(written) < FILES_MAX else path.read_bytes()
        if written.get(str(path)) is not path:
            path.unlink()
    for subfolder, _, _ in list(os.walk(folder, topdown=False))[:-1]:
        with suppress(OSError):  # the folder still holds a file that is returned by path
            os.rmdir(subfolder)
    return written
