"""The plan of one simulation: everything that its seed decides, as plain values.

A plan is made from its seed before the simulation (the world) starts. So a single fault can be
removed while the rest stays the same, which is how a failing case is shrunk. Times are simulated
milliseconds since the start. Faults happen in the first phase, the safety phase. Then all faults
end (the world is healed), except that Byzantine members (liars) stay Byzantine. Of the n members, f
may be faulty.
"""

from random import Random
from typing import Literal, get_args

import msgspec

from protocols.pbft.committee import compute_faults

FaultKind = Literal[
    "power_loss",
    "cut",
    "partition",
    "pause",
    "clock_jump",
    "disk_full",
    "loss_burst",
    "corrupt_burst",
    "delay_burst",
    "deaf",
    "link_drop",
]
PowerLoss = Literal["idle", "before_sync", "torn", "after_sync", "half_sent"]
Behaviour = Literal["twins", "mutate", "silent", "slow", "selective", "equivocate", "censor"]
ViewLie = Literal[
    "no_certificates", "one_less", "nulls", "false_base", "false_certificates", "repeated"
]
"""False claims in VIEW-CHANGEs and NEW-VIEWs (`mutate_views.py`)."""
Habit = Literal[ViewLie, "boast", "restless", "another_batch", "weak_proofs", "false_state"]
VIEW_LIES: tuple[ViewLie, ...] = get_args(ViewLie)
HABITS: tuple[Habit, ...] = get_args(Habit)
POWER_LOSSES: tuple[PowerLoss, ...] = get_args(PowerLoss)
BEFORE_LOAD = "before_load"
"""A power loss when the last chunk of a fetched state is on disk, but the state is not loaded
yet."""
BEHAVIOURS: tuple[Behaviour, ...] = get_args(Behaviour)
LostKind = Literal[
    "prepare",
    "odd_prepare",
    "commit",
    "head",
    "checkpoint",
    "propose",
    "view_change",
    "new_view",
    "batches",
    "body",
]
LOST_KINDS: tuple[LostKind, ...] = (
    *("prepare", "prepare", "commit", "commit", "commit", "head", "head", "checkpoint"),
    *("propose", "propose", "view_change", "new_view", "batches", "body", "odd_prepare"),
)
"""Messages that a deaf member does not receive (`deafness.py`); the more interesting kinds are
listed more than once."""
PRIMARY = -1
"""Stands in a fault's `nodes` for the primary of the highest view when the fault begins."""
SAFETY_MS = 30_000
HEALED_MS = 30_000
HEALED_MS_MAX = 400_000
COMMITS_MIN = 50
"""The number of batches that every simulation must have committed by its end."""
FAULTS_MAX = 10
STORM_MS = 3_500
STORM_SHARE = 0.2
CHANGES_SHARE = 0.2
VOTES_SHARE = 0.02
AWAY_SHARE = 0.12
HIDDEN_SHARE = 0.15
UNSTABLE_SHARE = 0.02
STOPPED_SHARE = 0.1
STOP_MS_MAX = 1_000
SEEDS_MAX = 1 << 40
"""Larger than any seed. Added to a seed, it gives a random stream that no other world uses."""
SKEW_MS_MAX = 50
JUMP_MS_MAX = 3_600_000


class SimulatedFault(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One fault from `at_ms` until `until_ms`. `nodes` are indexes of members, or `PRIMARY`; the
    meaning of `value` and `detail` depends on the kind (see `faults.py`)."""

    kind: FaultKind
    at_ms: int
    until_ms: int
    nodes: tuple[int, ...] = ()
    value: int = 0
    detail: str = ""


class ByzantineMember(msgspec.Struct, frozen=True, omit_defaults=True):
    """A member that violates the protocol."""

    node: int
    behaviour: Behaviour
    habit: Habit | None = None
    """A lie that a member with the behaviour `mutate` repeats, besides its random changes."""
    alike: bool = False
    """Whether a mutating member sends the same false message to all, instead of a new one to
    each."""


class MembershipChange(msgspec.Struct, frozen=True):
    """A membership change: `node` joins, leaves, is voted out (`remove`), or is replaced by the
    first spare node by vote. Nodes from index `n` on are spares: they follow the log from the
    start, and are members once they have joined."""

    at_ms: int
    node: int
    kind: Literal["join", "leave", "remove", "replace"]


class LinkConditions(msgspec.Struct, frozen=True, kw_only=True):
    """The delays and fault rates of all connections; rates are in millionths of the frames."""

    delay_ms: int = 1
    jitter_ms: int = 4
    loss_ppm: int = 0
    duplicate_ppm: int = 0
    reorder_ppm: int = 0
    corrupt_ppm: int = 0


HEALED_LINK = LinkConditions()
SLOW_LINK = LinkConditions(delay_ms=200, jitter_ms=200)
"""A slow network for the healed phase: timeouts must grow until they fit its delays."""


class WorldPlan(msgspec.Struct, frozen=True, kw_only=True):
    """Everything that happens in a world, from start to end."""

    seed: int
    n: int
    safety_ms: int = SAFETY_MS
    healed_ms: int = HEALED_MS
    healed_ms_max: int = HEALED_MS_MAX
    commits_min: int = COMMITS_MIN
    link: LinkConditions = LinkConditions()
    healed_link: LinkConditions = HEALED_LINK
    sync_ms: int = 0
    """The longest duration of a synced write; with 0, writes take no time."""
    skews_ms: tuple[int, ...] = ()
    operation_pause_ms: int = 1_000
    operations_at_once: int = 1
    pipelines: bool = False
    """Whether the primary makes another proposal while one is pending, even for a
    single operation.
    """
    clients: int = 1
    """The number of clients that send payments; each submits `operations_at_once` after every
    pause.
    """
    hearers: tuple[int, ...] = ()
    """The indexes of the members that those clients can reach; if empty, they reach all."""
    has_tasks: bool = False
    checkpoint_batches: int = 20
    chunk_bytes: int = 0
    """The size of the chunks in which a state is transferred; with 0 it is the normal size."""
    transfer_batches_min: int = 0
    """A member that is behind by more batches than this fetches a whole state, and every checkpoint
    keeps a snapshot. With 0 the normal settings apply.
    """
    byzantine: tuple[ByzantineMember, ...] = ()
    faults: tuple[SimulatedFault, ...] = ()
    spares: int = 0
    changes: tuple[MembershipChange, ...] = ()
    tells_links: bool = False
    """Whether members are notified when another one's process ends or starts."""
    accuses: bool = False
    """Whether a member that sees evidence of equivocation submits it, so that the offender is
    expelled.
    """

    @property
    def semantics(self) -> int:
        """The version of the rules: the oldest one that supports everything in this plan."""
        is_newest = any(change.kind in ("remove", "replace") for change in self.changes)
        return 3 if is_newest or self.has_votes else 1

    @property
    def has_votes(self) -> bool:
        """Whether sellers vote on the result of every other task. It is derived from the seed's
        number, not drawn, so that it shifts no other random choice."""
        return self.has_tasks and self.n >= 4 and self.seed % 16 == 7

    @property
    def tells_refusals(self) -> bool:
        """Whether members also learn that a broken connection could not be restored at once. Like
        `has_votes`, it is derived from the seed's number."""
        return self.seed % 8 == 7

    def count_faults(self) -> int:
        return len(self.faults) + len(self.byzantine)


def make_plan(seed: int, n: int, *, safety_ms: int = SAFETY_MS) -> WorldPlan:
    """The plan of a seed for a committee of `n`; the same on every machine."""
    random = Random(seed * 1_000 + n)
    byzantine = _choose_byzantine(random, n)
    pipelines = random.random() < 0.15
    plan = WorldPlan(
        seed=seed,
        n=n,
        safety_ms=safety_ms,
        link=_choose_link(random),
        healed_link=SLOW_LINK if random.random() < 0.05 else HEALED_LINK,
        sync_ms=random.choice((0, 0, 1, 2, 10)),
        skews_ms=tuple(random.randint(-SKEW_MS_MAX, SKEW_MS_MAX) for _ in range(n)),
        pipelines=pipelines,
        operations_at_once=random.choice((2, 4)) if pipelines else 1,
        clients=2 if any(b.behaviour == "censor" for b in byzantine) else 1,
        has_tasks=random.random() < 0.1,
        checkpoint_batches=random.choice((10, 20)),
        byzantine=byzantine,
        faults=_choose_faults(random, n, safety_ms, {b.node for b in byzantine}),
        transfer_batches_min=random.choice((0, 1, 5)),
    )
    plan = plan if plan.has_tasks else _change_members(random, plan)
    plan = msgspec.structs.replace(plan, tells_links=random.random() < 0.6)
    plan = _send_away(random, plan) if random.random() < AWAY_SHARE else plan
    plan = _hide_clients(random, plan)
    plan = _keep_unstable(random, plan) if random.random() < UNSTABLE_SHARE else plan
    plan = _vote(random, plan) if random.random() < VOTES_SHARE else plan
    return _stop_in_order(Random(seed * 1_000 + n + SEEDS_MAX), plan)


def _stop_in_order(random: Random, plan: WorldPlan) -> WorldPlan:
    """In some plans, turn power losses into orderly stops, which the member knows of in advance."""
    if random.random() >= STOPPED_SHARE:
        return plan
    faults = tuple(
        msgspec.structs.replace(
            fault, value=random.randint(1, min(STOP_MS_MAX, fault.until_ms - fault.at_ms - 1))
        )
        if fault.kind == "power_loss" and fault.until_ms - fault.at_ms > 1
        else fault
        for fault in plan.faults
    )
    return msgspec.structs.replace(plan, faults=faults)


def _send_away(random: Random, plan: WorldPlan) -> WorldPlan:
    """Add a fault that keeps one member down for long, so that after its restart it has to fetch a
    state in many small chunks.
    """
    honest = sorted(set(range(plan.n)) - {liar.node for liar in plan.byzantine})
    away = SimulatedFault(
        kind="power_loss",
        at_ms=random.choice((200, 5_000)),
        until_ms=random.randrange(plan.safety_ms // 2, plan.safety_ms),
        nodes=(random.choice(honest),),
        detail="idle",
    )
    again = (_interrupt_load(random, plan, away),) if random.random() < 0.3 else ()
    faults = (away, *again, *plan.faults)
    faults = tuple(sorted(faults, key=lambda f: (f.at_ms, f.until_ms, f.kind)))
    liars = plan.byzantine
    if liars and liars[0].behaviour == "mutate" and random.random() < 0.7:
        liars = (msgspec.structs.replace(liars[0], habit="false_state"), *liars[1:])
    return msgspec.structs.replace(
        plan,
        faults=faults,
        byzantine=liars,
        checkpoint_batches=random.choice((5, 10)),
        transfer_batches_min=1,
        chunk_bytes=random.choice((256, 1_024)),
    )


def _keep_unstable(random: Random, plan: WorldPlan) -> WorldPlan:
    """Add faults that drop all checkpoint votes, and then cut everybody's power. Without stable
    checkpoints the members reach the limit of the positions that they may order.
    """
    everybody = tuple(range(plan.n + plan.spares))
    loss_ms = random.randrange(plan.safety_ms // 2, plan.safety_ms - 2_000)
    until_ms = loss_ms + random.choice((50, 1_000))
    deaf = SimulatedFault(
        kind="deaf", at_ms=0, until_ms=until_ms, nodes=everybody, detail="checkpoint"
    )
    loss = SimulatedFault(
        kind="power_loss", at_ms=loss_ms, until_ms=until_ms, nodes=everybody, detail="idle"
    )
    faults = tuple(sorted((*plan.faults, deaf, loss), key=lambda f: (f.at_ms, f.until_ms, f.kind)))
    return msgspec.structs.replace(plan, faults=faults, checkpoint_batches=5)


def _interrupt_load(random: Random, plan: WorldPlan, away: SimulatedFault) -> SimulatedFault:
    """Make a second power loss for the member that was `away`: it strikes when the member has
    fetched a state but not loaded it. The member restarts soon enough to be offered that state
    again.
    """
    until_ms = away.until_ms + random.choice((800, 1_500, 4_000))
    return SimulatedFault(
        kind="power_loss",
        at_ms=away.until_ms + 1,
        until_ms=min(plan.safety_ms, until_ms),
        nodes=away.nodes,
        detail=BEFORE_LOAD,
    )


def _hide_clients(random: Random, plan: WorldPlan) -> WorldPlan:
    """In some plans, let the paying clients reach only f+1 honest members.

    That is enough, since all others join a view change that f+1 members ask for. Plans with
    membership changes are left alone, because those f+1 must stay members.
    """
    if plan.changes or plan.accuses or random.random() >= HIDDEN_SHARE:
        return plan
    honest = sorted(set(range(plan.n)) - {liar.node for liar in plan.byzantine})
    known = random.sample(honest, compute_faults(plan.n) + 1)
    return msgspec.structs.replace(plan, hearers=tuple(sorted(known)))


def _change_members(random: Random, plan: WorldPlan) -> WorldPlan:
    """In some plans, let spare nodes join, members leave and offenders be expelled. Enough members
    stay to tolerate the liars.
    """
    accuses = bool(plan.byzantine) and random.random() < 0.5
    if random.random() >= CHANGES_SHARE:
        return msgspec.structs.replace(plan, accuses=accuses)
    n = plan.n
    latest_ms = plan.safety_ms - 2_000
    spares = random.randint(1, 2)
    changes = [
        MembershipChange(random.randrange(1_000, latest_ms), n + i, "join") for i in range(spares)
    ]
    if compute_faults(n - 1) >= len(plan.byzantine):
        goes = random.choice([*range(n), *range(n, n + spares)])
        changes.append(MembershipChange(random.randrange(2_000, latest_ms), goes, "leave"))
    changes.sort(key=lambda change: (change.at_ms, change.node))
    return msgspec.structs.replace(plan, spares=spares, changes=tuple(changes), accuses=accuses)


def _vote(random: Random, plan: WorldPlan) -> WorldPlan:
    """Add a vote that removes or replaces a member, unless the plan has other membership changes,
    tasks, clients that reach only some members, or fewer than four members."""
    if plan.n < 4 or plan.changes or plan.has_tasks or plan.hearers:
        return plan
    is_safe = compute_faults(plan.n - 1) >= len(plan.byzantine)
    kind: Literal["remove", "replace"] = (
        "remove" if is_safe and random.random() < 0.5 else "replace"
    )
    change = MembershipChange(
        random.randrange(1_000, plan.safety_ms - 2_000), random.randrange(plan.n), kind
    )
    return msgspec.structs.replace(plan, spares=1, changes=(change,))


def _choose_byzantine(random: Random, n: int) -> tuple[ByzantineMember, ...]:
    f = compute_faults(n)
    count = random.choice((0, *range(1, f + 1), f)) if f else 0
    nodes = random.sample(range(n), count)
    first = random.choice((0, 0, 1, None))
    if nodes and first is not None and first not in nodes:
        nodes[0] = first  # the primaries of the first views can do the most harm
    nodes.sort()
    liars = tuple(_choose_liar(random, node) for node in nodes)
    if liars and liars[0].habit is not None and 1 not in nodes and random.random() < 0.6:
        # Make the liar with a habit the primary of view 1, so that it sends a NEW-VIEW.
        second = msgspec.structs.replace(liars[0], node=1)
        liars = tuple(sorted((second, *liars[1:]), key=lambda liar: liar.node))
    return liars


def _choose_liar(random: Random, node: int) -> ByzantineMember:
    behaviour = random.choice((*BEHAVIOURS, "mutate", "mutate"))
    if behaviour != "mutate":
        return ByzantineMember(node, behaviour)
    habit = random.choice((None, None, *HABITS))
    return ByzantineMember(node, behaviour, habit, random.random() < 0.5)


def _choose_link(random: Random) -> LinkConditions:
    """Draw the network's quality. Half of the time it only delays frames, so that the effects of
    the other faults show on their own.
    """
    if random.random() < 0.5:
        return LinkConditions(
            delay_ms=random.choice((0, 1, 5)), jitter_ms=random.choice((0, 3, 10))
        )
    return LinkConditions(
        delay_ms=random.choice((1, 5, 40)),
        jitter_ms=random.choice((5, 20, 200)),
        loss_ppm=random.choice((0, 1_000, 20_000, 100_000)),
        duplicate_ppm=random.choice((0, 10_000, 50_000)),
        reorder_ppm=random.choice((0, 50_000, 500_000)),
        corrupt_ppm=random.choice((0, 0, 1_000, 10_000)),
    )


def _choose_faults(
    random: Random, n: int, safety_ms: int, liars: set[int]
) -> tuple[SimulatedFault, ...]:
    """Draw a plan's faults. The members whose clocks jump and the `liars` are at most f
    together."""
    if random.random() < STORM_SHARE:
        return _make_storm(random, n, safety_ms)
    jumpers = [node for node in range(n) if node not in liars]
    random.shuffle(jumpers)
    jumpers = jumpers[: max(0, compute_faults(n) - len(liars))]
    count = random.choice((0, 1, 2, 3, 5, FAULTS_MAX))
    faults: list[SimulatedFault] = []
    for _ in range(count):
        at_ms = random.randrange(200, safety_ms - 100)
        if faults and random.random() < 0.5:
            # Start soon after the previous fault: faults during a view change find the most bugs.
            at_ms = min(safety_ms - 100, faults[-1].at_ms + random.randrange(3_000))
        faults.append(_choose_fault(random, n, at_ms, safety_ms, jumpers))
    return tuple(sorted(faults, key=lambda fault: (fault.at_ms, fault.until_ms, fault.kind)))


def _make_storm(random: Random, n: int, safety_ms: int) -> tuple[SimulatedFault, ...]:
    """Draw a series of faults that forces view changes: one primary after another is cut off, or
    its proposals do not get beyond one phase."""
    faults: list[SimulatedFault] = []
    for at_ms in range(500, safety_ms - STORM_MS, STORM_MS):
        until_ms = at_ms + random.choice((1_000, 2_600, STORM_MS))
        kind: FaultKind = random.choice(("partition", "pause", "power_loss", "deaf", "deaf"))
        nodes: tuple[int, ...] = (PRIMARY,)
        detail = ""
        if kind == "power_loss":
            detail = random.choice(POWER_LOSSES)
        elif kind == "deaf":
            spared = random.choice((-1, random.randrange(n)))
            nodes = tuple(node for node in range(n) if node != spared)
            detail = random.choice(("prepare", "odd_prepare", "commit", "propose", "new_view"))
        faults.append(
            SimulatedFault(kind=kind, at_ms=at_ms, until_ms=until_ms, nodes=nodes, detail=detail)
        )
        if random.random() < 0.5:
            # Also drop the votes that certify executed batches. Otherwise VIEW-CHANGEs would have
            # hardly any prepared batches to carry over.
            everybody = tuple(range(n))
            until_ms = at_ms + STORM_MS
            faults.append(
                SimulatedFault(
                    kind="deaf", at_ms=at_ms, until_ms=until_ms, nodes=everybody, detail="head"
                )
            )
    return tuple(faults)


def _choose_fault(
    random: Random, n: int, at_ms: int, safety_ms: int, jumpers: list[int]
) -> SimulatedFault:
    node = PRIMARY if random.random() < 0.4 else random.randrange(n)
    until_ms = min(safety_ms, at_ms + random.choice((50, 400, 1_500, 4_000, 10_000)))
    kinds: tuple[FaultKind, ...] = (
        *("power_loss", "power_loss", "power_loss", "cut", "cut", "partition", "partition"),
        *("pause", "disk_full", "loss_burst", "corrupt_burst", "delay_burst"),
        *("deaf", "deaf", "deaf", "link_drop"),
        *(("clock_jump",) if jumpers else ()),
    )
    kind = random.choice(kinds)
    match kind:
        case "power_loss":
            # Sometimes everybody at once, as if they shared a power socket.
            everyone = random.random() < 0.3
            nodes = tuple(range(n)) if everyone else (node,)
            detail: str = random.choice(POWER_LOSSES)
            return SimulatedFault(
                kind=kind, at_ms=at_ms, until_ms=until_ms, nodes=nodes, detail=detail
            )
        case "cut" | "link_drop":
            other = random.randrange(n)
            nodes = random.choice(((node, other), (other, node)))
            return SimulatedFault(kind=kind, at_ms=at_ms, until_ms=until_ms, nodes=nodes)
        case "partition":
            size = random.randrange(1, max(2, n))
            nodes = tuple(sorted(random.sample(range(n), size)))
            if random.random() < 0.4:
                nodes = (PRIMARY,)
            return SimulatedFault(kind=kind, at_ms=at_ms, until_ms=until_ms, nodes=nodes)
        case "clock_jump":
            value = random.choice((-JUMP_MS_MAX, -5_000, 5_000, JUMP_MS_MAX))
            # Not PRIMARY: at most f members may lie or have bad clocks.
            node = random.choice(jumpers)
            return SimulatedFault(
                kind=kind, at_ms=at_ms, until_ms=until_ms, nodes=(node,), value=value
            )
        case "deaf":
            size = random.choice((1, n, random.randrange(1, n + 1)))
            nodes = tuple(sorted(random.sample(range(n), size)))
            lost = random.choice(LOST_KINDS)
            return SimulatedFault(
                kind=kind, at_ms=at_ms, until_ms=until_ms, nodes=nodes, detail=lost
            )
        case "loss_burst" | "corrupt_burst" | "delay_burst":
            value = random.choice((20_000, 100_000, 400_000))
            return SimulatedFault(kind=kind, at_ms=at_ms, until_ms=until_ms, value=value)
    return SimulatedFault(kind=kind, at_ms=at_ms, until_ms=until_ms, nodes=(node,))
