"""Starts a node that cannot outlive its devnet: `python -m devnet.launcher PARENT_PID PROGRAM ...`

Linux' PR_SET_PDEATHSIG (prctl(2)) kills the process when the thread that started it ends for any
reason; the setting survives the exec below. It is set here, in a separate process, and not between
fork and exec of the devnet, which has threads. Other systems have no such call: there nodes end
only if the devnet ends in an orderly way.
"""

import ctypes
import os
import signal
import sys

_PR_SET_PDEATHSIG = 1


def bind_to(parent: int) -> None:
    """Make this process die when its parent ends, for any reason. Exits if the parent is gone."""
    if sys.platform == "linux":
        libc = ctypes.CDLL(None, use_errno=True)
        if libc.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0):
            raise OSError(ctypes.get_errno(), "prctl(PR_SET_PDEATHSIG)")
    if os.getppid() != parent:  # it ended before the call above
        os._exit(1)


def main() -> None:
    parent = int(sys.argv[1])
    program = sys.argv[2:]
    bind_to(parent)
    os.execv(program[0], program)


if __name__ == "__main__":
    main()
