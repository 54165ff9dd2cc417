"""Detects a split: a peer holds a history of a committee that contradicts this node's.

The node then pauses its seat (its consensus replica) in that committee. A split comes about when a
member orders batches although it has lost some: it resumed after a restore without waiting for a
partner, or an old copy of its data directory was started. A split ends when either side takes the
other's history, or when a member's owner decides to keep this one.

See docs/adr/0083-founders-and-splits.md.
"""

import logging
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import cast

import trio
from msgspec.structs import replace

from identity import envelope
from identity.errors import InvalidBytes, InvalidCertificate
from identity.keys import compute_peer_id, parse_peer_id
from node.ledger.recovery.record import (
    SPLITS_MAX,
    RecoveryRecord,
    Split,
    read_record,
    write_record,
)
from node.ledger.served import read_digests
from node.logger.lines import about
from node.machine.clock import read_clock_ms
from node.place import NodeContext, Place
from node.problem import Problem
from protocols.bounded import put_newest
from protocols.ledger.splits import OwnBatch, SplitSearch, compute_digest
from protocols.messages import (
    COMMIT_KIND,
    VOTE_BYTES_MAX,
    Batches,
    CommittedBatch,
    CommitteeMessage,
    FetchBatches,
    Status,
    decode_vote,
)
from protocols.pbft.committee import Committee
from protocols.pbft.proof import check_commit_proof
from protocols.step import Step

logger = logging.getLogger("econode.recovery")

STUCK_SECONDS = 1.5
"""Two histories are compared once the shorter one has not grown for this long."""
RECHECK_SECONDS, AGREED_SECONDS = 3.0, 30.0
"""The pause before a peer's history is compared again. `AGREED_SECONDS` applies if the peer sends
no head hash, is not ahead, and showed no split.
"""
ANSWER_SECONDS_MAX = 10.0
SEEN_SECONDS = 60.0
"""If a split does not stop this node, its alarm is shown only until the other peer has been silent
for this long.
"""
COMPARISONS_MAX = 4
"""The most comparisons of histories that run at once. A comparison with a committee member starts
even if this limit is reached.
"""
PEERS_MAX = 4_096


@dataclass(slots=True)
class _PeerLog:
    """How a peer's log of one committee compares with ours. Times are `trio.current_time()`."""

    shared: int = -1
    """The length of the shorter of the two logs."""
    shared_s: float = 0.0
    equal: int = -1
    """The position up to which the last comparison found the logs equal."""
    seen_s: float = 0.0
    due_s: float = 0.0
    """The earliest time of the next comparison; infinite while one is under way."""


def _orders_alone(place: Place) -> bool:
    core = place.seat.core
    return core.is_member and core.committee.n == 1 and not core.memory.is_restored


class Splits:
    """Compares a peer's history of a committee with this node's when the peer's `Status` message
    suggests that they conflict, and records each conflict (split) that it finds.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self.record = RecoveryRecord()
        self._file_error = ""
        self._peers: dict[tuple[bytes, bytes], _PeerLog] = {}
        self._pending_fetches: dict[
            tuple[bytes, bytes], tuple[int, trio.MemorySendChannel[Batches]]
        ] = {}
        self._nursery: trio.Nursery | None = None
        self._comparing = 0

    async def load(self) -> None:
        """Load the recorded splits before any message arrives, so that a restart stays paused."""
        try:
            self.record = read_record(self._node.home.path)
        except Problem as problem:
            self._file_error = f"{problem.detail}; {problem.remedy}"
        self._node.driver.add_tap(Status, self._on_status)
        self._node.driver.add_tap(Batches, self._on_batches)
        self._node.obstacles.append(self._find_obstacle)
        await self._apply()

    async def run(self) -> None:
        async with trio.open_nursery() as self._nursery:
            await trio.sleep_forever()

    def list_splits(self, place: Place) -> list[Split]:
        return [split for split in self.record.splits if split.committee == place.id.hex()]

    def list_alarms(self) -> list[str]:
        alarms = [self._file_error] if self._file_error else []
        for place in self._node.places.values():
            if (problem := self._find_obstacle(place)) is not None:
                alarms.append(f"{problem.detail}; {problem.remedy}")
            alarms += [
                f"{split.describe()}. This node's history goes on; the other node's owner must"
                " run `econode ledger rejoin`"
                for split in self.list_splits(place)
                if not split.stops and self._was_peer_seen_recently(place, split)
            ]
        return alarms

    async def settle(self, place: Place) -> None:
        """Record the owner's decision to keep this node's history, and resume.

        No other history that exists by now can stop the node again. Raises Problem.
        """
        committee = place.id.hex()
        record = replace(self.record.settle(committee, read_clock_ms()), source=None)
        splits = (
            replace(split, stops=False) if split.committee == committee else split
            for split in record.splits
        )
        record = replace(record, splits=tuple(splits))
        write_record(self._node.home.path, record)
        self.record = record
        await self._apply()

    def _find_obstacle(self, place: Place) -> Problem | None:
        split = next((split for split in self.list_splits(place) if split.stops), None)
        if split is None:
            return None
        remedy = (
            "to take the other history, stop this node and run `econode ledger rejoin`, which lists"
            " the operations that are lost; or have the other node's owner do that"
        )
        if place.seat.core.is_member:
            remedy += ". To keep this history without that node: `econode ledger resume`"
        detail = f"{split.describe()}, so this node confirms no payments"
        return Problem("ledger-split", detail, remedy=remedy, status=503)

    def _was_peer_seen_recently(self, place: Place, split: Split) -> bool:
        peer_log = self._peers.get((place.id, parse_peer_id(split.peer)))
        return peer_log is not None and trio.current_time() < peer_log.seen_s + SEEN_SECONDS

    def _find_split(self, place: Place, peer: bytes) -> Split | None:
        splits = self.list_splits(place)
        name = compute_peer_id(peer) if splits else ""
        return next((split for split in splits if split.peer == name), None)

    # --- peers' messages ----------------------------------------------------------------------

    def _on_status(self, peer: bytes, message: CommitteeMessage) -> bool:
        """Start a comparison if one is due. Returns whether to hide the message from consensus."""
        place = self._node.places.get(message.committee)
        status = cast(Status, message)
        if place is None or self._nursery is None:
            return False
        if (source := self._find_source(place)) is not None:
            return compute_peer_id(peer) != source
        peer_log = self._peers.get((place.id, peer)) or _PeerLog()
        put_newest(self._peers, (place.id, peer), peer_log, PEERS_MAX)
        peer_log.seen_s = now_s = trio.current_time()
        if (shared := min(status.executed, place.chain.get_position())) != peer_log.shared:
            peer_log.shared = shared
            peer_log.shared_s = now_s
        has_slot = self._comparing < COMPARISONS_MAX or place.committee.is_member(peer)
        if (
            now_s >= peer_log.due_s
            and has_slot
            and self._should_compare(place, peer, status, peer_log)
        ):
            peer_log.due_s = inf
            self._comparing += 1
            self._nursery.start_soon(self._compare, place, peer, status, peer_log, shared)
        return self._must_compare_first(place, status, peer_log)

    def _must_compare_first(self, place: Place, status: Status, peer_log: _PeerLog) -> bool:
        """Whether to ignore a peer's `Status` until the histories have been compared.

        A `Status` may lack the hash of the peer's newest entry, and the batches that it offers may
        then belong to a conflicting history. If this node is the committee's only member and
        fetched them unchecked, it would execute and sign a history that it has abandoned.
        """
        core = place.seat.core
        is_ahead = not status.head and status.executed > core.executed > 0
        return _orders_alone(place) and is_ahead and peer_log.equal != core.executed

    def _find_source(self, place: Place) -> str | None:
        """Return the only peer from which this node may take batches; None if any peer will do.

        The restriction applies to a committee's only member after `econode ledger rejoin`. The
        owner chose that peer's history, and other peers may still hold the abandoned one.
        """
        source = self.record.source
        if source is None or source.committee != place.id.hex():
            return None
        is_before = place.chain.get_position() < source.position
        if is_before and place.seat.core.memory.is_waiting_alone():
            return source.peer
        return None

    def _should_compare(
        self, place: Place, peer: bytes, status: Status, peer_log: _PeerLog
    ) -> bool:
        """Whether the peer's `Status` is a reason to compare histories.

        Logs of different lengths are no reason, as long as the shorter one keeps growing.
        """
        if self._find_split(place, peer) is not None:
            return True  # the split may have ended
        if not peer_log.shared:
            return False
        if not status.head:  # only the batches can then show a split
            return place.committee.f == 0
        lead = status.executed - place.chain.get_position()
        if lead == 0:
            return status.head != place.chain.get_head()
        if lead > 0 and _orders_alone(place):
            return True  # the only member's log grows by its own batches, even in a split
        is_stuck = peer_log.seen_s - peer_log.shared_s >= STUCK_SECONDS
        # Compare at once if this node is far behind: it would otherwise catch up by copying the
        # peer's state, and lose its own history without noticing the split.
        return is_stuck or lead > place.seat.catch_up.transfer_batches_min

    def _on_batches(self, peer: bytes, message: CommitteeMessage) -> bool:
        """Pass a response to its comparison. Returns whether to hide it from consensus."""
        pending = self._pending_fetches.get((message.committee, peer))
        answer = cast(Batches, message)
        if pending is None:
            return False
        start, reply_channel = pending
        if answer.batches and answer.batches[0].seq != start:
            return False
        del self._pending_fetches[message.committee, peer]
        reply_channel.send_nowait(answer)
        return bool(answer.batches)  # an empty response may also be for the replica's own request

    # --- comparing ----------------------------------------------------------------------------

    async def _compare(
        self, place: Place, peer: bytes, status: Status, peer_log: _PeerLog, shared: int
    ) -> None:
        pause_s = RECHECK_SECONDS
        try:
            await place.flush()
            split = self._find_split(place, peer)
            last = shared
            if split is not None and await self._must_check_split_position(place, split, status):
                last = min(shared, split.position)
            heads_match = await self._has_same_head(place, status, last)
            search = SplitSearch(0 if heads_match else last)  # 0: nothing is left to compare
            while (position := search.position) is not None:
                answer = await self._fetch(place, peer, position)
                search.handle_answer(
                    answer, await self._read_own(place, position, len(answer.batches))
                )
            peer_log.equal = last if search.is_equal() else -1
            if search.is_equal() and split is not None:
                await self._clear_split(place, split)
            elif search.found is not None and split is None:
                await self._record_split(place, peer, search.found, search.is_first())
            elif split is None and not status.head and status.executed <= shared:
                pause_s = AGREED_SECONDS
        except trio.TooSlowError:
            logger.debug("a peer did not send its batches", extra=about("comparison_ended"))
        except InvalidBytes as error:
            self._node.transport.faults.note(peer, f"another history: {error}")
        finally:
            self._comparing -= 1
            self._pending_fetches.pop((place.id, peer), None)
            peer_log.due_s = trio.current_time() + pause_s

    async def _must_check_split_position(self, place: Place, split: Split, status: Status) -> bool:
        """Whether a known split must be checked at its own position, because equal later entries
        would not show that it has ended.

        That is so if the peer sends no hashes, or if this node has copied the peer's state and
        thereby silently lost operations. Otherwise the split ends once both logs have the same
        newest entry. The batches at the split's position may then still differ, since two empty
        batches with different times can give the same entry.
        """
        begin = await self._node.ledger.get_begin(place.id)
        has_skipped = begin is not None and begin.position >= split.position
        return not status.head or (split.stops and has_skipped)

    async def _has_same_head(self, place: Place, status: Status, last: int) -> bool:
        """Whether the peer's log ends at position `last`, with the same entry as this node's."""
        if status.executed != last or not status.head:
            return False
        return status.head == await self._node.ledger.get_entry_hash(place.id, last)

    async def _fetch(self, place: Place, peer: bytes, position: int) -> Batches:
        """Fetch the peer's batches from `position` on. Raises TooSlowError."""
        send, receive = trio.open_memory_channel[Batches](1)
        self._pending_fetches[place.id, peer] = position, send
        self._node.send_to(peer, FetchBatches(committee=place.id, start=position))
        with trio.fail_after(ANSWER_SECONDS_MAX):
            return await receive.receive()

    async def _read_own(self, place: Place, start: int, count: int) -> dict[int, OwnBatch]:
        rows = await read_digests(self._node.ledger, place.id, start, count)
        return {position: OwnBatch(digest, previous) for position, digest, previous in rows}

    async def _record_split(
        self, place: Place, peer: bytes, batch: CommittedBatch, is_first: bool
    ) -> None:
        """Record a split, if the peer's differing batch has a valid proof. Raises InvalidBytes."""
        signers = self._check_proof(place, batch)
        if signers is None:
            return
        votes = (envelope.parse(data, size_max=VOTE_BYTES_MAX) for data in batch.proof)
        signed_ms = max(decode_vote(COMMIT_KIND, vote.payload).clock_ms for vote in votes)
        split = Split(
            committee=place.id.hex(),
            peer=compute_peer_id(peer),
            position=batch.seq,
            signed_ms=signed_ms,
            is_first=is_first,
            stops=not self._is_settled(place, signed_ms)
            and self._is_credible(place, peer, signers),
        )
        logger.error(
            "ALARM: %s; see `econode status`",
            split.describe(),
            extra=about("ledger_split", committee=place.name, position=split.position),
        )
        splits = sorted((*self.record.splits, split), key=lambda split: split.stops)[-SPLITS_MAX:]
        await self._store(tuple(splits))

    def _check_proof(self, place: Place, batch: CommittedBatch) -> Committee | None:
        """Verify the batch's COMMITs, and return the committee that signed them.

        None if this node no longer knows those members, or if the batch lies beyond the end of
        their epoch: honest members commit such batches, and then discard them. Raises InvalidBytes.
        """
        if not batch.proof:
            raise InvalidCertificate("a batch without COMMITs")
        epoch = envelope.parse(batch.proof[0], size_max=VOTE_BYTES_MAX).epoch
        signers = place.chain.find_committee(epoch)
        next_committee = place.chain.find_committee(epoch + 1)
        if signers is None or (next_committee is not None and batch.seq > next_committee.start):
            return None
        digest = compute_digest(batch)
        check = place.seat.core.check
        check_commit_proof(signers, batch.seq, digest, batch.proof, check)
        return signers

    def _is_credible(self, place: Place, peer: bytes, signers: Committee) -> bool:
        """Whether the conflicting history is credible enough to stop this node: the current members
        signed it, or more than f of them (the tolerated number of faults) hold it.

        Former members could sign a false history at no risk, and must not be able to stop their
        successors.
        """
        current = place.committee
        holders = {peer, *(parse_peer_id(split.peer) for split in self.list_splits(place))}
        return (
            signers.members == current.members or sum(map(current.is_member, holders)) > current.f
        )

    def _is_settled(self, place: Place, signed_ms: int) -> bool:
        """Whether the owner has already rejected all other histories signed up to `signed_ms`."""
        settled_ms = self.record.settled_ms.get(place.id.hex(), -1)
        return place.seat.core.is_member and signed_ms <= settled_ms

    async def _clear_split(self, place: Place, split: Split) -> None:
        logger.warning(
            "the split of the ledger has ended: %s has this node's history again",
            split.peer,
            extra=about("split_ended", committee=place.name, position=split.position),
        )
        ended = (split.committee, split.peer)
        await self._store(
            tuple(other for other in self.record.splits if (other.committee, other.peer) != ended)
        )

    async def _store(self, splits: tuple[Split, ...]) -> None:
        """Store the splits and apply them. They take effect even if the file cannot be written."""
        self.record = replace(self.record, splits=splits)
        try:
            write_record(self._node.home.path, self.record)
            self._file_error = ""
        except Problem as problem:
            self._file_error = f"{problem.detail}; {problem.remedy}"
        await self._apply()

    async def _apply(self) -> None:
        """Pause consensus in each committee that a split stops, and resume it in the others."""
        self._node.transport.witnesses = {parse_peer_id(split.peer) for split in self.record.splits}
        for place in list(self._node.places.values()):
            if place.seat.is_paused:
                await place.flush()
            problem = self._find_obstacle(place)
            if problem is not None and not place.seat.is_paused:
                place.seat.pause()
            elif problem is None and place.seat.is_paused:
                self._node.driver.force_post(partial(self._resume_seat, place))

    def _resume_seat(self, place: Place, now_ms: int) -> Step:
        if self._find_obstacle(place) is not None:  # another split was found meanwhile
            return Step()
        return place.seat.unpause(place.chain.get_position(), now_ms)
