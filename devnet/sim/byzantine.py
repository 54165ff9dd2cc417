"""Tampers with the messages that the simulator's Byzantine members send.

A Byzantine member runs the program's real core and lies only with its own key: a sender between its
core and the network delays, drops, changes and re-signs messages. Twins are two processes with one
key, each of which talks to one side of the committee (Bano et al., Twins, 2020).
"""

import hashlib
from collections.abc import Iterable
from random import Random
from typing import TYPE_CHECKING

import msgspec

from devnet.sim.mutate import (
    equivocate,
    falsify_chunk,
    falsify_offer,
    leave_out,
    leave_views,
    mutate,
    prepare_own,
    propose_another,
    usurp,
    weaken_certificates,
)
from devnet.sim.plan import VIEW_LIES, ByzantineMember, Habit
from protocols.messages import (
    Batches,
    CarryNewView,
    CarryViewChange,
    GiveState,
    Hop,
    OfferState,
    Propose,
    Status,
    Submit,
    Votes,
)
from protocols.router import AnyHop

if TYPE_CHECKING:
    from devnet.sim.member import SimulatedMember
    from devnet.sim.world import World

MUTATED_SHARE = 0.25
SLOW_MS = (150, 700, 1_500, 1_900)
"""The possible delays of a slow member's messages; all are below the view change timeout."""
AFTER_OFFER_MS = (0, 50, 200, 400)
"""The possible delays between a liar's true offer of a state and its false one. They are below
`OFFER_WAIT_MS`, the time for which the receiver collects offers.
"""
BOTH = 2


class Sender:
    """The sender of an honest member: every message is sent at once."""

    def __init__(self, world: World, member: SimulatedMember) -> None:
        self._world = world
        self._member = member

    def send(self, to: bytes | None, message: Hop) -> None:
        self._world.send_frame(self._member, to, message)

    def hears(self, source: SimulatedMember) -> bool:
        """Whether this process receives the messages that `source` sends to this process's key."""
        return True

    def listen(self, message: AnyHop) -> AnyHop:
        """The part of an incoming message that this process passes to its core."""
        return message


class _Liar(Sender):
    """The base of dishonest senders, which may send each receiver a different message, or none."""

    def __init__(self, world: World, member: SimulatedMember, liar: ByzantineMember) -> None:
        super().__init__(world, member)
        self._random = Random(world.plan.seed * 31 + member.id)

    def send(self, to: bytes | None, message: Hop) -> None:
        for key in [to] if to is not None else self._others():
            for changed, late_ms in self.choose(key, message):
                self._world.send_frame(self._member, key, changed, late_ms)

    def choose(self, to: bytes, message: Hop) -> Iterable[tuple[Hop, int]]:
        """The messages to send to `to` instead of `message`, each with its delay in ms."""
        return ((message, 0),)

    def _others(self) -> list[bytes]:
        committee = self._member.core.committee
        return [key for key in committee.members if key != self._member.public]

    def _first_others(self) -> list[bytes]:
        """The other founding members."""
        return [key for key in self._world.committee.members if key != self._member.public]

    def _count(self, what: str) -> None:
        self._world.fault_counts[what] += 1


class _Twin(_Liar):
    """One of two processes with the same key. Each exchanges messages with only one side of the
    committee; some members are on both sides."""

    def __init__(self, world: World, member: SimulatedMember, liar: ByzantineMember) -> None:
        super().__init__(world, member, liar)
        sides = Random(world.plan.seed * 17 + member.index)
        self._sides = {key: sides.choice((0, 1, BOTH)) for key in world.committee.members}
        self._side = member.id // 100

    def choose(self, to: bytes, message: Hop) -> Iterable[tuple[Hop, int]]:
        if self._sides.get(to, BOTH) in (self._side, BOTH):
            self._count("twins")
            return ((message, 0),)
        return ()

    def hears(self, source: SimulatedMember) -> bool:
        return self._sides.get(source.public, BOTH) in (self._side, BOTH)


class _Mutator(_Liar):
    """Changes some of its messages, signs them again, and repeats old ones.

    It may also have one habit, a lie that it tells at every opportunity. One of `VIEW_LIES` puts
    the same false claim into every view change. "boast" claims to have executed batches that do not
    exist, and proposes nothing. "restless" keeps asking for the next view. "another_batch" proposes
    other batches than its NEW-VIEW announced. "weak_proofs" forwards the ends of epochs without a
    quorum's signatures. "false_state" offers states that no quorum certified, sometimes after an
    honest offer of the same state.
    """

    def __init__(self, world: World, member: SimulatedMember, liar: ByzantineMember) -> None:
        super().__init__(world, member, liar)
        self._said: list[Hop] = []
        self._habit = liar.habit
        self._is_alike = liar.alike
        self._lie = liar.habit if liar.habit in VIEW_LIES else None
        self._carried: dict[bytes, bytes] = {}
        """By the digest of each true VIEW-CHANGE, the false statement that was sent instead."""

    def send(self, to: bytes | None, message: Hop) -> None:
        if to is not None or not self._is_alike:
            super().send(to, message)
            return
        for changed, late_ms in self.choose(b"", message):
            self._world.send_frame(self._member, None, changed, late_ms)

    def choose(self, to: bytes, message: Hop) -> Iterable[tuple[Hop, int]]:
        random = self._random
        if self._habit != "boast" or not isinstance(message, Status):
            self._remember(message)  # kept for replay, but never a boaster's true status
        if self._habit == "false_state" and isinstance(message, OfferState):
            return self._offer(message)
        indulged = self._indulge(message)
        if indulged is not None:
            self._count("mutate")
            return ((part, 0) for part in indulged)
        if random.random() >= MUTATED_SHARE:
            return ((message, 0),)
        self._count("mutate")
        key = self._member.key
        committee = self._member.core.committee
        if random.random() < 0.2:
            return ((random.choice(self._said), 0), (message, 0))
        if isinstance(message, Votes) and random.random() < 0.1:
            return ((usurp(random, key, committee, self._member.core), 0), (message, 0))
        changed = mutate(random, key, committee, message, self._lie)
        if random.random() < 0.3:
            return ((changed, 0), (message, 0))
        return ((changed, 0),)

    def _remember(self, message: Hop) -> None:
        if len(self._said) < 64:
            self._said.append(message)
        elif self._random.random() < 0.1:
            self._said[self._random.randrange(64)] = message

    def _indulge(self, message: Hop) -> list[Hop] | None:
        """The messages that this member sends instead of `message` because of its habit; None if
        the habit does not affect this message.
        """
        key = self._member.key
        committee = self._member.core.committee
        if self._lie is not None:
            return self._lie_of_views(message, self._lie)
        if self._habit == "weak_proofs" and isinstance(message, Batches):
            return [weaken_certificates(message)]
        if self._habit == "false_state" and isinstance(message, GiveState):
            return [falsify_chunk(message)]
        if self._habit == "boast" and isinstance(message, Status):
            return [msgspec.structs.replace(message, executed=message.executed + 1_000)]
        if self._habit == "boast" and isinstance(message, Propose):
            return []
        if self._habit == "another_batch" and isinstance(message, Propose):
            expected = self._member.core.views.expected
            return propose_another(key, committee, message, expected, is_null=False)
        if self._habit == "restless" and isinstance(message, Status):
            core = self._member.core
            return [message, leave_views(key, committee, core, core.view + 1)]
        return None

    def _offer(self, message: OfferState) -> Iterable[tuple[Hop, int]]:
        """Choose at random how to lie when offering a state to a member that is behind.

        There are three ways. It sends a false offer. Or it sends only the true offer, so that it
        can send false chunks to a member that accepts. Or it sends the true offer, which the
        receiver remembers as verified, and then a false one for the same state.
        """
        self._count("mutate")
        random = self._random
        committee = self._member.core.committee
        false = falsify_offer(random, self._member.key, committee, message)
        match random.randrange(3):
            case 0:
                return ((false, 0),)
            case 1:
                return ((message, 0),)
        return ((message, 0), (false, random.choice(AFTER_OFFER_MS)))

    def _lie_of_views(self, message: Hop, lie: Habit) -> list[Hop] | None:
        """Put the same false claim into every view change. The VIEW-CHANGE is sent early, so that
        the next primary builds on it."""
        key = self._member.key
        core = self._member.core
        committee = core.committee
        match message:
            case CarryViewChange() | CarryNewView():
                changed = mutate(self._random, key, committee, message, lie, self._carried)
                if isinstance(changed, CarryViewChange):
                    digest = hashlib.sha256(message.statement).digest()
                    self._carried[digest] = changed.statement
                return [changed]
            case Propose():
                return propose_another(key, committee, message, core.views.expected, is_null=True)
            case Status():
                early = leave_views(key, committee, core, core.view + 1)
                return [message, mutate(self._random, key, committee, early, lie)]
        return None


class _Silent(_Liar):
    """Sends nothing from some time on."""

    def __init__(self, world: World, member: SimulatedMember, liar: ByzantineMember) -> None:
        super().__init__(world, member, liar)
        self._from_ms = self._random.choice((0, 5_000, world.plan.safety_ms))

    def choose(self, to: bytes, message: Hop) -> Iterable[tuple[Hop, int]]:
        if self._world.now_ms < self._from_ms:
            return ((message, 0),)
        self._count("silent")
        return ()


class _Slow(_Liar):
    """Sends everything late, but not so late that others time out at once."""

    def __init__(self, world: World, member: SimulatedMember, liar: ByzantineMember) -> None:
        super().__init__(world, member, liar)
        self._late_ms = self._random.choice(SLOW_MS)

    def choose(self, to: bytes, message: Hop) -> Iterable[tuple[Hop, int]]:
        self._count("slow")
        return ((message, self._late_ms),)


class _Selective(_Liar):
    """Sends to some members only."""

    def __init__(self, world: World, member: SimulatedMember, liar: ByzantineMember) -> None:
        super().__init__(world, member, liar)
        others = self._first_others()
        self._heard_by = set(self._random.sample(others, self._random.randrange(len(others))))

    def choose(self, to: bytes, message: Hop) -> Iterable[tuple[Hop, int]]:
        if to in self._heard_by:
            return ((message, 0),)
        self._count("selective")
        return ()


class _Equivocator(_Liar):
    """For every position, sends half of the members a conflicting proposal and
    conflicting votes.
    """

    def __init__(self, world: World, member: SimulatedMember, liar: ByzantineMember) -> None:
        super().__init__(world, member, liar)
        others = self._first_others()
        self._fooled = set(self._random.sample(others, (len(others) + 1) // 2))
        self._other_digests: dict[tuple[int, int], bytes] = {}

    def choose(self, to: bytes, message: Hop) -> Iterable[tuple[Hop, int]]:
        if to not in self._fooled:
            return ((message, 0),)
        self._count("equivocate")
        extra: Iterable[tuple[Hop, int]] = ()
        key = self._member.key
        committee = self._member.core.committee
        changed = equivocate(key, committee, message, self._other_digests)
        if isinstance(changed, Propose):
            extra = ((prepare_own(key, committee, changed), 0),)
        return ((changed, 0), *extra)


class _Censor(_Liar):
    """Ignores one client's operations from some time on. As primary it still proposes all
    others."""

    def __init__(self, world: World, member: SimulatedMember, liar: ByzantineMember) -> None:
        super().__init__(world, member, liar)
        self._victim = world.foundation.clients[0].public
        self._from_ms = self._random.choice((0, 5_000, 12_000))

    def listen(self, message: AnyHop) -> AnyHop:
        if not isinstance(message, Submit) or self._world.now_ms < self._from_ms:
            return message
        self._count("censor")
        return leave_out(message, self._victim)


_SENDERS: dict[str, type[_Liar]] = {
    "twins": _Twin,
    "mutate": _Mutator,
    "silent": _Silent,
    "slow": _Slow,
    "selective": _Selective,
    "equivocate": _Equivocator,
    "censor": _Censor,
}


def make_sender(world: World, member: SimulatedMember, liar: ByzantineMember | None) -> Sender:
    """The sender of a member; it is honest if `liar` is None."""
    if liar is None:
        return Sender(world, member)
    return _SENDERS[liar.behaviour](world, member, liar)
