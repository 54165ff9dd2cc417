"""The functions that an Executor sends along with the user's. They are pickled by value, so they
may use only the standard library, `econode.values` and `econode.function_call`."""

import contextlib
import filecmp
import io
import linecache
import os
import shutil
import sys
import traceback
import types
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from econode.function_call import raise_shortage
from econode.values import Unchecked

_TIMINGS = ("fit_time", "score_time", "fit_error")
"""The keys of scikit-learn's results that differ from run to run."""


def run_batch(batch: Callable[[], list[Any]]) -> list[Any]:
    """Run joblib's calls, and keep scikit-learn's timings out of the checks."""
    return [
        {key: Unchecked(part) if key in _TIMINGS else part for key, part in each.items()}
        if type(each) is dict
        else each
        for each in batch()
    ]


def run_script(
    source: str, argv: list[str], given: Path, files: Mapping[str, Path]
) -> tuple[int, bytes, Unchecked, dict[str, Path]]:
    """Run a script with `files` in its folder and the file `given` as its standard input. Returns
    its exit code, its output, its errors, and the files that it wrote."""
    for name, path in files.items():
        shutil.copyfile(path, name)  # the sandbox allows no links
    output, errors = io.BytesIO(), io.StringIO()
    stdout = io.TextIOWrapper(output, "utf-8", write_through=True)
    folder = Path.cwd()
    with given.open(encoding="utf-8") as stdin, contextlib.redirect_stderr(errors):
        sys.stdin, sys.argv = stdin, argv
        with contextlib.redirect_stdout(stdout):
            code = _execute(source, argv[0])
    os.chdir(folder)
    written = {}
    for parent, folders, names in os.walk("."):
        folders[:] = sorted(each for each in folders if not each.startswith("."))
        for path in (Path(parent, name) for name in sorted(names)):
            if str(path) not in files or not filecmp.cmp(path, files[str(path)], shallow=False):
                written[str(path)] = path
    return code, output.getvalue(), Unchecked(errors.getvalue()), written


def _execute(source: str, name: str) -> int:
    linecache.cache[name] = (len(source), None, source.splitlines(keepends=True), name)
    module = sys.modules["__main__"] = types.ModuleType("__main__")
    module.__file__, sys.dont_write_bytecode = name, True
    sys.path.insert(0, os.getcwd())
    try:
        exec(compile(source, name, "exec"), vars(module))
    except SystemExit as ended:
        if ended.code is None or isinstance(ended.code, int):
            return (ended.code or 0) & 0xFF
        sys.stderr.write(f"{ended.code}\n")
        return 1
    except Exception as error:  # as Python itself ends a script
        raise_shortage(error)
        frames = error.__traceback__
        traceback.print_exception(type(error), error, frames and frames.tb_next)
        return 1
    return 0
