"""A process that runs calls on the buyer's own machine, in the way that a sandbox would.

Its arguments are the descriptors of its requests and its replies. Both are pickles: the two ends
belong to the same user. A reply is an event of `runtime.output`, ("short", what has run out), or
("done", body, returned files, other files).
"""

import os
import pickle
import shutil
import signal
import sys
import threading
from functools import lru_cache
from pathlib import Path
from typing import Any, BinaryIO

from econode.pool import modules, termination
from econode.runtime.function_call import Function, Shortage
from econode.runtime.replies import list_left
from econode.runtime.surroundings import Home

_FUNCTIONS_MAX = 16


@lru_cache(_FUNCTIONS_MAX)
def _load(path: str) -> Function:
    return Function(Path(path).read_bytes())


def _serve(requests: Any, replies: BinaryIO) -> None:
    lock, pid = threading.RLock(), os.getpid()

    def send(reply: tuple[Any, ...]) -> None:
        if os.getpid() == pid:
            with lock:
                replies.write(pickle.dumps(reply))
                replies.flush()
        else:  # the function has forked
            text = reply[1] if isinstance(reply[1], bytes) else f"{reply[1]}\n".encode()
            os.write(1 if reply[0] == "stdout" else 2, text)

    while requests.peek(1) and (request := pickle.load(requests)):
        code, links, arguments, mirror, folder, protected, context = request
        shutil.rmtree(mirror, ignore_errors=True)  # the last call's files have been moved by now
        if context is not None:
            sys.path[:] = context[0]
            os.environ.clear()
            os.environ.update(context[1])
        os.makedirs(folder, exist_ok=True)
        os.chdir(folder)
        for link, target in links.items():
            Path(link).parent.mkdir(parents=True, exist_ok=True)
            Path(link).symlink_to(target)
        try:
            body, files = _load(code).call(arguments, Home(mirror, protected, modules.is_own), send)
        except (MemoryError, Shortage) as error:
            send(("short", str(error) if isinstance(error, Shortage) else "memory"))
            return
        returned = [Path(folder, each) for each in files]
        left = list_left(Path(mirror), [each.relative_to(mirror) for each in returned])
        send(("done", body, returned, [Path(mirror, each) for each in left]))


def main() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the Executor decides what Ctrl-C ends
    with open(int(sys.argv[1]), "rb") as requests, open(int(sys.argv[2]), "wb") as replies:
        for pipe in (requests, replies):
            os.set_inheritable(pipe.fileno(), False)
        with termination.masking(is_blocked=False):
            _serve(requests, replies)
