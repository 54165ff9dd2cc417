"""A process that runs calls on the buyer's own machine, in the way that a sandbox would.

It reads requests from standard input and writes replies to standard output, both as pickles: the
two ends belong to the same user. A reply without a body names what has run out. Its
argument is a folder for its working folders.
"""

import os
import pickle
import shutil
import signal
import sys
import tempfile
from functools import lru_cache
from pathlib import Path

from econode.function_call import Function, Shortage

_FUNCTIONS_MAX = 16


@lru_cache(_FUNCTIONS_MAX)
def _load(path: str) -> Function:
    return Function(Path(path).read_bytes())


def main() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the Executor decides what Ctrl-C ends
    requests, replies = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "wb")
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(2, 1)
    while requests.peek(1):
        code, links, arguments = pickle.load(requests)
        folder = Path(tempfile.mkdtemp(dir=sys.argv[1]))
        os.chdir(folder)
        for link, target in links.items():
            Path(link).parent.mkdir(parents=True, exist_ok=True)
            Path(link).symlink_to(target)
        try:
            body, files = _load(code).call(arguments)
        except (MemoryError, Shortage) as error:
            pickle.dump((None, str(error) if isinstance(error, Shortage) else "memory"), replies)
            replies.flush()
            return
        sys.stdout.flush()
        pickle.dump((body, [str(folder / each) for each in files]), replies)
        replies.flush()
        requests.peek(1)  # by then the returned files have been moved
        shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    main()
