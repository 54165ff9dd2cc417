"""A partner's files arrive at their paths, unless they would replace, escape, or be run."""

import errno
import os
import pickle
from pathlib import Path

import pytest

from econode import FunctionFailed, values
from econode.functions.calls import FunctionOutcome
from econode.functions.capture.offer_listing import list_offered
from econode.functions.capture.offer_rules import make_offer_rules
from econode.functions.results.arrivals import FileSaver
from econode.runtime.function_call import RETURNED
from tests.functions.executor.parts import make_endings, send
from tests.functions.executor.test_faults import make_call


@pytest.fixture
def folder(tmp_path, monkeypatch):
    for name in ("program/.git/hooks", "program/env", "program/tools", "outside", "scratch"):
        (tmp_path / name).mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "program")
    Path("old.txt").write_text("old")
    Path("env/pyvenv.cfg").touch()
    for name, target in {"away": "../outside", "hooks": ".git/hooks", "dangling": "../new"}.items():
        Path(name).symlink_to(target)
    monkeypatch.setenv("PATH", f"{Path.cwd()}/tools")
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path / "cache"))
    monkeypatch.syspath_prepend(Path.cwd() / "library.zip")
    return tmp_path


def list_files(folder):
    paths = (Path(above, x) for above, _, names in os.walk(folder) for x in names)
    return {str(x.relative_to(folder)): x.read_bytes() for x in paths if x.is_file()}


def end(folder, left=None, returned=None, *, runs_here=False, trusted=(), told=None, **options):
    """Ends a call by a stranger's reply, which returns the paths of the `returned` files."""
    call, returned = make_call(folder / "scratch"), returned or {}
    call.program.runs_here = runs_here
    call.reads.listed = list_offered(options.get("rules", make_offer_rules(())))
    arrivals = FileSaver(Path("econode-results").absolute(), **options)
    endings = make_endings(folder / "scratch", None, arrivals, trusted=trusted)
    send(call, endings)
    files = [endings.make_download_path("file") for _ in returned]
    for path, content in zip(files, returned.values(), strict=True):
        path.write_bytes(content)
    notes = {"left": left or {}, "attached": [(name, False) for name in returned]}
    notes |= {"watched": True, **(told or {})}
    body = values.encode((RETURNED, files, notes), files.index)
    endings.end(call, FunctionOutcome(body, files, "spot", "ab", "worker"))
    return call


def test_new_files_arrive_once_at_their_paths(folder):
    before = list_files(Path())
    for _ in range(2):
        call = end(folder, {"frames/1.png": b"one", "empty/": b""}, {"b c.csv": b"two"})
        assert call.future.result(0) == [Path("b c.csv")]
    assert list_files(Path()) == before | {"frames/1.png": b"one", "b c.csv": b"two"}
    assert (Path("empty").is_dir(), os.access("b c.csv", os.X_OK)) == (True, False)


HOSTILE = {
    **dict.fromkeys(
        ("old.txt", "old.txt/inner", "dangling", "away/x.txt", "hooks/pre-commit"), b"x"
    ),
    **dict.fromkeys(("numpy.py", "lib/a.PY", "a.pth", "a.so.1", "x.dist-info/METADATA"), b"x"),
    **dict.fromkeys((".bashrc", ".git/config", "sub/.envrc", "repo/HEAD", "-rf", "$(id)"), b"x"),
    **dict.fromkeys(("Makefile", "pyproject.toml", "requirements.txt", "run.sh"), b"x"),
    **dict.fromkeys(("env/bin/activate", "tools/ls", "library.zip", "model.pkl.gz"), b"x"),
    "script": b"#!/bin/sh",
    "program": b"\x7fELF",
    "model.bin": pickle.dumps(1),
}


@pytest.mark.parametrize("name", HOSTILE)
@pytest.mark.parametrize("is_returned", [False, True])
def test_a_file_that_could_do_harm_goes_to_the_results(folder, name, is_returned):
    before, files = list_files(folder), {name: HOSTILE[name]}
    with pytest.warns(UserWarning, match="econode-results"):
        call = end(folder, None, files) if is_returned else end(folder, files)
    new = dict(list_files(folder).items() - before.items())
    (kept,) = [x for x in new if not x.startswith("scratch/")]
    assert kept.startswith("program/econode-results/")
    assert (kept.endswith(name), new[kept]) == (True, HOSTILE[name])
    assert call.future.result(0) == [folder / kept] * is_returned


@pytest.mark.parametrize(
    "name",
    ["../x", "/x", "a//b", "a/../../x", "", "a\nb", "a/" * 40 + "x", ("a" * 200 + "/") * 30 + "x"],
)
def test_a_name_outside_the_folder_is_written_nowhere(folder, name):
    before = list_files(folder)
    with pytest.raises(FunctionFailed, match="cannot be saved"):
        end(folder, {name: b"x"}).future.result(0)
    assert {x for x in list_files(folder) if not x.startswith("scratch/")} == before.keys()


def test_the_own_machine_writes_what_a_partner_may_not(folder):
    before = list_files(Path())
    with pytest.warns(UserWarning, match="may not replace.*; its calls run on this machine alone"):
        call = end(folder, {"new.txt": b"new", "old.txt": b"new"}, runs_here=True)
    assert (call.future.done(), call.program.is_pinned, list_files(Path())) == (False, True, before)


ARRIVES_FROM = {
    "anybody": ["a.csv", "a.PNG", "a.jsonl.gz", "runs/a.json", "runs/report.md"],
    "outputs": ["a.xyz1", "plain", "a.json", "a.yaml", "a.toml", "README.md", "old.txt"],
    "trusted": [
        *("a.py", "a.pkl", "a.ipynb", "runs/AGENTS.md", "runs/compose.override.yaml"),
        *("runs/package.json", "runs/build.rs", "dev-requirements.txt", "test_a.txt", ".envrc"),
    ],
    "nobody": [".git/config", "hooks/a.txt", "away/a.txt", "dangling"],
}


@pytest.mark.parametrize("level", range(3))
@pytest.mark.parametrize("group", ARRIVES_FROM)
@pytest.mark.filterwarnings("ignore:.*such files go below")
def test_more_arrives_in_outputs_and_from_a_trusted_partner(folder, level, group):
    options = [{}, {"rules": make_offer_rules((), ".")}, {"trusted": ["worker"]}][level]
    names = ARRIVES_FROM[group]
    end(folder, dict.fromkeys(names, b">>> 1"), **options).future.result(0)
    arrived = [x for x in names if Path(x).exists() and Path(x).read_bytes() == b">>> 1"]
    assert arrived == (names if level >= list(ARRIVES_FROM).index(group) else [])
    assert len(list_files(Path("econode-results"))) == len(names) - len(arrived)


def test_replaced_and_deleted_files_are_kept_for_a_week(folder):
    Path("gone.txt").write_text("gone")
    end(
        folder,
        {"old.txt": b"new"},
        told={"removed": ["gone.txt"]},
        rules=make_offer_rules(".", "."),
    )
    assert not Path("gone.txt").exists()
    end(folder)
    (kept,) = (folder / "cache/replaced").iterdir()
    assert list_files(Path(f"{kept}{Path.cwd()}")) == {"old.txt": b"old", "gone.txt": b"gone"}
    os.utime(kept, (0, kept.stat().st_mtime - 8 * 86_400))
    end(folder)
    assert not kept.exists()


@pytest.mark.parametrize("name", ["old.txt", "tools/a.py", "../outside/a.txt", "tools/../old.txt"])
def test_a_partner_deletes_only_data_in_outputs(folder, name):
    Path(name).touch()
    with pytest.warns(UserWarning, match="deleted"):
        end(folder, told={"removed": [name]}, rules=make_offer_rules(".", "tools"))
    assert Path(name).exists()


@pytest.mark.parametrize("told", [{"failures": [("update", "old.txt")]}, {"watched": False}])
def test_a_file_that_the_partner_may_have_appended_to_is_not_replaced(folder, told, recwarn):
    end(folder, {"old.txt": b"more"}, told=told, rules=make_offer_rules((), "."))
    assert Path("old.txt").read_text() == "old"
    assert "without having seen it" in str(recwarn[-1].message)


def test_a_link_that_the_user_has_named_takes_files(folder):
    end(folder, {"away/x.txt": b"x"}, rules=make_offer_rules("away"))
    assert list_files(folder / "outside") == {"x.txt": b"x"}


def test_a_file_system_without_links_takes_files(folder, monkeypatch):
    def refuse(*_):
        raise OSError(errno.EPERM, "Operation not permitted")

    before = list_files(Path())
    monkeypatch.setattr(os, "link", refuse)
    end(folder, {"x.txt": b"x"})
    assert list_files(Path()) == before | {"x.txt": b"x"}


@pytest.mark.filterwarnings("ignore:.*such files go below")
def test_neither_an_open_file_nor_half_of_a_model_is_delivered(folder):
    before = list_files(Path())
    files = dict.fromkeys(("old.txt", "m/MLmodel", "m/a.csv", "m/model.pkl"), b"new")
    files |= dict.fromkeys(("n/model.onnx", "n/scaler.pkl"), b"new")
    with open("old.txt", "a"):
        end(folder, files, rules=make_offer_rules(".", "."))
    assert {k: v for k, v in list_files(Path()).items() if "econode-results" not in k} == before
