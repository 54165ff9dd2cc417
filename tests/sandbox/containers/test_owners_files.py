"""A guest sees the programs of the seller's system, and none of the owner's scripts or secrets."""

import os

import pytest

from node.sandbox.containers import owners_files
from node.sandbox.containers.owners_files import OWNERS_FILES, OwnersFiles
from node.sandbox.containers.spec import has_program
from tests.exec.home_system import TOKEN
from tests.exec.test_system_listing import PASSWORD, SCRIPT, md5, record, write
from tests.sandbox.containers.running import run, shell
from tests.waiting import wait_until

SITE = "usr/local/lib/python3.12/site-packages"


@pytest.fixture
def root(tmp_path):
    umask = os.umask(0o022)
    yield tmp_path / "root"
    os.umask(umask)


def list_hidden(survey, root):
    return {os.path.relpath(path, root) for path in survey.survey()}


def test_only_the_owners_files_are_hidden(root):
    packaged = {"usr/bin/tool": SCRIPT + PASSWORD, "usr/bin/edited": SCRIPT, "etc/R/Rprofile": "a"}
    shown = {
        "usr/local/bin/compiled": "\x7fELF" + PASSWORD,
        "usr/local/bin/nvcc": '#!/bin/sh\nexec /usr/local/cuda/bin/nvcc "$@"\n',
        "usr/local/bin/pip": SCRIPT,
        "usr/local/bin/offered": SCRIPT,
        "usr/local/cuda/bin/ncu": SCRIPT,
        "usr/local/cuda/lib/a.so": "\x7fELF",
        "usr/local/lib/python3.12/secrets.py": PASSWORD,
        "usr/local/include/grpc/credentials.h": "",
        "usr/local/bin/.econodeignore": "!offered\nnamed\n",
        "etc/shadow": TOKEN,  # no container has it anyway
    }
    scripts = ["usr/local/bin/backup", "usr/local/sbin/a", "usr/local/share/my/a", "usr/bin/mine"]
    hidden = dict.fromkeys([*scripts, "usr/share/mine/a", "usr/scripts/a"], SCRIPT)
    hidden |= dict.fromkeys(("usr/bin/edited", "etc/R/Renviron", "usr/local/cuda/bin/a"), TOKEN)
    hidden |= {"usr/local/share/a.ini": PASSWORD, "usr/local/lib/node_modules/npm/npmrc": TOKEN}
    hidden |= {"usr/local/master.key": "plain", "usr/local/bin/named": "\x7fELF"}
    hidden[f"{SITE}/own/db.py"] = PASSWORD
    folders = {"usr/local/secrets", "usr/local/share/.ssh", "usr/local/closed"}
    write(root, packaged | shown | hidden | {f"{x}/a": "plain" for x in folders})
    write(root, {"usr/local/share/private": "plain"}, 0o600)
    (root / "usr/local/closed").chmod(0o700)
    sums = "".join(f"{md5(text)}  {name}\n" for name, text in packaged.items())
    listing = "".join(f"/{name}\n" for name in ("usr", "usr/bin", "usr/share", *packaged))
    write(root / "var/lib/dpkg/info", {"a.md5sums": sums, "a.list": listing})
    write(root / SITE, record("pip", {"../../../bin/pip": SCRIPT}))
    write(root / SITE, record("own", {"own/db.py": PASSWORD}, is_own=True))
    expected = {*hidden, *folders, "usr/local/share/private"}
    assert list_hidden(OwnersFiles(str(root)), root) == expected


def test_without_a_package_manager_the_systems_scripts_are_shown(root):
    write(root, {"usr/bin/ldd": SCRIPT, "usr/local/bin/mine": SCRIPT})
    assert list_hidden(OwnersFiles(str(root)), root) == {"usr/local/bin/mine"}


def test_a_later_change_counts_for_the_next_container(root):
    write(root, {"usr/local/share/a.ini": "plain"})
    survey = OwnersFiles(str(root))

    def is_remembered():
        assert not survey.survey()
        return all(folder.stamps for folder in survey._folders.values())

    wait_until(is_remembered, "files that are not brand new", 30)
    write(root, {"usr/local/share/a.ini": PASSWORD, "usr/local/bin/new": SCRIPT})
    assert list_hidden(survey, root) == {"usr/local/share/a.ini", "usr/local/bin/new"}


def test_a_folder_with_too_many_is_hidden_whole(root, monkeypatch):
    monkeypatch.setattr(owners_files, "COVERS_MAX", 3)
    write(root / "usr/local", dict.fromkeys(("bin/a", "my/a", "my/b", "my/c"), SCRIPT))
    assert list_hidden(OwnersFiles(str(root)), root) == {"usr/local/bin/a", "usr/local/my"}


async def test_a_container_cannot_read_or_run_what_is_hidden(tmp_path, monkeypatch):
    hidden = (os.path.realpath("/usr/bin/tac"), "/usr/share")
    monkeypatch.setattr(OWNERS_FILES, "survey", lambda: hidden)
    monkeypatch.setattr(OWNERS_FILES, "hidden", hidden)
    assert not has_program("tac")
    script = "cat /usr/bin/tac 2>/dev/null || :; ls -A /usr/share; echo seen"
    assert await run(tmp_path, shell(script), image=None, system=None) == "seen"
