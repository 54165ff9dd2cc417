"""Series of runs end as they do at home. test_on_nodes.py plays the same steps on real nodes."""

import os
import time
from dataclasses import replace
from types import SimpleNamespace
from unittest import mock

import pytest

from econode.exec.folders import history
from econode.exec.folders.continuing import Continuation
from econode.exec.folders.local_tree import LocalTree
from econode.exec.folders.receiving.accepting import Acceptance
from econode.exec.folders.receiving.judging import RunEnd
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.problem import Problem
from tests.exec.oracle import SOURCES, Oracle
from tests.exec.trips import Trip

STEPS = 14
SEEDS = int(os.environ.get("ECONODE_ORACLE_SEEDS", "300"))
QUICK = {*range(18), 45, 66}
"""The last two seeds hold more files than a message names."""


class WithoutNodes:
    def __init__(self, top, partner):
        self.trip = Trip(top)
        self.folder = self.trip.home
        self.shift_s = 0
        self.is_trusted = partner == "trusted"
        self.trip.screen.answer = "y" if partner == "approved" else None

    def read(self):
        """The messages, and the list to which they refer. Source code must be named directly."""
        text = self.trip.screen.read()
        if "--json` lists" not in text:
            return text
        return f"{text}\n{' '.join(self.trip.screen.summary.held.keys() - set(SOURCES))}"

    def start(self, script):
        self.trip.send()
        return self.trip.job, script

    def conclude(self, report):
        report = self.trip.tell(report)
        self.exit_code = self.trip.reporter.conclude(0, report)
        return self.read()

    def fetch(self, script, end):
        changes = self.trip.collect(script, is_over=end is not RunEnd.RUNNING)
        return self.conclude(self.trip.deliver(changes, self.is_trusted, end))

    def finish(self, job):
        self.trip.job, script = job
        text = self.fetch(script, RunEnd.EXITED)
        return self.trip.output, text

    def stop(self, script):
        self.trip.send()
        return self.fetch(script, RunEnd.STOPPED)

    def peek(self, first, second):
        self.trip.send()
        self.fetch(first, RunEnd.RUNNING)
        return self.trip.job, second

    def restart(self, job):
        job[0].checkout = self.trip.check_out(job[0].shipment)

    def run_with(self, script, name, value, is_sent):
        """Only a terminal that answers yes sends the variable."""
        trip = self.trip
        answer, trip.screen.answer = trip.screen.answer, "y" if is_sent else None
        trip.argv = ["sh", "-c", script]
        try:
            with mock.patch.dict(os.environ, {name: value}):
                trip.send()
                sent = trip.variables.choose([trip.job.seller])
        except Problem as problem:
            self.exit_code = 125
            return problem.detail
        finally:
            trip.screen.answer, trip.argv = answer, ["sh"]
        return self.finish((trip.job, "".join(f"{x}={y}; " for x, y in sent.items()) + script))[1]

    def pass_weeks(self, _, weeks):
        """The project's records and backups expire when it is next opened."""
        self.shift_s += weeks * 7 * 86_400
        self.trip.project = None
        self.trip.open_project(bytes(self.folder))

    def run(self, script):
        return self.finish(self.start(script))

    def run_as_token(self, script):
        trip = self.trip
        answer, trip.screen.answer, trip.token = trip.screen.answer, None, "7"
        try:
            return self.run(script)
        finally:
            trip.screen.answer, trip.token = answer, ""

    def each(self, script, inputs):
        trip, report = self.trip, DeliveryReport()
        trip.send()
        for text in inputs:
            trip.job = replace(trip.job, part=text, checkout=trip.check_out(trip.job.shipment))
            report.add(trip.deliver(trip.collect(script.replace("{}", text)), self.is_trusted))
        return self.conclude(report)

    def accept(self, paths):
        return self.conclude(self.trip.accept(*paths))


def locate_ignoring_case(tree, path):
    """Find a path as macOS does. Mounting such a file system would need root."""
    location = tree.project.prefix[:-1]
    for name in path.split(b"/"):
        names = os.listdir(location) if os.path.isdir(location) else []
        location += b"/" + next((x for x in names if x.lower() == name.lower()), name)
    return location


def play(tmp_path, monkeypatch, seed):
    with monkeypatch.context() as patch:
        if seed % 2:
            patch.setattr(LocalTree, "locate", locate_ignoring_case)
        way = WithoutNodes(tmp_path, ("ordinary", "trusted", "approved")[seed % 3])
        patch.setattr(history, "time", SimpleNamespace(time=lambda: time.time() + way.shift_s))
        Oracle(way, tmp_path / "cache/replaced", seed).play(STEPS)


@pytest.mark.parametrize(
    "seed", [x if x in QUICK else pytest.param(x, marks=pytest.mark.full) for x in range(SEEDS)]
)
def test_a_series_ends_as_at_home(tmp_path, monkeypatch, seed):
    play(tmp_path, monkeypatch, seed)


FAULTS = {
    "the old checkpoint": (
        "econode.exec.folders.sending.shipment.find_continuation",
        lambda *_: Continuation(),
        "other start",
    ),
    "delivered state stays": (
        "econode.exec.folders.sending.scanning.Scanner._delivered",
        set(),
        "other start",
    ),
    "an open database": (
        "econode.exec.folders.local_tree.find_open_for_writing",
        lambda _: set(),
        "damaged database",
    ),
    "a store's metadata stays": ("econode.project.filtering.HIDDEN_STORE_FILES", (), "other start"),
    "a token's edit runs for the owner": (
        "econode.exec.folders.receiving.held.HeldResults.is_own",
        lambda *_: True,
        "other start",
    ),
    "a withheld file is named once": (
        "econode.exec.folders.sending.scanning._UNASKED",
        (),
        "unnamed withheld file",
    ),
    "a held result exits with 0": (
        "econode.exec.folders.receiving.outdated.OutdatedFiles.list_inside",
        lambda *_: set(),
        "exit code 0",
    ),
    "older checkpoints do not count": (
        "econode.exec.folders.receiving.outdated._list_kinds",
        lambda _: (),
        "old series after exit code 0",
    ),
    "half a file arrives": (
        "econode.exec.folders.receiving.judging._hold_unfinished",
        lambda _: None,
        "after a stop|unfinished run|table.csv",
    ),
    "the advice replaces code": (
        "econode.exec.folders.receiving.accepting.Acceptance.accept_paths",
        lambda self, _: Acceptance.accept_all(self),
        "replaced source",
    ),
}
FIRST_SEEDS = {"older checkpoints do not count": 21, "the advice replaces code": 39}
"""Few seeds show these faults, so the search begins at one that does."""


@pytest.mark.parametrize("name", FAULTS)
def test_the_oracle_finds_a_planted_fault(tmp_path, monkeypatch, name):
    def play_all():
        for seed in range(FIRST_SEEDS.get(name, 0), 90, 3):
            play(tmp_path, monkeypatch, seed)

    target, planted, finding = FAULTS[name]
    monkeypatch.setattr(target, planted)
    with pytest.raises(AssertionError, match=finding):
        play_all()
