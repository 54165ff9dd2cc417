"""Finds out whether this machine can run buyers' native code safely, by trying the sandbox."""

import subprocess
import sys
import tempfile
from functools import cache
from pathlib import Path

from econode.machine.numeric_profile import list_missing_flags
from econode.machine.platforms import GLIBC_MIN, MACHINE, read_glibc
from node.machine.installation import check_extra
from node.native import child
from node.native.process import make_command
from node.problem import Problem
from node.sandbox import confinement
from node.sandbox.system_calls import MACHINES
from node.sandbox.tether import Tether

_TEST_SECONDS_MAX = 120
_ELSEWHERE = "offer native on another machine"


def check_fitness(home: Path, programs: bool = True) -> None:
    """Raise Problem, naming what is missing, unless this machine can offer the capability `native`.

    `programs` says whether functions are to be allowed to start processes and programs.
    """
    check_extra("uv", "native")
    is_32_bit = sys.maxsize < 1 << 32
    if sys.platform != "linux" or MACHINE not in MACHINES or is_32_bit:
        actual = f"{sys.platform} on {MACHINE}"
        raise _make_problem(
            f"expected 64-bit Linux on {' or '.join(MACHINES)}, got {actual}", _ELSEWHERE
        )
    if read_glibc() < GLIBC_MIN:
        raise _make_problem("its wheels need glibc {}.{} or later".format(*GLIBC_MIN), _ELSEWHERE)
    if missing := list_missing_flags():
        raise _make_problem(
            f"the processor lacks {' and '.join(missing)}, which all workers use so that their"
            " numbers agree",
            f"give a virtual machine its host's processor type, or {_ELSEWHERE}",
        )
    if (abi := confinement.read_landlock_abi()) < confinement.LANDLOCK_ABI_MIN:
        raise _make_problem(
            f"its sandbox needs Landlock {confinement.LANDLOCK_ABI_MIN} or later, and this system"
            f" offers {abi or 'none'}",
            "use Linux 5.13 or later with landlock in the boot option lsm=; a container must permit"
            " the landlock system calls",
        )
    _check_sandbox(home.absolute(), programs)


def recheck_fitness(home: Path, programs: bool) -> None:
    """`check_fitness` with a new test of the sandbox, for a node that may have run for weeks."""
    _check_sandbox.cache_clear()
    check_fitness(home, programs)


@cache
def _check_sandbox(home: Path, programs: bool) -> None:
    """A node's start checks several times, so a passed test is cached. A failed test is not."""
    if fault := try_sandbox(home, programs, sys.executable):
        raise _make_problem(
            f"the test of its sandbox failed: {fault}",
            "run the node as an ordinary user, with its home outside Python's and the system's"
            " library folders; a container must permit seccomp filters",
        )


def _make_problem(detail: str, remedy: str) -> Problem:
    return Problem("cannot-run-native", f"native code cannot run here: {detail}", remedy=remedy)


def try_sandbox(home: Path, programs: bool, executable: str) -> str:
    """Run the sandbox's self-test with the Python `executable`; return its error, or "" if none."""
    try:
        with tempfile.TemporaryDirectory(prefix="econode-sandbox-") as folder, Tether() as tether:
            work = Path(folder, "work")
            canary = Path(folder, "canary")
            work.mkdir()
            canary.touch()
            canary.chmod(0o666)
            inherited_fds = tether.descriptors if programs else ()
            command = make_command(
                {work: confinement.WRITE},
                {},
                executable=executable,
                canary=canary,
                home=home.absolute(),
                tether=inherited_fds,
            )
            with subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                pass_fds=inherited_fds,
                cwd=work,
                env={},
                start_new_session=True,
            ) as sandbox:
                try:
                    tether.attach(sandbox.pid)
                    output, errors = sandbox.communicate(timeout=_TEST_SECONDS_MAX)
                finally:
                    sandbox.kill()
    except OSError as error:
        return str(error)
    except subprocess.TimeoutExpired:
        return f"it took more than {_TEST_SECONDS_MAX} s"
    if (sandbox.returncode, output) == (0, child.SELF_TEST_PASSED.encode()):
        return ""
    last_line = errors.decode(errors="replace").strip().rpartition("\n")[2]
    return last_line or f"its process ended with code {sandbox.returncode}"
