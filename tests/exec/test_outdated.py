"""After exit code 0, no old file passes for a result, and no unfinished one has replaced a file."""

import os

import pytest

from econode.exec.folders.following import note_followed
from econode.exec.folders.receiving.accepting import Acceptance
from econode.exec.folders.receiving.judging import RunEnd
from econode.exec.folders.receiving.outdated import leave_there
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.folders.receiving.undoing import undo
from econode.exec.folders.sending.shipment import pack
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.exec.pack.notices import require_predecessors_files
from econode.problem import Problem
from tests.exec.trips import Trip, read_tree, shell

ELF = r"printf '\177ELF%s'"
CARGO = f"""
mkdir -p target/debug/deps; echo 1 | tee Cargo.toml target/.rustc_info.json
{ELF} old > target/debug/app"""
REBUILD = f"mkdir -p target/debug/deps; {ELF} new | tee target/debug/deps/app-1 > target/debug/app"


def put(*paths, text="old"):
    return "".join(f"mkdir -p ./{os.path.dirname(x)}; echo {text} > {x};" for x in paths)


@pytest.mark.parametrize(
    ("old", "new", "exit_code"),
    [
        ("model.pkl", "model.pkl", 125),
        ("params.json", "params.json", 125),
        ("train.py", "train.py", 125),
        ("out/step100.pt", "out/step200.pt", 125),
        ("out/last.pt", "out/best.pt", 125),
        ("runs/3f9a/model.pkl", "runs/77be/model.pkl", 125),
        ("runs/train/weights/best.pt", "runs/train2/weights/best.pt", 125),
        ("runs/brave-fox/best.pt", "runs/calm-owl/best.pt", 125),
        ("migrations/0001_initial.py", "migrations/0002_users.py", 125),
        ("state_1", "state_2", 125),
        ("train.py", "model.pkl", 0),
        ("train.py", "generated.py", 0),
        ("package.json", "params.json", 0),
        ("pretrained/model.pt", "out/model.pt", 0),
        ("table.csv", "table.csv", 0),
        (".hypothesis/examples/a1", ".hypothesis/examples/a1", 0),
        (".eslintcache", ".eslintcache", 0),
    ],
)
def test_a_run_fails_only_if_an_old_file_would_pass_for_its_result(tmp_path, old, new, exit_code):
    trip = Trip(tmp_path, put(old))
    assert trip.exit(put(new, text="new")) == exit_code
    assert [x.type for x in trip.screen.problems] == ["undelivered"] * bool(exit_code)
    for problem in trip.screen.problems:
        assert new in problem.detail
        assert f"econode job fetch {trip.job.id} --accept" in problem.remedy


def test_a_held_deletion_fails_and_a_commands_own_failure_wins(tmp_path):
    trip = Trip(tmp_path, put("stale.csv"))
    report = trip.run("rm stale.csv")
    assert (trip.reporter.conclude(3, report), trip.reporter.conclude(0, report)) == (3, 125)


def test_a_later_run_fails_until_the_result_is_accepted(tmp_path):
    """`make` finds nothing to do there, and the program here is still the old one."""
    trip = Trip(tmp_path, put("model.pkl"))
    assert [trip.exit(script) for script in (put("model.pkl", text="new"), "true")] == [125, 125]
    trip.accept(".")
    assert trip.exit("true") == 0


def test_a_yes_to_the_question_gives_0(tmp_path):
    trip = Trip(tmp_path, put("model.pkl"))
    trip.screen.answer = "y"
    assert trip.exit(put("model.pkl", text="new")) == 0
    assert (trip.home / "model.pkl").read_text() == "new\n"


def test_what_the_user_leaves_there_does_not_count(tmp_path):
    trip = Trip(tmp_path, put("step1.pt", "exp1/last.pt", "exp2/last.pt"))
    trip.send()
    leave_there(trip.project, [b"exp1", b"step2.pt"])
    assert trip.exit(put("step3.pt", "exp1/last.pt", text="new")) == 0
    assert trip.exit(put("exp2/last.pt", text="new")) == 125
    assert trip.screen.problems[0].remedy.endswith("--leave exp2")


def test_an_old_file_outside_the_project_counts(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    trip = Trip(tmp_path)
    trip.send()
    shell(tmp_path, put("same.csv", "other.csv", ".tool/state") + put("new.csv", text="new"))
    same, new = (trip.project.read_entry(b"", bytes(tmp_path / x)) for x in ("same.csv", "new.csv"))
    harmless = {b"~/same.csv": same, b"~/absent.csv": new, b"~/.tool/state": new}
    absent = bytes(tmp_path / "absent")
    assert (
        trip.reporter.conclude(0, DeliveryReport(outside=harmless, discarded={absent, b"3 more"}))
        == 0
    )
    assert trip.reporter.conclude(0, DeliveryReport(outside={b"~/other.csv": new})) == 125
    assert (
        trip.reporter.conclude(0, DeliveryReport(discarded={bytes(tmp_path / "same.csv")})) == 125
    )
    trip.token = "7"
    trip.send()
    assert trip.reporter.conclude(0, DeliveryReport(outside={b"~/other.csv": new})) == 0


@pytest.mark.parametrize("ignored", ["", "target/"])
def test_an_outdated_program_is_set_aside_and_undo_brings_it_back(tmp_path, ignored):
    trip = Trip(tmp_path, f"{CARGO}; {ELF} old > target/debug/deps/app-1")
    (trip.home / ".econodeignore").write_text(ignored)
    before = read_tree(trip.home)
    assert trip.exit(REBUILD) == 0
    assert "set aside your outdated target/debug/app" in trip.screen.read()
    assert before.keys() - read_tree(trip.home).keys() == {"target/debug/app"}
    first = trip.job.id
    trip.send()
    assert (trip.there / "target/debug/app").read_bytes() == b"\x7fELFnew"
    undo(trip.project, first)
    assert read_tree(trip.home) == before


@pytest.mark.parametrize("setup", [CARGO, "echo 1 > Cargo.toml"])
@pytest.mark.parametrize("is_reported", [False, True])
def test_cargos_notes_on_the_compiler_never_travel(tmp_path, monkeypatch, setup, is_reported):
    if is_reported:
        monkeypatch.setattr("node.exec.folders.checkout.CACHE_NAMES", frozenset())
    trip = Trip(tmp_path, setup)
    before = read_tree(trip.home).get("target/.rustc_info.json")
    for _ in range(2):
        report = trip.run(put("target/.rustc_info.json", text="theirs"))
        assert not report.held
        assert "rustc_info" not in trip.screen.read()
    assert read_tree(trip.home).get("target/.rustc_info.json") == before
    assert trip.run("rm -r target", is_trusted=True).remarks == {}
    assert not (trip.home / "target").exists()


def test_an_undo_restores_the_times_by_which_a_tool_knows_what_is_fresh(tmp_path):
    trip = Trip(tmp_path, put("stamp.log") + "touch -d 2020-01-01 stamp.log")
    before = (trip.home / "stamp.log").stat().st_mtime_ns
    trip.run(put("stamp.log"))
    assert (trip.home / "stamp.log").stat().st_mtime_ns > before
    undo(trip.project, trip.job.id)
    assert (trip.home / "stamp.log").stat().st_mtime_ns == before


def test_a_tree_sequence_is_data_and_typescript_is_code(tmp_path):
    trip = Trip(tmp_path, r"printf '\211KAS old' > trees.ts; echo 'let a' > app.ts")
    report = trip.run(r"printf '\211KAS new' | tee trees.ts > app.ts")
    assert [held.entry.path for held in report.held] == [b"app.ts"]
    assert (trip.home / "trees.ts").read_bytes() == b"\x89KAS new"


def test_only_programs_in_the_users_own_build_folder_are_set_aside(tmp_path):
    trip = Trip(tmp_path, f"{CARGO}; mkdir bin; {ELF} old > bin/tool; " + put("target/model.pt"))
    trip.run(": > bin/build.ninja; : > bin/config.status")
    before = read_tree(trip.home)
    assert trip.exit(f"{ELF} new > bin/tool; " + put("target/model.pt", text="new")) == 125
    assert read_tree(trip.home) == before


@pytest.mark.parametrize(
    ("setup", "script"),
    [
        ("echo build/ > .econodeignore", f"mkdir build; {ELF} new > build/lib.so"),
        ("git init -q . 2>/dev/null; git add -A", f"{ELF} new > build/lib.so"),
        ("true", "rm build/lib.so"),
        ("echo mesh > build/a.obj", f"{ELF} new > build/a.obj"),
        (put("build/tmp/model.pt"), put("build/tmp/model.pt", text="new")),
    ],
)
def test_a_seller_removes_nothing_that_a_tool_may_not_build_again(tmp_path, setup, script):
    trip = Trip(tmp_path, f"echo 1 > Makefile; mkdir build; {ELF} old > build/lib.so; {setup}")
    before = read_tree(trip.home)
    assert (trip.exit(script), read_tree(trip.home)) == (125, before)


def test_a_program_that_was_built_here_meanwhile_stays(tmp_path):
    trip = Trip(tmp_path, CARGO)
    trip.send()
    shell(trip.home, f"{ELF} mine > target/debug/app")
    assert trip.reporter.conclude(0, trip.fetch(REBUILD)) == 125
    assert (trip.home / "target/debug/app").read_bytes() == b"\x7fELFmine"


def stop(trip, script):
    trip.send()
    return trip.deliver(trip.collect(script), is_trusted=True, end=RunEnd.STOPPED)


def test_a_stopped_commands_files_replace_only_what_the_user_knows_of(tmp_path):
    trip = Trip(tmp_path, put("table.csv"))
    trip.screen.answer = "y"
    report = stop(trip, put("table.csv", "new.csv", text="half"))
    assert list(trip.accept().refused) == [b"table.csv"], "a script's --accept has seen nothing"
    trip.screen.questions.clear()
    trip.tell(DeliveryReport(held=Acceptance(trip.project, trip.job.id).list_held()))
    assert "cut short" in trip.screen.read()
    assert (report.applied, trip.screen.questions) == ([], [])
    assert (trip.home / "table.csv").read_text() == "old\n"
    trip.accept(".")
    assert (trip.home / "table.csv").read_text() == "half\n"


def test_the_next_run_continues_from_a_stopped_one(tmp_path):
    trip = Trip(tmp_path, put("table.csv", "other.csv"))
    stop(trip, put("table.csv", "other.csv", "first.csv", text="half"))
    assert trip.exit("echo rest >> table.csv", is_trusted=True) == 125
    assert "pass for these results: first.csv, other.csv." in trip.screen.read()
    assert list(trip.accept(".").refused) == [b"other.csv"]
    texts = [(trip.home / f"{name}.csv").read_text() for name in ("table", "other", "first")]
    assert texts == ["half\nrest\n", "old\n", "half\n"]


def follow(trip, earlier, seller="bob"):
    note_followed(trip.project.history, "next", [earlier])
    return pack(trip.project, trip.job.shipment.scope, seller, follower="next")


def test_a_follower_gets_the_results_in_an_ignored_folder_as_they_came(tmp_path):
    trip = Trip(tmp_path, put("results/old.csv") + "echo results/ > .econodeignore")
    trip.run(put(*(f"results/{x}.csv" for x in ("kept", "edited", "deleted")), text="new"))
    shell(trip.home, "echo mine >> results/edited.csv; rm results/deleted.csv")
    first = trip.job.id
    note_followed(trip.project.history, "second", [first])
    entries = follow(trip, "second", seller="cy").entries
    assert entries[b"results"] == ManifestEntry(b"results", EntryKind.FOLDER)
    assert [path for path in entries if path.startswith(b"results/")] == [b"results/kept.csv"]
    undo(trip.project, first)
    assert b"results/kept.csv" not in follow(trip, "second").entries


def test_a_follower_gets_no_secret_and_no_file_that_the_user_now_ignores(tmp_path):
    trip = Trip(tmp_path, put("private/patients.csv") + "echo out/ > .econodeignore")
    trip.run(put(".env", "out/credentials.json", "private/patients.csv", text="new"), True)
    shell(trip.home, "echo private/ >> .econodeignore")
    assert set(follow(trip, trip.job.id, seller="cy").entries) <= {b"out"}


def test_a_seller_gets_no_withheld_file_by_guessing_it(tmp_path):
    trip = Trip(tmp_path, put("private/pin.txt", text="1234") + "echo private/ > .econodeignore")
    trip.run(put("private/pin.txt", text="1234"))
    assert b"private/pin.txt" not in follow(trip, trip.job.id, seller="cy").entries


def test_a_follower_is_refused_where_it_would_lack_a_held_result(tmp_path):
    def start_at(seller):
        require_predecessors_files(follow(trip, trip.job.id, seller), "next", ())

    trip = Trip(tmp_path, put("model.pkl"))
    trip.run(put("model.pkl", text="new"))
    start_at("bob")
    with pytest.raises(Problem, match=r"would lack model\.pkl"):
        start_at("cy")
    shell(trip.home, "echo mine > model.pkl")
    start_at("cy")
