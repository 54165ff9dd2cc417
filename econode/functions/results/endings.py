"""Completes the futures of an Executor's calls, and saves their results in the cache.

A result from a partner (a seller) may instead be discarded, so that the call runs again on the
buyer's own machine (`review.py`).

The own machine and sellers may run one call at the same time; the first outcome counts. An outcome
is the call's encoded result with its files. `FileSaver` saves a seller's files into the user's
folder.
"""

import os
import shutil
import threading
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import cast

from econode.functions.calls import OWN, FunctionCall, FunctionOutcome
from econode.functions.capture.offer import note_read
from econode.functions.dispatcher import Dispatcher
from econode.functions.results.arrivals import FileSaver, find_outdated, list_written
from econode.functions.results.cache import ResultCache
from econode.functions.results.decoding import DecodedReply, decode_result
from econode.functions.results.notes import OutputReplayer
from econode.functions.results.recalls import Recalls, is_unchecked
from econode.functions.results.review import Review
from econode.functions.scheduling.actions import Distrust, FailItem, Recall
from econode.functions.scheduling.events import Cause, ItemEnded, Reserved, Returned
from econode.functions.scheduling.model import ItemStage, LocalRun
from econode.runtime.output import Event
from econode.runtime.surroundings import LISTED


class CallCompleter:
    """Gives each call its value or its exception.

    Files from partners (sellers) wait below `scratch` until `arrivals` saves them.
    """

    def __init__(
        self,
        scratch: Path,
        cache: ResultCache | None,
        dispatcher: Dispatcher,
        review: Review | None = None,
        arrivals: FileSaver | None = None,
    ) -> None:
        self._incoming = scratch / "incoming"
        self.cache = cache
        self._arrivals = arrivals or FileSaver(scratch / "results")
        self.replayer = OutputReplayer()
        self.dispatcher = dispatcher
        self.review = review or Review(dispatcher)
        self.stop_run: Callable[[LocalRun, Callable[[], bool]], bool] = lambda *_: False
        """Stops a run on this machine. Returns False if that run gives the result instead."""
        dispatcher.on(
            FailItem, lambda action: self.fail(cast(FunctionCall, action.item), action.error)
        )
        dispatcher.on(Distrust, self._distrust)
        dispatcher.recall = self._recall
        self.recalls = Recalls()
        self.checks = Counter[str]()
        self._delivery_lock = threading.Lock()
        """Serializes saving files, lest two calls that change one file both find it unchanged."""

    def make_download_path(self, name: str) -> Path:
        """Return a path for a downloaded file, in a new folder of its own."""
        folder = self._incoming / os.urandom(6).hex()
        folder.mkdir(parents=True)
        return folder / name

    def end(
        self,
        call: FunctionCall,
        outcome: FunctionOutcome | BaseException,
        *,
        is_new: bool = True,
        output: Sequence[Event] = (),
    ) -> None:
        """Complete a call's future with an outcome, or with the exception that prevented one.

        Does nothing if another run has finished first. The call may instead be queued for another
        run. `output` has the call's prints that were held back, which are shown now.
        """
        with call.lock:
            reply: DecodedReply | None = None
            try:
                if isinstance(outcome, BaseException):
                    reply = DecodedReply(None, outcome)
                elif not call.future.done():
                    reply = self._process_outcome(call, outcome, is_new)
            except Exception as raised:  # any error in reading a result ends its call
                reply = DecodedReply(None, raised)
            finally:
                self.delete_downloads(outcome.files if isinstance(outcome, FunctionOutcome) else ())
            if reply is None:
                return
            if not call.future.done():
                events = (*output, *reply.notes.output) if is_new else ()
                for event in events:
                    self.replayer.replay(event)
                self._complete(call, outcome, reply)
        is_remote_success = is_new and reply.error is None and call.future.checks != OWN
        self.dispatcher.tell(ItemEnded(call, has_succeeded_away=is_remote_success))

    def _complete(
        self, call: FunctionCall, outcome: FunctionOutcome | BaseException, reply: DecodedReply
    ) -> None:
        if (error := self.recalls.find_error(call.program)) is not None:
            self._set_error(call, error)
            return
        if reply.error is None:
            complete = partial(call.future.set_result, reply.value)
        else:
            complete = partial(call.future.set_exception, reply.error)
        if isinstance(outcome, FunctionOutcome) and is_unchecked(outcome):
            has_files = bool(outcome.files or reply.notes.left or reply.notes.removed)
            self.recalls.deliver(call, outcome.executor, has_files, complete)
        else:
            complete()

    def _set_error(self, call: FunctionCall, error: BaseException) -> None:
        self.recalls.watch(call, error)
        call.future.set_exception(error)

    def _recall(self, recall: Recall, can_repeat: bool) -> list[FunctionCall]:
        taken = self.recalls.recall(recall, can_repeat)
        if self.cache is not None:  # else the program's next run would take them from there
            for seller in self.recalls.list_sellers(recall):
                self.cache.invalidate_seller(seller)
        self.checks -= Counter(future.checks for future, _ in taken)
        return [repeat for _, repeat in taken if repeat is not None]

    def _distrust(self, action: Distrust) -> None:
        if self.cache is not None:
            self.cache.invalidate_seller(action.peer)

    def _process_outcome(
        self, call: FunctionCall, outcome: FunctionOutcome, is_new: bool
    ) -> DecodedReply | None:
        """Decode an outcome, cache it and save its files.

        Returns None if the call must run again.
        """
        if is_unchecked(outcome) and self.recalls.is_recalled(call.program, outcome.executor):
            self.dispatcher.tell(Returned(call, Cause.NEEDS_HOME))
            return None
        is_trusted = self.review.trusts(outcome)
        is_in_place = is_new and outcome.checks == OWN
        reply = decode_result(call, outcome, is_trusted=is_trusted)
        touched = reply.notes.touched
        note_read(call, touched if is_in_place else call.reads.sent.intersection(touched))
        paths = None
        try:
            is_final = self.review.accept_or_requeue(call, outcome, reply, is_new=is_new)
            if is_final and is_in_place:
                paths = self._arrivals.collect_local(call, outcome, reply.notes)
            elif is_final:
                paths = self._deliver_files(call, outcome, reply)
        finally:
            if self.cache is not None and (paths is None or not _may_cache(call, reply)):
                self.cache.forget(call)
            elif self.cache is not None and is_new:
                self.cache.store(call, outcome)
        if paths is None:
            return None
        if paths:
            reply = decode_result(call, replace(outcome, files=paths), is_trusted=is_trusted)
        with self.dispatcher.changed:
            call.future.checks = outcome.checks
            self.checks[outcome.checks] += 1
        return reply

    def _deliver_files(
        self, call: FunctionCall, outcome: FunctionOutcome, reply: DecodedReply
    ) -> list[Path] | None:
        """Save the files of a partner's run, and return the paths of those that its result names.

        Returns None if this machine runs the call instead, and writes the files itself.
        """
        runs_here = call.program.runs_here
        delivery = call, outcome, reply.notes, self.review.trusts(outcome)
        if runs_here:
            self.dispatcher.tell(Reserved(call))
            if name := find_outdated(call, reply.notes):
                self.review.pin_locally(
                    call.program, f"reads {name!r}, which changes during the job"
                )
                self.review.requeue_locally(call)
                return None

        def may_stop() -> bool:
            """Whether the local run may stop: not if it began these files, or changes old ones."""
            names = (file for file in list_written(outcome, reply.notes) if not file.endswith("/"))
            exists = any(os.path.lexists(os.path.join(call.context.folder, file)) for file in names)
            return not (exists or reply.notes.removed or self._arrivals.find_refusal(*delivery))

        if (run := call.run) is not None and not self.stop_run(run, may_stop):
            self.review.requeue_locally(call)
            return None
        if not (outcome.files or reply.notes.left or reply.notes.removed):
            return []
        with self._delivery_lock:
            refusal = self._arrivals.find_refusal(*delivery) if runs_here else ""
            if not refusal:
                return self._arrivals.deliver(*delivery)
        self.review.pin_locally(call.program, refusal)
        self.review.requeue_locally(call)
        return None

    def delete_downloads(self, files: Sequence[Path]) -> None:
        """Delete the files whose paths came from `make_download_path`, and leave the others."""
        for path in files:
            if path.parent.parent == self._incoming:
                shutil.rmtree(path.parent, ignore_errors=True)

    def fail(self, call: FunctionCall, error: BaseException) -> None:
        """Complete a call's future with `error`, unless the call has ended, was cancelled, or is
        now running on this machine too."""
        if call.run is not None:
            return
        self.dispatcher.tell(Reserved(call))
        with call.lock:
            if call.future.mark_running():
                self._set_error(call, self.recalls.find_error(call.program) or error)
        self.dispatcher.tell(ItemEnded(call))

    def fail_all(self, error: BaseException) -> None:
        """Fail all calls that this machine is not running, and accept no new ones."""
        self.dispatcher.close()
        waiting = self.dispatcher.list_calls(ItemStage.WAITING)
        for call in (*waiting, *self.dispatcher.list_calls()):
            self.fail(call, error)


def _may_cache(call: FunctionCall, reply: DecodedReply) -> bool:
    """Whether a result may be cached.

    The cache key covers only the files whose paths occur in the call's code or arguments, so the
    call must not have read other files or listed folders. Nor may it have written files on this
    machine that it did not return, since a cache hit would not write them.
    """
    if reply.error is not None or call.program.reads_here:
        return False
    is_listing = any(kind == LISTED for kind, _ in reply.notes.read)
    unmentioned = {*reply.notes.touched, *call.reads.sent}.difference(call.reads.mentioned)
    has_other_effects = reply.notes.wrote or reply.notes.wrote_unseen or reply.notes.removed
    # A seller's process may hold the content of a file that an earlier call has read.
    may_hold_others = not call.program.missed.issubset(call.reads.mentioned)
    return not (is_listing or unmentioned or may_hold_others or has_other_effects)
