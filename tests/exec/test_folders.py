"""A folder's way to a seller and back, without nodes."""

import errno
import os
import random
from contextlib import suppress
from itertools import count

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from econode.exec.folders.chunking import cut_bytes
from econode.exec.folders.project import Project
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.formats.manifest import (
    EntryKind,
    ManifestEntry,
    count_bytes,
    decode_manifest,
    make_key,
)
from identity.errors import InvalidBytes
from node.exec.folders.checkout import check_tree
from node.problem import Problem
from tests.exec.trips import COMMIT, Trip, list_holds, read_tree, shell

KEY = "-----BEGIN PRIVATE KEY-----"


STEPS = (
    *("echo {n} > {a}", "echo {n} >> {a}", "mkdir -p {a}", "mkdir -p {a}", "rm -rf {a}"),
    *(
        "mv {a} {b}",
        "cp -r {a} copy; mv copy {b}",
        "chmod +x {a}",
        ": > {a}",
        "ln -s nothing{n} {a}",
    ),
)


@pytest.mark.parametrize("seed", range(12))
def test_a_trusted_sellers_changes_equal_those_at_home(tmp_path, seed):
    chance, names = random.Random(seed), ["a", "b", "a/b", "a/'c d'", "b/a", "a/b/é"]
    trip, control = Trip(tmp_path), Trip(tmp_path).home
    for _ in range(4):
        trip.send()
        assert read_tree(trip.there) == read_tree(trip.home)
        for is_over in (False, True):
            steps = (
                step.format(n=chance.randrange(3), a=chance.choice(names), b=chance.choice(names))
                for step in chance.choices(STEPS, k=8)
            )
            script = "".join(f"({step}) 2>/dev/null || true\n" for step in steps)
            shell(control, script)
            report = trip.fetch(script, is_over, is_trusted=True)
            assert (read_tree(trip.home), report.held) == (read_tree(control), [])


@pytest.mark.parametrize(
    ("script", "arrives"),
    [
        ("echo 1 > out/new.csv", "yes yes yes"),
        ("echo 1 > out/new.odd", "no yes yes"),
        ("echo 1 > top.json", "no no yes"),
        ("echo 1 > out/new.yaml", "no yes yes"),  # the user keeps old.json there
        ("printf '\\211HDF model_config' > out/model.h5", "no no yes"),
        ("printf '\\211HDF table' > out/data.h5", "yes yes yes"),
        ("echo 2 > out/old.csv", "yes yes yes"),
        ("echo 1 > metrics.json", "yes yes yes"),
        ("echo 1 > metrics_config.json", "no no yes"),
        ("echo 1 > out/events.out.tfevents.17.host.1.0", "yes yes yes"),
        ("echo 2 > out/old.json", "no yes yes"),
        ("echo 2 > out/old.txt", "no yes yes"),
        ("echo 1 > out/dump.sql", "no yes yes"),
        *((f"echo 2 > out/code.{x}", "no no yes") for x in ("sql", "cuh", "sbatch", "tracked")),
        ("echo 1 > out/last.pt", "no no yes"),
        ("mkdir .state; echo 1 > .state/a.csv", "no no yes"),
        ("mkdir out/m; cd out/m; echo 1 | tee MLmodel a.csv model.pkl", "no no yes"),
        ("chmod +x out/code.py", "no no yes"),
        ("rm out/old.csv", "no yes yes"),
        ("echo 1 > out/conftest.py", "no no yes"),
        ("echo '#!/bin/sh' > out/run.txt", "no no yes"),
        ("ln -s old.csv out/link.csv", "no no yes"),
        ("rm out/code.py", "no no yes"),
    ],
)
def test_the_table_of_changes(tmp_path, script, arrives):
    files = "old.csv old.json old.txt code.py code.sql code.cuh code.sbatch code.tracked"
    columns = {}, {"outputs": "out"}, {"is_trusted": True}
    for rights, word in zip(columns, arrives.split(), strict=True):
        trip = Trip(tmp_path, f"mkdir out; (cd out; echo 1 | tee {files}); {COMMIT}")
        before = read_tree(trip.home)
        report = trip.run(script, **rights)
        after = read_tree(trip.there)
        assert read_tree(trip.home) == (after if word == "yes" else before)
        assert bool(report.held) == (word == "no")
        assert list(trip.home.glob("econode-results/**/*.py")) == []
        trip.accept()
        assert (read_tree(trip.home), (trip.home / "econode-results").exists()) == (after, False)


@pytest.mark.parametrize(("name", "setting"), [("a.txt", ""), ("a.csv", "replace-data = false")])
def test_a_delivered_file_is_replaced_until_the_user_edits_it(tmp_path, name, setting):
    trip = Trip(tmp_path, f"echo {setting} > econode.toml")
    assert [trip.run(f"echo {n} > {name}").held for n in (1, 2)] == [[], []]
    assert [x.read_text() for x in tmp_path.glob(f"cache/replaced/**/{name}")] == ["1\n"]
    shell(trip.home, f"echo mine > {name}")
    assert list_holds(trip.run(f"echo 3 > {name}")) == {name: "user-file"}


@pytest.mark.parametrize("script", ["echo theirs > a.csv", "rm a.csv", "echo theirs > .env"])
def test_what_changed_at_home_or_was_never_sent_stays(tmp_path, script):
    trip = Trip(tmp_path, "echo 1 > a.csv; echo mine > .env")
    trip.send()
    shell(trip.home, "echo mine > a.csv")
    expected = {".env": "withheld"} if ".env" in script else {"a.csv": "changed"}
    assert list_holds(trip.fetch(script, is_trusted=True)) == expected
    assert {content for content, _ in read_tree(trip.home).values()} == {b"mine\n"}


def test_a_seller_learns_nothing_by_guessing_an_unsent_file(tmp_path):
    trip = Trip(tmp_path, "echo PIN=1234 > .env")
    trip.run("echo PIN=1234 > .env")
    assert trip.asked == [make_key(b"PIN=1234\n")]


def test_only_changed_chunks_travel_in_both_directions(tmp_path):
    trip, data = Trip(tmp_path), random.Random(0).randbytes(5_000_000)
    (trip.home / "a.dat").write_bytes(data)
    assert trip.send() == len(data)
    trip.fetch("echo more >> a.dat", is_trusted=True)
    (trip.home / "a.dat").write_bytes(b"inserted" + data)
    assert 0 < count_bytes(b"".join(trip.asked)) + trip.send() < len(data) // 10


@pytest.mark.parametrize(
    ("lines", "sent"),
    [
        ("", "a.log data data/b.csv"),
        ("\ufeff# note\r\n\r\n*.log\r\n!.Rprofile\r\n", ".Rprofile data data/b.csv"),
        ("!data/*\n!*/\n!data\n!*.txt", "a.log data data/b.csv"),
        ("data/\n!note.txt", "a.log note.txt"),
    ],
)
def test_what_stays_behind(tmp_path, monkeypatch, lines, sent):
    monkeypatch.setattr("econode.exec.folders.project._SETTLED_NS", -1)
    files = ".git/config env/pyvenv.cfg .Rprofile a.log data/b.csv data/.env data/id_rsa"
    trip = Trip(tmp_path, f"mkdir .git env data; touch {files}; ln -s .. up; mkfifo pipe")
    (trip.home / "note.txt").write_text(KEY)
    (trip.home / ".econodeignore").write_text(lines)
    for _ in range(2):  # the second scan uses the index
        trip.project = None
        trip.send()
        assert sorted(trip.job.shipment.entries) == sent.encode().split()


def test_a_secret_is_found_although_its_file_was_read_before(tmp_path, monkeypatch):
    monkeypatch.setattr("econode.exec.folders.project._SETTLED_NS", -1)
    trip = Trip(tmp_path, "echo swordfish-twelve > a.txt")
    assert trip.send()
    monkeypatch.setenv("MY_API_KEY", "swordfish-twelve")
    trip.project = None
    assert trip.list_sent() == []


def test_the_home_directory_is_refused(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "ann"))
    with pytest.raises(Problem, match="home directory"):
        FolderConsent(bytes(tmp_path))


@pytest.mark.parametrize("is_killed", [False, True])
def test_a_delivery_that_breaks_at_any_step_loses_nothing(tmp_path, monkeypatch, is_killed):
    def break_at(step):
        def wrap(function):
            def call(*arguments, **options):
                if next(calls) == step:
                    if is_killed:
                        os._exit(9)
                    raise OSError(errno.ENOSPC, "No space left on device")
                return function(*arguments, **options)

            return call

        calls = count()
        for name in ("write", "replace", "unlink", "mkdir", "sendfile", "link", "chmod"):
            monkeypatch.setattr(os, name, wrap(getattr(os, name)))

    for step in count():
        trip = Trip(tmp_path, f"echo a{step} > a; echo b{step} > b")
        trip.send()
        changes = trip.collect("echo new > a; rm b; mkdir c; echo new > c/d")
        trip.store.close()
        trip.project.history.close()
        if not (child := os.fork()):
            code = 1
            try:
                trip.project = Project(str(trip.home))
                break_at(step)
                trip.deliver(changes, is_trusted=True)
                code = 0
            finally:
                os._exit(code)
        is_whole = os.waitpid(child, 0)[1] == 0
        copies = [*trip.home.glob("[ab]"), *tmp_path.glob("cache/replaced/**/[ab]")]
        assert {f"a{step}\n", f"b{step}\n"} <= {path.read_text() for path in copies}
        assert (trip.home / "a").read_text() in (f"a{step}\n", "new\n")
        trip.project = Project(str(trip.home))
        trip.deliver(changes, is_trusted=True)
        assert read_tree(trip.home) == read_tree(trip.there)
        if is_whole and step > 30:
            break


def test_a_result_that_would_fill_the_disk_is_refused_unread(tmp_path):
    trip = Trip(tmp_path)
    trip.send()
    huge = ManifestEntry(b"a.csv", EntryKind.FILE, make_key(bytes(256 << 10)) * 1_000)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("shutil.disk_usage", lambda _: type("Usage", (), {"free": 1 << 20}))
        with pytest.raises(Problem, match="disk has"):
            trip.deliver([huge])
    with pytest.raises(OSError, match="no room"):
        trip.fetch("truncate -s 2G sparse")


PARTS = st.sampled_from(
    [b"a", b"a", b"b", b"out", b"outside", b"..", b"", b".git", b".GIT", b"\x1b"]
)
PATHS = st.lists(PARTS, min_size=1, max_size=3).map(b"/".join)
ENTRIES = st.one_of(
    st.builds(
        ManifestEntry, PATHS, st.just(EntryKind.FILE), st.just(make_key(b"evil")), st.just(0o777)
    ),
    st.builds(ManifestEntry, PATHS, st.just(EntryKind.LINK), PATHS | st.just(b"../outside")),
    st.builds(ManifestEntry, PATHS, st.sampled_from([EntryKind.FOLDER, EntryKind.DELETED])),
)


@settings(max_examples=60, deadline=None, suppress_health_check=list(HealthCheck))
@given(st.lists(st.lists(ENTRIES, min_size=1, max_size=3), min_size=8, max_size=12))
def test_no_manifest_escapes_in_either_direction(tmp_path, manifests):
    trip = Trip(tmp_path, "mkdir .git ../outside; echo 1 > ../outside/a; ln -s ../outside out")
    trip.store.put(cut_bytes(b"evil")[1])
    trip.send()
    neighbours = set(os.listdir(trip.home.parent))
    for entries in manifests:
        with suppress(InvalidBytes):
            entries = decode_manifest(msgspec.msgpack.encode(sorted(entries, key=lambda x: x.path)))
            with suppress(OSError):
                trip.deliver(entries, is_trusted=True)
                trip.accept()
            check_tree(tree := {entry.path: entry for entry in entries})
            trip.job.checkout.prepare(tree)
            trip.job.checkout.collect(tree, (), 1 << 20, True)
    assert read_tree(trip.home.with_name("outside")) == {"a": (b"1\n", False)}
    assert (os.listdir(trip.home / ".git"), set(os.listdir(trip.home.parent))) == ([], neighbours)
    assert trip.store.flag_lacking([make_key(b"1\n")]) == b"\1"
