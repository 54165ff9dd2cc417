"""A run's environments and build state never break the project at home, nor flood the terminal."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from econode.commands import CompletedCommand, complete
from econode.errors import CommandFailed
from econode.exec.checks.comparison import CommandComparer
from econode.exec.deliver.reporter import has_failed
from econode.exec.display import Display
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.accepting import Acceptance
from econode.exec.path_names import PathNames
from econode.exec.session import perform
from econode.exec.summary import Summary
from econode.problem import Problem
from tests.exec.trips import Trip, list_holds, read_tree

VENV = "mkdir -p {0}/bin; echo $$ >{0}/pyvenv.cfg; ln -sf /usr/bin/env {0}/bin/python"
CONFIGURE = """mkdir -p build/CMakeFiles; echo 'CC:FILEPATH={}' >build/CMakeCache.txt
echo all: >build/Makefile; echo 1 >build/CMakeFiles/progress.marks; echo 42 >build/a.csv"""


@pytest.mark.parametrize("is_trusted", [False, True])
@pytest.mark.parametrize("is_at_home", [False, True])
@pytest.mark.parametrize("folder", [".tox/py", ".nox/tests", ".venv", "sub/env"])
def test_a_rebuilt_environment_stays_at_the_partner(tmp_path, folder, is_at_home, is_trusted):
    trip = Trip(tmp_path, "mkdir sub; " + VENV.format(folder) * is_at_home)
    before = read_tree(trip.home)
    report = trip.run(f"{VENV.format(folder)}; echo 1 >a.csv", is_trusted)
    assert read_tree(trip.home) == before | {"a.csv": (b"1\n", False)}
    assert (report.held, has_failed(report)) == ([], False)
    assert "works only there" in trip.screen.read()


def test_an_environment_in_the_projects_top_takes_no_results_with_it(tmp_path):
    trip = Trip(tmp_path)
    trip.run(f"{VENV.format('.')}; echo 1 >a.csv", is_trusted=True)
    assert list(read_tree(trip.home)) == ["a.csv"]


@pytest.mark.parametrize("is_at_home", [False, True])
def test_node_modules_is_a_result_only_if_home_has_none(tmp_path, is_at_home):
    trip = Trip(tmp_path, "mkdir node_modules" * is_at_home)
    report = trip.run("mkdir node_modules; echo 1 >node_modules/a.js", is_trusted=True)
    assert (trip.home / "node_modules/a.js").exists() != is_at_home
    assert not report.held


def test_a_check_does_not_compare_environments(tmp_path):
    trip = Trip(tmp_path)
    trip.send()
    result = SimpleNamespace(changes=trip.collect(f"{VENV.format('.tox/py')}; echo 1 >a.csv"))
    comparer = SimpleNamespace(_baseline=trip.job.shipment.baseline)
    assert [entry.path for entry in CommandComparer._index(comparer, result).values()] == [b"a.csv"]


@pytest.mark.parametrize("is_trusted", [False, True])
@pytest.mark.parametrize("compiler", ["/run/tools/bin/cc", "/usr/bin/cc-of-the-partner"])
def test_a_builds_state_serves_later_runs_but_stays_held(tmp_path, compiler, is_trusted):
    trip = Trip(tmp_path)
    trip.screen.answer = "y"
    trip.run(CONFIGURE.format(compiler), is_trusted)
    assert trip.screen.summary.held["build/Makefile"] == "partner-paths"
    trip.run("cat build/CMakeCache.txt build/Makefile", is_trusted)
    assert compiler in trip.output
    trip.accept()
    trip.accept("build")
    assert sorted(read_tree(trip.home)) == ["build", "build/a.csv"]
    trip.accept("build/CMakeCache.txt")
    assert (trip.home / "build/CMakeCache.txt").exists()


def test_a_builds_state_arrives_if_its_paths_exist_here(tmp_path):
    trip = Trip(tmp_path)
    assert not trip.run(CONFIGURE.format("/usr/bin/env"), is_trusted=True).held


def test_a_list_of_headers_is_held_alone_and_a_log_arrives(tmp_path):
    script = "echo 'a.o: /run/tools/a.h' | tee a.d >a.log; echo 'b.o: b.c' >b.d"
    assert list(list_holds(Trip(tmp_path).run(script, is_trusted=True))) == ["a.d"]


def test_many_held_files_are_counted_and_the_summary_lists_them(tmp_path):
    trip = Trip(tmp_path)
    trip.run("for n in $(seq 200); do echo 1 >module_$n.py; done")
    text = trip.screen.read()
    assert "and 192 more, which `econode job fetch j0 --json` lists" in text
    assert len(text) < 600
    assert len(trip.screen.summary.held) == 200


def test_accepting_all_overwrites_no_source_that_was_only_counted(tmp_path):
    trip = Trip(tmp_path)
    sources = [trip.home / f"module_{number}.py" for number in range(10)]
    for source in sources:
        source.write_text("mine\n")
    trip.run("for name in *.py; do echo theirs >$name; done")
    with closing(Project(str(trip.home))) as project:
        Acceptance(project, "j0").accept_all()
    assert [source.read_text() for source in sources] == ["theirs\n"] * 8 + ["mine\n"] * 2


def test_no_summary_of_paths_grows_with_their_number():
    names = PathNames(b"/p", b"/p")
    paths = [b"folder%d/a" % n for n in range(500)]
    reasons = {path: path.decode() for path in paths}
    for text in (
        names.summarize(paths),
        names.summarize_reasons(reasons),
        names.list_includes(paths),
    ):
        assert str(text).endswith(" and 492 more")


@pytest.mark.parametrize(("own", "expected"), [(0, 125), (3, 3)])
def test_a_refused_result_does_not_hide_the_commands_failure(tmp_path, own, expected):
    report = (trip := Trip(tmp_path)).run("ln -s /etc out")
    assert trip.reporter.conclude(own, report) == expected


@pytest.mark.parametrize(("own", "expected"), [(None, 125), (0, 125), (3, 3)])
def test_a_broken_delivery_does_not_hide_the_commands_failure(own, expected):
    def deliver(display):
        display.summary.exit_code = own
        raise Problem("undelivered", "the disk is full")

    lines = []
    assert perform(deliver, Display(lines.append)) == expected
    assert "the disk is full" in "".join(lines)


def test_python_gets_the_commands_failure_and_the_loss_in_its_summary():
    error = {"type": "undelivered", "detail": "lost", "where": "", "remedy": ""}
    done = complete(CompletedCommand([], 3), Summary(exit_code=3, error=error), check=False)
    assert (done.returncode, done.summary.error) == (3, error)
    with pytest.raises(CommandFailed):
        complete(CompletedCommand([], 125), Summary(exit_code=0, error=error), check=False)
