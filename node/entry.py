"""The entry point of the `econode` command. It imports quickly, so that Ctrl-C is handled at once.

The command's other modules take some tenths of a second to import, and an interrupt during those
imports would otherwise end in a traceback.
"""

import gc
import os
import signal
import sys
from contextlib import suppress

from node.machine.interrupts import end_at_once
from node.machine.process_title import hide_arguments

TYPE_CHECKING = False  # importing `typing` would take longer than the rest of this module
if TYPE_CHECKING:
    from typing import NoReturn

_QUICK_VERBS = ("status", "peers", "exec", "memory", "task")
"""The commands whose start must be quick. Much of their time goes into imports and the
interpreter's exit, so `main` shortens both.
"""
_UNUSED = ("trio", "anyio", "h2", "httpx._main")
"""Modules that httpx imports if it can. The quick commands do not need them, and block them."""


def main() -> NoReturn:
    """Run the subcommand given on the command line, and end the process."""
    is_ignored = signal.getsignal(signal.SIGINT) == signal.SIG_IGN  # as in a script's `... &`
    signal.signal(signal.SIGINT, end_at_once)
    is_quick = len(sys.argv) > 1 and sys.argv[1] in _QUICK_VERBS
    is_quick &= sys.argv[1:3] != ["memory", "model"]  # it runs libraries with unknown needs
    if is_quick:
        gc.set_threshold(500_000)
    if is_quick and "--check" not in sys.argv:  # a check on this machine needs trio
        # An entry of None makes the module's import fail.
        sys.modules |= dict.fromkeys(set(_UNUSED) - sys.modules.keys())  # type: ignore[arg-type]
    gc.disable()
    try:
        hide_arguments(sys.argv[1:])  # first, since they are public until then
        import msgspec  # noqa: F401  (a client-only installation lacks it)

        from node.cli import run

        if not is_quick:
            import node.commands.tree  # noqa: F401
    except ModuleNotFoundError as error:
        sys.exit(_explain(error))
    gc.freeze()  # objects made by imports live forever, so the collector can skip them
    gc.enable()

    # Trio protects its own code from Ctrl-C only if Python's default handler is installed.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    # These commands run another program, which must inherit that SIGINT is ignored.
    if is_ignored and sys.argv[1:2] in (["lock"], ["once"], ["elect"]):
        signal.signal(signal.SIGINT, signal.SIG_IGN)
    code = run(sys.argv[1:])
    signal.signal(signal.SIGINT, end_at_once)
    if is_quick:  # no other file is open
        with suppress(OSError):  # the reader has gone
            sys.stdout.flush()
        os._exit(code)
    sys.exit(code)


def _explain(error: ModuleNotFoundError) -> str:
    """The error message for a client-only installation, which lacks the node's libraries."""
    from node.machine.installation import describe_install
    from node.problem import Problem

    missing = f"the Python module {error.name} is not installed"
    return Problem("not-installed", missing, remedy=describe_install()).render()
