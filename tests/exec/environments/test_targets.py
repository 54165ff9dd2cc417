"""An environment follows its seller's glibc, GPU and channels, and the project's lock file."""

import json
import os
import sys

import pytest

from devnet.conda_channel import publish
from devnet.like_a_mac import disguise_environment
from econode.agents.calling import RunFailed
from econode.errors import Error
from econode.exec.environments.conda.conda_solving import describe_tools, name_subdir, solve
from econode.exec.environments.cuda_needs import explain_cuda_mismatch
from econode.exec.environments.description import Description, decode_description
from econode.machine.environments import Lock, Package
from econode.machine.platforms import MACHINE, read_glibc
from econode.project.target import TargetPlatform
from node.exec.environments import bytecode, conda
from node.problem import Problem
from node.sandbox.containers.spec import Grants, has_program
from tests.exec.environments.sides import selling
from tests.functions.native.wheels import write_wheel
from tests.sandbox.containers.conftest import _require_bubblewrap
from tests.waiting import until

__all__ = ["_require_bubblewrap"]
LINUX = name_subdir(MACHINE)
ON_LINUX = "sys_platform == 'linux'"


def list_versions(description):
    decoded = decode_description(description)
    return {x.name: x.version for x in decoded.conda or decoded.read_lock().packages}


@pytest.mark.skipif(read_glibc() < (2, 31), reason="only glibc 2.31 and later")
async def test_wheels_are_chosen_for_the_sellers_glibc(buyer):
    buyer.unpack("fast", "1")
    for minor in (28, 31):
        files = {"fast.py": f"print({minor})"}
        write_wheel(buyer.index, "fast", "1", files, tag=f"py3-none-manylinux_2_{minor}_{MACHINE}")
    async with selling(buyer) as seller:
        target = await seller.builder.describe_target(b"", Grants())
        assert await seller.run(buyer.capture(target=target), "python -m fast") == ["31"]
        assert await seller.run(buyer.capture(), "python -m fast") == ["28"]
        too_new = buyer.capture(target=TargetPlatform(stated_glibc=(2, 999)))
        assert "glibc" in await seller.builder.find_obstacle(too_new)


def test_a_compiled_copy_goes_only_where_it_loads(buyer):
    buyer.unpack("built", "1", {"built.so": "\x7fELF\0GLIBC_2.2.5\0GLIBC_2.34\0"})
    buyer.capture(target=TargetPlatform(stated_glibc=(2, 34)))
    assert list(buyer.carried) == ["built"]
    buyer.capture(target=TargetPlatform(stated_glibc=(2, 33)))
    assert not buyer.carried
    assert "glibc 2.34, while the seller has 2.33" in buyer.warnings[0]


def write_uv_lock(buyer, packages, needs=""):
    text = f'[[package]]\nname = "study"\nsource.virtual = "."\ndependencies = [{needs}]\n'
    for name, version, *markers in packages:
        text += f'[[package]]\nname = "{name}"\nversion = "{version}"\nsource.registry = "x"\n'
        text += f"resolution-markers = {json.dumps(markers)}\n"
    (buyer.folder / "uv.lock").write_text(text)


@pytest.mark.parametrize(
    ("has_gpu", "locked", "expected", "kind"),
    [
        (False, "2.0", {"torch": "2.0+cpu"}, "CPU"),
        (True, "1.0", {"torch": "2.0", "nvidia-cublas": "1"}, "CUDA"),
        (True, "2.0+cu121", {"torch": "2.0+cu121", "nvidia-cublas": "1"}, "CUDA"),
    ],
)
def test_a_macs_torch_follows_the_grant_of_a_gpu(buyer, has_gpu, locked, expected, kind):
    disguise_environment(buyer.prefix)
    buyer.unpack("torch", "2.0")
    write_uv_lock(buyer, [("torch", locked)])
    write_wheel(buyer.index, "nvidia_cublas", "1")
    write_wheel(buyer.index, "torch", "2.0+cpu")
    for version in ("2.0", "2.0+cu121"):
        write_wheel(buyer.index, "torch", version, requires=[f"nvidia-cublas; {ON_LINUX}"])
    assert list_versions(buyer.capture(target=TargetPlatform(has_gpu=has_gpu))) == expected
    assert f"its {kind} build" in str(buyer.warnings)


def test_uvs_lock_decides_only_what_home_does_not(buyer):
    disguise_environment(buyer.prefix)
    buyer.unpack("tool", "2")
    buyer.unpack("built", "3", {"built.so": ""})
    for name in ("tool", "built", "helper", "direct", "unused"):
        for version in "12":
            write_wheel(buyer.index, name, version, requires=[f"helper; {ON_LINUX}"])
    (buyer.folder / "uv.lock").write_text("[")
    assert list_versions(buyer.capture()) == {"tool": "2", "helper": "2"}
    assert "uv.lock is not used" in buyer.warnings[0]
    packages = [(name, "1") for name in ("tool", "helper", "direct", "unused")]
    packages += [("built", "1", ON_LINUX), ("built", "3", "sys_platform != 'linux'")]
    write_uv_lock(buyer, packages, f'{{name = "direct", marker = "{ON_LINUX}"}}')
    expected = {"tool": "2", "built": "1", "helper": "1", "direct": "1"}
    assert list_versions(buyer.capture()) == expected
    assert buyer.warnings[-3:] == [
        "only there: direct 1, helper 1",
        "in other versions there: built 1 (here 3)",
        "not as in uv.lock: tool 2 (locked 1)",
    ]


@pytest.fixture
def forge(tmp_path, monkeypatch):
    monkeypatch.setenv("CONDA_CHANNEL_ALIAS", tmp_path.as_uri())
    return tmp_path / "conda-forge"


def activate(buyer, *records):
    prefix = buyer.folder / ".pixi/envs/default"
    (prefix / "conda-meta").mkdir(parents=True)
    for record in records:
        (prefix / f"conda-meta/{record['name']}.json").write_text(json.dumps(record))
    buyer.variables = {"CONDA_PREFIX": str(prefix)}


def test_pixis_lock_decides_only_what_home_does_not(buyer, forge):
    def release(version):
        tool = publish(forge, "tool", version, {}, LINUX, ["helper"])
        return [tool, *(publish(forge, name, version, {}, LINUX) for name in ("helper", "direct"))]

    at_home = [publish(forge, name, "2", {}, "osx-arm64") for name in ("tool", "apple", "late")]
    locked = {"osx-arm64": at_home, LINUX: [*release("1"), publish(forge, "late", "1", {}, LINUX)]}
    release("2")
    activate(buyer, *at_home)
    for record in (records := [*at_home, *locked[LINUX]]):  # a lock does not name the mirror
        record["conda"] = record.pop("url").replace(forge.parent.as_uri(), "https://conda.invalid")
    listed = {subdir: [{"conda": x["conda"]} for x in locked[subdir]] for subdir in locked}
    environments = {"default": {"channels": [], "packages": listed}}
    lock = {"version": 6, "environments": environments, "packages": records}
    (buyer.folder / "pixi.lock").write_text(json.dumps(lock))
    assert list_versions(buyer.capture("sh")) == {
        "tool": "2",
        "helper": "1",
        "direct": "1",
        "late": "1",
    }
    assert buyer.warnings[-3:] == [
        "in other versions there: late 1",
        "not needed there: apple",
        "not as in pixi.lock: tool 2 (locked 1)",
    ]


def test_conda_is_solved_for_the_sellers_glibc(buyer, forge):
    publish(forge, "base", "1", {}, LINUX)
    base = publish(forge, "base", "2", {}, LINUX, ["__glibc >=2.34"])
    activate(buyer, base, publish(forge, "tool", "1", {}, LINUX, ["base"]))
    for minor, version in {31: "1", 34: "2"}.items():
        target = TargetPlatform(stated_glibc=(2, minor))
        assert list_versions(describe_tools(["base"], target))["base"] == version
        assert list_versions(buyer.capture("sh", target=target))["base"] == version


@pytest.mark.parametrize(
    ("need", "fact"),
    [
        ("__cuda >=13", {"has_gpu": True, "cuda": (13, 0)}),
        ("__linux >=6.1", {"linux": (6, 8)}),
        ("__archspec 1.* x86_64_v3", {"microarchitecture": "x86_64_v3"}),
    ],
)
def test_conda_is_solved_for_the_sellers_driver_kernel_and_processor(buyer, forge, need, fact):
    publish(forge, "base", "1", {}, LINUX)
    publish(forge, "base", "2", {}, LINUX, [need])
    targets = TargetPlatform(has_gpu=True), TargetPlatform(**fact)
    assert [solve(["base"], target)[0].version for target in targets] == ["1", "2"]


@pytest.mark.parametrize(
    ("name", "version", "is_too_new"),
    [
        ("nvidia-cuda-runtime", "13.0.96", True),
        ("nvidia-cuda-runtime-cu12", "12.8.90", False),
        ("torch", "2.11.0+cu130", True),
        ("torch", "2.11.0+cu128", False),
        ("torch", "2.11.0+cpu", False),
        ("cupy-cuda13x", "13.6.0", True),
    ],
)
def test_packages_that_outrun_the_driver_are_named(name, version, is_too_new):
    lock = Lock("3.11", "x86_64", (Package(name, version, ("0" * 64,)),))
    description = Description("x86_64", "/env", lock.encode().decode()).encode()
    assert (name in (explain_cuda_mismatch(description, (12, 4)) or "")) == is_too_new


async def test_a_further_channel_needs_the_sellers_consent(buyer, forge):
    bioconda = forge.with_name("bioconda")
    publish(forge, "base", "1", {"bin/base": b"echo base"})
    publish(forge, "align", "1", {"bin/align": b"echo a namesake"}, LINUX)
    publish(bioconda, "align", "1", {"bin/align": b"base"}, LINUX, ["base"])
    activate(buyer, publish(bioconda, "align", "1", {}, "osx-arm64"))
    async with selling(buyer, conda_channels=("bioconda",)) as seller:
        target = await seller.builder.describe_target(b"", Grants())
        tools = describe_tools(["bioconda::align"], target)
        assert await seller.run(b"", "align", tools) == ["base"]
        assert await seller.run(buyer.capture("sh", target=target), "align") == ["base"]
    async with selling(buyer) as seller:
        with pytest.raises(RunFailed, match="conda_channels"):
            await seller.run(b"", "align", tools)
    with pytest.raises(Error, match="does not allow"):
        describe_tools(["bioconda::align"], TargetPlatform())
    with pytest.raises(Problem, match="other builds of align"):
        buyer.capture("sh")


@pytest.mark.skipif(not has_program("/usr/bin/python3"), reason="there is no system Python")
async def test_condas_bytecode_arrives_after_the_start(buyer, forge, monkeypatch):
    site = "lib/python3/site-packages"
    files = {"bin/python": b'#!/bin/sh\nexec /usr/bin/python3 "$@"', f"{site}/a.py": b"A = 1"}
    files[f"{site}/__pycache__/a.{sys.implementation.cache_tag}.pyc"] = bytes(16)  # a stale one
    publish(forge, "snake", "1", files)
    monkeypatch.setattr(bytecode, "_WAIT_SECONDS", 0)
    async with (
        selling(buyer) as seller,
        seller.hold(describe_tools(["snake"], TargetPlatform())) as held,
    ):
        folder = held.mounts[0].source / site
        assert not sorted(folder.glob("**/*.pyc"))
        await until(lambda: sorted(folder.glob("**/*.pyc")))


def test_bytecode_is_not_linked_through_symbolic_links(tmp_path):
    for folder in ("outside", "prefix/lib/b", "prefix/lib/c"):
        (tmp_path / folder).mkdir(parents=True)
    for link in ("a", "b/__pycache__"):
        (tmp_path / "prefix/lib" / link).symlink_to(tmp_path / "outside")
    for name in "abc":
        (folder := tmp_path / "compiled/lib" / name / "__pycache__").mkdir(parents=True)
        (folder / "x.pyc").touch()
    conda.link_bytecode(tmp_path, tmp_path / "compiled")
    assert os.listdir(tmp_path / "outside") == []
    assert os.listdir(tmp_path / "prefix/lib/c/__pycache__") == ["x.pyc"]
