"""The installed packages of other languages than Python go as one unit, and never come back."""

import os
import random
import shutil

import pytest

from econode.environments.program_packages import find_toolchain, read_home_version
from econode.environments.python_signs import has_sign_of_python
from econode.exec.dependencies import find_unrunnable
from econode.project.languages import list_cached
from econode.project.target import Target
from tests.features.exec.installed_projects import write_files
from tests.features.exec.trips import Trip, read_tree

NODE = """mkdir -p node_modules/a/node_modules/b node_modules/.bin; echo 1 >index.js
echo 2 >node_modules/a/secrets.js; echo 3 >node_modules/a/node_modules/b/b.js
ln -s ../a/secrets.js node_modules/.bin/a; echo _authToken=x >node_modules/a/.npmrc"""
CRATES_IO = 'source = "registry+https://github.com/rust-lang/crates.io-index"'
CARGO_LOCK = f'[[package]]\nname = "Serde"\nversion = "1.0.0"\n{CRATES_IO}\n'
GO_SUM = "example.org/Lab/a v1.0.0 h1:x=\nexample.org/Lab/a v1.0.0/go.mod h1:y=\n"


def test_the_first_question_offers_the_packages_and_they_never_come_back(tmp_path):
    trip = Trip(tmp_path, NODE)
    trip.screen.answer = "y"
    sent = ["index.js", "node_modules/.bin/a", "node_modules/a/node_modules/b/b.js"]
    assert trip.list_sent() == [*sent, "node_modules/a/secrets.js"]
    assert "the installed packages in node_modules (" in trip.screen.read()
    before = read_tree(trip.home / "node_modules")
    report = trip.fetch("rm -r node_modules/a; echo x >node_modules/new.js; echo 42 >a.csv")
    assert (read_tree(trip.home / "node_modules"), report.held) == (before, [])
    assert (trip.home / "a.csv").read_text() == "42\n"
    trip.send()
    assert len(trip.screen.questions) == 1


def test_without_a_terminal_they_stay_and_the_named_option_sends_them(tmp_path):
    trip = Trip(tmp_path, NODE)
    assert trip.list_sent() == ["index.js"]
    assert "--include node_modules" in trip.screen.read()
    sent = trip.list_sent(include=bytes(trip.home / "node_modules"))
    assert "node_modules/.bin/a" in sent
    assert "node_modules/a/.npmrc" not in sent


def test_renv_sends_its_cached_packages_but_no_other_target_of_a_link(tmp_path):
    script = """mkdir -p renv/library/R-4 ../renv/cache/v5/a ../private
    echo 1 >../renv/cache/v5/a/DESCRIPTION; echo 2 >../private/diary
    ln -s "$PWD/../renv/cache/v5/a" "$PWD/../private" renv/library/R-4"""
    trip = Trip(tmp_path, script)
    sent = trip.list_sent(include=bytes(trip.home / "renv/library"))
    assert sent == ["renv/library/R-4/a/DESCRIPTION"]


@pytest.mark.parametrize("is_compiled", [False, True])
def test_compiled_parts_go_only_to_a_seller_that_runs_them(tmp_path, is_compiled):
    trip = Trip(tmp_path, NODE)
    if is_compiled:
        shutil.copy(shutil.which("ls"), trip.home / "node_modules/a/fast.node")
    trip.send(include=bytes(trip.home / "node_modules"))
    obstacle = find_unrunnable(trip.job.shipment, Target("riscv64", (2, 99)))
    assert ("node_modules/a/fast.node" in obstacle) == is_compiled == bool(obstacle)


@pytest.fixture
def caches(tmp_path, monkeypatch):
    monkeypatch.setenv("CARGO_HOME", f"{tmp_path}/cargo")
    monkeypatch.setenv("GOMODCACHE", f"{tmp_path}/go")
    names = [
        *(f"cargo/registry/cache/m/{x}.crate" for x in ("Serde-1.0.0", "Serde-2.0.0", "own-1.0.0")),
        *(f"cargo/registry/index/m/{x}" for x in ("config.json", ".cache/se/rd/serde")),
        "cargo/credentials.toml",
        *(f"go/cache/download/example.org/!lab/a/@v/v{x}" for x in ("1.0.0.zip", "1.0.0.mod")),
        "go/cache/download/example.org/own/@v/v1.0.0.zip",
    ]
    write_files(tmp_path, dict.fromkeys(names, "x"))


@pytest.mark.parametrize(
    ("lock", "text", "expected"),
    [
        ("Cargo.lock", CARGO_LOCK, {"Serde-1.0.0.crate", "config.json", "serde"}),
        ("go.sum", GO_SUM, {"v1.0.0.zip", "v1.0.0.mod"}),
    ],
)
def test_only_what_a_lock_names_leaves_a_cache(tmp_path, caches, lock, text, expected):
    def list_names(content):
        (tmp_path / lock).write_bytes(content.encode(errors="surrogateescape"))
        return {os.path.basename(x) for x in list_cached(bytes(tmp_path / lock)).values()}

    assert list_names(text) == list_names("\ufeff" + text.replace("\n", "\r\n")) == expected
    chance = random.Random(1)
    for _ in range(300):
        start = chance.randrange(len(text))
        inserted = chance.choice(["../", "/", "\0", "\udcff", '"', "\n", "*", "[[", "= 1\n", ""])
        assert list_names(text[:start] + inserted + text[start + chance.randrange(4) :]) <= expected


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"Makefile": "all:\n\tcc a.c", "a.c": "", "node_modules/gyp/gyp.py": ""}, False),
        ({"Makefile": "all:\n\tpython3 -c pass"}, True),
        ({"tools/plot.py": ""}, True),
    ],
)
def test_the_python_on_the_path_goes_only_to_a_project_that_may_use_it(tmp_path, files, expected):
    write_files(tmp_path, files)
    assert has_sign_of_python(str(tmp_path), ["make"]) == expected


def test_a_toolchain_is_asked_its_version_outside_the_project(tmp_path, monkeypatch):
    write_files(tmp_path, {"bin/rustc": '#!/bin/sh\n[ "$PWD" = / ] && echo rustc 1.80.1 x\n'})
    (tmp_path / "bin/rustc").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin")
    monkeypatch.chdir(tmp_path)
    assert read_home_version(find_toolchain("cargo"), ".") == "1.80.1"
    write_files(tmp_path, {"rust-toolchain.toml": '[toolchain]\nchannel = "1.75"\n'})
    assert read_home_version(find_toolchain("cargo"), ".") == "1.75"
