"""Decides from a call's reply whether the call must run on the buyer's own machine.

A seller's sandbox may lack a file, a variable or a program that the function uses, and then gives
another result than plain Python. The call is then sent home, that is, queued for this machine. Its
`PickledFunction` (the pickled function) may be pinned, so that all its calls run here.

A call is one run of a function that was submitted to an Executor. Its reply holds the value or the
exception, and notes on the files, variables and programs that the call used.
"""

import os
import re
import shutil
import sys
from collections.abc import Collection
from contextlib import suppress

from econode.errors import Error, FunctionFailed
from econode.functions.calls import OWN, FunctionCall, FunctionOutcome, PickledFunction
from econode.functions.capture import offer
from econode.functions.capture.offer_rules import OfferRules
from econode.functions.dispatcher import Dispatcher
from econode.functions.results.decoding import DecodedReply
from econode.functions.results.notes import replace_unprintable
from econode.functions.results.partner_failures import (
    MissingResource,
    explain_missing,
    find_missing_resources,
    is_offered,
    judge_write,
)
from econode.functions.scheduling.events import (
    Cause,
    KeptHome,
    Returned,
    SellerExcluded,
    WaitingFailed,
)
from econode.functions.scheduling.model import TRUSTED
from econode.runtime.surroundings import (
    FAILED,
    FOLDER,
    LISTED,
    OTHER,
    PROGRAM,
    READ,
    VARIABLE,
    WRITE,
)

_ONLY_HERE = "its calls run on this machine alone"
_MAY_DIFFER = "other machines' results may differ from this one's"
_OFFER_FILES_HINT = '`files="."` lets them read it'
_MESSAGE_CHARS = 400
_FILE_NAME = re.compile(r"[\w./-]+\.\w+")


class Review:
    """Reviews replies for one Executor.

    `variables` names the environment variables that are sent with each call. Pickled results of
    `trusted` sellers are accepted. `rules` say which files sellers may read.
    """

    def __init__(
        self,
        dispatcher: Dispatcher,
        variables: Collection[str] = (),
        trusted: Collection[str] = (),
        rules: OfferRules = OfferRules(),  # noqa: B008 (a tuple)
    ) -> None:
        self._dispatch = dispatcher.tell
        self._warn = dispatcher.warn
        self._trusted = trusted
        self._rules = rules
        self._variables = {"TZ", *variables}

    def trusts(self, outcome: FunctionOutcome) -> bool:
        return outcome.checks == OWN or outcome.executor in self._trusted

    def accept_or_requeue(
        self,
        call: FunctionCall,
        outcome: FunctionOutcome,
        reply: DecodedReply,
        *,
        is_new: bool = True,
    ) -> bool:
        """Whether the reply is final. If it is not, the call has been queued for another run.

        Raises FunctionFailed if the reply must not be used, and this machine runs no calls.
        """
        program = call.program
        if outcome.checks == TRUSTED and not self.trusts(outcome):  # nobody has checked it
            self._dispatch(Returned(call))
            return False
        if reply.missing is not None:
            return self._review_unsent_files(call, reply, outcome.executor)
        if (
            lacks := self.list_missing_resources(call, reply)
        ) and not self._review_missing_resources(call, reply, lacks):
            return False
        if not program.reads_here and (dependency := self._explain_reads(call, reply)):
            self.mark_machine_dependent(program, dependency)
        if reply.unsendable is not None and not self._trusted and program.runs_here:
            kind = reply.unsendable.partition(" cannot be returned")[0]
            reason = f"returns what no stranger may send ({kind}); see `trust`"
            self.pin_locally(program, reason, topic="unsendable")
        # A cached result may stem from a run that lacked a variable or a file which exists now.
        if outcome.checks == OWN and (is_new or not program.reads_here):
            self._review_own(call, program, reply)
            return True
        if is_new and program.packages and reply.error is None and not reply.notes.watched:
            self._warn(
                f"worker {outcome.executor} cannot report all errors that a function catches or"
                " ignores: it has an older Econode, or its system forbids watching the sandbox"
            )
        return self._review_remote(call, program, outcome, reply)

    def list_missing_resources(
        self, call: FunctionCall, reply: DecodedReply
    ) -> list[MissingResource]:
        """List the things that a seller's run has failed to get, although this machine has them."""
        return list(find_missing_resources(call, reply.notes, self._rules))

    def _review_missing_resources(
        self, call: FunctionCall, reply: DecodedReply, lacks: list[MissingResource]
    ) -> bool:
        """Send the call again with the missing packages, or else keep its program on this machine.
        Returns False if the call has been queued."""
        program = call.program
        if _add_packages(program, lacks):
            self._dispatch(Returned(call))
            return False
        lack = max(lacks, key=lambda lack: lack.is_certain)
        if lack.is_certain and reply.error is None and not program.runs_here:
            error = FunctionFailed(f"{program.name} {lack.reason}, so its result is not used")
            error.remedy = "or let this machine run such calls: leave out `local=0`"
            raise error
        if not program.reads_here:
            self.mark_machine_dependent(program, lack.reason)
        return True

    def _review_unsent_files(self, call: FunctionCall, reply: DecodedReply, seller: str) -> bool:
        if not (reason := offer.handle_missing_files(call, reply.missing or (), seller)):
            self._dispatch(Returned(call))
            return False
        self.pin_locally(call.program, reason, "such calls fail")
        if call.program.runs_here:
            self.requeue_locally(call)
        elif not call.program.has_succeeded_remotely and reply.error:
            self._fail_waiting(call.program, reply.error)
        return not call.program.runs_here

    def _review_own(
        self, call: FunctionCall, program: PickledFunction, reply: DecodedReply
    ) -> None:
        if not call.failure:
            return
        if reply.raised and call.failure.startswith(f"{reply.raised}:"):
            program.raises.add(reply.raised)
        else:
            hint = "; see `packages`" if call.failure.startswith(("Module", "Import")) else ""
            if name := self._find_unoffered_file(call, call.failure):
                hint = f"; partners lack {name!r} ({_OFFER_FILES_HINT})"
            self.pin_locally(program, f"fails in a sandbox ({call.failure}){hint}")

    def _find_unoffered_file(self, call: FunctionCall, message: str) -> str:
        """Return a local file that an error message mentions, provided that the user has offered no
        files to sellers. Otherwise return an empty string."""
        words = () if self._rules.roots else _FILE_NAME.findall(message[:_MESSAGE_CHARS])
        return next(
            (word for word in words if os.path.isfile(os.path.join(call.context.folder, word))), ""
        )

    def _review_remote(
        self,
        call: FunctionCall,
        program: PickledFunction,
        outcome: FunctionOutcome,
        reply: DecodedReply,
    ) -> bool:
        is_pickle_refused = reply.unsendable is not None and reply.error is not None
        if is_pickle_refused and self._trusted:
            self._dispatch(SellerExcluded(program, outcome.executor, "is not trusted with pickles"))
        is_doubtful = not is_pickle_refused and self._is_doubtful(program, reply)
        if is_doubtful:
            call.failure = reply.describe_error()
        if program.runs_here and (
            program.reads_here or is_pickle_refused or is_doubtful or reply.is_imitated
        ):
            is_suspect = is_doubtful and not program.has_succeeded_remotely
            self._dispatch(Returned(call, Cause.SUSPECT if is_suspect else Cause.NEEDS_HOME))
            return False
        is_lacking = reply.notes.unloaded or isinstance(reply.error, ImportError)
        will_always_fail = is_lacking or (is_pickle_refused and not self._trusted)
        if will_always_fail and not program.has_succeeded_remotely and reply.error:
            self._fail_waiting(program, reply.error)
        has_failed_for_good = reply.error is not None and not (
            program.runs_here or program.reads_here
        )
        if has_failed_for_good and (name := self._find_unoffered_file(call, str(reply.error))):
            self.mark_machine_dependent(
                program, f"reads {name!r}, which other machines lack ({_OFFER_FILES_HINT})"
            )
        return True

    def _is_doubtful(self, program: PickledFunction, reply: DecodedReply) -> bool:
        """Whether the sandbox or the seller may have caused a call's failure.

        If this machine runs the function too, any class of exception is doubtful until the function
        has raised it here as well.
        """
        is_lacking = isinstance(reply.error, OSError | ImportError)
        is_new_error = program.runs_here and reply.raised not in program.raises
        is_suspicious = is_lacking or is_new_error or reply.notes.unloaded or reply.is_unreadable
        return reply.error is not None and is_suspicious

    def may_differ(self, call: FunctionCall, reply: DecodedReply) -> bool:
        """Whether the reply shows a reason for which a sandbox and this machine may disagree."""
        program = call.program
        if (
            program.reads_here
            or self._explain_reads(call, reply)
            or self.list_missing_resources(call, reply)
        ):
            return True
        return reply.missing is not None or self._is_doubtful(program, reply)

    def mark_machine_dependent(self, program: PickledFunction, reason: str) -> None:
        """Record that a program's results depend on this machine, and keep its calls here."""
        program.reads_here = True
        self.pin_locally(program, reason, _MAY_DIFFER)

    def note_unsent_variable(self, call: FunctionCall) -> None:
        """Act on a variable that a new call names. Checks go on if only sellers can run it."""
        program = call.program
        if not program.reads_here:
            program.reads_here = program.runs_here
            self.pin_locally(program, _explain_variable(call.unsent_variable), _MAY_DIFFER)

    def pin_locally(
        self, program: PickledFunction, reason: str, otherwise: str = "", topic: str = ""
    ) -> None:
        """Keep a program's calls on this machine if it can run them, and warn the user with the
        reason `reason`. If it cannot run them, the warning ends with `otherwise`."""
        if program.is_pinned:
            return
        if program.runs_here:  # several threads may find a reason at once
            topic = topic or f"{program.name} {id(program)} stays"
        self._warn(
            f"{program.name} {reason}; {_ONLY_HERE if program.runs_here else otherwise}", topic
        )
        self._dispatch(KeptHome(program, reason))

    def requeue_locally(self, call: FunctionCall) -> None:
        self._dispatch(Returned(call, Cause.NEEDS_HOME))

    def _fail_waiting(self, program: PickledFunction, error: BaseException) -> None:
        """Fail the program's waiting calls, which would cost credits and fail like the first."""
        failed = FunctionFailed(f"not run, since the first call of {program.name} failed: {error}")
        self._dispatch(WaitingFailed(program, failed))

    def _explain_reads(self, call: FunctionCall, reply: DecodedReply) -> str:
        for kind, name in sorted(reply.notes.read, key=lambda note: note[0] != WRITE):
            if name in reply.notes.removed:  # `Arrivals` decides on those
                continue
            if kind in (READ, LISTED, WRITE) and (reason := self._explain_path(call, kind, name)):
                return reason
            quoted = repr(name[:200])
            if kind == VARIABLE and name == "*":
                return "reads all environment variables"
            if kind == VARIABLE and name in call.context.variables and name not in self._variables:
                return _explain_variable(name)
            if kind == PROGRAM and "\0" not in name and shutil.which(name):
                return f"uses the program {quoted}, which a partner lacks"
            if kind == FOLDER and not os.path.isdir(os.path.join(call.context.folder, name)):
                return f"writes into the folder {quoted}, which does not exist"
            if kind == FAILED:
                return f"runs {quoted}, which has failed in a sandbox"
            if kind == OTHER:
                return f"uses {replace_unprintable(name[:60])}, which a partner cannot give it"
        return ""

    def _explain_path(self, call: FunctionCall, kind: str, name: str) -> str:
        folder = call.context.folder
        quoted = repr(name[:200])
        path = os.path.normpath(os.path.join(folder, name))
        if kind == WRITE:
            # Later replies repeat a failed write as a note, and any reply may be read first.
            lack = judge_write(call, name)
            return lack.reason if lack else ""
        if not os.path.exists(path) or path == sys.executable:
            return ""
        if kind == READ and call.has_run_beside and not call.reads.predates_submission(path):
            return ""
        if kind == LISTED and is_offered(call, name, self._rules):
            if withheld := self._rules.find_withheld(path):
                cause = f"{withheld!r} looks private or is ignored"
                return f"lists {quoted}, where {cause} (name it in `files`)"
            return ""
        return explain_missing(call, name, self._rules)


def _explain_variable(name: str) -> str:
    quoted = repr(name[:200])
    return f"reads the variable {quoted}, which travels only with `env=[{quoted}]`"


def _add_packages(program: PickledFunction, lacks: list[MissingResource]) -> bool:
    """Add the missing packages to a program's lock, or at least those that it cannot do without.
    Returns whether any will be there when the call is sent again."""
    wanted = {name for lack in lacks for name in lack.packages}
    needed = {name for lack in lacks if lack.is_certain for name in lack.packages}
    with suppress(Error):  # the node is unreachable; the caller reports the missing package
        for names in (wanted, needed):
            if names and program.packages and program.packages.add(names):
                return True
    return False
