"""Held results: the question, acceptance, the next run, and the undo."""

import shutil

import pytest

from econode.exec.folders.baseline import note_delivered
from econode.exec.folders.receiving.undoing import undo
from econode.project import open_files
from tests.exec.trips import Trip, list_holds, read_tree, shell

TRAIN = "mkdir -p out; echo step >> out/last.pt; wc -l < out/last.pt"


def train(trip, **options):
    trip.screen.read()
    trip.run(TRAIN, **options)
    return int(trip.output)


@pytest.mark.parametrize(
    ("meanwhile", "step"),
    [
        ("", 3),
        ("rm -r econode-results", 1),
        ("rm -r out", 1),
        ("seq 7 > out/last.pt", 8),
        ("echo edited | tee econode-results/*/out/*", 1),
    ],
)
def test_a_held_result_counts_until_the_user_deletes_or_changes_it(tmp_path, meanwhile, step):
    trip = Trip(tmp_path)
    assert [train(trip), train(trip)] == [1, 2]
    shell(trip.home, meanwhile)
    assert [train(trip), train(trip)] == [step, step + 1]


def test_another_partner_gets_no_held_result_and_the_user_is_told(tmp_path):
    trip = Trip(tmp_path)
    assert [train(trip), train(trip, seller="cy")] == [1, 1]
    assert "missing in this run, since they are still held: out/last.pt" in trip.screen.read()
    assert train(trip) == 2


def test_a_yes_covers_the_same_places_at_the_same_partner_and_never_sources(tmp_path):
    trip = Trip(tmp_path, "mkdir out; touch out/plot.py out/params.yaml")
    trip.screen.answer = "y"
    first = trip.run("mkdir -p runs/1; echo 1 | tee runs/1/run.sh out/new.py out/plot.py step1.pkl")
    assert list_holds(first) == {"out/plot.py": "own-source"}
    trip.accept("out/plot.py")
    trip.screen.answer = None
    covered = "out/2/a.pkl runs/2/run.sh step20.pkl"
    others = ["other.pkl", "out/2/__init__.py", "out/conftest.py", "out/params.yaml", "out/plot.py"]
    report = trip.run(f"mkdir out/2 runs/2; echo 2 | tee {covered} {' '.join(others)}")
    assert sorted(list_holds(report)) == others
    assert list(list_holds(trip.run("echo 3 > out/2/a.pkl", seller="cy"))) == ["out/2/a.pkl"]


@pytest.mark.parametrize("disguise", ["touch out/CURRENT", "echo 'PK: a.pkl' > out/a.yaml"])
def test_a_run_cannot_pass_the_users_files_off_as_results(tmp_path, disguise):
    trip = Trip(tmp_path, "mkdir out; echo mine | tee out/a.yaml out/a.py")
    trip.screen.answer = "y"
    trip.run("touch out/a.pt")
    trip.screen.answer = None
    trip.run(disguise)
    assert "out/a.yaml" in list_holds(trip.run("echo 1 >> out/a.yaml"))
    trip.run("echo 1 > out/a.py")
    trip.accept("out")
    assert (trip.home / "out/a.py").read_text() == "mine\n"


def test_a_journal_counts_as_a_change_of_its_database(tmp_path):
    trip = Trip(tmp_path, "echo mine > a.db; echo replace-data = false > econode.toml")
    assert list_holds(trip.run("echo 1 > a.db-wal")) == {"a.db-wal": "user-file"}
    trip.accept(".")
    shell(trip.home, "echo checkpointed > a.db")
    assert [x.read_text() for x in tmp_path.glob("cache/replaced/**/a.db")] == ["mine\n"]


def test_the_next_run_does_not_tell_the_seller_what_was_withheld(tmp_path):
    views = []
    for script in ("", "echo 1 | tee raw/a.csv raw/a.pt", "echo 2 | tee raw/a.csv raw/a.pt"):
        trip = Trip(tmp_path, f"mkdir raw; echo raw > .econodeignore; {script}")
        trip.run("mkdir raw; echo 1 | tee raw/a.csv raw/a.pt")
        views.append(trip.list_sent())
    assert views == [["raw/a.pt"]] * 3


def test_a_hidden_file_does_not_block_its_store(tmp_path):
    trip = Trip(tmp_path, "mkdir a.zarr; touch a.zarr/0 a.zarr/.gitkeep")
    assert trip.run("echo 1 > a.zarr/0", is_trusted=True).held == []


def test_accepting_all_overwrites_only_what_a_message_has_named(tmp_path):
    trip = Trip(tmp_path, "touch a.py b.pt")
    trip.send()
    report = trip.deliver(trip.collect("echo theirs | tee a.py b.pt"))
    shell(trip.home, "echo mine > b.pt")
    assert sorted(trip.accept().refused) == [b"a.py", b"b.pt"]
    trip.tell(report)
    assert sorted(trip.accept().refused) == [b"b.pt"]
    assert trip.accept("b.pt").held == []


def test_accepting_a_database_removes_the_journal_of_the_old_one(tmp_path):
    trip = Trip(tmp_path, "echo old > a.db")
    trip.send()
    with (trip.home / "a.db-wal").open("w"):
        assert list_holds(trip.fetch("echo new > a.db", is_trusted=True)) == {"a.db": "open"}
        assert "open" in trip.accept("a.db").refused[b"a.db"]
    trip.accept("a.db")
    assert read_tree(trip.home) == read_tree(trip.there)


@pytest.mark.parametrize("meanwhile", ["echo mine > a.zarr/0", "rm econode-results/*/a.zarr/2"])
def test_no_acceptance_mixes_two_versions_of_a_store(tmp_path, meanwhile):
    trip = Trip(tmp_path, "mkdir a.zarr; touch a.zarr/0")
    trip.run("touch a.zarr/1 a.zarr/2")
    shell(trip.home, meanwhile)
    before = read_tree(trip.home)
    assert (list(trip.accept("a.zarr").refused), read_tree(trip.home)) == ([b"a.zarr"], before)


def test_writes_behind_a_link_are_held_and_the_link_stays(tmp_path):
    trip = Trip(tmp_path, "mkdir ../set; touch ../set/a.csv; ln -s ../set data")
    trip.run("mkdir data; touch data/unseen.csv")
    assert trip.accept("data").refused
    report = trip.run("touch data/b.csv", is_trusted=True, include="data")
    assert list_holds(report) == {"data/b.csv": "linked"}
    trip.accept("data")
    assert trip.run("rm -r data", is_trusted=True, include="data", outputs="data").refused
    assert sorted(read_tree(trip.home.parent / "set")) == ["a.csv", "b.csv"]
    assert (trip.home / "data").is_symlink()


def test_an_executed_notebook_is_a_result_and_an_edited_one_is_source(tmp_path):
    write = (
        """echo '{"cells": [{"cell_type": "code", "source": "%s", "outputs": [%s]}]}' > a.ipynb"""
    )
    trip = Trip(tmp_path, write % ("x", ""))
    assert list_holds(trip.run(write % ("x", "1"))) == {"a.ipynb": "opaque"}
    trip.accept(".")
    assert list_holds(trip.run(write % ("y", "1"))) == {"a.ipynb": "own-source"}


def test_an_undo_restores_all_that_has_not_changed_since(tmp_path):
    trip = Trip(tmp_path, "mkdir d; echo 1 | tee a b d/c; chmod +x b; ln -s a link")
    before, dated_ns = read_tree(trip.home), (trip.home / "a").stat().st_mtime_ns
    script = "rm -r b d link; mkdir b new; echo 2 | tee a b/x d new/y link edited"
    trip.run(script, is_trusted=True)
    shell(trip.home, "echo mine > edited")
    assert list(undo(trip.project, trip.job.id).refused) == [b"edited"]
    assert read_tree(trip.home) == before | {"edited": (b"mine\n", False)}
    assert (trip.home / "a").stat().st_mtime_ns == dated_ns


def test_after_an_undo_the_next_run_starts_where_that_one_did(tmp_path):
    trip = Trip(tmp_path)
    assert [train(trip), train(trip)] == [1, 2]
    undo(trip.project, trip.job.id)
    assert train(trip) == 2


def test_a_fetch_after_an_undo_delivers_again(tmp_path):
    trip = Trip(tmp_path, "echo 1 > a.csv")
    trip.send()
    trip.deliver(changes := trip.collect("echo 2 >> a.csv"))
    note_delivered(trip.project.history, trip.job.id)
    undo(trip.project, trip.job.id)
    assert (trip.deliver(changes).held, (trip.home / "a.csv").read_text()) == ([], "1\n2\n")


def test_small_differences_are_named_and_a_no_is_not_asked_again(tmp_path):
    trip = Trip(tmp_path, "mkdir d; touch a.csv c.csv d/e.csv; ln a.csv b.csv")
    trip.send()
    trip.screen.answer = "n"
    report = trip.fetch("echo 1 >> a.csv; chmod -w c.csv; rm -r d; touch d")
    assert sorted(report.remarks) == [b"a.csv", b"c.csv"]
    trip.run("true")
    assert "out of date here: d, d/e.csv." in trip.screen.lines[-1]
    assert len(trip.screen.questions) == 1


def test_the_last_line_never_hides_source_code_in_a_folders_count(tmp_path):
    trip = Trip(tmp_path, "mkdir out; touch out/plot.py")
    trip.run("cd out; echo 1 | tee plot.py $(seq -f %g.pt 9)")
    trip.run("true")
    assert trip.screen.lines[-1].startswith("out of date here: out/plot.py, out/ (9 files).")


def test_the_umask_applies(tmp_path, monkeypatch):
    monkeypatch.setattr("econode.exec.folders.receiving.placing.UMASK", 0o027)
    trip = Trip(tmp_path)
    trip.run("umask 0; touch a.csv")
    assert (trip.home / "a.csv").stat().st_mode & 0o777 == 0o640


@pytest.mark.skipif(not shutil.which("lsof"), reason="this system lacks the program")
def test_lsof_finds_a_writer_where_there_is_no_proc(tmp_path, monkeypatch):
    monkeypatch.setattr(open_files, "_ask_proc", open_files._ask_lsof)
    read, written = tmp_path / "read", tmp_path / "written"
    read.touch()
    with read.open(), written.open("a"):
        assert open_files.find_open_for_writing([bytes(read), bytes(written)]) == {bytes(written)}
