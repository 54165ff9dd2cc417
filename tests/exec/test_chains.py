"""Chains without nodes: merging the predecessors' changes, and which of them may travel."""

import random

import msgspec
import pytest

from econode.exec.folders.travelling import TravelFacts, TravelJudge, record_facts
from econode.exec.formats.manifest import EntryKind, ManifestEntry, describe_version, make_key
from node.exec.folders.checkout import check_tree
from protocols.exec.chains import lay_over, merge
from tests.exec.trips import Trip

PROJECT = """mkdir conf hooks lib out; echo 1 >data.csv; echo x >run.py; echo x >notes.txt
echo 'a: 1' >conf/a.yaml; echo x >lib/pyvenv.cfg; echo x >.env; echo x >old.pt"""


def make_file(path, text, modified_ns=0):
    return ManifestEntry(path, EntryKind.FILE, make_key(text), 0o644, modified_ns)


def test_a_later_job_replaces_a_file_but_two_runs_of_one_job_conflict():
    one, two = make_file(b"a", b"1"), make_file(b"a", b"2")
    assert merge([[one], [two]], {}) == ({b"a": two}, [])
    assert merge([[one, make_file(b"a", b"1", modified_ns=7)]], {}).conflicts == []
    assert merge([[one, two]], {}).conflicts == [b"a"]


def test_jobs_that_have_not_seen_each_other_conflict_only_if_their_versions_differ():
    one, two = make_file(b"a", b"1"), make_file(b"a", b"2")
    assert merge([[one], [two]], {}, {(0, 1)}).conflicts == [b"a"]
    assert merge([[one], [one]], {}, {(0, 1)}).conflicts == []
    assert merge([[one], [], [two]], {}, {(0, 1), (1, 2)}).conflicts == []


def test_an_edit_at_home_conflicts_unless_a_predecessor_has_delivered_it():
    one, two, edit = (make_file(b"a", text) for text in (b"1", b"2", b"mine"))
    assert merge([[one], [two]], {b"a": describe_version(one)}).conflicts == []
    assert merge([[one], [two]], {b"a": describe_version(edit)}).conflicts == [b"a"]
    assert merge([[one]], {b"other": describe_version(edit)}).conflicts == []


def test_changes_to_version_control_are_not_inherited():
    assert merge([[make_file(b".git/hooks/pre-commit", b"x")]], {}).changes == {}


@pytest.mark.parametrize("seed", range(50))
def test_any_changes_leave_a_valid_tree(seed):
    dice = random.Random(seed)

    def draw():
        paths = {b"/".join(dice.choices([b"a", b"b"], k=dice.randint(1, 3))) for _ in range(6)}
        return [
            ManifestEntry(path, dice.choice([EntryKind.FILE, EntryKind.FOLDER, EntryKind.DELETED]))
            for path in paths
        ]

    base = lay_over({}, draw())
    changes = draw()
    entries = lay_over(base, changes)
    check_tree(entries)
    deleted = {x.path for x in changes if x.kind is EntryKind.DELETED}
    assert all(entries[path].kind is EntryKind.FOLDER for path in deleted & entries.keys())


@pytest.mark.parametrize(
    ("script", "travels"),
    [
        ("echo 2 >new.csv; echo 2 >data.csv; mkdir -p results/a; echo {} >results/a/b.json", True),
        ("echo 2 >out/log.txt; touch done.flag; mkdir empty", True),
        ("echo 2 >model.pkl", False),
        ("echo 2 >run.py", False),
        ("echo 2 >helper.py", False),
        ("touch __init__.py", False),
        ("printf '#!/bin/sh\\n' >x.csv", False),
        ("echo 2 >notes.txt", False),
        ("echo 'a: 2' >conf/b.yaml", False),
        ("echo 2 >.env", False),
        ("echo 2 >old.pt", False),
        ("mkdir m; echo 1 >m/model.safetensors", True),
        ("mkdir m; echo 1 | tee m/model.safetensors m/config.json", False),
        ("rm data.csv", False),
        ("ln -s data.csv link.csv", False),
    ],
)
def test_just_the_changes_travel_that_would_arrive_unasked(tmp_path, script, travels):
    trip = Trip(tmp_path, PROJECT)
    trip.send()
    encoded = msgspec.msgpack.encode(record_facts(trip.job.shipment, ["bob"]))
    judge = TravelJudge(msgspec.msgpack.decode(encoded, type=TravelFacts))
    changes = trip.collect(script)

    def may_travel(entry):
        content = trip.there / entry.path.decode() if entry.kind is EntryKind.FILE else None
        return judge.may_travel(entry, content, "bob", is_trusted=False)

    assert all(map(may_travel, changes)) == travels
    report = trip.deliver(changes)
    has_arrived = {entry.path for entry in report.applied} >= {x.path for x in changes if x.content}
    assert (has_arrived and not (report.held or report.remarks)) == travels


def test_an_earlier_yes_and_trust_let_results_travel(tmp_path):
    trip = Trip(tmp_path, PROJECT)
    trip.screen.answer = "y"
    trip.run("echo 1 >model.pkl")
    trip.send()
    judge = TravelJudge(record_facts(trip.job.shipment, ["bob", "cy"]))
    (change,) = trip.collect("echo 2 >model.pkl")
    content = trip.there / "model.pkl"
    assert judge.may_travel(change, content, "bob", is_trusted=False)
    assert not judge.may_travel(change, content, "cy", is_trusted=False)
    assert judge.may_travel(change, content, "cy", is_trusted=True)
