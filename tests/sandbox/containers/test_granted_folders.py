"""A granted folder gives a container its files, and no way to the owner's programs."""

import os
import socket
import stat

import pytest
import trio

from econode.agents.calling import RunFailed
from node.sandbox.containers import granted_folders
from node.sandbox.containers.spec import Mount
from tests.sandbox.containers.running import python, run, shell, start

CLIENT = """
    os.chdir("/shared/data/deep")
    while not os.path.exists("/home/ann/study/go"):
        os.sched_yield()
    print(open("file").read())
    if socket.socket(socket.AF_UNIX).connect_ex("socket") == 0:
        print("socket")
    try:
        os.open("pipe", os.O_WRONLY | os.O_NONBLOCK)
        print("pipe")
    except OSError:
        pass
"""


@pytest.fixture
def mounts(tmp_path, monkeypatch):
    folder = tmp_path / "my: data,1"
    (folder / "deep").mkdir(parents=True)
    (folder / "deep/file").write_text("file")
    monkeypatch.chdir(folder / "deep")  # a socket's path must be short
    return [Mount(folder, "/shared/data")]


@pytest.mark.parametrize("is_shielded", [True, False])
async def test_later_sockets_and_pipes_lead_nowhere(tmp_path, mounts, is_shielded):
    options = {"mounts": mounts, "granted_folders": mounts if is_shielded else ()}
    async with start(tmp_path, python(CLIENT), has_network=True, **options) as (container, output):
        os.mkfifo("pipe")
        with (
            socket.create_server("socket", family=socket.AF_UNIX),
            os.fdopen(os.open("pipe", os.O_RDWR)),
        ):
            os.chmod("socket", 0o777)
            os.chmod("pipe", 0o777)
            (tmp_path / "folder/go").touch()
            await container.wait(trio.current_time)
        reached = (await output.receive_some()).decode().split()
    assert reached == (["file"] if is_shielded else ["file", "socket", "pipe"])


@pytest.mark.parametrize("kind", [stat.S_IFSOCK, stat.S_IFIFO])
async def test_without_an_overlay_they_end_the_container(tmp_path, mounts, monkeypatch, kind):
    monkeypatch.setattr(granted_folders, "can_overlay", lambda *_: False)
    monkeypatch.setattr(granted_folders, "_SCAN_PAUSE_S", 0.01)
    options = {"mounts": mounts, "granted_folders": mounts}
    async with start(tmp_path, shell("sleep 999"), **options) as (container, _):
        os.mknod("door", kind)
        with pytest.raises(RunFailed, match="/shared/data/deep/door"):
            await container.wait(trio.current_time)
    with pytest.raises(RunFailed, match="/shared/data/deep/door"):
        await run(tmp_path, ["true"], **options)
