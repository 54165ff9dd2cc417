"""Tries a capability (a type of task), before this node offers it as `exact`.

Checkers rerun `exact` tasks, so a machine whose results differ would be outvoted and fined. The
trial finds that out for free, and the capability is then not offered. It compares with the samples
that other sellers publish, and reruns recent tasks in which this node took part. The tasks of
others are not its to read. A trial is bounded in tasks and time. If it finds nothing to compare,
the capability is offered.
"""

import hashlib
import logging
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass

import trio

from crdt.tasks import TaskRow
from econode.agents.offering import SAMPLE
from econode.formats.pack_format import (
    LEFT_OUT,
    InvalidPack,
    decode_items,
    decode_results,
    encode_results,
)
from identity.sealing import is_sealed
from node.agents.capabilities import SoldCapabilities
from node.agents.cases import list_cases
from node.agents.samples import list_other_sellers, read_other_samples
from node.agents.work.context import RunContext
from node.agents.work.executor import Completed, ExecutorClosed, FailedRun
from node.home.config import CapabilityConfig
from node.logger.lines import about
from node.network.replication.blob_store import StoreFull
from node.network.replication.blobs import BlobUnavailable
from node.place import NodeContext, Place
from node.text.differences import format_differing_excerpts, format_digest
from protocols.agents.samples import SampleDigests

logger = logging.getLogger("econode.agent")

TASKS_MAX = 3
"""The most tasks that one trial compares; the newest checked ones are taken."""
TRIAL_SECONDS_MAX = 30.0
PROVEN_SECONDS_MAX = 2.0
"""The time limit of a trial if this node has had results accepted recently, as after a restart."""
STATUS_WAIT_SECONDS_MAX = 3.0
"""After a start, the longest wait for the members to report whether this node is behind."""
FETCH_SECONDS_MAX = 3.0
"""The longest wait for the download of an accepted result, which the error message shows beside
this node's result.
"""
SAMPLES_WAIT_SECONDS_MAX = 3.0
"""The longest wait for the samples of other sellers, whose logs a new node may still lack."""
_POLL_SECONDS = 0.05


@dataclass(frozen=True, slots=True)
class _Case:
    """A checked task, whose seller took `run_s` to run it."""

    place: Place
    row: TaskRow
    lease_ms: int
    run_s: float


class Trials:
    """Runs and remembers the trials of all `exact` capabilities of a node."""

    def __init__(self, node: NodeContext, offers: SoldCapabilities) -> None:
        self._node = node
        self._offers = offers
        self._started: dict[bytes, CapabilityConfig] = {}
        self._verdicts: dict[bytes, tuple[CapabilityConfig, str]] = {}
        """By capability id: the config entry that was tried, and how its result differed; "" if no
        result did.
        """
        self._news = trio.Event()
        node.executor.health.on_change.append(lambda: self._news.set())

    def is_pending(self, capability: bytes) -> bool:
        item = self._offers.rerun_entries.get(capability)
        tried_item, _ = self._verdicts.get(capability, (None, ""))
        return item is not None and tried_item is not item

    def get_difference(self, capability: bytes) -> str:
        """Why the capability failed its trial; "" if it has not."""
        item, difference = self._verdicts.get(capability, (None, ""))
        return difference if item is self._offers.rerun_entries.get(capability) else ""

    def is_withheld(self, capability: bytes) -> bool:
        """Whether the capability must not be offered, because its trial failed or is pending.

        If the committee still holds this node's offer, as after a crash, it stays during the trial.
        """
        if not self.is_pending(capability):
            return bool(self.get_difference(capability))
        me = self._node.key.public
        places = self._node.places.values()
        agents = filter(None, (place.chain.state.get_agent(me) for place in places))
        return not any(offer.id == capability for agent in agents for offer in agent.capabilities)

    def list_alarms(self) -> list[str]:
        return list(filter(None, map(self.get_difference, self._verdicts)))

    async def run(self) -> None:
        """Try each capability once it can run, until cancelled."""
        # If `run` is restarted, the trials that had no verdict yet were cancelled: begin them
        # again.
        self._started = {id_: item for id_, (item, _) in self._verdicts.items()}
        with trio.move_on_after(STATUS_WAIT_SECONDS_MAX):
            while not self._node.main.seat.catch_up.has_heard():
                await trio.sleep(_POLL_SECONDS)
        async with trio.open_nursery() as nursery:
            while True:
                self._news = trio.Event()
                exact = self._offers.rerun_entries
                for table in (self._started, self._verdicts):
                    for id_ in table.keys() - exact.keys():
                        del table[id_]
                for id_, item in exact.items():
                    is_untried = self._started.get(id_) is not item
                    if is_untried and self._node.executor.health.can_run(id_):
                        self._started[id_] = item
                        nursery.start_soon(self._decide, id_, item)
                await self._news.wait()

    async def _decide(self, capability: bytes, item: CapabilityConfig) -> None:
        while self._node.main.seat.catch_up.is_behind():
            await trio.sleep(_POLL_SECONDS)
        with suppress(ExecutorClosed):
            difference = await self.find_difference(capability)
            if self._offers.rerun_entries.get(capability) is item:
                self._verdicts[capability] = (item, difference)
                if difference:
                    logger.error(
                        "%s", difference, extra=about("trial_failed", capability=capability)
                    )
                self._offers.note_change()

    async def find_difference(self, capability: bytes) -> str:
        """Describe how a result of this node differs from an accepted one; "" if none does.

        A task for which this node has a strike (a wrong result on record) is rerun first. Raises
        ExecutorClosed.
        """
        cases, is_proven = await self._list_cases(capability)
        compared = 0
        with trio.move_on_after(PROVEN_SECONDS_MAX if is_proven else TRIAL_SECONDS_MAX) as timer:
            for case in filter(self._may_rerun, cases):
                if compared == TASKS_MAX:
                    break
                if trio.current_time() + case.run_s > timer.deadline:
                    continue
                own = await self._rerun(case)
                if isinstance(own, bytes) and hashlib.sha256(own).digest() == case.row.output:
                    compared += 1
                elif own is not None:
                    timer.deadline = float("inf")
                    return await self._describe_difference(case, own)
            witnesses = {key for case in cases for key in _split_keys(case.row.holders)}
            return await self._compare_samples(capability, witnesses)
        return ""

    def _may_rerun(self, case: _Case) -> bool:
        me, row = self._node.key.public, case.row
        is_party = me in (row.requester, row.winner, *_split_keys(row.verifiers))
        has_strike = any(x.task == row.task for x in case.place.chain.state.list_strikes(me))
        return (is_party or has_strike) and self._offers.serves(row.capability, row.requester)

    async def _compare_samples(self, capability: bytes, witnesses: set[bytes]) -> str:
        """Describe how this node's result for a sample differs from that of most `witnesses`.

        Those are the sellers whose results have passed checks. Anybody else could publish a false
        sample to keep rivals away, and so could one of them alone: this node counts as one, too.
        """
        witnesses &= list_other_sellers(self._node, capability)
        with trio.move_on_after(SAMPLES_WAIT_SECONDS_MAX if len(witnesses) > 1 else 0):
            while witnesses - read_other_samples(self._node, capability).keys():
                await trio.sleep(_POLL_SECONDS)
        samples = read_other_samples(self._node, capability)
        counts = Counter(samples[seller] for seller in witnesses & samples.keys())
        for sample, count in counts.most_common():
            own = await self._run_sample(sample) if count > 1 else None
            if own is not None and count > 1 + counts[SampleDigests(capability, sample.input, own)]:
                ours = format_digest(own) if own else "no result"
                difference = f"{ours}, and {count} other sellers get {format_digest(sample.output)}"
                return self._explain(capability, f"for their sample it gives {difference}")
        return ""

    async def _run_sample(self, sample: SampleDigests) -> bytes | None:
        """The digest of this node's result for another seller's sample; empty if it rejects that.

        None if this node lacks the sample's input, of which sellers publish only the digest.
        """
        capability = sample.capability
        loans = (x.sample for x in self._offers.loans.values() if x.spec.id == capability)
        if own := next((x for x in loans if x and x.input == sample.input), None):
            return own.output
        item = self._offers.rerun_entries.get(capability)
        for data in (SAMPLE, *([item.sample.encode()] if item and item.sample else ())):
            if hashlib.sha256(data).digest() == sample.input:
                context = RunContext(self._node.key.public)
                outcome = await self._node.executor.execute(capability, data, context=context)
                if isinstance(outcome, Completed):
                    return hashlib.sha256(outcome.output).digest()
                return b"" if outcome.rejection else None
        return None

    async def _list_cases(self, capability: bytes) -> tuple[list[_Case], bool]:
        """Recent checked tasks, and whether this node has accepted results and no strike."""
        me = self._node.key.public
        places = list(self._node.places.values())
        cases = [
            _Case(place, case.row, case.lease_ms, case.run_ms / 1_000)
            for place in places
            for case in await list_cases(place, me, capability)
        ]
        strikes = (strike for place in places for strike in place.chain.state.list_strikes(me))
        has_strike = any(strike.capability == capability for strike in strikes)
        is_proven = any(me in _split_keys(case.row.holders) for case in cases)
        return cases, is_proven and not has_strike

    async def _rerun(self, case: _Case) -> bytes | str | None:
        """Rerun a task, and return this node's result, or a message if it rejected the input.

        Returns None if there is nothing to compare.
        """
        node = self._node
        row = case.row
        holders = [*_split_keys(row.holders), *case.place.committee.members]
        others = [key for key in dict.fromkeys(holders) if key != node.key.public]
        try:
            data = await node.blobs.fetch(row.input, row.input_bytes, others)
        except BlobUnavailable, StoreFull:
            return None
        if is_sealed(data):
            return None
        if row.items > 1:
            return await self._rerun_pack(case, data, others)
        run_args = (row.task, case.lease_ms, RunContext(row.requester))
        outcome = await node.executor.execute(row.capability, data, *run_args)
        if isinstance(outcome, Completed):
            return outcome.output
        return f"no result ({outcome.detail})" if outcome.rejection else None

    async def _rerun_pack(self, case: _Case, data: bytes, holders: list[bytes]) -> bytes | None:
        """Rerun a pack (a task with many inputs), and return the result to compare.

        If this machine or the original seller left out an input, the accepted result is copied for
        that input, so that it does not count as a difference.
        """
        node = self._node
        row = case.row
        assert row.output is not None
        try:
            accepted = await node.blobs.fetch(row.output, row.output_bytes, holders)
            items = decode_items(data, row.items)
            theirs = decode_results(accepted, row.items)
        except BlobUnavailable, StoreFull, InvalidPack:
            return None
        run_args = (row.task, case.lease_ms, RunContext(row.requester))
        outcome = await node.executor.execute_items(row.capability, items, *run_args)
        if isinstance(outcome, FailedRun):
            return None
        merged = []
        for own_result, accepted_result in zip(outcome.results, theirs, strict=True):
            statuses = (own_result[0], accepted_result[0])
            merged.append(accepted_result if LEFT_OUT in statuses else own_result)
        return encode_results(merged)

    async def _describe_difference(self, case: _Case, own: bytes | str) -> str:
        row = case.row
        me = self._node.key.public
        assert row.output is not None
        ours = own if isinstance(own, str) else format_digest(hashlib.sha256(own).digest())
        theirs = format_digest(row.output)
        with trio.move_on_after(FETCH_SECONDS_MAX), suppress(BlobUnavailable, StoreFull):
            holders = [key for key in _split_keys(row.holders) if key != me]
            accepted = await self._node.blobs.fetch(row.output, row.output_bytes, holders)
            if isinstance(own, bytes):
                ours, theirs = format_differing_excerpts(own, accepted)
        difference = f"it gives {ours}, and the accepted result is {theirs}"
        return self._explain(
            row.capability, f"for the input of task {row.task.hex()[:12]} {difference}"
        )

    def _explain(self, capability: bytes, difference: str) -> str:
        return (
            f"capability {self._offers.get_name(capability)} is not offered, because it would be"
            f" outvoted: {difference}. Make its results equal (libraries, threads, rounding) and"
            " start it again, or offer it as `accepted` or under another version"
        )


def _split_keys(keys: bytes) -> list[bytes]:
    return [keys[i : i + 32] for i in range(0, len(keys), 32)]
