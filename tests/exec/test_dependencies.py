"""The installed packages of other languages than Python go as one unit, and never come back."""

import os
import random
import shutil
import subprocess

import pytest

from econode.exec.environments.conda.program_packages import find_toolchain, read_home_version
from econode.exec.environments.python_signs import has_sign_of_python
from econode.exec.pack import renv_library
from econode.exec.pack.dependencies import Destination, find_unrunnable, list_locks, pack_caches
from econode.project.languages import list_cached
from econode.project.target import TargetPlatform
from tests.exec.installed_projects import write_files
from tests.exec.trips import Trip, read_tree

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


@pytest.mark.parametrize("cache", ["renv/cache", "elsewhere"])
def test_an_r_package_goes_despite_its_name(tmp_path, cache):
    package = f"{cache}/v5/R-4.4/x86_64-pc-linux-gnu/credentials/2.0/{'a' * 32}/credentials"
    script = f"""mkdir -p renv/library ../{package} ../renv/cache/secrets
    echo 1 | tee ../{package}/DESCRIPTION ../renv/cache/secrets/diary
    ln -s "$PWD/../{package}" "$PWD/../renv/cache/secrets" renv/library"""
    trip = Trip(tmp_path, script)
    assert trip.list_sent(include="renv/library") == ["renv/library/credentials/DESCRIPTION"]


@pytest.mark.parametrize("fits", [False, True])
def test_r_starts_only_if_the_library_was_made_for_it(tmp_path, fits):
    if not shutil.which("Rscript"):
        pytest.skip("this system lacks the program Rscript")
    question = 'cat(paste0("R-", getRversion()[1, 1:2]), R.version$platform, sep = "/")'
    own = subprocess.check_output(["Rscript", "-e", question], text=True)
    build = own if fits else "R-3.1/x86_64-pc-linux-gnu"
    trip = Trip(tmp_path, f"mkdir -p renv/library/linux-mint-21/{build}/renv/R")
    trip.send(include="renv/library")
    libraries = renv_library.list_libraries(trip.job.shipment)
    assert renv_library.list_variables(libraries) == {"RENV_PATHS_PREFIX": "linux-mint-21"}
    command = b"Rscript", b"-e", b'cat(Sys.getenv("RENV_PATHS_PREFIX"))'
    assert renv_library.starts_r(command)
    guarded = [*renv_library.make_guard(libraries), *command]
    done = subprocess.run(guarded, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == ((0, "linux-mint-21") if fits else (125, ""))
    assert fits or f"is for {build}, but the R there is {own}. --system" in done.stderr


def test_one_option_sends_all_node_modules_of_a_pnpm_workspace(tmp_path):
    script = """mkdir -p node_modules/.pnpm/a app/node_modules own/node_modules
    touch pnpm-workspace.yaml node_modules/.modules.yaml own/node_modules/.modules.yaml
    echo 1 >node_modules/.pnpm/a/a.js; ln -s ../../node_modules/.pnpm/a app/node_modules/a"""
    trip = Trip(tmp_path, script)
    trip.send()
    assert trip.screen.read().endswith("--include node_modules --include own/node_modules")
    trip.send(include="node_modules")
    assert (trip.there / "app/node_modules/a/a.js").exists()
    assert not (trip.there / "own/node_modules").exists()
    trip.send(include="app/node_modules")
    assert (trip.there / "app/node_modules/a").is_symlink()


def test_yarns_archives_go_to_their_own_paths_with_the_map(tmp_path):
    name = "a-npm-1.0.0-0123456789-10c0.zip"
    paths = f"../berry/cache/{name}", "../berry/cache/diary.zip"
    places = "".join(f'"packageLocation": "{path}/node_modules/a/",\n' for path in paths)
    trip = Trip(tmp_path)
    files = dict.fromkeys((*paths, "../berry/cache/b-npm-1.0.0-0123456789-10c0.zip"), "x")
    unplugged = ".yarn/unplugged/c/node_modules/c/c.js"
    write_files(trip.home, files | {"yarn.lock": "x", ".pnp.cjs": places, unplugged: "x"})
    assert trip.list_sent() == ["yarn.lock"]
    assert trip.list_sent(include="yarn.lock") == [".pnp.cjs", unplugged, "yarn.lock"]
    environment = pack_caches(trip.job.shipment.scope, Destination(bool, bool))
    cache = trip.home.with_name("berry") / "cache"
    assert list(environment.locations.values()) == [bytes(cache / name)]
    assert [target for _, target in environment.mounts] == [bytes(cache)]


@pytest.mark.parametrize("is_compiled", [False, True])
def test_compiled_parts_go_only_to_a_seller_that_runs_them(tmp_path, is_compiled):
    trip = Trip(tmp_path, NODE)
    if is_compiled:
        shutil.copy(shutil.which("ls"), trip.home / "node_modules/a/fast.node")
    trip.send(include=bytes(trip.home / "node_modules"))
    obstacle = find_unrunnable(trip.job.shipment, TargetPlatform("riscv64", (2, 99)))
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


@pytest.mark.parametrize("use", ["use ./a", 'use (\n\t../outside // (old)\n\t"./a"\n)'])
def test_a_go_workspace_offers_the_modules_of_its_members(tmp_path, caches, use):
    other = "example.org/own v1.0.0 h1:x=\n"
    files = {"go.work": f"go 1.22\n{use}\n// use ./b\n", "a/go.sum": GO_SUM, "b/go.sum": other}
    write_files(work := tmp_path / "work", files | {"../outside/go.sum": other})
    (lock,) = list_locks(bytes(work), bytes(work))
    assert list_cached(lock.path) == list_cached(bytes(work / "a/go.sum"))
    write_files(work, {"go.work.sum": other})
    assert "proxy/example.org/own/@v/v1.0.0.zip" in list_cached(lock.path)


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
