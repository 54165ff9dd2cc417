"""The verdict: good only when everything is, and each number counted from the ledgers."""

import hashlib
from dataclasses import replace

import msgspec
import pytest

from crdt import facts
from devnet import roles
from devnet.command_report import CommandReport
from devnet.market_report import FirstMarketReport, JudgedOrder
from devnet.phases import compute_percentile, measure_phases
from devnet.summary import (
    DevnetSummary,
    Observed,
    Restarted,
    Seconds,
    render_ending,
    render_summary,
    summarise,
)
from identity.keys import compute_peer_id
from node import file_stats
from tests.devnet.stories import Once, bend, get_liar, record, tell

edit = msgspec.structs.replace
SECONDS = Seconds(setup=1.0, job=2.0, plain=0.1)
DATA = b"the truth\n"
TRUTH = file_stats.stats(DATA)


def tell_about_files(node="node-1"):
    """The story with the real output's digest as what was accepted."""
    digest = hashlib.sha256(TRUTH).digest()

    def name(fact):
        if isinstance(fact, facts.Accepted | facts.TaskEnded):
            return edit(fact, output=digest)
        return fact

    return bend(tell(node), name)


def observe(**changes) -> Observed:
    opened = [f.task for _, f in tell().facts() if isinstance(f, facts.TaskOpened)]
    files = {task: f"file-{number}" for number, task in enumerate(opened)}
    seen = Observed(
        nodes=2,
        seed=1,
        liars={get_liar()},
        files=files,
        plain=dict.fromkeys(files.values(), TRUTH),
        seconds=SECONDS,
        results=dict.fromkeys(files, TRUTH),
        histories=[tell_about_files("node-1"), tell_about_files("node-2")],
        banned=[compute_peer_id(get_liar())],
        messages=5,
        rss_bytes={"node-1": 1 << 20},
    )
    return replace(seen, **changes)


def test_a_good_run():
    summary = summarise(observe())
    assert summary.invariants == ()
    assert summary.ok
    assert (summary.tasks, summary.settled, summary.failed) == (3, 3, 0)
    assert summary.conserved
    assert summary.roots_equal
    assert summary.slashed == summary.liars == (compute_peer_id(get_liar()),)
    assert summary.tasks_per_second == 1.5
    assert summary.batches == len(record().entries) - 1
    assert summary.operations == sum(len(entry.operations) for entry in record().entries)
    assert sum(summary.grades.values()) == 3
    assert summary.phases["total"].count == 3
    decoded = msgspec.json.decode(msgspec.json.encode(summary), type=DevnetSummary)
    assert decoded == summary


def test_a_result_that_is_not_the_plain_runs():
    seen = observe()
    task = next(iter(seen.files))
    seen.results[task] = roles.lying_file_stats(DATA)
    summary = summarise(seen)
    assert (summary.ok, summary.wrong_results_accepted) == (False, 1)


def test_a_wrong_digest_in_one_ledger_alone():
    def lie(fact):
        return edit(fact, output=hashlib.sha256(b"lie").digest())

    bent = bend(tell_about_files("node-2"), Once(facts.TaskEnded, lie))
    summary = summarise(observe(histories=[tell_about_files("node-1"), bent]))
    assert (summary.ok, summary.wrong_results_accepted) == (False, 1)


@pytest.mark.parametrize("liars", [set(), {get_liar(), record().keys["m4"]}])
def test_who_is_slashed_must_be_exactly_who_lied(liars):
    assert not summarise(observe(liars=liars)).ok


@pytest.mark.parametrize(
    ("role", "is_well"), [("liar", True), ("copier", True), ("silent", False), ("shill", False)]
)
def test_whether_a_bond_may_burn_depends_on_the_role(role, is_well):
    """The story's liar was slashed: that had to be, may be, or is a fault."""
    must = {get_liar()} if role == "liar" else set()
    parts = {record().keys[name]: "agent" for name in record().members} | {get_liar(): role}
    summary = summarise(observe(liars=must, roles=parts))
    assert (summary.ok, summary.byzantine) == (is_well, 1)
    assert [cheat.role for cheat in summary.cheats] == [role]
    text = "\n".join(render_summary(summary, {}))
    assert ("WRONGLY" in text) is not is_well


def test_a_task_that_did_not_end():
    unended = {**observe().files, b"x" * 32: "file-9"}
    plain = dict.fromkeys(unended.values(), TRUTH)
    summary = summarise(observe(files=unended, plain=plain))
    assert (summary.ok, summary.tasks, summary.settled) == (False, 4, 3)


def test_faults_missing_ledgers_and_stragglers_fail_a_run():
    assert not summarise(observe(faults=["node-1 ended with exit code 3"])).ok
    nothing = summarise(observe(histories=[]))
    assert (nothing.ok, nothing.conserved, nothing.roots_equal) == (False, False, False)
    half = summarise(observe(histories=[tell_about_files()], faults=["node-2: no file"]))
    assert (half.ok, half.conserved) == (False, False)
    late = tell_about_files("node-2")
    late = replace(late, entries=late.entries[:-1])
    summary = summarise(observe(histories=[tell_about_files(), late]))
    assert (summary.ok, summary.roots_equal) == (False, False)


def test_lost_heads_and_other_roots_fail_a_run():
    assert not summarise(observe(heads={"node-1": {1: bytes(32)}})).ok
    summary = summarise(observe(roots={"node-1": {1: b"a"}, "node-2": {1: b"b"}}))
    assert (summary.ok, summary.roots_equal) == (False, False)


def test_the_text_says_what_happened_in_80_columns():
    restarted = Restarted(node="node-3", was="backup", position=7, caught_up_s=1.5)
    summary = summarise(observe(restarted=restarted))
    lines = render_summary(summary, {"a/rather/long/path/" * 4 + "file.py": TRUTH})
    assert max(map(len, lines)) <= 80
    text = "\n".join(lines)
    for words in ("3 of 3 settled", "(lied, banned", "node-3 (backup)", "all is well"):
        assert words in text
    bad = render_summary(summarise(observe(liars=set())), {})
    assert "HONEST" in "\n".join(bad)
    assert bad[-1] == "FAILED"


def test_a_run_ends_with_its_command_or_with_its_failure():
    command = CommandReport(buyer="node-1", seller="node-2", paid=17, position=7, ledgers=4)
    good, bad = (summarise(observe(command=command, faults=x)) for x in ([], ["a node has hung"]))
    brief, whole = (render_ending(good, {"a.py": TRUTH}, x) for x in (True, False))
    assert [line.split()[0] for line in brief if line][:4] == ["tasks", "ledgers", "all", "command"]
    assert brief[-2:] == whole[-2:]
    assert "17 credits" in brief[-2]
    assert "a.py" in "".join(whole)
    assert render_ending(bad, {}, is_brief=True)[-2:] == ["violation     a node has hung", "FAILED"]


def test_a_market_is_told_by_its_winners_and_can_fail_the_run():
    lie = JudgedOrder(seller="node-4", is_accepted=False)
    truth = JudgedOrder(seller="node-3", is_accepted=True)
    market = FirstMarketReport(
        buyer="node-1", liar="node-4", honest="node-3", prices={"node-4": 2, "node-3": 6}
    )
    market.orders = (lie, lie, truth)
    lines = render_ending(summarise(observe(market=market)), {}, is_brief=True)
    assert lines[-3:-1] == [
        "orders 1-2    node-1 hires node-4: wrong, refused and the price burned",
        "order 3       node-1 hires node-3: right, accepted and paid",
    ]
    market.failure = "node-2 heard nothing"
    summary = summarise(observe(market=market))
    assert (summary.ok, summary.invariants) == (False, ("the market: node-2 heard nothing",))


def test_phases_add_up_to_what_the_records_say():
    history = tell()
    tasks = {f.task for _, f in history.facts() if isinstance(f, facts.TaskOpened)}
    phases = measure_phases(history, tasks)
    assert {name: latency.count for name, latency in phases.items()} == dict.fromkeys(phases, 3)
    assert all(0 <= p.p50_ms <= p.p99_ms <= phases["total"].p99_ms for p in phases.values())
    assert measure_phases(history, set())["total"].p50_ms is None


def test_percentiles_are_nearest_rank():
    assert compute_percentile([], 50) is None
    assert compute_percentile([7], 99) == 7
    assert [compute_percentile(range(1, 101), p) for p in (50, 99)] == [50, 99]
    assert compute_percentile([3, 1, 2], 50) == 2


def test_a_failed_command_fails_the_run_and_a_skipped_one_does_not():
    assert summarise(observe(command=CommandReport(skipped="no containers"))).ok
    summary = summarise(observe(command=CommandReport(failure="no plot")))
    assert (summary.ok, summary.invariants) == (False, ("the command: no plot",))
