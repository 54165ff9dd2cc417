"""Decides when a node that was restored from a backup may take part in consensus again.

A committee's only member has no other member to ask what it signed after its backup. It can only
ask its partners: the other accounts, whose nodes follow its log. It fetches their batches, and
orders nothing until every partner has shown that it holds no more. Only the owner can end the wait
earlier.

See docs/adr/0083-founders-and-splits.md.
"""

import logging
from contextlib import suppress

import trio

from crdt.facts import Bucket
from crdt.replica import LOG_ENTRIES_MAX, ReplicaFull
from identity.keys import compute_peer_id, parse_peer_id
from node.feature import HistoryCut
from node.ledger.recovery.light_nodes import LightCheck
from node.ledger.recovery.schemas import (
    AwaitedPartner,
    LedgerSplit,
    Recovery,
    describe_awaited,
)
from node.ledger.recovery.side_files import SideFiles
from node.ledger.recovery.splits import Splits
from node.logger.lines import about
from node.machine.clock import read_clock_ms, read_timer_ms
from node.place import NodeContext, Place
from node.problem import Problem
from node.services.trading import AWAITS_PARTNERS
from protocols.bounded import put_newest
from protocols.ledger.briefs.messages import WantBriefs
from protocols.messages import CommitteeMessage, Status
from protocols.step import Step

logger = logging.getLogger("econode.recovery")

WAIT_MS_MIN = 20_000
"""The shortest time that a restored node waits after startup.

Every running node redials within this time. So a partner gets to report even if it joined so
recently that no known batch mentions it.
"""
ADMIT_STRANGERS_MS = 30 * 86_400_000
"""For this long after a restore, peers without an account may connect, because their account may
have been created by a batch that the restore lost.
"""
UNPROVEN_MS = 30_000
"""A peer without an account is believed when it claims to have more batches, but only until no new
batch has been fetched for this long.
"""
CLAIMS_MAX = 4_096
POLL_SECONDS = 0.25
IDLE_SECONDS = 10.0
_PARTNERS_SHOWN_MAX = 4
_BUCKETS: tuple[Bucket, ...] = ("free", "bonded", "locked", "escrow")


class RestoreWait:
    """Tracks the partners' log positions, and ends the wait once none of them is ahead.

    Ending the wait clears the flag `is_restored` in the node's stored consensus votes.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._splits = node.services[Splits]
        self._claims: dict[tuple[bytes, bytes], tuple[int, bool]] = {}
        """For each committee and peer, the log position that the peer says it has reached, and
        whether the peer is a light node (one that stores no batches).
        """
        self._progress = (0, node.started_ms)
        """The founding committee's last position, and when this node reached it."""
        self._warned_absent: list[str] | None = None
        """The absent partners that were last named in a logged warning."""

    async def load(self) -> None:
        node = self._node
        node.driver.add_tap(Status, self._on_status)
        node.obstacles.append(self._find_obstacle)
        node.logs.is_held_back = self._holds_log_back

    async def run(self) -> None:
        node = self._node
        while True:
            places = [place for place in node.places.values() if place.seat.core.memory.is_restored]
            node.transport.admit_strangers(self._may_have_lost_accounts())
            for place in places:
                if not place.seat.is_halted and self._can_end_wait(place):
                    await self._end_wait(place)
            self._dial_and_warn()
            await trio.sleep(POLL_SECONDS if places else IDLE_SECONDS)

    def handle(self, peer: bytes, message: WantBriefs) -> None:
        """Note a light node's position: it holds no batches, but knows how far the log went."""
        self._node.services[LightCheck].handle(peer, message)
        if message.position is not None:
            self._record_claim(peer, message.committee, message.position, is_light=True)

    def list_alarms(self) -> list[str]:
        problems = map(self._find_obstacle, self._node.places.values())
        return [
            f"{problem.detail}; {problem.remedy}" for problem in problems if problem is not None
        ]

    def describe(self, committee: bytes) -> Recovery:
        place = self._node.places[committee]
        is_waiting = place.seat.core.memory.is_waiting_alone()
        return Recovery(
            position=place.chain.get_position(),
            time_ms=place.chain.get_time_ms(),
            waiting=is_waiting,
            awaited=tuple(self._list_awaited(place)) if is_waiting else (),
            splits=tuple(
                LedgerSplit(split.peer, split.position, split.stops)
                for split in self._splits.list_splits(place)
            ),
        )

    async def resume(self, committee: bytes) -> Recovery:
        """End the wait or a split on the owner's command, giving up batches that only peers hold.

        Raises Problem.
        """
        place = self._node.places[committee]
        if not place.seat.core.is_member:
            raise Problem(
                "not-a-member",
                "only a member can go on with its own history, because nobody else orders batches",
                remedy="to take the members' history, stop this node: econode ledger rejoin",
                status=409,
            )
        is_waiting = place.seat.core.memory.is_waiting_alone()
        with trio.CancelScope(shield=True):
            await self._splits.settle(place)
            if is_waiting and place is self._node.main:
                self._skip_own_log()
            if is_waiting:
                await self._end_wait(place)
            else:
                await self._wait_for_driver()
        return self.describe(committee)

    def _skip_own_log(self) -> None:
        """Advance the position of this node's personal log past any entries that the restore lost,
        so that it never signs two entries for one position.

        The jump grows with time, so two restores of one backup continue at different positions.
        """
        age_s = max(0, read_clock_ms() - self._node.genesis.created_ms) // 1000
        with suppress(ReplicaFull):  # a full log takes no further entries anyway
            self._node.logs.skip_ahead(LOG_ENTRIES_MAX + age_s)

    # --- peers that may hold lost batches -----------------------------------------------------

    def _on_status(self, peer: bytes, message: CommitteeMessage) -> bool:
        assert isinstance(message, Status)
        self._record_claim(peer, message.committee, message.executed, is_light=False)
        return False  # not consumed: consensus gets the message, too

    def _record_claim(
        self, peer: bytes, committee: bytes, position: int, *, is_light: bool
    ) -> None:
        place = self._node.places.get(committee)
        if place is not None and place.seat.core.memory.is_waiting_alone():
            put_newest(self._claims, (committee, peer), (position, is_light), CLAIMS_MAX)

    def _list_partners(self, place: Place) -> list[bytes]:
        """List the partners: the other accounts that have credits or have run a node. The list may
        grow as lost batches are fetched.
        """
        state = place.chain.state
        logs = self._node.logs.replica
        return [
            key
            for key in state.stake.accounts()
            if key != self._node.key.public
            and not state.is_closed(key)
            and (logs.get_count(key) or any(state.stake.get(key, bucket) for bucket in _BUCKETS))
        ]

    def _list_awaited(self, place: Place) -> list[AwaitedPartner]:
        """List the partners that this node still waits for, each with the reason.

        Peers known to hold a conflicting history are left out: their batches are of no use.
        """
        logs = self._node.logs
        position = place.chain.get_position()
        claims = self._list_claims(place)
        conflicting = {parse_peer_id(split.peer) for split in self._splits.list_splits(place)}
        awaited = []
        for peer in sorted({*self._list_partners(place), *claims} - conflicting):
            name = compute_peer_id(peer)
            if peer not in claims:
                has_node = logs.replica.get_count(peer) > 0
                awaited.append(AwaitedPartner(name, "away" if has_node else "unseen"))
                continue
            claimed, is_light = claims[peer]
            if claimed > position:
                awaited.append(AwaitedPartner(name, "light" if is_light else "ahead", claimed))
            elif not is_light and place.is_account(peer) and not self._is_own_log_synced_with(peer):
                awaited.append(AwaitedPartner(name, "comparing"))
        return awaited

    def _list_claims(self, place: Place) -> dict[bytes, tuple[int, bool]]:
        """The log positions that peers claim, each with whether the peer is a light node.

        Anybody can make up a key and a claim, so a peer without an account counts only while
        fetched batches keep arriving (`UNPROVEN_MS`).
        """
        position = self._node.main.chain.get_position()
        now_ms = read_timer_ms()
        last_position, advanced_ms = self._progress
        if position != last_position:
            advanced_ms = now_ms
            self._progress = position, advanced_ms
        believes_strangers = now_ms < advanced_ms + UNPROVEN_MS
        return {
            peer: claim
            for (committee, peer), claim in self._claims.items()
            if committee == place.id and (believes_strangers or place.is_account(peer))
        }

    def _is_own_log_synced_with(self, peer: bytes) -> bool:
        """Whether this node has got back all entries of its personal log that `peer` holds."""
        return not self._holds_log_back() or self._node.logs.poll_caught_up_with(peer)

    def _can_end_wait(self, place: Place) -> bool:
        """Whether the wait after a restore can end, because no peer can still hold anything that
        this node signed and then lost.
        """
        core = place.seat.core
        committee = place.committee
        if not core.is_member:
            # This node may have been a member, and voted, in an epoch after its backup. In any
            # quorum of members at least one would know of that epoch, so wait for a quorum.
            synced_members = sum(map(self._is_own_log_synced_with, committee.members))
            return (
                place.seat.catch_up.count_members_not_ahead() >= committee.q
                and synced_members > committee.f
            )
        if not core.memory.is_waiting_alone() or self._list_awaited(place):
            return False
        # Partners may have joined after the backup, so an empty list of awaited partners proves
        # nothing. Wait until some account has reported and all have had time to dial.
        was_answered = any(id_ == place.id and place.is_account(key) for id_, key in self._claims)
        has_listened = read_timer_ms() - self._node.started_ms >= WAIT_MS_MIN
        return was_answered and has_listened and core.executed > 0

    def _holds_log_back(self) -> bool:
        """Whether writes to this node's personal log must wait until the restore has ended."""
        return self._node.main.seat.core.memory.needs_end_wait()

    def _may_have_lost_accounts(self) -> bool:
        core = self._node.main.seat.core
        is_recent = read_clock_ms() < self._splits.record.restored_ms + ADMIT_STRANGERS_MS
        is_alone = core.is_member and core.committee.n == 1
        return core.memory.is_waiting_alone() or (is_alone and is_recent)

    # --- ending and reporting the wait --------------------------------------------------------

    async def _end_wait(self, place: Place) -> None:
        was_alone = place.seat.core.memory.is_waiting_alone()
        if was_alone:
            await self._node.services[SideFiles].rewind(
                HistoryCut(place, place.chain.get_position() + 1)
            )
        self._node.driver.force_post(place.seat.end_wait)
        await self._wait_for_driver()
        if was_alone and not place.seat.core.memory.is_restored:
            logger.warning(
                "this restored node orders operations again, from position %d on",
                place.chain.get_position(),
                extra=about("restore_ended", committee=place.name),
            )

    async def _wait_for_driver(self) -> None:
        """Wait until the consensus driver has handled everything that was queued before."""
        is_done = trio.Event()

        def mark_done(_: int) -> Step:
            is_done.set()
            return Step()

        self._node.driver.force_post(mark_done)
        await is_done.wait()

    def _dial_and_warn(self) -> None:
        """Dial the awaited partners, and log a warning when the set of absent ones changes.

        Partners only know this node's old address, so a node that has moved must dial them.
        """
        place = self._node.main
        is_waiting = place.seat.core.memory.is_waiting_alone()
        self._node.dial("recovery", self._list_partners(place) if is_waiting else ())
        awaited = self._list_awaited(place) if is_waiting else []
        absent = [partner.peer_id for partner in awaited if partner.state in ("away", "unseen")]
        if (problem := self._find_obstacle(place)) is not None and absent != self._warned_absent:
            self._warned_absent = absent
            logger.warning("%s; %s", problem.detail, problem.remedy, extra=about("restore_waits"))

    def _find_obstacle(self, place: Place) -> Problem | None:
        if not place.seat.core.memory.is_waiting_alone():
            return None
        awaited = self._list_awaited(place)
        partners = ", ".join(map(describe_awaited, awaited[:_PARTNERS_SHOWN_MAX]))
        if len(awaited) > _PARTNERS_SHOWN_MAX:
            partners += f" and {len(awaited) - _PARTNERS_SHOWN_MAX} more"
        if not awaited:
            partners = "any partner that joined after the backup"
            if self._claims:
                partners += f", until {WAIT_MS_MIN // 1000} s after its start"
        return Problem(
            AWAITS_PARTNERS,
            "this node was restored or has rejoined, and orders nothing until it has all batches"
            f" that its partners hold. It has reached position {place.chain.get_position()}, and"
            f" waits for {partners}",
            remedy="have the partners start their nodes. If they run, make sure that the old home"
            " does not: it would keep them from this one. To go on without them:"
            " econode ledger resume",
            status=503,
        )
