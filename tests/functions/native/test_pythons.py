"""A seller finds or downloads other Pythons, and locks fit the buyer's Python and the sellers'
architecture."""

import hashlib
import os
import subprocess
import sys
from types import SimpleNamespace

import pytest

from crdt.facts import OfferedCapability
from econode.agents.calling import RunFailed
from econode.machine.environments import decode_lock, make_lock
from econode.machine.package_index import FULL_PYTHON, PYTHON, PYTHONS
from node.agents.work.health import CapabilityHealth
from node.functions.pythons.service import copy_entry_for
from node.home.built_in import NATIVE
from node.home.capability import make_spec
from node.sandbox.packages import python_downloads
from node.sandbox.packages.interpreters import OWN, Interpreter, find_installed
from node.tasks.capability_names import choose_capability
from tests.functions.native.pythons import find_others, hide_pythons, publish
from tests.functions.native.seller import SPEC, needs_landlock, selling
from tests.functions.native.wheels import write_wheel

BASE = OWN._replace(executable=os.path.realpath(sys._base_executable))
pytestmark = pytest.mark.usefixtures("index")


@pytest.fixture
def hidden(index, tmp_path, monkeypatch):
    """No Python is installed, and uv downloads this one from a folder."""
    (tmp_path / "uv.toml").write_text("")
    for name, value in (hide_pythons(tmp_path) | publish(tmp_path, BASE)).items():
        monkeypatch.setenv(name, value)


def write_program(path, text):
    path.parent.mkdir(parents=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


@pytest.mark.usefixtures("hidden")
@pytest.mark.parametrize("place", ["", "versions/any/bin", f"cpython-{FULL_PYTHON}-linux/bin"])
def test_the_base_interpreter_is_found_on_the_path_in_pyenv_and_in_uv(tmp_path, place):
    assert find_installed(PYTHON) == []
    write_program(tmp_path / "nothing" / place / f"python{PYTHON}", f'exec {sys.executable} "$@"')
    assert find_installed(PYTHON) == [BASE]


@pytest.mark.usefixtures("hidden")
@pytest.mark.parametrize(
    "text",
    [
        "exit 127",
        "echo 1",
        f'{sys.executable} "$@" | /bin/sed s/final/beta/',
        f"""{sys.executable} "$@" | /bin/sed 's/""/"t"/'""",
        f"""{sys.executable} "$@" | /bin/sed 's/\\[3, /[4, /'""",
    ],
    ids=["broken", "no Python", "pre-release", "free-threaded", "misnamed"],
)
def test_an_unfit_program_is_left_out(tmp_path, text):
    write_program(tmp_path / "nothing" / f"python{PYTHON}", text)
    assert find_installed(PYTHON) == []


@pytest.mark.usefixtures("hidden")
async def test_a_download_is_kept_and_an_interrupted_one_is_removed(tmp_path):
    folder = tmp_path / "pythons"
    await python_downloads.download(folder, PYTHON, 1 << 30)
    (tmp_path / "python.tar.gz").unlink()
    await python_downloads.download(folder, PYTHON, 1 << 30)
    assert python_downloads.find_downloaded(folder, PYTHON) == [BASE]
    assert python_downloads.count_bytes(folder) > 0
    (folder / PYTHON / "size").unlink()
    assert python_downloads.find_downloaded(folder, PYTHON) == []
    assert not any(folder.iterdir())


@pytest.mark.usefixtures("hidden")
@pytest.mark.parametrize(
    ("setting", "quota", "told"),
    [
        ('python-downloads = "never"', 1 << 30, "never"),
        ('python-downloads = "manual"', 1 << 30, "manual"),
        ("offline = true", 1 << 30, "offline"),
        ("", 1_000, "environment_bytes_max"),
    ],
)
async def test_settings_and_the_quota_forbid_a_download(tmp_path, setting, quota, told):
    (tmp_path / "uv.toml").write_text(setting)
    with pytest.raises(RunFailed, match=told):
        await python_downloads.download(tmp_path / "pythons", PYTHON, quota)
    assert not any((tmp_path / "pythons").iterdir())


@needs_landlock
async def test_downloads_take_room_from_environments(tmp_path):
    (place := tmp_path / "home" / "native" / "pythons" / PYTHON).mkdir(parents=True)
    (place / "size").write_text(str(1 << 30))
    async with selling(tmp_path, quota=1 << 30) as seller:
        assert "environment_bytes_max" in (await seller.run(lambda: 1)).detail


async def test_a_python_that_is_removed_gets_no_more_work(tmp_path):
    spec = make_spec(copy_entry_for(NATIVE, OWN._replace(executable=str(tmp_path / "gone"))))
    health = CapabilityHealth([spec], tmp_path)
    await health._check_capability(spec.id)
    assert "gone" in health.get_obstacle(spec.id)


def test_a_name_without_a_version_means_the_python_of_the_nodes():
    specs = [make_spec(copy_entry_for(NATIVE, Interpreter(each, 0, ""))) for each in PYTHONS]
    items = [OfferedCapability(x.id, x.name, x.version, "judged", tolerance=10**6) for x in specs]
    state = SimpleNamespace(get_standing_bond=lambda _: 1, parameters=SimpleNamespace(bond_min=1))
    for own in items:
        offer = (own, *(each for each in items if each != own))
        state.offers = [(bytes(32), offer)].__iter__
        chosen = choose_capability(state, "native")
        assert (chosen.id, chosen.note) == (own.id, "")
        assert all(choose_capability(state, f"native@{x.version}").id == x.id for x in items)


def test_a_lock_is_for_the_full_version_of_python(index):
    write_wheel(index, "greeting", "2.0", python=f">={FULL_PYTHON}")
    write_wheel(index, "greeting", "3.0", python=f">={PYTHON}.{OWN.patch + 1}")
    assert decode_lock(make_lock(["greeting"])).packages[-1].version == "2.0"


def test_a_lock_has_the_wheels_of_the_sellers_architecture(index):
    tags = {each: f"py3-none-manylinux_2_28_{each}" for each in ("x86_64", "aarch64")}
    wheels = {each: write_wheel(index, "top", "1.0", tag=tag) for each, tag in tags.items()}
    for machine, wheel in wheels.items():
        lock = decode_lock(make_lock(["top"], machine=machine))
        assert lock.machine == machine
        assert lock.packages[-1].hashes == (hashlib.sha256(wheel.read_bytes()).hexdigest(),)


@needs_landlock
@pytest.mark.parametrize("needed", [f">={PYTHON}.{OWN.patch + 1}", f">=3.9,<={FULL_PYTHON}"])
async def test_a_seller_installs_the_lock_of_another_patch_version(tmp_path, index, needed):
    lock = decode_lock(make_lock(["greeting"]))
    wheel = write_wheel(index, "greeting", "1.0", python=needed)
    later = lock.packages[-1]._replace(hashes=(hashlib.sha256(wheel.read_bytes()).hexdigest(),))
    data = lock._replace(packages=(lock.packages[0], later)).encode()
    async with selling(tmp_path) as seller:
        assert await seller.run(lambda: __import__("greeting").VERSION, lock=data) == "1.0"


def test_a_repeated_entry_keeps_the_consent_and_the_id():
    spec = make_spec(copy_entry_for(NATIVE, BASE))
    assert (spec.id, spec.programs, spec.interpreter) == (SPEC.id, True, BASE)


@pytest.mark.full
def test_the_promise_is_that_of_a_node_on_the_other_python(monkeypatch):
    code = "from node.native.promise import *; print(VERSION, SPECIFICATION, end='')"
    for other in find_others(monkeypatch):
        spec = make_spec(copy_entry_for(NATIVE, other))
        told = subprocess.check_output([other.executable, "-c", code], text=True)
        assert told == f"{spec.version} {spec.specification}"
