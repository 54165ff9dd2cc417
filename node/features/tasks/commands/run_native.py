"""Runs a script whose header names packages, in the sandboxes of the capability `native`."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import econode
from econode.environments import read_script_header
from econode.pool import travelling
from node.problem import Problem


@dataclass(frozen=True, slots=True)
class Ran:
    """The results of a script. `files` are those that it wrote, by their names in its folder."""

    exit_code: int
    output: bytes
    errors: str
    files: dict[str, Path]


def run_native(
    source: str,
    argv: list[str],
    given: Path | bytes,
    files: Sequence[Path],
    options: dict[str, Any],
) -> Ran:
    """`given` is the script's standard input, and `options` are those of `econode.Executor`. Raises
    econode.Error, or Problem for a file that cannot be read."""
    packages = read_script_header(source)
    with econode.Executor(packages, local=0, **options) as pool:
        if isinstance(given, bytes):
            spooled = Path(options["folder"], "input")
            spooled.write_bytes(given)
            given = spooled
        try:
            stdin, shared = pool.share(given), {path.name: pool.share(path) for path in files}
        except OSError as error:
            detail = f"cannot read the file: {error.strerror}"
            raise Problem("no-file", detail, where=str(error.filename)) from None
        run: Any = travelling.run_script
        result = pool.submit(run, source, argv, stdin, shared).result()
    match result:
        case (int(code), bytes(output), str(errors), dict(written)) if all(
            isinstance(name, str) and isinstance(path, Path) for name, path in written.items()
        ):
            return Ran(code, output, errors, written)
    raise econode.FunctionFailed("the task's result is not that of a script")
