"""What goes to a seller, what needs the user's yes, and what is said about the rest."""

import os
import random
import re
from contextlib import nullcontext
from functools import partial
from types import SimpleNamespace

import pytest

from econode.exec.describe.options import Options
from econode.exec.folders.baseline import note_abandoned, note_unfetched
from econode.exec.folders.scope import Scope
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.folders.sending.scanning import scan_project
from econode.exec.folders.sending.surveying import preview_project
from econode.exec.pack.environment import _pack_site
from econode.exec.pack.includes import read_time_zone
from econode.exec.place.vetting import require_room
from node.problem import Problem
from tests.exec.trips import COMMIT, Trip, shell

REPOSITORY = f"""
mkdir -p sub/.tool ../set; touch top.csv sub/a.csv sub/.mark sub/.tool/config ../set/b.csv; {COMMIT}
touch sub/.tool/state sub/.notes sub/.env sub/.DS_Store ../set/id_rsa; ln -s ../../set sub/data
"""
PLAIN = [".mark", ".tool/config", "a.csv"]
WHOLE = sorted(["top.csv", *(f"sub/{x}" for x in (*PLAIN, ".notes", ".tool/state", "data/b.csv"))])


def test_without_a_question_only_the_folder_goes_and_one_line_names_the_options(tmp_path):
    trip = Trip(tmp_path, REPOSITORY)
    for _ in range(2):
        assert trip.list_sent(within="sub") == PLAIN
        options = "--root .. --include .notes --include .tool --include data"
        assert trip.screen.read().endswith(options)
    assert "top.csv" in trip.list_sent(within="sub", root="..")
    assert trip.list_sent(within="sub", include="data") == [*PLAIN, "data/b.csv"]
    assert trip.list_sent(within="sub", include=".tool") == sorted([*PLAIN, ".tool/state"])


@pytest.mark.parametrize(("answer", "sent"), [("y", WHOLE), ("o", PLAIN)])
def test_one_answer_is_remembered_for_one_partner(tmp_path, answer, sent):
    trip = Trip(tmp_path, REPOSITORY + "echo 12345 > ../set/b.csv")
    trip.screen.answer = answer
    assert [trip.list_sent(within="sub") for _ in range(2)] == [sent, sent]
    assert len(trip.screen.questions) == 1
    assert f"{trip.home.parent}/set (1 file, 6 bytes), to which data links" in trip.screen.read()
    trip.screen.answer = None
    assert trip.list_sent(within="sub") == sent
    assert trip.list_sent(within="sub", seller="cy") == PLAIN


def test_a_no_sends_nothing_and_is_not_remembered(tmp_path):
    trip = Trip(tmp_path, REPOSITORY)
    trip.screen.answer = "n"
    with pytest.raises(Problem, match="not sent"):
        trip.send(within="sub")
    trip.screen.answer = "y"
    assert trip.list_sent(within="sub") == WHOLE


def test_a_yes_covers_neither_a_redirected_link_nor_a_new_hidden_file(tmp_path):
    trip = Trip(tmp_path, "mkdir ../a ../b; touch ../a/1 ../b/2; ln -s ../a data")
    trip.screen.answer = "y"
    assert trip.list_sent() == ["data/1"]
    trip.screen.answer = None
    shell(trip.home, "ln -sfn ../b data; touch .new")
    assert trip.list_sent() == []


def test_no_yes_sends_secrets_or_ignored_files_through_links(tmp_path):
    script = """
    mkdir -p ../.ssh ../store/set ../store/raw; cd ../store; touch ../.ssh/config set/a set/b raw/c
    printf 'raw\\nset/b\\n' > .econodeignore; ln -s .. set/up; cd ../project
    ln -s ../.ssh keys; ln -s ../store/set ../store/raw .; ln -s ../.ssh/config c.txt; ln -s / all
    touch set/id_rsa; echo '!id_rsa' > .econodeignore
    """
    trip = Trip(tmp_path, script)
    trip.screen.answer = "y"
    assert trip.list_sent() == ["set/a"]


def test_links_between_linked_files_work_at_the_seller(tmp_path):
    script = """
    mkdir -p ../hub/blobs ../hub/v1; echo w > ../hub/blobs/1; ln -s ../blobs/1 ../hub/v1/weights
    ln -s ../hub/v1 model; ln -s model/weights short; ln -s $PWD/../hub/v1/weights ../hub/v1/again
    """
    trip = Trip(tmp_path, script)
    trip.screen.answer = "y"
    trip.send()
    (trip.home.parent / "hub").rename(trip.home.parent / "gone")
    assert shell(trip.there, "cat model/weights model/again short") == "w\n" * 3


def test_tracked_source_is_judged_by_its_content(tmp_path):
    script = f"""
    mkdir secrets; touch test_password.py secrets/__init__.py secrets/prod.yaml .env server.key
    echo -----BEGIN PRIVATE KEY----- | tee .signing keys.py; {COMMIT}; touch my_password.py
    """
    assert Trip(tmp_path, script).list_sent() == ["secrets/__init__.py", "test_password.py"]


def test_each_omission_is_named_when_it_first_occurs(tmp_path):
    trip = Trip(tmp_path, "echo '*.raw' > .econodeignore")
    trip.send()
    shell(trip.home, "touch a.raw")
    for is_named in (True, False):
        trip.send()
        assert ("a.raw" in trip.screen.read()) == is_named


@pytest.mark.parametrize("name", ["econode.toml", "pyproject.toml"])
def test_a_projects_settings_reach_outside_only_after_a_question(tmp_path, name):
    trip = Trip(tmp_path, "mkdir sub out ../set ../other; touch .a ../set/1; ln -s ../other link")
    lines = (
        "\ufeff[tool.econode]",
        'root = "."',
        'include = [".a", "../set", "link"]',
        'outputs = ["out"]',
    )
    (trip.home / name).write_text("\r\n".join(lines))
    assert trip.list_sent(within="sub") == [".a", name]
    assert (trip.job.shipment.scan.included, trip.job.shipment.baseline.terms.outputs) == ({}, [])
    trip.screen.answer = "y"
    trip.send(within="sub")
    assert bytes(trip.home.parent / "set/1") in trip.job.shipment.scan.included
    assert trip.job.shipment.baseline.terms.outputs == [b"out/"]


@pytest.mark.parametrize("making", ["git init -q vendor/tool", "true"])
def test_settings_borrow_no_yes_of_the_project_that_they_name_as_root(tmp_path, making):
    trip = Trip(tmp_path, f"mkdir -p sub vendor/tool ../set; touch top.csv ../set/1; {making}")
    (trip.home / "econode.toml").write_text('root = "."\ninclude = ["../set"]')
    (trip.home / "sub/econode.toml").write_text('root = ".."')
    trip.screen.answer = "y"
    trip.send()
    assert "top.csv" in trip.list_sent(within="sub")
    trip.screen.answer = ""
    assert "top.csv" in trip.list_sent(within="sub")
    tool = trip.home / "vendor/tool"
    (tool / "econode.toml").write_text('root = "../.."\ninclude = ["../../../set"]')
    assert trip.list_sent(within="vendor/tool") == ["econode.toml"]
    assert not trip.job.shipment.scan.included
    consent = FolderConsent(bytes(tool))
    assert (consent.project, consent.list_roots()) == (bytes(tool), [str(tool)])


def test_settings_that_name_their_own_repository_share_its_answers(tmp_path):
    trip = Trip(tmp_path, "git init -q .; mkdir sub; echo 'root = \"..\"' > sub/econode.toml")
    assert FolderConsent(bytes(trip.home / "sub")).project == bytes(trip.home)


@pytest.mark.parametrize(
    "text", ["root = 1", "yes = true", "[", "root = 'sub'", "include = ['no']"]
)
def test_a_mistake_in_the_settings_names_the_file(tmp_path, text):
    trip = Trip(tmp_path, "mkdir sub")
    (trip.home / "econode.toml").write_text(text)
    with pytest.raises(Problem) as caught:
        trip.send()
    assert "econode.toml" in caught.value.render()


def test_a_failure_is_explained_by_what_stayed(tmp_path):
    trip = Trip(tmp_path, REPOSITORY + "touch '../my set.csv'")
    trip.send(within="sub")
    output = (
        b"no '../top.csv', '../../my set.csv', data/b.csv, ../../set/id_rsa, a.csv, /usr, b.csv"
    )
    (line,) = trip.explain(output).splitlines()
    for part in ("(--root .. sends", "set.csv' sends", "(--include data sends", "id_rsa (it may"):
        assert part in line
    assert line.count("(") == 4


def test_any_output_can_be_searched_for_paths(tmp_path):
    trip = Trip(tmp_path)
    trip.send()
    noise = bytes(random.Random(0).choices(b"~~/'\" \0\xf8\nxy", k=100_000))
    assert list(trip.notices.explain_failure(noise)) == []


def test_dvc_gets_a_repository_without_any_history(tmp_path):
    trip = Trip(tmp_path, f"mkdir .dvc; touch .dvc/config; {COMMIT}")
    report = trip.run("git fsck; git log --format=%s; git ls-files")
    assert (trip.output, report.refused) == ("Empty\n", {})


@pytest.mark.skipif(
    not os.path.isdir("/usr/share/zoneinfo"), reason="this system has no time zones"
)
def test_the_systems_zone_is_found_without_a_variable(tmp_path, monkeypatch):
    shell(tmp_path, "ln -s /usr/share/zoneinfo/Asia/Tokyo link; cp link copy")
    for name, zone in (("link", "Asia/Tokyo"), ("copy", "JST-9")):
        target = "econode.exec.pack.includes._LOCAL_ZONE"
        monkeypatch.setattr(target, str(tmp_path / name))
        assert read_time_zone(None) == (zone, "JST-9")
    assert read_time_zone("XYZ-3") == ("XYZ-3", "")


FIXTURES = f"""
echo 'log_in(password="Winter24!")' | tee test_login.py notes.rst; echo 1 > reset_password.html
echo A=1 > .env; echo 'token = "ghp_'8fK2mQ9xLp4Zr7Tn1Wc6Yb3Hd5Js0VgAeUi'"' > real.py
echo 1 > a.csv
{COMMIT}; cp notes.rst untracked.rst
"""
WEAK = ["notes.rst", "reset_password.html", "test_login.py"]


def test_a_yes_covers_the_listed_weak_matches_and_no_others(tmp_path):
    trip = Trip(tmp_path, FIXTURES)
    trip.screen.answer = "y"
    assert [trip.list_sent() for _ in range(2)] == 2 * [["a.csv", *WEAK]]
    assert f"password or key: {', '.join(WEAK)}\n" in trip.screen.read()
    assert len(trip.screen.questions) == 1
    trip.screen.answer = None
    assert trip.list_sent(seller="cy") == ["a.csv"]
    shell(
        trip.home,
        "echo 'log_out()' >> test_login.py; echo 'password = Summer25' >> notes.rst;"
        " echo Summer25 >> reset_password.html",
    )
    assert trip.list_sent() == ["a.csv", "test_login.py"]


def test_neither_the_option_nor_an_earlier_answer_sends_a_weak_match(tmp_path):
    trip = Trip(tmp_path, "echo 1 | tee a.csv .notes")
    trip.screen.answer = "y"
    trip.send()
    shell(trip.home, FIXTURES)
    trip.screen.answer = None
    assert trip.list_sent() == [".notes", "a.csv"]


def test_withheld_files_are_named_in_every_run_until_the_user_decides(tmp_path):
    def list_named():
        trip.screen.read()
        trip.send()
        line = "".join(x for x in trip.screen.lines if x.startswith("staying here"))
        return [name for name in (*WEAK, "real.py", ".env", "untracked.rst") if name in line]

    trip = Trip(tmp_path, FIXTURES)
    trip.send()
    assert list_named() == list_named() == [*WEAK, "real.py", ".env"]
    trip.screen.answer = "n"
    assert list_named() == ["real.py", ".env"]
    shell(trip.home, "printf '.env\\n!real.py\\n' > .econodeignore")
    trip.send()
    assert list_named() == []


def test_many_withheld_files_are_named_as_the_ignore_file_needs_them(tmp_path):
    script = "mkdir tests; for n in $(seq 12); do echo 'pwd = \"Winter24\"' > tests/$n.py; done"
    trip = Trip(tmp_path, script)
    trip.send()
    notice = trip.screen.read()
    assert "and 4 more, which --dry-run lists" in notice
    names = re.findall(r"tests/\S*py", notice)
    (trip.home / ".econodeignore").write_text("".join(f"!{name}\n" for name in names))
    assert len(trip.list_sent()) == 8


def test_source_deep_in_a_withheld_folder_is_named_in_every_run(tmp_path):
    trip = Trip(tmp_path, "mkdir -p credentials/aws; touch credentials/aws/test_a.py")
    for _ in range(2):
        trip.send()
        assert "credentials" in trip.screen.read()


def test_one_answer_covers_a_link_and_a_weak_match_in_its_target(tmp_path):
    trip = Trip(
        tmp_path, f"ln -s ../other/test_login.py .; mkdir ../other; cd ../other; {FIXTURES}"
    )
    trip.screen.answer = "o"
    assert (trip.list_sent(), trip.list_sent(), len(trip.screen.questions)) == ([], [], 1)


def test_an_unfetched_job_is_named_in_every_run_of_its_token(tmp_path):
    trip = Trip(tmp_path)
    trip.send()
    note_unfetched(trip.project.history, "j0")
    for trip.token, is_named in (("", True), ("", True), ("7", False)):
        trip.send()
        assert ("job fetch j0" in trip.screen.read()) == is_named
    trip.token = ""
    note_abandoned(trip.project.history, "j0")
    trip.send()
    assert "j0" not in trip.screen.read()


def test_a_token_has_the_owners_answers_but_not_the_reverse(tmp_path):
    trip = Trip(tmp_path, "echo 1 > .notes")
    for trip.token, trip.screen.answer, seller, sent in (
        ("7", "y", "bob", [".notes"]),
        ("", None, "bob", []),
        ("", "y", "cy", [".notes"]),
        ("8", None, "cy", [".notes"]),
    ):
        assert trip.list_sent(seller=seller) == sent


def test_the_question_comes_before_any_large_file_is_read(tmp_path, monkeypatch):
    trip = Trip(tmp_path, "truncate -s 3M data.bin")
    trip.screen.answer = "n"
    with monkeypatch.context() as patch:
        patch.delattr("econode.exec.folders.chunking.cut_file")
        with pytest.raises(Problem, match="not sent"):
            trip.send()
    assert "(1 file, 3.1 MB) goes to bob" in trip.screen.read()
    root = bytes(trip.home)
    with monkeypatch.context() as patch:
        patch.delattr("econode.exec.folders.chunking.cut_file")
        assert preview_project(trip.project, Scope(root, root))[1] == 3 << 20
    totals = []
    scan_project(trip.project, Scope(root, root), lambda total: totals.append(total) or id)
    assert totals == [3 << 20]


def test_a_packages_module_goes_despite_a_weak_match_and_stops_the_run_for_a_key(tmp_path):
    def pack(*files):
        environment = _pack_site(Options(argv=[]), screen, str(tmp_path), list(files))
        return [os.path.basename(path).decode() for path in environment.locations]

    screen = SimpleNamespace(print_status_once=print)
    shell(tmp_path, FIXTURES + "touch cacert.pem token.pickle; cp notes.rst a.yaml")
    assert pack("test_login.py", "cacert.pem") == ["test_login.py", "cacert.pem"]
    assert pack(".env", "token.pickle", "a.yaml") == []
    with pytest.raises(Problem) as caught:
        pack("real.py")
    line, path = caught.value.remedy.split()[-3::2]
    shell(tmp_path, f"echo '{line}' > {path}")
    assert pack("real.py") == ["real.py"]


def test_folders_that_are_too_deep_refuse_the_run_until_they_are_ignored(tmp_path):
    trip = Trip(tmp_path, f"echo 1 > a.csv; mkdir -p {'d/' * 1_200}")
    try:
        with pytest.raises(Problem, match="at most 100 parts"):
            trip.send()
        (trip.home / ".econodeignore").write_text("/d")
        assert trip.list_sent() == ["a.csv"]
    finally:
        shell(trip.home, "rm -r d")


@pytest.mark.parametrize(
    ("rooms", "is_sweep", "is_refused"),
    [
        ([1_500], False, True),
        ([1_500], True, False),
        ([999], True, True),
        ([9, 2_000], False, False),
    ],
)
def test_files_that_fit_no_seller_are_refused_unread(tmp_path, rooms, is_sweep, is_refused):
    trip = Trip(tmp_path, "truncate -s 1000 a.dat b.dat")
    root, reads = bytes(trip.home), []
    vet = partial(require_room, rooms, is_sweep)
    with pytest.raises(Problem, match="has room for") if is_refused else nullcontext():
        scan_project(trip.open_project(root), Scope(root, root), lambda _: reads.append, None, vet)
    assert sum(reads) == (0 if is_refused else 2_000)
