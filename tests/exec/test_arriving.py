"""Which structured text and which empty files arrive from an untrusted partner."""

import msgspec
import pytest

from econode.exec.folders.receiving.held import HeldResults
from tests.exec.trips import Trip, list_holds, read_tree, shell


def write(*paths):
    return "".join(f"mkdir -p $(dirname {path}); echo $$ > {path}\n" for path in paths)


def list_files(folder):
    return sorted(name for name, content in read_tree(folder).items() if content)


def test_structured_text_arrives_only_where_results_belong(tmp_path):
    results = ["logs/a.xml", "metrics.json", "out/1/a.yaml", "reports/a.md", "runs/1/config.json"]
    settings = ["a.toml", "conf/base/catalog_results.json", "data/a.json", "src/out/a.yaml"]
    trip = Trip(tmp_path)
    for _ in range(2):  # what a run has delivered does not close its folder
        report = trip.run(write(*results, *settings))
        assert (list_files(trip.home), sorted(list_holds(report))) == (results, settings)


def test_no_data_arrives_beside_an_inventory(tmp_path):
    trip = Trip(tmp_path, write("stages/prod/hosts", "group_vars/all"))
    report = trip.run(write("stages/prod/a.log", "stages/a.log", "a.log"))
    assert list(list_holds(report)) == ["stages/prod/a.log"]


def test_a_folder_of_held_settings_comes_with_them(tmp_path):
    trip = Trip(tmp_path)
    trip.run(write("profiles/default/config.yaml"))
    assert read_tree(trip.home) == {}
    assert trip.list_sent() == ["profiles/default/config.yaml"]
    trip.fetch()
    trip.accept("profiles")
    assert read_tree(trip.home) == read_tree(trip.there)


def test_the_users_own_settings_close_a_folder_for_results(tmp_path):
    trip = Trip(tmp_path, write("runs/small/config.yaml", "out/metrics.json", "out/.hydra/a.yaml"))
    report = trip.run(write("runs/big/config.yaml", "runs/loss.csv", "out/a.yaml"))
    assert list(list_holds(report)) == ["runs/big/config.yaml"]


def test_a_working_folder_has_its_own_folders_for_results(tmp_path):
    trip = Trip(tmp_path, "mkdir sub")
    script = write("sub/out/a.yaml", "sub/metrics.json", "out/a.yaml", "other/out/a.yaml")
    assert list(list_holds(trip.run(script, within="sub", root=".."))) == ["other/out/a.yaml"]


@pytest.mark.parametrize("answer", [None, "y"])
def test_only_the_remembered_yes_covers_later_versions_of_a_setting(tmp_path, answer):
    trip = Trip(tmp_path)
    trip.screen.answer = answer
    trip.run(write("conf/a.yaml"))
    trip.accept()
    trip.screen.answer = None
    assert bool(trip.run(write("conf/a.yaml")).held) == (answer is None)


def test_empty_files_and_folders_arrive_and_go_again(tmp_path):
    script = "mkdir -p .state/locks .tool; touch step.done .built .state/a.lock a.pt"
    trip = Trip(tmp_path)
    assert trip.run(script).held == []
    made = read_tree(trip.there)
    trip.screen.read()
    trip.send()
    assert read_tree(trip.home) == read_tree(trip.there) == made
    assert trip.screen.read() == ""
    assert trip.fetch("rm -r .state .built .tool a.pt step.done").held == []
    assert read_tree(trip.home) == {}


def test_a_touched_marker_is_named_while_results_are_held(tmp_path):
    trip = Trip(tmp_path, "touch -t 202001010000 train.done")
    assert list(trip.run("echo 1 > model.pt; touch train.done").remarks) == [b"train.done"]


def test_an_empty_arrival_gives_no_right_to_fill_it_or_to_read_it(tmp_path):
    trip = Trip(tmp_path)
    trip.run("mkdir group_vars .private; touch group_vars/all .notes")
    shell(trip.home, write(".notes", ".private/diary"))
    assert trip.list_sent() == ["group_vars/all"]
    assert list_holds(trip.fetch(write("group_vars/all"))) == {"group_vars/all": "unknown"}


def test_an_empty_file_that_tools_heed_is_named_and_not_made(tmp_path):
    trip = Trip(tmp_path)
    report = trip.run("mkdir json pkg; touch json/__init__.py Snakefile ansible.cfg a.so a.yaml")
    assert (list_files(trip.home), report.held, len(report.remarks)) == ([], [], 5)
    report = trip.run("mkdir pkg/conda-meta GNUmakefile .econodeignore ./-rf; touch pkg/node.key")
    assert (sorted(read_tree(trip.home)), report.held) == (["json", "pkg"], [])
    report = trip.run("touch pkg/__init__.py; echo 1 > pkg/a.py")
    assert sorted(list_holds(report)) == ["pkg/__init__.py", "pkg/a.py"]


def test_what_an_earlier_release_has_held_gets_the_token_of_its_job(tmp_path):
    trip = Trip(tmp_path)
    trip.run(write("a.py"))
    history = trip.project.history
    for key, value in history.read("held").items():
        fields = msgspec.msgpack.decode(value)
        del fields["token"]
        history.put("held", {key: msgspec.msgpack.encode(fields)})
    assert trip.list_sent() == ["a.py"]
    HeldResults(trip.project).complete_tokens({"j0": "7"}.get)
    assert trip.list_sent() == []
    trip.token = "7"
    assert trip.list_sent() == ["a.py"]
