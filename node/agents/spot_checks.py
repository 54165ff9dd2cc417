"""Spot checks: reruns a sample of a task's inputs, and compares with the seller's output.

A task with many inputs is a pack, and each input an item. Results are compared by their hashes, the
Merkle "leaves"; the seller's are `claimed`. Disputed items are rerun here, too. The committee's
state lists this work as duties.

A restart loses nothing: the sample follows from the node's key, and is run again.

A checker first commits to its sample by a hash, and "opens" (reveals) it once the seller has
delivered. If the task has a tolerance, results need only be close, so their bytes are compared.
"""

import logging
from collections.abc import Callable, Sequence
from copy import copy
from dataclasses import replace
from functools import partial

import trio

from econode.formats.pack_format import (
    LEFT_OUT,
    OUTPUT,
    REJECTED,
    InvalidPack,
    ItemResult,
    decode_items,
    decode_results,
)
from identity.errors import InvalidSeal
from identity.sealing import seal_result
from node.agents.comparisons import TaskComparer
from node.agents.contexts import make_context
from node.agents.findings import refuse_unreadable
from node.agents.runs import ActiveRuns
from node.agents.work.executor import FailedRun
from node.logger.lines import about
from node.monitoring.spans import TellRun
from node.network.replication.blob_store import StoreFull
from node.network.replication.blobs import BlobUnavailable
from node.place import Place
from protocols.agents.findings import RunFailure
from protocols.agents.plan import Planner
from protocols.agents.spot import RunName, SpotFinding, SpotSample, find_form_leaf, make_run_key
from protocols.ledger.duties import Duty
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules.spot import make_claimed_leaf
from protocols.tasks.packs import list_leaves

logger = logging.getLogger("econode.agent")

SAMPLES_MAX = 64
"""The most samples that run, or wait for a worker, at once."""
_NO_RESULT: ItemResult = (LEFT_OUT, b"")


class SpotChecker:
    """Runs this node's spot checks in one committee. `wake` is called when `samples` changes."""

    def __init__(
        self, place: Place, planner: Planner, wake: Callable[[], None], report_run: TellRun
    ) -> None:
        self.samples: dict[RunName, SpotSample | RunFailure] = {}
        self._results: dict[RunName, list[ItemResult]] = {}
        """The results of samples with a tolerance, kept until they are compared."""
        self._place = place
        self.planner = planner
        self._runs = ActiveRuns(place, report_run, wake, SAMPLES_MAX)

    def start(self, nursery: trio.Nursery, stop_failure: RunFailure | None = None) -> None:
        """Start the runs that the duties ask for, and forget finished tasks.

        A stopping node reports `stop_failure` for each sample that it has not committed to.
        """
        state = self._place.chain.state
        tasks = state.books.tasks

        def is_current_round(name: RunName) -> bool:
            task_id, round_, _ = name
            return task_id in tasks and tasks[task_id].round == round_

        self.samples = {
            name: sample for name, sample in self.samples.items() if is_current_round(name)
        }
        self._results = {
            name: results
            for name, results in self._results.items()
            if isinstance(sample := self.samples.get(name), SpotSample) and sample.claimed is None
        }
        duties = list(filter(self._is_unfinished, state.duties(self.planner.me)))
        self._runs.cancel_unneeded(duties)
        for duty in duties:
            task = tasks[duty.task]
            record = partial(self._record_sample, make_run_key(task))
            if stop_failure is not None and duty.kind == "sample":
                record(duty, stop_failure)
            elif task.checking.compares_values:  # check a copy: the task may change
                snapshot = replace(task, spot=copy(task.spot), works=dict(task.works))
                self._runs.start(
                    nursery, duty, partial(self._check_within_tolerance, snapshot), record
                )
            else:
                self._runs.start(nursery, duty, partial(self._check, task), record)

    def _is_unfinished(self, duty: Duty) -> bool:
        """Whether the duty's sample must still be run, or compared with the seller's output."""
        state = self._place.chain.state
        task = state.books.tasks[duty.task]
        if not task.checking.reruns or duty.kind not in ("sample", "open_sample", "accept"):
            return False
        sample = self.samples.get(make_run_key(task))
        if sample is None:
            return duty.kind != "sample" or not self.planner.find_refusal(state, duty)
        return (
            isinstance(sample, SpotSample)
            and sample.claimed is None
            and _needs_full_output(task, duty)
        )

    def _record_sample(self, name: RunName, duty: Duty, sample: SpotSample | RunFailure) -> None:
        self.samples[name] = sample

    async def _check(self, task: Task, duty: Duty) -> tuple[SpotSample | RunFailure, bool]:
        """Run the duty's sample. Returns it or a failure, and whether that is transient."""
        indices = self.planner.list_sampled(self._place.chain.state, duty)
        earlier = self.samples.get(make_run_key(task))
        # The number after the last item stands for the output as a whole.
        checks_whole_output = task.items in indices
        reads_output = checks_whole_output or _needs_full_output(task, duty)
        if not indices and not reads_output:
            return SpotSample(()), False
        try:
            items = await self._fetch_items(duty)
            claimed = await self._fetch_output_leaves(duty, items) if reads_output else None
        except (BlobUnavailable, StoreFull) as error:
            _warn(duty, str(error))
            return RunFailure("blob"), True
        if isinstance(earlier, SpotSample):
            return SpotSample(earlier.leaves, claimed), False
        whole_output_leaves = [find_form_leaf(task, claimed or ())] if checks_whole_output else []
        chosen = [items[index] if items else b"" for index in indices if index < task.items]
        if items and chosen:
            results, run_us = await self._run(duty, chosen)
        else:
            results, run_us = _empty_results(chosen)
        if isinstance(results, FailedRun):
            if duty.kind != "accept":
                _warn(duty, f"{results.reason}: {results.detail}")
                return RunFailure(results.reason.value), results.is_passing
            results = [_NO_RESULT] * len(chosen)  # the buyer may be unable to run it
        leaves = await trio.to_thread.run_sync(list_leaves, chosen, results)
        return SpotSample((*leaves, *whole_output_leaves), claimed, run_us=run_us), False

    async def _check_within_tolerance(
        self, task: Task, duty: Duty
    ) -> tuple[SpotSample | RunFailure, bool]:
        """Like `_check`, for a task whose results need only agree within a tolerance.

        The first call runs the sample. A second call compares it, once the seller has delivered.
        """
        name = make_run_key(task)
        comparer = TaskComparer(self._place, task, duty)
        try:
            if duty.kind == "accept":
                return SpotSample((), refused=await comparer.list_refused()), False
            if isinstance(earlier := self.samples.get(name), SpotSample):
                return await self._compare(task, duty, earlier, self._results[name]), False
            indices = task.checking.list_run(task, self.planner.derive_spot_salt(task))
            items = await self._fetch_items(duty) if indices else []
            chosen = [items[index] if items else b"" for index in indices]
            results, run_us = await self._run(duty, chosen) if items else _empty_results(chosen)
        except InvalidSeal as error:
            return refuse_unreadable(duty, error), False
        except (BlobUnavailable, StoreFull) as error:
            _warn(duty, str(error))
            return RunFailure("blob"), True
        if isinstance(results, FailedRun):
            _warn(duty, f"{results.reason}: {results.detail}")
            return RunFailure(results.reason.value), results.is_passing
        leaves = await trio.to_thread.run_sync(list_leaves, chosen, results)
        self._results[name] = results
        return SpotSample(tuple(leaves), run_us=run_us), False

    async def _compare(
        self, task: Task, duty: Duty, earlier: SpotSample, own: Sequence[ItemResult]
    ) -> SpotSample:
        """Compare the sample `earlier` with the seller's results, and return it with the seller's
        leaves and a verdict added. Raises BlobUnavailable or StoreFull.
        """
        leaves = [make_claimed_leaf(task)]
        comparer = TaskComparer(self._place, task, duty)
        if duty.items == 1 and earlier.leaves in ((), tuple(leaves)):
            return SpotSample(earlier.leaves, leaves, SpotFinding())
        claimed = await comparer.fetch_claimed()
        if duty.items > 1:
            items = await self._fetch_items(duty) if claimed else []
            leaves = await trio.to_thread.run_sync(list_leaves, items, claimed) if items else []
        if not leaves:  # malformed output: revealing the sample will dispute it
            return SpotSample(earlier.leaves, leaves)
        salt = self.planner.derive_spot_salt(task)
        finding = await comparer.judge(salt, own, earlier.leaves, claimed, leaves)
        return SpotSample(earlier.leaves, leaves, finding)

    async def _fetch_items(self, duty: Duty) -> list[bytes]:
        """The task's inputs; none if it is no valid pack. Raises BlobUnavailable or StoreFull."""
        members = [key for key in self._place.committee.members if key != self.planner.me]
        data = await self._place.node.blobs.fetch(duty.input, duty.input_bytes, members)
        try:
            return decode_items(data, duty.items) if duty.items > 1 else [data]
        except InvalidPack:
            return []

    async def _fetch_output_leaves(self, duty: Duty, items: Sequence[bytes]) -> list[bytes]:
        """The leaves of a pack's delivered output; empty if the output is malformed.

        Raises BlobUnavailable or StoreFull.
        """
        holders = [key for key in duty.holders if key != self.planner.me]
        data = await self._place.node.blobs.fetch_with_untrusted_size(
            duty.output, duty.output_bytes, holders
        )
        try:
            results = decode_results(data, duty.items)
        except InvalidPack:
            return []
        if items:
            return await trio.to_thread.run_sync(list_leaves, items, results)
        return []

    async def _run(
        self, duty: Duty, items: list[bytes]
    ) -> tuple[list[ItemResult] | FailedRun, int]:
        """The items' results, and their run time in microseconds if that is known."""
        executor = self._place.node.executor
        run_args = (duty.task, duty.lease_ms, make_context(self._place, duty))
        if duty.items > 1:
            pack_outcome = await executor.execute_items(duty.capability, items, *run_args)
            if isinstance(pack_outcome, FailedRun):
                return (pack_outcome, 0)
            return (pack_outcome.results, pack_outcome.run_us)
        key, data = self._place.node.seals.open_given(duty.key, items[0])
        outcome = await executor.execute(duty.capability, data, *run_args)
        if not isinstance(outcome, FailedRun):
            output = seal_result(key, items[0], outcome.output) if key else outcome.output
            return [(OUTPUT, output)], outcome.run_us
        if outcome.rejection is None:
            return outcome, 0
        return [(REJECTED, outcome.rejection.encode())], 0


def _empty_results(items: Sequence[bytes]) -> tuple[list[ItemResult] | FailedRun, int]:
    """An empty result for each item that is not run, and a run time of 0."""
    return [_NO_RESULT] * len(items), 0


def _needs_full_output(task: Task, duty: Duty) -> bool:
    """Whether the duty needs the results of all items in the seller's output."""
    is_needed = task.checking.compares_values or (duty.items > 1 and not task.spot.disputed)
    return duty.kind == "open_sample" and is_needed


def _warn(duty: Duty, reason: str) -> None:
    extra = about("work_failed_here", task=duty.task)
    logger.warning(
        "cannot check a sample of the inputs of task %s: %s",
        duty.task.hex()[:8],
        reason,
        extra=extra,
    )
