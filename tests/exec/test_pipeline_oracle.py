"""Sweeps and chains end as they do at home. test_pipelines_on_nodes.py plays them on real nodes."""

import os

import pytest

from econode.exec.chains.chain import JobChain
from econode.exec.inputs import inherited
from econode.exec.sweeps.resumption import Earlier
from tests.exec.desk import Desk
from tests.exec.pipeline_oracle import PipelineOracle

STEPS = 5
HISTORIES = int(os.environ.get("ECONODE_TEST_HISTORIES", "60"))
QUICK = 8


def play(tmp_path, monkeypatch, seed):
    with monkeypatch.context() as patch:
        PipelineOracle(Desk(tmp_path, patch), seed).play(STEPS)


@pytest.mark.parametrize(
    "seed", [x if x < QUICK else pytest.param(x, marks=pytest.mark.full) for x in range(HISTORIES)]
)
def test_a_history_ends_as_at_home(tmp_path, monkeypatch, seed):
    play(tmp_path, monkeypatch, seed)


def follow_only_the_last(chain, link, project, named, make=JobChain.__init__):
    make(chain, link, project, named[-1:])


def read_the_old_table(source, changes, read, read_new=inherited._read_inherited):
    return read_new(source, changes if source.table is None else {}, read)


FAULTS = {
    "an input is known only by its text": (
        "econode.exec.sweeps.run_records.Audit.list_causes",
        lambda *_: set(),
        "unnamed difference|other ending",
    ),
    "a resume takes another sweep's follower": (
        "econode.exec.sweeps.sweep.list_earlier",
        lambda log, source, items, open_project: [
            Earlier(job, open_project(job), True, note.is_fetched, [])
            for job, note in log.list_jobs().items()
        ],
        "another sweep's follower has started",
    ),
    "only the last --after counts": (
        "econode.exec.chains.chain.JobChain.__init__",
        follow_only_the_last,
        "unnamed difference|other ending",
    ),
    "a follower runs the old table": (
        "econode.exec.inputs.inherited._read_inherited",
        read_the_old_table,
        "unnamed difference",
    ),
    "the results of old code stay": (
        "econode.exec.sweeps.sweep.settle_edits",
        lambda *_: None,
        "unnamed difference",
    ),
}
FIRST_SEEDS = {"a follower runs the old table": 11, "the results of old code stay": 12}
"""Few seeds show these faults, so the search begins at one that does."""


@pytest.mark.parametrize("name", FAULTS)
def test_the_oracle_finds_a_planted_fault(tmp_path, monkeypatch, name):
    def play_all():
        for seed in range(FIRST_SEEDS.get(name, 0), 40):
            play(tmp_path, monkeypatch, seed)

    target, planted, finding = FAULTS[name]
    monkeypatch.setattr(target, planted)
    with pytest.raises(AssertionError, match=finding):
        play_all()
