"""Runs the scripts of programs.txt under one executor: `python driver.py WAY FOLDER...`.

Each script is the `__main__` of a forked process, and writes its output into FOLDER.out and .err.
The ways `direct` and `tasks` have an own machine, but that takes only the calls that are sent home.
"""

import os
import sys
import traceback
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context
from multiprocessing.reduction import ForkingPickler
from pathlib import Path
from types import ModuleType

from forked_scripts import preload
from placing import keep_calls_home, send_calls_away, wait_for_direct_sellers

from econode import Executor

AT_ONCE = 4


def open_pool(way):
    if way == "plain":
        # With the protocol of Python 3.14, a worker's copy of a read-only array stays read-only.
        ForkingPickler.dumps = partial(ForkingPickler.dumps, protocol=4)
        return ProcessPoolExecutor(2, get_context("fork"))
    if way == "home":
        keep_calls_home()
    else:
        send_calls_away()
        Executor._goes_direct = way == "direct"
    if way == "direct":
        wait_for_direct_sellers()
    return Executor(local=1, checks="all", env=["NAMED"])


def run_script(way, folder):
    os.chdir(folder)
    for number, name in enumerate(("out", "err"), 1):
        os.dup2(os.open(f"{folder}.{name}", os.O_WRONLY | os.O_CREAT), number)
    sys.path[0], sys.argv[:] = folder, ["main.py"]
    main = sys.modules["__main__"] = ModuleType("__main__")
    exec(compile(Path("main.py").read_text(), f"{folder}/main.py", "exec"), vars(main))
    sys.stdout.flush()
    with open_pool(way) as pool:
        found = main.run(pool) if hasattr(main, "run") else list(pool.map(main.f, [1, 2]))
    assert way == "plain" or (pool.spent > 0) == (way != "home")
    assert way != "direct" or pool._network._record.status["tasks"] == 0
    sys.stdout.write(repr(found))


def main(way, *folders):
    preload("numpy")
    for number, folder in enumerate(folders):
        if number >= AT_ONCE:
            os.wait()
        if not os.fork():
            try:
                run_script(way, folder)
            except BaseException:  # the test shows it
                traceback.print_exc()
            sys.stdout.flush()
            os._exit(0)
    for _ in folders[:AT_ONCE]:
        os.wait()


if __name__ == "__main__":
    main(*sys.argv[1:])
