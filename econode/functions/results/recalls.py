"""Takes back sellers' unchecked results, after a check has found a difference.

A result that the program has not read is computed again. One that it has read, or whose files are
in its folder, cannot be taken back, so the program gets an error: from the function's next calls,
or else at the Executor's shutdown.
"""

import threading
from collections import Counter
from copy import copy
from dataclasses import dataclass, replace
from functools import partial
from weakref import WeakKeyDictionary

from econode.errors import NotReproducible
from econode.functions.calls import OWN, CallFuture, FunctionCall, FunctionOutcome, PickledFunction
from econode.functions.scheduling.actions import Recall

_REMEDY = "discard that function's results, and run it again"


@dataclass(slots=True, eq=False)
class _Receipt:
    """A seller's unchecked result. While it can be taken back, `repeat` computes it again."""

    program: PickledFunction
    seller: str
    repeat: FunctionCall | None = None
    is_read: bool = False


def _is_covered(recall: Recall, program: PickledFunction, seller: str) -> bool:
    return recall.workload in (None, program) and recall.peer in (None, seller)


def is_unchecked(outcome: FunctionOutcome) -> bool:
    return outcome.checks != OWN and not outcome.checks.startswith("all")


class Recalls:
    """The unchecked results of one Executor. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._used = Counter[tuple[PickledFunction, str]]()
        """The results that cannot be taken back, by their function and their seller."""
        self._unread: WeakKeyDictionary[CallFuture, _Receipt] = WeakKeyDictionary()
        self._recalls: list[Recall] = []
        self._sources: set[tuple[PickledFunction, str]] = set()
        """Each function, with each seller that has delivered unchecked results of it."""
        self._unreported: dict[PickledFunction, BaseException] = {}

    def is_recalled(self, program: PickledFunction, seller: str) -> bool:
        """Whether a result that was on its way during a recall must not be used."""
        with self._lock:
            return any(_is_covered(recall, program, seller) for recall in self._recalls)

    def list_sellers(self, recall: Recall) -> set[str]:
        """The sellers that have delivered results which a recall covers."""
        with self._lock:
            return {seller for x, seller in self._sources if _is_covered(recall, x, seller)}

    def deliver(
        self, call: FunctionCall, seller: str, has_files: bool, complete: partial[None]
    ) -> None:
        """Have `complete` put an unchecked result into the call's future, and follow it there.

        It counts as used meanwhile: the future's callbacks must not wait for a repetition.
        """
        receipt = _Receipt(call.program, seller)
        with self._lock:
            self._count(receipt, 1)
            self._sources.add((call.program, seller))
            for recall in self._recalls:  # it has come while the result was being saved
                if _is_covered(recall, call.program, seller):
                    self._note_error(recall, call.program, seller)
        call.future.on_read = partial(self._note_read, receipt)
        complete()
        with self._lock:
            if not (receipt.is_read or has_files or self.is_recalled(call.program, seller)):
                self._count(receipt, -1)
                receipt.repeat = _make_repeat(call)
                self._unread[call.future] = receipt

    def _count(self, receipt: _Receipt, change: int) -> None:
        self._used[receipt.program, receipt.seller] += change

    def _note_read(self, receipt: _Receipt, future: CallFuture) -> None:
        with self._lock:
            receipt.is_read = True
            receipt.repeat = None
            if self._unread.pop(future, None):
                self._count(receipt, 1)

    def recall(
        self, recall: Recall, can_repeat: bool
    ) -> list[tuple[CallFuture, FunctionCall | None]]:
        """The futures whose results were taken back, each with the call to submit for it.

        Unless the Executor `can_repeat` calls, those futures get the error.
        """
        taken: list[tuple[CallFuture, FunctionCall | None]] = []
        with self._lock:
            workload = recall.workload
            # With `local=0`, a seller that was not proved wrong keeps its work.
            is_lasting = workload is None or workload.runs_here or workload.error is not None
            if is_lasting and not self._has_recall(recall):
                self._recalls.append(recall)
            for (program, seller), count in self._used.items():
                if count and _is_covered(recall, program, seller):
                    self._note_error(recall, program, seller)
            self._used = Counter(
                {key: count for key, count in self._used.items() if not _is_covered(recall, *key)}
            )
            for future, receipt in list(self._unread.items()):
                if receipt.repeat and _is_covered(recall, receipt.program, receipt.seller):
                    del self._unread[future]
                    future.replacement = receipt.repeat.future
                    if not (can_repeat and is_lasting):
                        future.replacement.set_exception(_make_error(recall, receipt.seller))
                    taken.append((future, receipt.repeat if can_repeat and is_lasting else None))
        return taken

    def _has_recall(self, recall: Recall) -> bool:
        return any(known[:2] == recall[:2] for known in self._recalls)

    def _note_error(self, recall: Recall, program: PickledFunction, seller: str) -> None:
        count = sum(x for key, x in self._used.items() if key[0] is program)
        used = f"{count} of the unchecked results of {program.name} were used before"
        self._unreported.setdefault(program, _make_error(recall, seller, used))

    def find_error(self, program: PickledFunction) -> BaseException | None:
        """The error that the program has yet to get for this function."""
        return self._unreported.get(program)

    def watch(self, call: FunctionCall, error: BaseException) -> None:
        """Note when the program reads this error of a call, which is about to fail with it."""
        if error is self._unreported.get(call.program):
            call.future.on_read = partial(self._note_reported, call.program)

    def _note_reported(self, program: PickledFunction, _: CallFuture) -> None:
        with self._lock:
            self._unreported.pop(program, None)

    def close(self) -> None:
        """Free the arguments of the unread results. No check runs any more."""
        with self._lock:
            for receipt in self._unread.values():
                receipt.repeat = None

    def raise_unreported(self) -> None:
        with self._lock:
            errors = list(self._unreported.values())
            self._unreported.clear()
        if errors:
            raise errors[0]


def _make_repeat(call: FunctionCall) -> FunctionCall:
    return replace(
        call,
        reads=copy(call.reads),
        supplied_attempt=0,
        supplying=threading.Lock(),
        future=CallFuture(),
        lock=threading.RLock(),
    )


def _make_error(recall: Recall, seller: str, used: str = "") -> NotReproducible:
    cause = recall.reason
    if isinstance(cause, NotReproducible):
        task, detail, difference = cause.task, cause.detail, cause.difference
    else:
        task, detail, difference = "", str(cause), ""
    detail = "; ".join(filter(None, (detail, used)))
    error = NotReproducible(task, detail, seller, True, difference, None, ())
    error.remedy = cause.remedy if isinstance(cause, NotReproducible) else _REMEDY
    return error
