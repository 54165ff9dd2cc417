"""Decides from a call's reply whether only the own machine gives the answer of plain Python."""

import os
import sys
from collections.abc import Collection
from dataclasses import replace

from econode.errors import FunctionFailed
from econode.pool.calls import OWN, Call, Outcome, Program
from econode.pool.notes import clean
from econode.pool.progress import Warner
from econode.pool.queue import Queue
from econode.pool.results import Reply
from econode.runtime.surroundings import OTHER, READ, VARIABLE, WRITE

_ONLY_HERE = "its calls run on this machine alone"


class Placement:
    """`variables` travel with each call; the pickles of `trusted` accounts are accepted."""

    def __init__(
        self,
        queue: Queue,
        warn: Warner,
        variables: Collection[str] = (),
        trusted: Collection[str] = (),
    ) -> None:
        self.queue, self._warn, self._trusted = queue, warn, trusted
        self._variables = {"TZ", *variables}
        self._twins: dict[Program, Program] = {}

    def trusts(self, outcome: Outcome) -> bool:
        return outcome.checks == OWN or outcome.executor in self._trusted

    def review(self, call: Call, outcome: Outcome, reply: Reply, *, is_new: bool = True) -> bool:
        """Whether the reply ends the call. If not, the call waits for the own machine."""
        program, is_own = call.origin or call.program, outcome.checks == OWN
        if not program.reads_here and (found := self._explain_reads(call, reply)):
            program.reads_here = True
            self.pin(program, found, "other machines' results may differ from this one's")
        if reply.unsendable is not None and not self._trusted and program.runs_here:
            kind = reply.unsendable.partition(" cannot be returned")[0]
            self.pin(
                program,
                f"returns what no stranger may send ({kind}); see `trust`",
                topic="unsendable",
            )
        if program.runs_here and any(content is None for _, content in reply.notes.left):
            program.reads_here = True
            self.pin(program, "writes large files without returning their Paths")
        # A cached result may have missed a variable or a file that has come since.
        if is_own and (is_new or not program.reads_here):
            if call.origin and call.failure and reply.error is None:
                hint = "; see `packages`" * call.failure.startswith(("Module", "Import"))
                self.pin(program, f"fails in a sandbox ({call.failure}){hint}")
            program.is_tried |= reply.error is None and reply.unsendable is None
            return True
        is_withheld = reply.unsendable is not None and reply.error is not None
        if is_withheld and self._trusted:
            program.avoid.add(outcome.executor)
        if _is_of_sandbox(reply):
            call.failure = clean(f"{type(reply.error).__name__}: {reply.error}"[:200])
        program.is_tried |= not (is_withheld or call.failure)
        if program.runs_here and (
            program.reads_here or is_withheld or call.failure or reply.is_imitated
        ):
            if call.failure and not program.has_worked:
                program.suspect = call.future
            self.send_home(call)
            return False
        is_lacking = reply.notes.unloaded or isinstance(reply.error, ImportError)
        is_hopeless = is_lacking or (is_withheld and not self._trusted)
        if is_hopeless and not program.has_worked and reply.error:
            self._give_up(program, reply.error)
        program.has_worked |= reply.error is None
        return True

    def may_differ(self, call: Call, reply: Reply) -> bool:
        """Whether the reply shows a reason for which a sandbox and this machine may disagree."""
        is_local = call.program.reads_here or self._explain_reads(call, reply)
        return bool(is_local) or _is_of_sandbox(reply)

    def pin(self, program: Program, why: str, otherwise: str = "", topic: str = "") -> None:
        """Keep a program's calls on the own machine, if that can run them."""
        if program.is_pinned:
            return
        program.is_pinned = program.runs_here
        self._warn(f"{program.name} {why}; {_ONLY_HERE if program.runs_here else otherwise}", topic)

    def send_home(self, call: Call) -> None:
        self.queue.reserve(call)
        call.origin = program = call.origin or call.program
        call.program = self._twins.setdefault(program, replace(program, is_pinned=True))
        self.queue.put(call)

    def _give_up(self, program: Program, error: BaseException) -> None:
        """The waiting calls would be paid, and fail alike."""
        while call := self.queue.take(program):
            failed = FunctionFailed(
                f"not run, since the first call of {program.name} failed: {error}"
            )
            call.future.set_exception(failed)

    def _explain_reads(self, call: Call, reply: Reply) -> str:
        for kind, name in reply.notes.read:
            path, shown = os.path.join(call.context.folder, name), repr(name[:200])
            if kind == VARIABLE and name == "*":
                return "reads all environment variables"
            if kind == VARIABLE and name in call.context.variables and name not in self._variables:
                return f"reads the variable {shown}, which travels only with `env=[{shown}]`"
            if kind == READ and os.path.exists(path) and path != sys.executable:
                if name.endswith((".py", ".pyc")):
                    return f"needs {shown}; a module travels only if an import statement names it"
                return f"reads {shown}, which other machines lack (`share` sends files)"
            if kind == WRITE and os.path.isdir(os.path.dirname(path)):
                return f"writes {shown}, which other machines cannot"
            if kind == OTHER:
                return f"uses {clean(name[:40])}, which a sandbox cannot"
        return ""


def _is_of_sandbox(reply: Reply) -> bool:
    """Whether a call failed in a way that a sandbox or a worker may have caused."""
    is_lacking = isinstance(reply.error, OSError | ImportError)
    return reply.error is not None and (reply.notes.unloaded or is_lacking or reply.is_unreadable)
