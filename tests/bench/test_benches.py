"""Each benchmark runs for a moment and reports sane figures; nothing is asserted about speed."""

import dataclasses
import json
import math

import pytest

from devnet.bench.actors.calls import measure_actors
from devnet.bench.cli import app
from devnet.bench.hiring.measuring import measure_hiring
from devnet.bench.ledger.committees import measure_committees
from devnet.bench.ledger.consensus import (
    PHASES,
    compute_signature_ceiling,
    evaluate,
    measure_consensus,
)
from devnet.bench.ledger.data import measure_data
from devnet.bench.ledger.endurance import compute_slope, measure_endurance
from devnet.bench.ledger.failover import evaluate as evaluate_failover
from devnet.bench.ledger.failover import measure_failover
from devnet.bench.ledger.member_protocol import Event, MemberReading
from devnet.bench.ledger.rolling import TASKS, find_gap, measure_rolling
from devnet.bench.ledger.year import compare_thirds, measure_year
from devnet.bench.limits import measure_limits
from devnet.bench.models.calls import measure_calls
from devnet.bench.models.model_servers import GGUF_VARIABLE, choose_model_command
from devnet.bench.network.idle import measure_idle
from devnet.bench.network.put import measure_put
from devnet.bench.overload.crowd import assign, make_account_key
from devnet.bench.overload.floods import FloodMeasurements
from devnet.bench.overload.floods import evaluate as evaluate_flood
from devnet.bench.overload.honest import JOIN_SECONDS_MAX
from devnet.bench.overload.misdeeds import MISDEEDS
from devnet.bench.report import BenchReport, FigureRecorder, render
from devnet.bench.simulator import measure_simulator
from devnet.bench.trading.graphs import count_turns, measure_graphs
from devnet.bench.trading.light import measure_light
from devnet.bench.trading.market import measure_market
from devnet.bench.trading.scripts import measure_scripts
from devnet.bench.trading.tasks import measure_tasks
from devnet.bench.trading.workers import measure_workers
from node.problem import Problem
from protocols.genesis import Parameters
from tests.system import namespaces

CHECKPOINT_BATCHES_DEFAULT = Parameters().checkpoint_batches


def check_figures(report: BenchReport) -> None:
    names = [figure.name for figure in report.figures]
    assert len(set(names)) == len(names)
    for figure in report.figures:
        assert math.isfinite(figure.value)
        assert figure.value >= 0
        assert min(figure.repetitions) <= figure.value <= max(figure.repetitions)
    assert all(
        figure.name in line
        for figure, line in zip(report.figures, render(report)[1:], strict=False)
    )


@pytest.mark.full
@pytest.mark.timeout(600)
def test_an_idle_pair_is_quiet():
    namespaces.require()
    report = measure_idle(2, seconds=60, settle_s=90)
    check_figures(report)
    assert 0 < report.get("the founder") < 12


@pytest.mark.full
def test_market():
    check_figures(measure_market(0))


@pytest.mark.full
def test_limits(tmp_path):
    report = measure_limits(0.6, tmp_path)
    check_figures(report)
    assert report.get("link_one_way") > 0
    assert report.machine.cpus >= 1
    assert list(tmp_path.iterdir()) == []


@pytest.mark.full
@pytest.mark.timeout(600)
def test_hiring():
    report = measure_hiring(
        ["call", "run"], ["plain", "typed", "memory"], 0.2, 1, None, None, lambda _: None
    )
    check_figures(report)
    assert min(map(report.get, ("call rate", "run typed_lone", "call lone over a2a"))) > 0


@pytest.mark.full
def test_put(tmp_path):
    check_figures(measure_put(20, 1, tmp_path))


def test_replicated_data():
    report = measure_data(60, 3)
    check_figures(report)
    for name in ("cold", "different", "one_entry", "equal"):
        assert report.get(f"{name}_ticks") >= 1
    assert report.get("cold_bytes") > report.get("different_bytes") > report.get("equal_bytes")
    assert report.get("one_entry_overhead") < report.get("plain_heads")


def test_the_least_time_of_a_graph():
    assert count_turns(49, 1, 24) == 5 + 1
    assert count_turns(9, 2, 1_000) == 3 * 2  # its path
    assert count_turns(49, 2, 1_000) == (5 + 1) * 2  # agreements
    assert count_turns(49, 2, 3) == 66 + 2  # workers


@pytest.mark.full
def test_no_graph_is_faster_than_its_least_time():
    report = measure_graphs(3, 0.5, 1, lambda _: None)
    assert min(report.get("accepted_ratio"), report.get("exact_ratio")) >= 1


@pytest.mark.full
@pytest.mark.timeout(600)
def test_committees(tmp_path):
    report = measure_committees([500], 20, tmp_path, lambda _: None)
    check_figures(report)
    assert report.get("cpu_member") > 0 < report.get("cpu_follower")
    assert report.get("committees_500ms") == 4


@pytest.mark.full
def test_scripts():
    report = measure_scripts(1, lambda _: None)
    assert {figure.name for figure in report.figures} == {
        "start",
        "start_fuel",
        "library",
        "library_fuel",
        "files",
        "files_fuel",
        "loop_slowdown",
        "words_slowdown",
        "wasm_first",
        "wasm_start",
        "wasm_slowdown",
    }
    assert all(figure.value > 0 for figure in report.figures)


@pytest.mark.full
def test_the_simulator_orders_one_operation_a_second():
    report = measure_simulator(2, 1, lambda _: None)
    check_figures(report)
    assert report.get("single_speed") > 0
    assert 0.9 < report.get("single_commits") < 1.2


@pytest.mark.full
def test_a_real_committee_orders_the_load(tmp_path):
    report = measure_consensus(4, 3.0, tmp_path, repetitions=1)
    check_figures(report)
    for phase in PHASES:
        assert report.get(f"{phase}_throughput") > 0
        assert report.get(f"{phase}_cpu_per_operation") > 0
        assert report.get(f"{phase}_faults_and_drops") == 0
    assert report.get("single_operations_per_batch") <= 1
    assert report.get("saturated_operations_per_batch") > 1
    assert 0 < report.get("saturated_over_ceiling") < 1
    assert list(tmp_path.iterdir()) == []


def test_bounds_for_honest_users_are_judged():
    quiet, slow = [10.0] * 98 + [20.0] * 2, [15.0] * 98 + [90.0] * 2
    seen = FloodMeasurements(
        quiet=[quiet, quiet],
        loaded=[slow, quiet],
        joined_ms=[300.0, 500.0],
        memory=[100 << 20, 150 << 20, 120 << 20],
        crowd={"per_second": 40.0, "cores": 0.1},
        culprits=frozenset("ab"),
        kept_out=frozenset("abc"),
        failures=[],
    )
    good = evaluate_flood("forged", seen)
    assert (good.quiet_p99, good.p99, good.ratio, good.kept_out) == (20, 90, 4.5, 2)
    assert good.is_good
    for change in (
        {"loaded": [quiet, [200.0] * 100]},
        {"joined_ms": [1000 * JOIN_SECONDS_MAX]},
        {"memory": [100 << 20, 201 << 20]},
        {"kept_out": frozenset("a")},
        {"failures": ["a member ended"]},
    ):
        bad = evaluate_flood("forged", dataclasses.replace(seen, **change))
        assert len(bad.failures + bad.misses) == 1
        assert not bad.is_good


def test_who_misbehaves_takes_turns():
    parts = assign(list(MISDEEDS), 20)
    assert [part.name for part in parts[: len(MISDEEDS)]] == list(MISDEEDS)
    assert len({part.key.public for part in parts}) == 20
    accounts = {make_account_key(number).public for number in range(20)}
    for part in parts:
        deed = MISDEEDS[part.name]
        assert deed.accounts if part.key.public in accounts else deed.strangers
        assert part.is_culprit <= deed.is_fault


@pytest.mark.full
def test_both_ways_do_the_tasks(tmp_path):
    report = measure_tasks(4, 3, 1, tmp_path, lambda _: None)
    check_figures(report)
    ratio = report.get("batches") / report.get("map")
    assert report.get("time_of_map") == pytest.approx(ratio, rel=1e-3)


@pytest.mark.full
def test_calls_are_timed_and_both_sides_agree_on_their_sum(tmp_path):
    report = measure_calls(200, 3, False, tmp_path, lambda _: None)
    assert report.get("first token, econode") > 0
    assert report.get("cost of the chats") > report.get("the sums differ by") == 0


def test_a_real_model_names_what_is_missing(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv(GGUF_VARIABLE, raising=False)
    with pytest.raises(Problem, match="llama-server"):
        choose_model_command(is_real=True)
    (tmp_path / "llama-server").touch(0o700)
    with pytest.raises(Problem, match="GGUF"):
        choose_model_command(is_real=True)


@pytest.mark.full
def test_actors_are_called_in_every_way(tmp_path):
    report = measure_actors(0.1, 1, 10, None, tmp_path, lambda _: None)
    ways = ("local", "remote", "replicated", "many", "api", "plain_http")
    assert all(0 < report.get(f"{way}_p50") <= report.get(f"{way}_p99") for way in ways)


@pytest.mark.full
def test_a_killed_primary_is_replaced_and_all_agree_again(tmp_path):
    report = measure_failover(4, 2, tmp_path, rest_seconds=0.0)
    check_figures(report)
    recovery = next(figure for figure in report.figures if figure.name == "recovery")
    assert len(recovery.repetitions) == 2
    assert min(recovery.repetitions) > 0
    assert list(tmp_path.iterdir()) == []


@pytest.mark.full
def test_many_operations_leave_files_and_queues_bounded(tmp_path):
    report = measure_endurance(4, 2_000, tmp_path)
    names = [figure.name for figure in report.figures]
    assert len(set(names)) == len(names)
    assert report.get("throughput") > 0
    assert report.get("ledger_growth") > 0
    slots = next(figure for figure in report.figures if figure.name == "queue_slots")
    assert max(slots.repetitions) <= 2 * CHECKPOINT_BATCHES_DEFAULT
    assert list(tmp_path.iterdir()) == []


@pytest.mark.full
def test_members_restart_in_turn_and_no_task_is_lost(tmp_path):
    report = measure_rolling(1, tmp_path)
    check_figures(report)
    assert report.get("tasks") == 4 * TASKS
    assert report.get("gap_max") < report.get("restart")
    assert list(tmp_path.iterdir()) == []


def test_a_gap_counts_where_it_touches_a_restart():
    done_s = [1.0, 2.0, 5.0, 6.0, 13.0]
    assert find_gap(done_s, 5.5, 6.0) == 7.0
    assert find_gap(done_s, 4.0, 5.5) == 3.0
    assert find_gap(done_s, 20.0, 21.0) == 1.0


def test_the_phases_of_a_failover_follow_one_another():
    events = [
        Event("link_lost", 9.0, "primary"),  # before the kill
        Event("link_lost", 10.1, "another"),
        Event("link_lost", 10.2, "primary"),
        Event("view_left", 10.5, "1"),
        Event("view_begun", 10.6, "1"),
        Event("view_left", 20.0, "2"),
    ]
    phases = evaluate_failover(10.0, 11.0, events, "primary")
    expected = {
        "recovery": 1_000,
        "until_link_lost": 200,
        "until_view_left": 300,
        "until_view_begun": 100,
        "until_executed": 400,
    }
    assert phases == pytest.approx(expected)


def test_the_slope_is_the_lines():
    assert compute_slope([0, 1, 2, 3], [5.0, 7.0, 9.0, 11.0]) == pytest.approx(2.0)
    assert compute_slope([1], [5.0]) == 0.0


def read(at_s: float, operations: int, cpu_s: float, *latencies_ms: float) -> MemberReading:
    return MemberReading(
        at_s=at_s,
        cpu_s=cpu_s,
        rss_bytes=1,
        frames_out=2 * operations,
        bytes_out=100 * operations,
        drops=0,
        faults=0,
        batches=operations // 5,
        operations=operations,
        connected=3,
        view=0,
        position=operations // 5,
        head="",
        transfers=0,
        longest_gap_s=(at_s, at_s),
        queues={"slots": 1},
        events=(),
        latencies_ms=latencies_ms,
    )


def test_a_phase_is_the_difference_of_two_readings():
    before = [read(10.0, 100, 1.0) for _ in range(4)]
    after = [read(12.0, 200, 1.5, *map(float, range(100))) for _ in range(4)]
    figures = {name: value for (name, _), value in evaluate(before, after).items()}
    assert figures["throughput"] == 50
    assert figures["latency_p50"] == 50
    assert figures["latency_p99"] == 99
    assert figures["operations_per_batch"] == 5
    assert figures["messages_per_operation"] == 8
    assert figures["bytes_per_operation"] == 400
    assert figures["cpu_per_operation"] == pytest.approx(20_000)
    assert figures["cpu_per_operation_primary"] == pytest.approx(5_000)


def test_the_ceiling_counts_one_signature_and_a_check_by_each_other_member():
    one = compute_signature_ceiling(4, 20.0, 40.0)
    assert compute_signature_ceiling(7, 20.0, 40.0) == pytest.approx(one * 140 / 260)


def test_a_report_is_one_json_document(monkeypatch, capsys):
    recorder = FigureRecorder("limits", {"seconds": 1.0})
    recorder.add("something", "us", [3.0, 1.0, 2.0])
    monkeypatch.setattr("devnet.bench.limits.measure_limits", lambda *_: recorder.finish())
    app(["limits", "--json"], standalone_mode=False)
    document = json.loads(capsys.readouterr().out)
    assert document["bench"] == "limits"
    assert document["figures"][0]["value"] == 2.0
    assert document["figures"][0]["repetitions"] == [3.0, 1.0, 2.0]
    assert len(document["machine"]["load_after"]) == 3


def test_what_levels_off_is_told_from_what_grows():
    assert compare_thirds([0, 4, 9, 9, 9, 9]) == 1
    assert compare_thirds([1, 2, 3, 4, 5, 6]) == 1.5
    assert compare_thirds([7]) == 1


@pytest.mark.full
@pytest.mark.timeout(600)
def test_real_nodes_live_through_weeks(tmp_path):
    report = measure_year(16, 28, 14, 10, tmp_path)
    check_figures(report)
    assert (report.get("tasks"), report.get("days"), report.get("failed")) == (16, 28, 0)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.full
def test_light_workers_on_real_links_do_the_tasks(tmp_path):
    report = measure_light((2, 5), 4, tmp_path, lambda _: None)
    check_figures(report)
    assert report.get("tasks_5") > 0


def test_workers_reports_tasks_and_a_checkpoint():
    report = measure_workers((10, 60), passes=2)
    check_figures(report)
    assert report.get("task_facts_60") < 1.1 * report.get("task_facts_10")
    assert report.get("checkpoint_size") > 60 * 32
