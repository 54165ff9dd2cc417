"""Functions run in a container at the buyer's path, within the seller's limits and grants."""

import ctypes
import itertools
import multiprocessing
import os
import signal
import socket
import subprocess
import sys
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from node.agents.work.runners.native import find_native
from node.exec.seller.function_sandbox import FunctionContainers
from node.sandbox.containers.spec import Grants, Mount
from tests.functions.native.seller import needs_landlock, selling
from tests.sandbox.containers.running import require_containers
from tests.waiting import until

pytestmark = [needs_landlock, pytest.mark.usefixtures("index")]
MIB = 1 << 20


@pytest.fixture(scope="module", autouse=True)
def _containers():
    require_containers()


@asynccontextmanager
async def containing(folder, **options):
    async with selling(folder, **options) as seller:
        seller.buyers_folder = "/home/ann/my study"
        seller.grants = Grants()
        native = find_native(seller.executor.list_runners())
        native.find_containers = lambda _: FunctionContainers(seller.grants, lambda: seller.grants)
        yield seller


async def test_a_function_has_an_ordinary_linux_and_nothing_of_the_sellers(tmp_path):
    def look(home, port):
        with multiprocessing.get_context("fork").Pool(1) as pool, socket.socket() as client:
            line = "nice python -c 'import greeting; print(greeting.VERSION)'"
            works = os.getcwd(), pool.map(abs, [-1]), subprocess.check_output(line, shell=True)
            return works, os.path.exists(home), client.connect_ex(("127.0.0.1", port)) == 0

    async with containing(tmp_path) as seller:
        with socket.create_server(("127.0.0.1", 0)) as server:
            port = server.getsockname()[1]
            found = await seller.run(look, str(seller.home), port, packages=["greeting"])
    assert found == (("/home/ann/my study", [1], b"1.0\n"), False, False)


async def test_a_path_that_would_cover_anything_is_not_used(tmp_path):
    async with containing(tmp_path) as seller:
        python = os.path.realpath(sys.base_prefix)
        for path in ("/", "/usr/bin", "/run/function/source", "/a/../etc", python):
            seller.buyers_folder = path
            assert await seller.run(lambda: os.getcwd()) == "/run/function/work"


async def test_a_seller_that_forbids_programs_gives_no_container(tmp_path):
    async with containing(tmp_path, programs=False) as seller:
        assert (await seller.run(lambda: os.getcwd())).startswith(str(seller.home))


@pytest.mark.parametrize(
    ("function", "limits", "told"),
    [
        (lambda: [b"x" * 300 * MIB, signal.pause()], {}, "memory_bytes"),
        (lambda: sum(itertools.count()), {"cpu_s": 1}, "cpu_s"),
        (lambda: signal.pause(), {"wall_s": 0.3}, "wall_s"),
        (lambda: Path("x").write_bytes(bytes(2 * MIB)), {"file_bytes_max": MIB}, "file_bytes_max"),
        (
            lambda: [
                [Path(x).write_bytes(bytes(MIB)) for x in ("a", "b", "/tmp/c")],
                signal.pause(),
            ],
            {"file_bytes_max": 3 * MIB},
            "disk space",
        ),
        (lambda: os._exit(3), {}, "exited with code 3"),
        (lambda: ctypes.string_at(0), {}, "SIGSEGV"),
    ],
)
async def test_a_failure_names_its_cause(tmp_path, function, limits, told):
    async with containing(tmp_path, **limits) as seller:
        assert told in (await seller.run(function)).detail


async def test_a_grant_holds_until_the_owner_withdraws_it(tmp_path):
    def read(waits):
        if waits:
            Path("began").touch()
            signal.pause()
        return os.path.exists("/shared/models/weights")

    async def withdraw():
        await until(lambda: sorted(seller.home.glob("native/runs/*/work/began")))
        seller.grants = Grants()

    (tmp_path / "models").mkdir()
    (tmp_path / "models/weights").touch()
    granted = Grants(frozenset([Mount(tmp_path / "models", "/shared/models")]))
    async with containing(tmp_path) as seller, trio.open_nursery() as nursery:
        for seller.grants in (granted, Grants(), granted):
            assert await seller.run(read, False) == (seller.grants == granted)
        nursery.start_soon(withdraw)
        assert "withdrawn" in (await seller.run(read, True)).detail
