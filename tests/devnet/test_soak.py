"""A long run, cut short: everything happens once on real nodes, and what is wrong is told."""

import os
import signal
import threading
from types import SimpleNamespace

import pytest

from devnet.processes import raise_on_signals
from devnet.soak import changes
from devnet.soak.conductor import SoakConductor
from devnet.soak.fines import EXPLAINED_MS, list_unexplained
from devnet.soak.growth import ResourceGrowth, ResourceReading, _add_up
from devnet.soak.skills import judge, rhyme, turn
from devnet.soak.tally import ChoreTally

MIB = 1 << 20


def read(memory, votes=0):
    return ResourceReading(memory=memory, open_files=9, ledger=0, votes=votes, blobs=0, other=0)


def test_growth_counts_from_when_caches_are_full():
    filling = [read(10 * MIB), read(100 * MIB), read(105 * MIB), read(110 * MIB)]
    assert ResourceGrowth(filling).list_findings() == []
    leaking = [*filling, read(200 * MIB, votes=1 << 30)]
    memory, votes = ResourceGrowth(leaking).list_findings()
    assert memory == "memory grew from 100 to 200 MiB"
    assert votes == "the vote log has 1024 MiB"
    hoarding = [*filling, ResourceReading(110 * MIB, 9, 0, 0, 0, other=0, files=96 * MIB)]
    assert ResourceGrowth(hoarding).list_findings() == ["the store of files has 96 MiB"]


def test_leaked_files_are_told_from_those_of_sandboxes_that_come_and_go():
    def judge_counts(counts):
        return ResourceGrowth(
            [ResourceReading(MIB, count, 0, 0, 0, 0) for count in counts]
        ).list_findings()

    swinging = [40 + 13 * (number % 7) for number in range(237)]
    assert judge_counts(swinging) == []
    one_a_minute = [count + number // 4 for number, count in enumerate(swinging)]
    assert judge_counts(one_a_minute) == ["open files grew from 100 to 134"]
    only_at_the_end = [*swinging[:-20], *(count + 40 for count in swinging[-20:])]
    assert judge_counts(only_at_the_end) == ["open files grew from 79 to 119"]


def test_a_link_does_not_count_as_a_copy(tmp_path):
    (tmp_path / "python").write_bytes(bytes(MIB))
    (tmp_path / "python3").symlink_to("python")
    assert _add_up(tmp_path) // MIB == 1


def test_a_judge_tells_a_rhyme_from_another_text():
    def score(output):
        case = {"input": "cml2ZXI=", "output": output}  # river
        return judge(str(case).replace("'", '"').encode())

    assert b"river" in rhyme(b"river")
    assert score("cml2ZXIsIHJpdmVy") == b"100"  # river, river
    assert score("cml2ZXI=") == b"10"
    assert turn(b"abc") == b"cba"


def test_a_chore_that_never_succeeds_counts_its_refusals():
    tally = ChoreTally()
    tally.begin("pay")
    tally.refuse("pay", "not-running")
    ((name, count),) = tally.list_counts()
    assert (name, count.done, dict(count.refused)) == ("pay", 0, {"not-running": 1})


def test_a_chore_that_stands_still_until_the_end_is_seen(monkeypatch):
    now_s = [100.0]
    monkeypatch.setattr("devnet.soak.tally.time.monotonic", lambda: now_s[0])
    tally = ChoreTally()
    tally.begin("pay")
    tally.succeed("pay")
    now_s[0] += 700
    tally.refuse("pay", "not-running")
    ((_, count),) = tally.list_counts()
    assert count.longest_s == 700


@pytest.mark.parametrize(
    ("peer", "bucket", "time_ms", "count"),
    [
        ("ann", "locked", 1_000, 0),
        ("ann", "locked", 999, 1),
        ("ann", "bonded", 1_001 + EXPLAINED_MS, 1),
        ("bob", "locked", 1_000, 1),
        ("bob", "escrow", 1_000, 0),
    ],
)
def test_only_a_recent_kill_of_its_node_explains_a_fine(peer, bucket, time_ms, count):
    move = {"source": peer, "source_bucket": bucket, "target_bucket": "burned", "amount": 1}
    entry = SimpleNamespace(position=7, time_ms=time_ms, facts=[{"kind": "k", "moves": [move]}])
    assert len(list(list_unexplained([entry], {"ann": [1_000]}))) == count


@pytest.mark.full
@pytest.mark.timeout(600)
def test_a_minute_of_everything_until_interrupted(tmp_path, monkeypatch):
    monkeypatch.setattr(changes, "QUESTIONS", ("status", "id", "ledger verify"))

    def interrupt_after_the_start(text):
        if "nodes in two committees" in text:
            threading.Timer(60, os.kill, (os.getpid(), signal.SIGINT)).start()

    earlier_threads = set(threading.enumerate())  # other tests of this process have left them
    with raise_on_signals():
        outcome = SoakConductor(tmp_path, 1, interrupt_after_the_start).run(3_600)
    assert outcome.findings == ()
    assert outcome.seconds < 1_800
    assert outcome.chores["pay"]["done"] > 0
    assert outcome.chores["compute_statistics"]["done"] > 0
    assert len(set(threading.enumerate()) - earlier_threads) < 30
