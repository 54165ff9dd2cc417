"""A node in a container knows its engine's network and walls. `make image-test` has real ones."""

import os
import socket
import subprocess
from pathlib import Path

import pytest

from devnet.containers.move_home import move_home
from node.home import addresses, interfaces
from node.home.folder import Home
from node.machine import engines
from node.machine.engines import Engine
from node.problem import Problem
from node.sandbox.containers import engine_options

HAS_LOCKS = os.path.exists("/proc/locks")


@pytest.fixture
def root(tmp_path, monkeypatch):
    def write(name, text=""):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)

    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    monkeypatch.setattr(engines, "ROOT", tmp_path)
    engines.find_bridged.cache_clear()
    yield write
    engines.find_bridged.cache_clear()


@pytest.mark.parametrize(
    ("mark", "driver", "entered", "is_bridged"),
    [
        (".dockerenv", "veth", "172.17.0.2", True),
        ("run/.containerenv", "tun", "172.17.0.2", True),
        (".dockerenv", "macvlan", "172.17.0.2", False),
        (".dockerenv", "veth", "127.0.1.1", False),
        ("nothing", "veth", "172.17.0.2", False),
    ],
)
def test_only_an_engines_own_address_is_no_way_in(
    root, monkeypatch, mark, driver, entered, is_bridged
):
    root(mark)
    root("etc/hosts", f"127.0.0.1 localhost\n\n{entered}\tlab # by the engine\n")
    monkeypatch.setattr(socket, "gethostname", lambda: "lab")
    monkeypatch.setattr(engines, "_list_interfaces", lambda: [("eth0", "172.17.0.2")])
    monkeypatch.setattr(engines, "_read_driver", lambda _: driver)
    own = "/ip4/172.17.0.2/tcp/4710"
    assert ("local network" in addresses.describe_reach(own)) is not is_bridged
    assert ("--address HOST:4710" in addresses.advise_publishing(own)) is is_bridged
    assert not addresses.advise_publishing("/ip4/192.168.1.5/tcp/4710")
    names = interfaces.list_container_names(["/ip4/0.0.0.0/tcp/4710"])
    assert names == ("/dns4/lab/tcp/4710",) * is_bridged


def test_only_the_missing_options_are_named(root, monkeypatch):
    monkeypatch.setattr(engine_options, "_can_make_namespace", lambda: False)
    root("proc/self/mountinfo", "1 0 0:1 / /proc rw\n2 1 0:2 / /proc/sys/fs/binfmt_misc rw\n")
    root("proc/self/attr/apparmor/current", "econode (enforce)\n")
    assert engine_options.explain_walls(Engine.DOCKER) == ""
    root("proc/self/attr/apparmor/current", "docker-default (enforce)\n")
    assert "`--security-opt apparmor=econode`" in engine_options.explain_walls(Engine.DOCKER)
    root("proc/self/status", "Name:\tpython\nSeccomp:\t2\n")
    root("proc/self/mountinfo", "2 1 0:2 /null /proc/keys rw\n")
    assert engine_options.explain_walls(Engine.DOCKER).count("--security-opt") == 3
    assert "procMount: Unmasked" in engine_options.explain_walls(Engine.KUBERNETES)


def test_a_holder_of_the_home_in_another_container_is_not_named_by_its_id(tmp_path):
    home = Home(tmp_path)
    with home.lock():
        with pytest.raises(Problem, match=r"process \d+ is using"), home.lock():
            pass
        home.lock_path.write_text("0\n")  # an id that means nothing here
        with pytest.raises(Problem, match="another container" if HAS_LOCKS else "0"), home.lock():
            pass


def test_an_interrupted_move_leaves_one_home_and_is_completed(tmp_path, monkeypatch):
    old, new = tmp_path / "shared/node1", tmp_path / "own/node1"
    old.mkdir(parents=True)
    new.parent.mkdir()
    (old / "node.key").write_text("key")
    with Home(old).lock(), pytest.raises(Problem, match="is using"):
        move_home(old, new)
    for syncs in (0, 1):
        failures = iter([None] * syncs + [subprocess.SubprocessError])

        def sync(failures=failures):
            if failure := next(failures):
                raise failure

        monkeypatch.setattr("os.sync", sync)
        with pytest.raises(subprocess.SubprocessError):
            move_home(old, new)
        assert not new.exists()
    monkeypatch.setattr("os.sync", lambda: None)
    assert "moved" in move_home(old, new)
    assert [path.parent for path in tmp_path.rglob("node.key")] == [new]
    old.mkdir()
    assert "stays unused" in move_home(old, new)
    assert old.exists()


@pytest.mark.parametrize(("name", "is_found"), [("0f" * 32, True), ("econode", False)])
def test_a_home_in_a_volume_without_a_name_is_noticed(root, name, is_found):
    line = f"801 790 254:0 /var/lib/docker/volumes/{name}/_data /data rw - ext4 /dev/vda rw\n"
    root("proc/self/mountinfo", f"790 700 0:50 / / rw - overlay overlay rw\n{line}")
    assert engines.find_unnamed_volume(Path("/data")) == name * is_found
    assert engines.find_unnamed_volume(Path("/database")) == ""
