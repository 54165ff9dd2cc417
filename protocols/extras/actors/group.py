"""One group of actors on one host: takes the group over, hands it on, and authorises calls.

A group is the unit of replication. The host that runs it is its holder. To become the holder, a
host needs a new fence: a fencing token, which it gets from the ledger.
"""

import msgspec

from protocols.extras.actors.calls import PendingActorCalls
from protocols.extras.actors.deployment import Deployment, compute_id
from protocols.extras.actors.holder import Holder, is_enough
from protocols.extras.actors.mailroom import NOTHING, Mailroom
from protocols.extras.actors.messages import (
    ActorAnswer,
    ActorCall,
    AnyPart,
    GroupBeat,
    GroupClaim,
    GroupFetch,
    GroupHandOver,
    GroupOutbid,
    GroupPage,
    GroupPromise,
    GroupPropose,
    GroupStored,
    Outcome,
)
from protocols.extras.actors.records import NEWEST, PROGRAM, GroupStatus
from protocols.extras.actors.replica import ActorReplica
from protocols.extras.actors.step import ActorSetting, PaxosState

PATIENCE_MS = 1_300
RANK_MS = 300
"""A host suspects that the holder has failed after PATIENCE_MS of silence, plus RANK_MS for each
host ahead of it in the group's order, so that hosts do not all take over at once.
"""
ASK_MS = 500
PAID_MS_MAX = 60_000
"""The longest backoff of a host whose takeovers keep failing; each new fence costs a fee."""
HAND_OVER_MS = 4_000
"""In a handover, the holder waits this long for running messages to finish, and then this long
again for the new host to take over.
"""
UNDECIDED_MAX = 16
RATE_MS = 5_000
MESSAGES_PER_LOAD = 6_000
"""This many messages a minute add as much load as one idle group."""


class HostedGroup:
    """One host's part in one group. Methods raise InvalidSchema if a stored record is damaged."""

    def __init__(
        self,
        setting: ActorSetting,
        calls: PendingActorCalls,
        id_: bytes,
        deployment: Deployment,
        standing: PaxosState,
    ) -> None:
        self._setting = setting
        self._calls = calls
        self.id = id_
        self.replica = ActorReplica(setting, id_, standing)
        self.holder: Holder | None = None
        self.mailroom: Mailroom | None = None
        self.is_pinned = False
        """The group was moved here by hand, so load balancing leaves it here."""
        self.per_minute = self._counted = self._counted_ms = 0
        self._missing: dict[bytes, GroupPromise] | None = None
        """While this host asks the others whether the holder has gone silent: the answers of those
        that say so. None at other times.
        """
        self._wanted_above: int | None = None
        """While this host waits for a new fence: the fence that it had promised when it asked."""
        self._ask_ms = self._fruitless = 0
        self._heir: bytes | None = None
        self._heir_ms = 0
        self._is_heir_told = False
        self.follow(deployment)
        if not standing.promised:
            self._want_fence()

    @property
    def load(self) -> int:
        if self.mailroom is None:
            return 0
        return 1 + self.per_minute // MESSAGES_PER_LOAD

    def follow(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.replica.hosts_version = deployment.hosts_version
        rank = deployment.rank_hosts(self.id).index(self._setting.me)
        self._patience_ms = PATIENCE_MS + rank * RANK_MS
        if self.holder is not None:
            self.holder.deployment = deployment

    def handle(self, peer: bytes, part: AnyPart) -> None:
        replica = self.replica
        holder = self.holder
        if isinstance(part, ActorCall):
            self._on_call(peer, part)
            return
        if peer not in self.deployment.all_hosts or not replica.standing.promised:
            return
        match part:
            case GroupPropose():
                replica.on_propose(peer, part)
            case GroupStored() if holder is not None:
                holder.on_stored(peer, part)
            case GroupBeat():
                replica.on_beat(peer, part)
            case GroupClaim():
                replica.on_claim(peer, part)
            case GroupPromise():
                self._on_promise(peer, part)
            case GroupFetch():
                if replica.on_fetch(peer, part) and holder is not None:
                    holder.remind(peer)
            case GroupPage() if holder is None or holder.takes_pages():
                replica.on_page(peer, part)
            case GroupHandOver() if part.fence >= replica.standing.promised:
                self._want_fence()
            case GroupOutbid() if holder is not None and part.fence > holder.fence:
                if part.has_vote:
                    self.resign()
                else:  # a new host, which follows only fences issued after it joined
                    self._want_fence()
        if self.holder is not None and replica.standing.promised > self.holder.fence:
            self.resign()

    def on_timer(self) -> None:
        now_ms = self._setting.now_ms
        replica = self.replica
        if self.holder is not None:
            self.holder.on_timer()
            if self.holder.has_ended:
                self.resign()
        elif self._wanted_above is not None or not replica.misses_holder():
            self._missing = None
        elif now_ms >= max(self._ask_ms, replica.heard_ms + self._patience_ms):
            self._missing = self._missing or {}
            self._ask_ms = now_ms + ASK_MS
            claim = GroupClaim(self.id, 0)
            self._setting.step.sends += [(host, claim) for host in self.deployment.all_hosts]
        if self.mailroom is not None:
            self.mailroom.on_timer()
        if now_ms - self._counted_ms >= RATE_MS:
            handled = 0 if self.mailroom is None else self.mailroom.handled
            self.per_minute = (handled - self._counted) * 60_000 // (now_ms - self._counted_ms)
            self._counted = handled
            self._counted_ms = now_ms
            self._setting.store.forget(self.id, replica.standing.head.age_ms)

    def go_on(self) -> None:
        """Start serving, continue a handover, or propose pending changes, after inputs were
        handled.
        """
        holder = self.holder
        if holder is None or self._is_settled(holder):
            return
        if self.mailroom is None and holder.is_serving:
            self.mailroom = Mailroom(self._setting, holder, self._calls)
            self._fruitless = 0
        if self.mailroom is not None:
            self._go_on_handing(holder, self.mailroom)
        holder.go_on()

    def _is_settled(self, holder: Holder) -> bool:
        """Whether `go_on` has nothing to do, which is true of most groups most of the time."""
        mailroom = self.mailroom
        return (
            mailroom is not None
            and self._heir is None
            and not mailroom.is_paused
            and self._setting.me in self.deployment.hosts
            and holder.is_settled()
        )

    # --- taking over, and handing on ----------------------------------------------------------

    def _on_promise(self, peer: bytes, promise: GroupPromise) -> None:
        head = self.replica.standing.head
        if promise.applied > head.index:
            self.replica.fetch(peer)
        if self.holder is not None:
            self.holder.on_promise(peer, promise)
        elif self._missing is not None and self.replica.misses_holder():
            self._missing[peer] = promise
            if is_enough(self._missing, head, self.deployment):
                self._want_fence()

    def _want_fence(self) -> None:
        if self._wanted_above is None:
            self._missing, self._wanted_above = None, self.replica.standing.promised
            self._setting.step.wants_fence.append(self.id)

    def on_fence(self, fence: int) -> None:
        """Use the fence that this group asked for: to take the group over, or, if this host is new
        to the group, to join it as a replica.
        """
        wanted_above = self._wanted_above
        self._wanted_above = None
        promised = self.replica.standing.promised
        if not promised:
            self.replica.begin(fence)
        elif wanted_above == promised < fence:  # otherwise another host claimed the group first
            is_pinned = self.is_pinned
            self.resign()
            self.holder = Holder(self._setting, self.replica, self.deployment, fence)
            self.is_pinned, self._fruitless = is_pinned, min(self._fruitless + 1, 16)
            self._ask_ms = self._setting.now_ms + min(PAID_MS_MAX, 100 << self._fruitless)

    def resign(self) -> None:
        """Stop being the holder. Undecided changes are dropped, and their callers try again."""
        asked = [] if self.mailroom is None else self.mailroom.list_asked()
        if self.holder is not None:
            self.holder.has_ended = True
        self.holder = self.mailroom = self._heir = None
        self.is_pinned = False
        self._counted = 0
        for peer, call in asked:
            self._turn_away(peer, call, "elsewhere")

    def list_heirs(self) -> dict[bytes, int]:
        """The other hosts that could run the group now, with their loads."""
        present = {} if self.holder is None else self.holder.list_present()
        named = (host for host in self.deployment.hosts if host != self._setting.me)
        return {host: present[host] for host in named if host in present}

    def hand_over(self, heir: bytes) -> None:
        if self._heir is None:
            self._heir = heir
            self._is_heir_told = False
            self._heir_ms = self._setting.now_ms + HAND_OVER_MS

    def leave(self) -> bool:
        """Hand the group to the host with the least load. False if there is none."""
        if heirs := self.list_heirs():
            self.hand_over(min(heirs, key=heirs.__getitem__))
        return bool(heirs)

    def _go_on_handing(self, holder: Holder, mailroom: Mailroom) -> None:
        setting = self._setting
        if setting.me not in holder.head.hosts and setting.me not in self.deployment.hosts:
            self.leave()
        is_late = setting.now_ms >= self._heir_ms
        if self._heir is None or self._is_heir_told:
            self._heir = None if is_late else self._heir
        elif is_late or not (mailroom.running or holder.undecided):
            holder.remind(self._heir)
            setting.step.sends.append((self._heir, GroupHandOver(self.id, holder.fence)))
            self._is_heir_told = True
            self._heir_ms = setting.now_ms + HAND_OVER_MS
        mailroom.is_paused = self._heir is not None

    # --- calls --------------------------------------------------------------------------------

    def _on_call(self, peer: bytes, call: ActorCall) -> None:
        deployment, holder, mailroom = self.deployment, self.holder, self.mailroom
        caller = peer if call.sender is None else call.sender.owner
        is_ours = caller == deployment.owner or caller in deployment.all_hosts
        if holder is None or mailroom is None:
            self._turn_away(peer, call, "elsewhere" if holder is None else "busy")
        elif self._heir or holder.undecided > UNDECIDED_MAX or not self._speaks_for(peer, call):
            self._turn_away(peer, call, "busy")
        elif reason := _refuse(deployment, call, caller, is_ours):
            mailroom.answer(peer, call, "refused", reason)
        elif call.verb == "read":
            mailroom.confirm(peer, call, "done", mailroom.read(call.key))
        elif call.verb == "status":
            mailroom.confirm(peer, call, "done", self._describe(holder, mailroom))
        elif call.verb == "install":
            mailroom.confirm(peer, call, "done", NOTHING)
            mailroom.program = compute_id(call.arguments)
            holder.write(PROGRAM + mailroom.program, call.arguments)
            holder.write(NEWEST, mailroom.program)
        elif call.verb == "move":
            self._move(peer, call, mailroom)
        elif not mailroom.program:
            self._turn_away(peer, call, "busy")
        else:
            mailroom.take(peer, call, caller, 0 if is_ours else deployment.price)

    def _speaks_for(self, peer: bytes, call: ActorCall) -> bool:
        if call.sender is None:
            return True
        found = self._setting.find(call.sender.owner, call.sender.name)
        return found is not None and peer in found.all_hosts

    def _move(self, peer: bytes, call: ActorCall, mailroom: Mailroom) -> None:
        """Move the group to the host that the call names. That host answers once it runs it."""
        if call.arguments == self._setting.me:
            self.is_pinned = True
            mailroom.confirm(peer, call, "done", NOTHING)
            return
        if call.arguments in self.list_heirs():
            self.hand_over(call.arguments)
        mailroom.answer(peer, call, "busy")

    def _describe(self, holder: Holder, mailroom: Mailroom) -> bytes:
        status = GroupStatus(
            program=mailroom.program.hex(),
            hosts_version=holder.head.hosts_version,
            copies=[host for host in holder.list_present() if host in self.deployment.hosts],
            awake=mailroom.count_awake(),
            backlog=mailroom.count_backlog(),
            per_minute=self.per_minute,
        )
        return msgspec.json.encode(status)

    def _turn_away(self, peer: bytes, call: ActorCall, outcome: Outcome) -> None:
        replica = self.replica
        is_known = replica.holder != self._setting.me and not replica.misses_holder()
        known = (replica.holder if is_known else None, replica.standing.promised)
        answer = ActorAnswer(self.id, call.id, call.number, outcome, b"", *known)
        self._setting.step.sends.append((peer, answer))


def _refuse(deployment: Deployment, call: ActorCall, caller: bytes, is_ours: bool) -> bytes:
    """The reason for which `caller` may not make this call; empty if the call is allowed."""
    if call.verb in ("install", "move"):
        is_owner = caller == deployment.owner and call.sender is None
        return b"" if is_owner else b"only its owner may do that"
    if call.verb in ("read", "status"):
        may_read = call.sender is None and (is_ours or caller in deployment.readers)
        if may_read:
            return b""
        return b"its owner has not named this account as a reader"
    if call.group != deployment.name_group(deployment.find_group(call.key)):
        return b"that actor belongs to another group"
    if call.verb == "call" and call.number:
        return b"a call has no number"
    if is_ours or deployment.is_open or caller in deployment.callers:
        return b""
    return b"its owner has not named this account as a caller"
