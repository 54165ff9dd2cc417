"""Installed packages are told from the user's own files, however they were installed."""

import json
import sys
import zipfile

import pytest

from econode.functions.capture import modules
from tests.functions.native.wheels import write_wheel


@pytest.fixture(params=["site-packages", "on-pythonpath"])
def folder(request, tmp_path, monkeypatch):
    (path := tmp_path / request.param).mkdir()
    monkeypatch.syspath_prepend(path)
    return path


def install(folder, name, file, origin=None, installer="pip"):
    files = {file: "", f"{name}-1.0.dist-info/INSTALLER": installer}
    if origin:
        files[f"{name}-1.0.dist-info/direct_url.json"] = json.dumps({origin: {}})
    with zipfile.ZipFile(write_wheel(folder.parent, name, "1.0", files)) as wheel:
        wheel.extractall(folder)
    return str(folder / file)


@pytest.mark.parametrize(
    ("origin", "installer", "is_own"),
    [
        (None, "uv", False),
        ("archive_info", "pip", False),
        ("dir_info", "conda", False),
        ("dir_info", "pip", True),
        ("vcs_info", "uv", True),
    ],
)
def test_a_package_that_is_installed_meanwhile_is_told_by_origin(folder, origin, installer, is_own):
    assert not modules.find_providing_packages(["gauge"])
    file = install(folder, "Py_Gauge", "gauge/__init__.py", origin, installer)
    assert modules.is_own(file) == modules.is_own(str(folder / "gauge")) == is_own
    assert modules.find_providing_packages(["gauge.absent", "", "os"]) == (
        set() if is_own else {"py-gauge"}
    )
    assert modules.list_versions().get("py-gauge") == (None if is_own else "1.0")
    assert modules.is_own(str(folder / "beside.py"))


def test_an_editable_install_is_own_but_its_hook_is_not(folder):
    assert not modules.is_own(install(folder, "gauge", "__editable___gauge.py", "dir_info"))
    assert "gauge" not in modules.list_versions()


def test_a_namespace_may_hold_both(folder):
    theirs = install(folder, "theirs", "firm/theirs.py")
    ours = install(folder, "ours", "firm/ours.py", "dir_info")
    assert (modules.is_own(theirs), modules.is_own(ours)) == (False, True)
    assert modules.find_providing_packages(["firm.theirs"]) == {"theirs"}


def test_a_project_is_own_despite_its_egg_info_and_a_package_of_its_name(folder, tmp_path):
    install(folder, "gauge", "gauge.py")
    (about := tmp_path / "project" / "gauge.egg-info").mkdir(parents=True)
    (about / "PKG-INFO").write_text("Name: gauge\nVersion: 2.0\n")
    (file := about.with_suffix(".py")).touch()
    sys.path.insert(0, str(about.parent))
    assert modules.is_own(str(file))
    assert not modules.find_providing_packages(["gauge"])


def test_this_environment_is_not_own():
    assert not any(modules.is_own(each.__file__) for each in (json, pytest))
    assert all(map(modules.is_own, (__file__, "data.csv")))
    assert modules.list_versions()["pytest"] == pytest.__version__
