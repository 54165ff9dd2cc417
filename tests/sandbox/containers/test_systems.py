"""A buyer's system, served through FUSE. `test_walls` also runs in one."""

import os
import signal

import pytest
import trio

from econode.agents.calling import RunFailed
from node.sandbox.containers.spec import Mount, ShownPart
from tests.sandbox.containers.running import python, run, shell, start
from tests.sandbox.containers.systems import list_tree, make_buyer_system
from tests.waiting import until


@pytest.fixture
def tool(tmp_path):
    """An installation at /opt/tool."""
    (top := tmp_path / "tool/share").mkdir(parents=True)
    (top / "large").write_bytes(bytes(range(256)) * 3_000)
    (top / "empty").touch()
    (top / "link").symlink_to("large")
    (top / "away").symlink_to(f"/oldroot{tmp_path}")  # the host, while bubblewrap builds the root
    for number in range(500):
        (top / f"a-name-that-fills-a-page-soon-{number}").write_text(str(number))
    return ShownPart("/opt/tool", list_tree(top.parent), None)


async def test_programs_see_what_is_listed_and_reach_no_device(tmp_path, image, tool):
    source = """
        os.chdir("/opt/tool/share")
        assert len(os.listdir()) == 504 and os.readlink("link") == "large"
        with open("link", "rb") as file:
            mapped = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
            assert mapped[-2:] == b"\\xfe\\xff" and file.read() == bytes(range(256)) * 3_000
            signal.signal(signal.SIGALRM, lambda *_: None); signal.setitimer(0, 0.3); signal.pause()
        assert open("empty").read() == "" and os.stat("large").st_mtime == 1
        assert not any(map(os.path.exists, ("absent", "/dev/fuse", "away/tool")))
        assert not (os.access("large", os.X_OK) or os.access("large", os.W_OK))
        assert not any("fuse" in os.path.realpath(x.path) for x in os.scandir("/proc/self/fd"))
    """
    await run(tmp_path, python(source), system=make_buyer_system(image, [tool]))


async def test_a_read_waits_for_its_file_through_signals(tmp_path, image, tool):
    system = make_buyer_system(image, [tool], withheld=["large"])
    source = """
        signal.signal(signal.SIGUSR1, lambda *_: None)
        file = open("/opt/tool/share/large", "rb")
        print(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)[-1])
    """
    async with start(tmp_path, python(source), system=system) as (container, output):
        await until(lambda: system.supply.misses, 30)
        container.send_signal(signal.SIGUSR1)
        container.set_frozen(True)
        container.set_frozen(False)
        system.supply.withheld.clear()
        system.supply.server.retry()
        assert await container.wait(trio.current_time) == 0
        assert await output.receive_some() in (b"255", b"255\n")


@pytest.mark.parametrize("advice", ["MADV_NORMAL", "MADV_RANDOM"])
async def test_a_container_that_waits_for_a_file_can_be_killed(tmp_path, image, tool, advice):
    """Without read-ahead, not even SIGKILL ends the kernel's wait."""
    system = make_buyer_system(image, [tool], withheld=["large"])
    source = f"""
        file = open("/opt/tool/share/large", "rb")
        mapped = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
        mapped.madvise(mmap.{advice})
        print(mapped[0])
    """
    async with start(tmp_path, python(source), system=system) as (container, output):
        await until(lambda: system.supply.misses, 30)
        container.kill()
        assert await container.wait(trio.current_time) == 128 + signal.SIGKILL
        assert b"".join([data async for data in output]) == b""


@pytest.mark.parametrize(
    ("target", "links"),
    [
        ("/proc", {}),
        ("/usr/lib", {}),
        ("/run/container/host", {}),
        ("/opt/../etc", {}),
        ("/lib32", {"/lib32": "/oldroot/tmp"}),
        ("/opt/tool", {"/opt": "/oldroot/tmp"}),
        ("/opt/tool", {"/home": "/oldroot/tmp"}),
    ],
)
async def test_a_part_or_link_in_the_wrong_place_is_refused(tmp_path, image, tool, target, links):
    system = make_buyer_system(image, [tool._replace(target=target)], links)
    with pytest.raises(RunFailed, match=r"expected|cannot have a link"):
        await run(tmp_path, shell("true"), system=system)


async def test_nothing_is_mounted_behind_a_link_of_an_installation(tmp_path, image, tool):
    before = os.listdir(tmp_path)
    mounts = [Mount(tmp_path / "tool", "/opt/tool/share/away/made")]
    with pytest.raises(RunFailed, match="within your installation"):
        await run(tmp_path, shell("true"), system=make_buyer_system(image, [tool]), mounts=mounts)
    assert "made" not in os.listdir(tmp_path) + before


async def test_a_project_within_the_system_hides_only_its_own_path(tmp_path, image, tool):
    system = make_buyer_system(image, [tool._replace(target="/var")])
    script = "echo >made; cat ../*-7; ls /var"
    assert await run(tmp_path, shell(script), system=system, path="/var/share/link") == (
        "7share\ntmp"
    )
    assert os.listdir(tmp_path / "folder") == ["made"]
