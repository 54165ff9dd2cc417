"""Resolves disputes: calls for which a seller and its checkers gave different results.

The buyer's own machine runs the call twice. If the two runs agree, the function is reproducible, so
a seller with another result is wrong. Whether or not the runs agree, the call is then queued for
the own machine's process pool, which gives the result that the program gets. In the code,
`executor` and `agent` hold sellers' PeerIds.

A checker is another seller that ran the call again. Calls travel in auctioned tasks, or in packs:
batches that go straight to one seller.
"""

import filecmp
from collections.abc import Mapping, Sequence
from pathlib import Path
from tempfile import mkdtemp

from econode.errors import FunctionFailed, NotReproducible
from econode.formats.file_list import decode_with_files
from econode.pool.calls import Call, Outcome
from econode.pool.local.own_machine import OwnWorker
from econode.pool.results.decoding import read_result
from econode.pool.results.endings import Endings
from econode.pool.scheduling.events import Cause, Returned, SellerBanned
from econode.pool.termination import start_thread
from econode.values import find_difference

Rivals = Mapping[Call, Mapping[str, bytes]]
"""For each disputed call of a direct pack, the outputs that its checkers gave, by PeerId."""


class Disputes:
    """The disputes of one Executor.

    `dispatcher.changed` guards this object. With `sealed`, the files that sellers return
    are encrypted, so their sizes are not compared with those of the own machine's files.
    """

    def __init__(
        self,
        endings: Endings,
        scratch: Path,
        tolerance: float,
        sealed: bool,
    ) -> None:
        self._endings = endings
        self._dispatcher = endings.dispatcher
        self._sealed = sealed
        self._scratch, self._tolerance = scratch, tolerance
        self.workers: set[OwnWorker] = set()
        """One local worker for each dispute in progress."""
        self._is_stopped = False

    def settle(
        self, doubted: Sequence[tuple[Call, NotReproducible]], rivals: Rivals | None = None
    ) -> None:
        """Start a thread that resolves the calls of a task or a pack whose results differed."""
        worker = OwnWorker(self._scratch)
        with self._dispatcher.changed:
            self.workers.add(worker)
        start_thread(self._run, worker, doubted, rivals)

    def stop(self) -> None:
        """Kill the local runs of all disputes, and wait for their threads. On return each disputed
        call has either ended or waits for another run."""
        with self._dispatcher.changed:
            self._is_stopped = True
            for worker in self.workers:
                worker.stop()
            self._dispatcher.changed.wait_for(lambda: not self.workers)

    def _run(
        self,
        worker: OwnWorker,
        doubted: Sequence[tuple[Call, NotReproducible]],
        rivals: Rivals | None = None,
    ) -> None:
        is_reproducible = False
        try:
            disputed = [pair for pair in doubted if pair[1].disputed and pair[0].program.runs_here]
            is_reproducible = bool(disputed) and all(
                self._judge(worker, call, error, (rivals or {}).get(call, {}))
                for call, error in disputed
            )
        finally:
            worker.close()
            for call, error in doubted:
                may_leave = is_reproducible and not error.disputed
                if not call.program.runs_here or self._is_stopped:
                    self._endings.fail(call, error)
                else:
                    cause = Cause.DOUBTED if may_leave else Cause.NEEDS_HOME
                    self._dispatcher.tell(Returned(call, cause))
            with self._dispatcher.changed:
                self.workers.discard(worker)
                self._dispatcher.changed.notify_all()

    def _judge(
        self, worker: OwnWorker, call: Call, error: NotReproducible, others: Mapping[str, bytes]
    ) -> bool:
        """Run a call twice on this machine. If the two runs agree, mark each seller whose output
        differs from them as wrong.

        Returns whether the runs agree.
        """
        try:
            first, second = (worker.check(call, self._make_path) for _ in range(2))
        except (FunctionFailed, OSError):
            return False
        review = self._endings.review
        if self._differ(first.body, second.body) or not have_equal_files(first, second):
            review.pin(call.program, f"gives another result in each run; {error.remedy}")
            return False
        may_differ = review.may_differ(call, read_result(call, second))
        for seller, output in {error.executor: error.output, **others}.items():
            if not may_differ and self._is_contradicted(call, second, output):
                self._dispatcher.tell(SellerBanned(seller))
        return True

    def _make_path(self, name: str) -> Path:
        return Path(mkdtemp(dir=self._scratch), name)

    def _differ(self, reference: bytes, other: bytes) -> bool:
        return find_difference(reference, other, self._tolerance) is not None

    def _is_contradicted(self, call: Call, own: Outcome, output: bytes | None) -> bool:
        try:
            files, body = decode_with_files(output or b"")
            reply = read_result(call, Outcome(body, [Path(each.name) for each in files]))
            if reply.missing is not None or self._endings.review.list_lacks(call, reply):
                return False  # the seller lacked files, packages or programs
            sizes = [each.stat().st_size for each in own.files]
            has_other_files = not self._sealed and sizes != [each.size for each in files]
            return has_other_files or self._differ(own.body, body)
        except ValueError:  # the bytes cannot be decoded as a result
            return True


def have_equal_files(first: Outcome, second: Outcome) -> bool:
    pairs = zip(first.files, second.files, strict=True)
    return all(filecmp.cmp(*pair, shallow=False) for pair in pairs)
