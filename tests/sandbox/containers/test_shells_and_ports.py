"""A terminal, a further shell and a port stay within the container's walls."""

import os
import socket
from contextlib import asynccontextmanager
from itertools import count

import pytest
import trio

from econode.agents.calling import RunFailed
from econode.exec.formats.streams import Write
from node.exec.queue.stream_ends import StreamEnd
from node.sandbox.containers.container import open_container
from node.sandbox.containers.script import PROXY_PORT
from node.sandbox.containers.shells import configure_terminal
from tests.sandbox.containers import test_walls as walls
from tests.sandbox.containers.running import make_spec, python, shell, start

pytestmark = pytest.mark.usefixtures("either_system")


async def read_all(end):
    text = b""
    for number in count():
        text += (segment := await end.read(number)).data
        if segment.is_last:
            break
    end.close()
    return text.decode().strip(), segment.exit_code


@asynccontextmanager
async def running(top, argv=("cat", "/dev/ptmx"), **changes):
    async with (
        start(top, list(argv), takes_shells=True, **changes) as (container, output),
        trio.open_nursery() as nursery,
    ):
        nursery.start_soon(container.wait, trio.current_time)
        yield container, output
        nursery.cancel_scope.cancel()


def open_shell(container, argv):
    opened = container.shells.start(argv, None)
    end = StreamEnd(opened.terminal)
    opened.on_exit = end.note_exit
    return end


async def run_in_shell(top, argv, code=0, **changes):
    async with running(top, **changes) as (container, _):
        text, found = await read_all(open_shell(container, argv))
    assert found == code, text
    return text


async def run_on_terminal(top, argv, code=0, **changes):
    outer, inner = os.openpty()
    configure_terminal(inner, None)
    spec = make_spec(top, argv, has_terminal=True, **changes)
    async with open_container(spec, inner, inner, inner) as container:
        os.close(inner)
        found = await container.wait(trio.current_time)
    text, _ = await read_all(StreamEnd(outer))
    assert found == code, text
    return text


@pytest.mark.parametrize("run", [run_in_shell, run_on_terminal])
async def test_the_walls_hold(tmp_path_factory, monkeypatch, run):
    def top():
        return tmp_path_factory.mktemp("walls")

    monkeypatch.setattr(walls, "run", run)
    await walls.test_files_outside_are_out_of_reach(top())
    for kind in walls.test_no_socket_is_reached.pytestmark[0].args[1]:
        await walls.test_no_socket_is_reached(top(), kind)
    await walls.test_other_processes_and_privileges_are_out_of_reach(top(), monkeypatch)
    await walls.test_cores_and_priority_cannot_be_raised(top(), monkeypatch)
    pushing = "import fcntl; fcntl.ioctl(os.open('/dev/tty', 2), 0x5412, b'x')"
    assert "PermissionError" in await run(top(), python(pushing), 1)


async def test_a_shell_counts_towards_the_commands_memory(tmp_path):
    async with start(tmp_path, ["sleep", "99"], takes_shells=True, memory_bytes=32 << 20) as (c, _):
        end = open_shell(c, python("x = b'x' * (64 << 20); signal.pause()"))
        with pytest.raises(RunFailed, match="memory"):
            await c.wait(trio.current_time)
    assert (await read_all(end))[1] == 137


async def test_ctrl_c_ends_a_shells_program_and_not_the_command(tmp_path):
    async with running(tmp_path, variables={"X": "it's"}) as (container, _):
        end = open_shell(container, shell("echo $X; exec sleep 99"))
        assert (await end.read(0)).data == b"it's\n"
        await end.write(Write(bytes(16), 1, 0, b"\x03"))
        assert (await read_all(end))[1] == 130
        assert await read_all(open_shell(container, ["echo", "$(a) 'b\n"])) == ("$(a) 'b", 0)


async def test_a_port_leads_to_the_command_and_to_nothing_else(tmp_path):
    server = "s = socket.create_server(('', 6006)); print(); s.accept()[0].send(b'hi'); s.accept()"
    with socket.create_server(("127.0.0.1", 0)) as sellers_own:
        async with running(tmp_path, python(server), has_network=True) as (container, output):
            await output.receive_some()
            assert container.ports.list_listening() == {6006}
            assert await read_all(StreamEnd(await container.ports.connect(6006))) == ("hi", None)
            for port in (sellers_own.getsockname()[1], PROXY_PORT):
                with pytest.raises(OSError, match="does not listen"):
                    await container.ports.connect(port)
