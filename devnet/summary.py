"""Summarizes a devnet run: its results as numbers, and whether all of them are as expected.

Everything counted here comes from the nodes' ledger files, which the devnet reads and replays. Only
memory, messages and state roots are what the nodes reported about themselves.
"""

import hashlib
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

import msgspec

from crdt import facts
from devnet import invariants
from devnet.byzantine import costs
from devnet.byzantine.costs import CheatOutcome
from devnet.command_report import CommandReport, render_report
from devnet.history import CommitteeHistory
from devnet.invariants import InvariantViolation
from devnet.market_report import FirstMarketReport, render_market
from devnet.phases import Latency, measure_phases
from devnet.roles import BYZANTINE, MAYBE_SLASHED, Role
from identity.keys import compute_peer_id
from node import file_stats

LARGEST_SHOWN = 10
VIOLATIONS_MAX = 100


class Seconds(msgspec.Struct, frozen=True, kw_only=True):
    """The durations of a run, in seconds.

    `setup` lasts from the first process until the network is ready, and `job` from reading the
    first file to the end of the last task. `plain` is the same computation in one process without a
    network.
    """

    setup: float
    job: float
    plain: float


class Restarted(msgspec.Struct, frozen=True, kw_only=True):
    """The node that was killed on purpose; `caught_up_s` counts from the kill, None if never."""

    node: str
    was: str
    position: int
    caught_up_s: float | None = None


class DevnetSummary(msgspec.Struct, frozen=True, kw_only=True):
    """A run's results, as --json prints them.

    `ok` says whether the run was as expected, and `invariants` lists the violations if not.
    """

    ok: bool
    nodes: int
    byzantine: int
    seed: int | None
    tasks: int
    settled: int
    failed: int
    wrong_results_accepted: int
    conserved: bool
    roots_equal: bool
    invariants: tuple[str, ...]
    slashed: tuple[str, ...]
    liars: tuple[str, ...]
    """The nodes that had to be slashed (lose their deposit). `cheats` lists all dishonest nodes."""
    banned: tuple[str, ...]
    seconds: Seconds
    tasks_per_second: float
    phases: dict[str, Latency]
    phase_times: str = "agreed time of the records"
    operations: int
    batches: int
    messages: int
    rss_bytes: dict[str, int]
    grades: dict[str, int]
    scores: dict[str, int]
    restarted: Restarted | None
    troubles: tuple[str, ...]
    """The injected faults, in order."""
    longest_wait_s: float
    """The longest time that an operation waited to be ordered."""
    served: float
    """The share of the time in which an operation was ordered within a second."""
    folder: str | None
    """Where the homes are; None if they were removed."""
    cheats: tuple[CheatOutcome, ...] = ()
    command: CommandReport | None = None
    """The command that ran before the tasks. Its failure is also in `invariants`."""
    market: FirstMarketReport | None = None
    """The agents that competed first, if the run has four honest nodes and no faults. A failure
    is also in `invariants`."""


@dataclass(slots=True)
class Observed:
    """The observations of one run, from which `summarise` computes the summary."""

    nodes: int
    seed: int | None
    liars: Collection[bytes]
    """The keys of the nodes that must be slashed."""
    files: Mapping[bytes, str]
    """File name by task."""
    plain: Mapping[str, bytes]
    """The expected output by file name, computed in one process without a network."""
    seconds: Seconds
    results: dict[bytes, bytes] = field(default_factory=dict)
    """The output by task, as the buyer's API returned it."""
    histories: Sequence[CommitteeHistory] = ()
    violations: list[InvariantViolation] = field(default_factory=list)
    """The violations found by replaying the ledger files."""
    heads: Mapping[str, Mapping[int, bytes]] = field(default_factory=dict)
    roots: Mapping[str, Mapping[int, bytes]] = field(default_factory=dict)
    banned: Collection[str] = ()
    kept_out: Collection[str] = ()
    """The PeerIds that some other node has banned from connecting."""
    messages: int = 0
    rss_bytes: Mapping[str, int] = field(default_factory=dict)
    restarted: Restarted | None = None
    troubles: tuple[str, ...] = ()
    longest_wait_s: float = 0.0
    served: float = 1.0
    faults: list[str] = field(default_factory=list)
    """Other failures, in words."""
    folder: str = ""
    roles: Mapping[bytes, Role] = field(default_factory=dict)
    """Each node's role by its key, in the order of the nodes' numbers."""
    command: CommandReport | None = None
    market: FirstMarketReport | None = None

    def list_slashable(self) -> set[bytes]:
        """The keys of the nodes that may be slashed without failing the run."""
        maybe = {key for key, role in self.roles.items() if role in MAYBE_SLASHED}
        return maybe.union(self.liars)


def summarise(seen: Observed) -> DevnetSummary:
    """Compute a run's summary and verdict. A run whose ledgers cannot be read has failed."""
    longest = max(seen.histories, key=lambda item: len(item.entries), default=None)
    if longest is None:
        longest = CommitteeHistory("none", b"", ())
        seen.faults.append("no ledger could be read")
    violations = list(_list_violations(seen))
    ends = _collect_ends(longest, seen.files)
    settled = [task for task, end in ends.items() if end.outcome == "settled"]
    wrong = _count_wrong(seen, longest)
    slashed = invariants.list_slashed(longest)
    roots_equal = not any(item.invariant[:2] in ("S1", "S5", "L3") for item in violations)
    breaches = [str(item) for item in violations] + seen.faults
    if seen.market and seen.market.failure:
        breaches.append(f"the market: {seen.market.failure}")
    if seen.command and seen.command.failure:
        breaches.append(f"the command: {seen.command.failure}")
    dishonest = {key for key, role in seen.roles.items() if role in BYZANTINE}
    scores = _read_scores(longest)
    return DevnetSummary(
        ok=not breaches
        and len(settled) == len(seen.files) > 0
        and wrong == 0
        # A liar's first wrong result only earns a strike (a warning on record), and a short job may
        # end before its second.
        and set(seen.liars) <= slashed | invariants.list_struck(longest)
        and slashed <= seen.list_slashable(),
        nodes=seen.nodes,
        byzantine=len(dishonest.union(seen.liars)),
        seed=seen.seed,
        tasks=len(seen.files),
        settled=len(settled),
        failed=len(ends) - len(settled),
        wrong_results_accepted=wrong,
        conserved=len(seen.histories) == seen.nodes
        and not any(item.invariant[:2] in ("C1", "C2") for item in violations),
        roots_equal=bool(seen.histories) and roots_equal,
        invariants=tuple(breaches[:VIOLATIONS_MAX]),
        slashed=_name_all(slashed),
        liars=_name_all(seen.liars),
        banned=tuple(sorted(seen.banned)),
        seconds=seen.seconds,
        tasks_per_second=round(len(ends) / seen.seconds.job, 3) if seen.seconds.job else 0.0,
        phases=measure_phases(longest, seen.files.keys()),
        operations=sum(len(entry.operations) for entry in longest.entries),
        batches=sum(entry.position > 0 for entry in longest.entries),
        messages=seen.messages,
        rss_bytes=dict(seen.rss_bytes),
        grades=_count_grades(longest, seen.files),
        scores=scores,
        restarted=seen.restarted,
        troubles=seen.troubles,
        longest_wait_s=seen.longest_wait_s,
        served=seen.served,
        folder=seen.folder,
        cheats=tuple(costs.measure(longest, seen.roles, seen.kept_out, scores)),
        command=seen.command,
        market=seen.market,
    )


def _list_violations(seen: Observed) -> Iterator[InvariantViolation]:
    yield from seen.violations
    yield from invariants.check_all(seen.histories, seen.list_slashable())
    yield from invariants.check_roots(seen.roots)
    rest = max((position for heads in seen.heads.values() for position in heads), default=None)
    yield from invariants.check_equal_ends(seen.histories, rest)
    for history in seen.histories:
        yield from invariants.check_kept(seen.heads.get(history.node, {}), history)


def _collect_ends(
    history: CommitteeHistory, tasks: Collection[bytes]
) -> dict[bytes, facts.TaskEnded]:
    return {
        fact.task: fact
        for _, fact in history.facts()
        if isinstance(fact, facts.TaskEnded) and fact.task in tasks
    }


def _count_wrong(seen: Observed, longest: CommitteeHistory) -> int:
    """Count the tasks whose result differs from the one computed without a network.

    Both the digest that any ledger accepted and the bytes that the buyer got are compared.
    """
    wrong = {
        task for task, output in seen.results.items() if seen.plain.get(seen.files[task]) != output
    }
    for history in (longest, *seen.histories):
        for task, end in _collect_ends(history, seen.files).items():
            expected = hashlib.sha256(seen.plain[seen.files[task]]).digest()
            if end.output is not None and end.output != expected:
                wrong.add(task)
    return len(wrong)


def _count_grades(history: CommitteeHistory, tasks: Collection[bytes]) -> dict[str, int]:
    grades = Counter(
        fact.grade
        for _, fact in history.facts()
        if isinstance(fact, facts.Settled) and fact.task in tasks
    )
    return {grade: grades[grade] for grade in ("excellent", "satisfactory", "poor", "byzantine")}


def _read_scores(history: CommitteeHistory) -> dict[str, int]:
    """The reputation scores of the last snapshot, in ppm, by PeerId."""
    scores: dict[str, int] = {}
    for _, fact in history.facts():
        if isinstance(fact, facts.Snapshot):
            scores |= {compute_peer_id(item.agent): item.score_ppm for item in fact.scores}
    return scores


def _name_all(keys: Iterable[bytes]) -> tuple[str, ...]:
    return tuple(sorted(compute_peer_id(key) for key in keys))


def render_ending(
    summary: DevnetSummary, results: Mapping[str, bytes], is_brief: bool
) -> list[str]:
    """The last lines of a run. The market and the command come last, to stay on the screen.

    A failed run is never brief, and ends with its verdict.
    """
    first_steps = render_first_steps(summary.market, summary.command)
    if not summary.ok:
        return ["", *first_steps, "", *render_summary(summary, results)]
    if not is_brief:
        return ["", *render_summary(summary, results), "", *first_steps]
    seconds = summary.seconds.job
    return [
        "",
        f"tasks         {summary.settled} auctioned, verified and paid in {seconds:.1f} s",
        f"ledgers       equal on all {summary.nodes} nodes, and the credits are conserved",
        "all is well; --details shows more",
        "",
        *first_steps,
    ]


def render_first_steps(
    market: FirstMarketReport | None, command: CommandReport | None
) -> list[str]:
    """The reports on all that ran before the tasks."""
    lines = [*render_market(market), ""] if market else []
    return lines + render_report(command) if command else lines


def render_summary(summary: DevnetSummary, results: Mapping[str, bytes]) -> list[str]:
    """The summary for people: the results of the job, then of the network, in 80 columns.

    `results` holds outputs by file name.
    """
    return [*_render_results(results), "", *_render_run(summary), "", *_render_verdict(summary)]


def _render_results(results: Mapping[str, bytes]) -> list[str]:
    found = file_stats.summarise(results, LARGEST_SHOWN)
    lines = [f"{'the largest files':<40} {'bytes':>9} {'lines':>7} {'words':>7} {'distinct':>8}"]
    for name, row in found.largest:
        lines.append(
            f"{_cut(name, 40):<40} {row.size_bytes:>9} {row.lines:>7} {row.words:>7} "
            f"{row.distinct:>8}"
        )
    total = f"all {found.files} files"
    lines.append(f"{total:<40} {found.size_bytes:>9} {found.lines:>7} {found.words:>7}")
    return lines


def _render_run(summary: DevnetSummary) -> list[str]:
    seconds = summary.seconds
    grades = ", ".join(f"{count} {name}" for name, count in summary.grades.items() if count)
    rows = [
        ("network", f"{summary.nodes} nodes, {summary.byzantine} of them dishonest"),
        ("tasks", f"{summary.settled} of {summary.tasks} settled, {summary.failed} failed"),
        ("grades", grades or "none"),
        ("results", f"{summary.wrong_results_accepted} wrong ones accepted"),
        ("time", f"set-up {seconds.setup:.1f} s, job {seconds.job:.1f} s"),
        ("", f"{summary.tasks_per_second:.2f} tasks a second (one process: {seconds.plain:.2f} s)"),
        ("ordered", f"{summary.operations} operations in {summary.batches} batches"),
        ("messages", f"{summary.messages} frames between nodes"),
        ("memory", f"{max(summary.rss_bytes.values(), default=0) / (1 << 20):.0f} MiB a node"),
    ]
    for name, latency in summary.phases.items():
        if latency.count:
            rows.append((name, f"p50 {latency.p50_ms} ms, p99 {latency.p99_ms} ms"))
    if summary.restarted:
        rows.append(("restarted", _describe_restart(summary.restarted)))
    if summary.troubles:
        rows += [("trouble", text) for text in summary.troubles]
        wait = f"{summary.longest_wait_s:.1f} s until an operation was ordered"
        rows.append(("longest wait", f"{wait}, within a second {summary.served:.1%} of the time"))
    return [f"{name:<14}{text}" for name, text in rows]


def _render_verdict(summary: DevnetSummary) -> list[str]:
    lines = [line for cheat in summary.cheats for line in costs.render(cheat)]
    roles = {cheat.peer_id: cheat.role for cheat in summary.cheats}
    for peer in summary.slashed:
        role = roles.get(peer, "HONEST")
        lied = "lied" if peer in summary.liars or role in MAYBE_SLASHED else f"WRONGLY: {role}"
        banned = ", banned" if peer in summary.banned else ""
        score = summary.scores.get(peer)
        told = "" if score is None else f", score {score / 1_000_000:.3f}"
        lines.append(f"slashed       …{peer[-8:]} ({lied}{banned}{told})")
    if missed := len(set(summary.liars) - set(summary.slashed)):
        why = ": one strike each, then the job ended" if summary.ok else ""
        lines.append(f"liars         {missed} of {len(summary.liars)} were not slashed{why}")
    lines.append(f"credits       {'conserved' if summary.conserved else 'NOT CONSERVED'}")
    lines.append(f"state roots   {'equal on all nodes' if summary.roots_equal else 'DIFFER'}")
    lines += [f"violation     {text}" for text in summary.invariants]
    lines.append("all is well" if summary.ok else "FAILED")
    return lines


def _describe_restart(restarted: Restarted) -> str:
    caught_up = restarted.caught_up_s
    end = "never caught up" if caught_up is None else f"caught up after {caught_up:.1f} s"
    return f"{restarted.node} ({restarted.was}) killed at position {restarted.position}, {end}"


def _cut(text: str, size: int) -> str:
    return text if len(text) <= size else "…" + text[1 - size :]
