"""A worker process on the buyer's machine that runs a call again, to check a seller's result.

A call is one run of a function that the buyer submitted to an Executor, and sellers run calls in a
sandbox. This process imitates that sandbox: it has the sellers' settings for numeric libraries, a
folder of its own, and only the part of the buyer's state that is sent to sellers. Its requests and
replies are like those of `own_worker.py`.
"""

import os
import shutil
import sys
import tempfile
import time
from collections.abc import Collection, Mapping
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

from econode.formats.folder_listing import FOLDER, Listing
from econode.pool.calls import Context
from econode.pool.local.skewed_clocks import skew_clocks
from econode.pool.local.worker_loop import Reply, serve
from econode.runtime.function_call import Function
from econode.runtime.surroundings import SURROUNDINGS

_FUNCTIONS_MAX = 16


class Check(NamedTuple):
    """A request to run a call again in `folder`.

    `links` maps each shared file's path in a sandbox to its path on this machine. `listing`
    describes the files of the program's folder; only the files in `sent` get their real content. No
    call may change the `protected` files. With `skew_at_s`, the call waits until that Unix time,
    and the process's clocks are skewed from then on.
    """

    code: str
    arguments: bytes
    links: Mapping[str, str]
    protected: Collection[str]
    listing: Listing
    sent: Collection[str]
    context: Context
    folder: Path
    skew_at_s: float = 0


@lru_cache(_FUNCTIONS_MAX)
def _load(path: str) -> Function:
    return Function(Path(path).read_bytes())


def _lay_out(check: Check) -> None:
    shutil.rmtree(check.folder, ignore_errors=True)  # the last call's files have been moved by now
    check.folder.mkdir(parents=True)
    tempfile.tempdir = str(check.folder.parent)  # the Executor removes it
    os.chdir(check.folder)
    for link, target in check.links.items():
        Path(link).parent.mkdir(parents=True, exist_ok=True)
        Path(link).symlink_to(target)
    for name, entry in check.listing.items():
        if entry == FOLDER:
            os.mkdir(name)
            continue
        with open(name, "wb") as file:
            file.truncate(entry.size)
        if name in check.sent:
            shutil.copyfile(os.path.join(check.context.folder, name), name)
        os.utime(name, ns=(entry.changed_ns,) * 2)


def _answer(check: Check) -> Reply:
    sys.path[:] = check.context.path
    os.environ.clear()
    os.environ.update(check.context.variables)
    if check.skew_at_s:
        time.sleep(max(0.0, check.skew_at_s - time.time()))  # the dates of files cannot be skewed
        skew_clocks()
    _lay_out(check)
    SURROUNDINGS.protected = check.protected
    body, files = _load(check.code).call(check.arguments)
    return "done", body, [check.folder / each for each in files]


def work(channel: Any) -> None:
    """Answer the requests on a `multiprocessing` connection until the pool ends the process."""
    serve(channel, _answer)
