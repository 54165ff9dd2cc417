"""Writable layers over shared environments."""

import os
from contextlib import asynccontextmanager

import pytest

from econode.agents.calling import RunFailed
from node.exec.environments.building import Prefix, PreparedEnvironment
from node.exec.seller.package_layers import add_layers
from node.sandbox.containers import launcher
from node.sandbox.containers.spec import Mount
from tests.sandbox.containers.running import MIB, make_spec, run, shell

SITE = "lib/python3.11/site-packages"


@pytest.fixture
def shared(tmp_path):
    top = tmp_path / "shared"
    for path in ("bin/tool", f"{SITE}/a/b.py"):
        (top / path).parent.mkdir(parents=True)
        (top / path).write_text("shared\n")
    return top


@asynccontextmanager
async def layered(top, shared, warn=pytest.fail, is_compiling=False, is_workspace=True):
    """Yield the fields of a container that has `shared` at /opt/env, and its `bin` at /opt/bin."""
    mounts = [Mount(shared, "/opt/env"), Mount(shared / "bin", "/opt/bin")]
    environment = PreparedEnvironment(mounts, {}, (Prefix(mounts[0], is_compiling),))
    spec = make_spec(top, [], mounts, is_workspace=is_workspace)
    async with add_layers(spec, environment, warn) as spec:
        yield {"mounts": mounts, "layers": spec.layers}
    assert not list(top.glob("*-layers"))


async def test_no_change_reaches_the_shared_files(tmp_path, shared):
    before = {path: path.lstat().st_ctime_ns for path in shared.rglob("*")}
    script = f"""cd /opt/env
    (echo mine >>bin/tool; chmod 0 bin/tool; ln {SITE}/a/b.py c && echo mine >c) 2>/dev/null || :
    rm -rf bin/tool {SITE}/a; mkdir {SITE}/a; echo >bin/new; ls {SITE}/a /opt/bin | xargs"""
    async with layered(tmp_path, shared) as fields:
        assert await run(tmp_path, shell(script), **fields) == f"/opt/bin: new {SITE}/a:"
    assert {path: path.lstat().st_ctime_ns for path in shared.rglob("*")} == before


async def test_only_what_is_written_counts_towards_the_quota(tmp_path, shared):
    (shared / "large").write_bytes(bytes(4 * MIB))
    async with layered(tmp_path, shared) as fields:
        await run(tmp_path, shell("echo >/opt/env/small"), disk_bytes=MIB, **fields)
    async with layered(tmp_path, shared) as fields:
        with pytest.raises(RunFailed, match="too much disk space"):
            await run(tmp_path, shell("cp /opt/env/large /opt/env/b"), disk_bytes=MIB, **fields)


async def test_bytecode_that_arrives_later_can_be_removed(tmp_path, shared):
    async with layered(tmp_path, shared, is_compiling=True) as fields:
        (shared / SITE / "a/__pycache__").mkdir()
        (shared / SITE / "a/__pycache__/b.pyc").touch()
        await run(tmp_path, shell(f"rm -rf /opt/env/{SITE}/a"), **fields)


async def test_links_in_the_environment_are_not_followed(tmp_path, shared):
    (outside := tmp_path / "outside/inner").mkdir(parents=True)
    (outside / "RECORD").write_text("bin/private,,\n")
    (shared / SITE / "bin").mkdir()
    (shared / SITE / "a-1.dist-info").symlink_to(outside)
    async with layered(tmp_path, shared) as fields:
        assert not os.path.lexists(fields["layers"][0].upper / SITE / "a-1.dist-info")


async def test_without_an_overlay_it_warns_and_stays_read_only(tmp_path, shared, monkeypatch):
    (refusing := tmp_path / "refusing.py").write_text("raise SystemExit('cannot mount /a: No')")
    warnings = []
    with monkeypatch.context() as patch:
        patch.setattr(launcher, "__file__", str(refusing))
        async with layered(tmp_path, shared, warnings.append) as fields:
            patch.undo()
            script = "cat /opt/bin/tool; touch /opt/env/a"
            assert "Read-only" in await run(tmp_path, shell(script), code=1, **fields)
    (warning,) = warnings
    assert warning.startswith("/opt/env is read-only")
    assert "(it cannot mount an overlay: No)" in warning


async def test_a_plain_command_gets_no_layer(tmp_path, shared):
    async with layered(tmp_path, shared, is_workspace=False) as fields:
        assert not fields["layers"]
