"""Runs the `main.py` of the working folder, from effects.txt: `python effects_driver.py WAY`.

With the way `both`, the own machine runs the first two calls, and then only those that must stay.
"""

import json
import os
import sys
import warnings
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from types import ModuleType

from placing import send_calls_away

import econode
from econode.functions.scheduling.records import Records

PRELUDE = """
import ctypes, os, shutil, subprocess, sys, numpy as np
from contextlib import nullcontext, suppress
from pathlib import Path
from types import SimpleNamespace
WARNS, STAYS, OPTIONS, POOL = "", False, {}, {}
IN_CONTAINER = os.environ["SANDBOX"] == "container"
def save(path, mode=b"w"):
    libc = ctypes.CDLL(None)
    libc.fopen.restype = ctypes.c_void_p
    if file := ctypes.c_void_p(libc.fopen(path.encode(), mode)):
        libc.fputs(b"data", file)
        libc.fclose(file)
def run(pool): return list(pool.map(f, range(24)))
"""


def open_pool(way, main):
    if way == "plain":
        return ProcessPoolExecutor(1, get_context("fork"), **main.POOL)
    Records.draw_sample = lambda *_, **__: []  # only a first result is checked
    Records.choose = lambda _, among: among[0]
    if way == "partner":
        return econode.Executor(local=0, **main.POOL, **main.OPTIONS)
    send_calls_away(after=2)
    return econode.Executor(1, **main.POOL, **main.OPTIONS)


def run(way):
    sys.dont_write_bytecode = True
    sys.path[0] = os.getcwd()
    main = sys.modules["__main__"] = ModuleType("__main__")
    exec(PRELUDE, vars(main))
    exec(compile(Path("main.py").read_text(), os.path.abspath("main.py"), "exec"), vars(main))
    with warnings.catch_warnings(record=True) as warned, open_pool(way, main) as pool:
        try:
            result = repr(main.run(pool))
        except (econode.Error, OSError) as error:
            result = f"failed: {error}"
    report = {
        "result": result,
        "warnings": [str(each.message) for each in warned],
        "checks": getattr(pool, "checks", {}),
        "spent": getattr(pool, "spent", 0),
        "warns": "shares state" if main.STAYS else main.WARNS,
        "stays": main.STAYS,
    }
    json.dump(report, sys.stdout)


if __name__ == "__main__":
    run(sys.argv[1])
