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

import econode
from econode.pool.queue import Queue
from econode.pool.scheduling.records import Records

PRELUDE = """
import ctypes, os, shutil, subprocess, sys, numpy as np
from contextlib import nullcontext, suppress
from pathlib import Path
from types import SimpleNamespace
WARNS, STAYS, OPTIONS, POOL = "", False, {}, {}
def save(path, mode=b"w"):
    libc = ctypes.CDLL(None)
    libc.fopen.restype = ctypes.c_void_p
    if file := ctypes.c_void_p(libc.fopen(path.encode(), mode)):
        libc.fputs(b"data", file)
        libc.fclose(file)
def run(pool): return list(pool.map(f, range(24)))
"""


def count_spare(queue, program, *_):
    if program.stays_home or queue.own_calls < 2:
        return 0
    return len(queue._waiting.get(program, ()))


def open_pool(way, main):
    if way == "plain":
        return ProcessPoolExecutor(1, get_context("fork"), **main.POOL)
    Records.draw = lambda *_, **__: []  # only a first result is checked
    if way == "partner":
        return econode.Executor(local=0, **main.POOL, **main.OPTIONS)
    Queue.count_spare = count_spare
    Queue.is_for_own = lambda queue, program: program.is_pinned or queue.own_calls < 2
    return econode.Executor(1, **main.POOL, **main.OPTIONS)


def run(way):
    sys.path[0] = os.getcwd()
    main = sys.modules["__main__"] = ModuleType("__main__")
    exec(PRELUDE, vars(main))
    exec(compile(Path("main.py").read_text(), os.path.abspath("main.py"), "exec"), vars(main))
    with warnings.catch_warnings(record=True) as warned, open_pool(way, main) as pool:
        try:
            result = repr(main.run(pool))
        except econode.Error as error:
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
