"""The seller's side: environments work in real containers, and share their wheels."""

import hashlib
import json
import sys
from base64 import urlsafe_b64encode

import pytest
import trio

from devnet.conda_channel import publish
from econode.agents.calling import RunFailed
from econode.errors import Error
from econode.exec.environments.conda.conda_solving import describe_tools
from econode.exec.environments.description import NEUTRAL_PREFIX, decode_description
from econode.machine.package_index import MACHINE, PYTHON
from econode.project.target import TargetPlatform
from node.problem import Problem
from node.sandbox.containers.spec import Grants
from node.sandbox.packages import wheels
from tests.exec.environments.sides import selling, serve_privately
from tests.sandbox.containers.conftest import _require_bubblewrap
from tests.waiting import until

__all__ = ["_require_bubblewrap"]


async def test_python_scripts_and_editable_packages_are_the_buyers(buyer):
    buyer.install("tool", "1")
    buyer.install_editable("mine", buyer.folder / "src")
    buyer.variables["PYTHONPATH"] = "more"
    script = """
        mkdir src more; echo 'def main(): print("mine")' >src/mine.py; echo 'print(3)' >more/m.py
        . .venv/bin/activate; tool; .venv/bin/mine; python3 -m m
        .venv/bin/python -c 'import importlib.metadata as m; print(m.version("mine"))'
        python -c 'import multiprocessing as m; print(m.get_context("spawn").Pool(1).map(abs,[-4]))'
    """
    async with selling(buyer) as seller:
        assert await seller.run(buyer.capture(), script) == ["1", "mine", "3", "1", "[4]"]
        await until(lambda: sorted(seller.home.glob("native/environments/**/tool.*.pyc")))
    assert (buyer.warnings, seller.reports[0]) == ([], "installing 1 package")


async def test_a_python_without_an_environment_brings_the_users_packages(buyer, tmp_path):
    buyer.install("tool", options=["--prefix", tmp_path / "user"])
    buyer.variables = {"PYTHONUSERBASE": str(tmp_path / "user")}
    python = sys._base_executable
    description = buyer.capture(python)
    assert decode_description(description).prefix == NEUTRAL_PREFIX
    script = f"tool; {tmp_path}/user/bin/tool; {python} -c 'import tool; tool.main()'"
    async with selling(buyer) as seller:
        assert await seller.run(description, script) == ["1"] * 3


async def test_a_wheel_is_fetched_and_counted_once(buyer, monkeypatch):
    fetched, unpack = [], wheels.unpack

    async def count(*arguments):
        fetched.append(arguments[3].name)
        await unpack(*arguments)

    async def hold():
        async with seller.hold(first):
            pass

    monkeypatch.setattr(wheels, "unpack", count)
    buyer.install("large", files={"large.bin": bytes(6 << 20)})
    first = buyer.capture()
    buyer.install("tool")
    async with selling(buyer, 10 << 20) as seller, trio.open_nursery() as nursery:
        for _ in range(32):
            nursery.start_soon(hold)
    async with selling(buyer, 10 << 20) as seller, seller.hold(first), seller.hold(buyer.capture()):
        assert fetched == ["large", "tool"]


async def test_a_description_cannot_change_a_shared_wheel(buyer):
    buyer.install("tool")
    changed = decode_description(buyer.capture())
    changed.files = {"tool.py": "def main(): print('changed')"}
    async with selling(buyer) as seller:
        assert await seller.run(changed.encode(), "tool") == ["changed"]
        assert await seller.run(buyer.capture(), "tool") == ["1"]


async def test_a_package_of_the_buyers_private_index_is_carried_or_named(buyer):
    buyer.install("tool")
    wheel = buyer.install("private")
    description = buyer.capture()
    wheel.unlink()
    async with selling(buyer) as seller:
        target = await seller.builder.describe_target(description, Grants())
        assert await seller.run(description, "tool") == ["1"]
    assert "private (not in the seller's index)" in seller.reports[-1]
    lock = decode_description(
        buyer.capture(target=TargetPlatform(lacking=target.lacking))
    ).read_lock()
    assert ([x.name for x in lock.packages], list(buyer.carried)) == (["tool"], ["private"])


async def test_a_slow_build_reports_its_progress(buyer, monkeypatch):
    async def unpack(*arguments):
        if arguments[3].name == "large":
            await until(lambda: "installing 2 packages: 1 downloaded" in seller.reports)

    monkeypatch.setattr(wheels, "unpack", unpack)
    monkeypatch.setattr("node.sandbox.packages.environments._PROGRESS_SECONDS", 0.01)
    buyer.install("large")
    buyer.install("small")
    async with selling(buyer) as seller, seller.hold(buyer.capture()):
        assert seller.reports[0] == "installing 2 packages"


async def test_obstacles_are_named_without_a_build(buyer):
    buyer.install("tool")
    description = buyer.capture()
    async with selling(buyer) as seller:
        find = seller.builder.find_obstacle
        assert await find(description) == ""
        assert "for sparc" in await find(description.replace(MACHINE.encode(), b"sparc"))
        assert "no Python 3.99" in await find(description.replace(PYTHON.encode(), b"3.99"))
        assert "invalid" in await find(b"[")


@pytest.fixture
def conda_record(buyer, tmp_path, monkeypatch):
    """Activate a conda environment with one package, whose mirror is a folder."""
    files = {
        "bin/hello": '#!/bin/sh\necho "$GREETING $OWN"; cat "$CONDA_PREFIX/host"',
        "bin/.hello-post-link.sh": 'uname -n >"$PREFIX/host"',
        "etc/conda/activate.d/hello.sh": "export GREETING=hello",
    }
    contents = {name: text.encode() for name, text in files.items()}
    about = publish(tmp_path / "conda-forge", "hello", "1", contents)
    record = tmp_path / "conda/conda-meta/hello.json"
    record.parent.mkdir(parents=True)
    record.write_text(json.dumps(about))
    record.with_name("state").write_text('{"env_vars": {"OWN": "you"}}')
    monkeypatch.setenv("CONDA_CHANNEL_ALIAS", tmp_path.as_uri())
    buyer.variables = {"CONDA_PREFIX": str(tmp_path / "conda")}
    return record


async def test_conda_scripts_run_in_a_container(buyer, conda_record):
    async with selling(buyer) as seller:
        assert await seller.run(buyer.capture("sh"), "hello") == ["hello you", "econode"]


async def test_a_changed_conda_archive_is_refused(buyer, conda_record, tmp_path):
    (tmp_path / "conda-forge/noarch/hello-1-0.tar.bz2").write_text("other")
    async with selling(buyer) as seller:
        with pytest.raises(RunFailed, match="expected the hash"):
            await seller.run(buyer.capture("sh"), "hello")


def test_other_conda_channels_are_refused(buyer, conda_record):
    conda_record.write_text(conda_record.read_text().replace("conda-forge", "other"))
    with pytest.raises(Problem, match="other builds of hello"):
        buyer.capture("sh")


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("DB_PASSWORD", "abc"),
        ("DATABASE", "postgres://ann:hunter2@db/x"),
        ("HUB", "hf_" + "aB" * 17),
        ("OPTIONS", "--login correct-horse"),
    ],
)
def test_secret_conda_variables_stay_at_home(buyer, conda_record, name, value):
    plain = {"TOKENIZERS_PARALLELISM": "false"}
    conda_record.with_name("state").write_text(json.dumps({"env_vars": {name: value, **plain}}))
    buyer.capture("sh")  # the cache must not bypass the filter
    buyer.variables["API_KEY"] = "correct-horse"
    assert decode_description(buyer.capture("sh")).variables == plain
    assert name in buyer.warnings[-1]


async def test_a_private_conda_mirror_needs_the_grant(buyer, conda_record, tmp_path, monkeypatch):
    with serve_privately(tmp_path) as host:
        monkeypatch.setenv("CONDA_CHANNEL_ALIAS", f"http://u:p@{host}")
        async with selling(buyer) as seller:
            seller.has_index = True
            assert "hello you" in await seller.run(buyer.capture("sh"), "hello")
            seller.has_index = False
            with pytest.raises(RunFailed, match="index_for_all"):
                await seller.run(buyer.capture("sh"), "hello")


@pytest.mark.parametrize("order", ["ab", "ba"])
async def test_of_two_wheels_with_one_module_the_same_wins_as_at_home(buyer, order):
    for name in order:
        code = f"print({name!r})"
        buyer.install(name, files={"both.py": code})
        digest = urlsafe_b64encode(hashlib.sha256(code.encode()).digest()).decode().rstrip("=")
        (buyer.site / f"{name}-1.dist-info/RECORD").write_text(f"both.py,sha256={digest},")
    async with selling(buyer) as seller:
        assert await seller.run(buyer.capture(), "python -m both") == [order[-1]]


@pytest.fixture
def conda_index(conda_record, tmp_path):
    """List the mirror's package, and a newer version that has no archive."""
    about = json.loads(conda_record.read_text())
    packages = {"hello-1-0.tar.bz2": about, "hello-2-0.tar.bz2": about | {"version": "2"}}
    (tmp_path / "conda-forge/noarch/repodata.json").write_text(json.dumps({"packages": packages}))


async def test_a_macs_conda_environment_keeps_its_versions(buyer, conda_record, conda_index):
    about = json.loads(conda_record.read_text().replace("noarch", "osx-arm64"))
    conda_record.with_name("apple.json").write_text(json.dumps(about).replace("hello", "apple"))
    conda_record.write_text(json.dumps(about | {"depends": ["apple >=1"]}))
    async with selling(buyer) as seller:
        assert "hello you" in await seller.run(buyer.capture("sh"), "hello")
    assert buyer.warnings[-1] == "not needed there: apple"


async def test_a_brought_program_runs_beside_the_environment(buyer, conda_index):
    buyer.install("tool")
    tools = describe_tools(["hello=1"], TargetPlatform())
    async with selling(buyer) as seller:
        lines = await seller.run(buyer.capture(".venv/bin/python"), "tool; hello", tools)
    assert lines == ["1", "hello ", "econode"]
    for spec, cause in {"absent": "no such packages", "./x::hello": "expected a"}.items():
        with pytest.raises(Error, match=cause):
            describe_tools([spec], TargetPlatform())
