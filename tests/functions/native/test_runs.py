"""Functions run in environments that are built once, in warm processes, with their files."""

import os
import shutil
import signal
import sys
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from crdt.facts.resources import Needs, Resources
from crdt.facts.tasks import TaskTerms
from econode.formats.file_list import NamedFile, decode_with_files, encode_with_files
from econode.formats.pack_format import LEFT_OUT, OUTPUT, REJECTED
from econode.machine.environments import decode_lock, make_lock
from econode.runtime.function_call import locate
from node.agents.work.admission import RunAdmission
from node.agents.work.executor import FailedRun
from node.agents.work.health import FAILURES_MAX
from node.agents.work.runners import native as native_runs
from node.sandbox.control_groups import list_limit_files
from node.sandbox.packages import environments
from tests.functions.native.seller import BOB, SPEC, needs_landlock, read_result, selling
from tests.functions.native.wheels import write_wheel
from tests.waiting import until

pytestmark = [pytest.mark.networks, needs_landlock, pytest.mark.usefixtures("index")]


def greet(name="greeting"):
    return __import__(name).VERSION


def tell_pid():
    return os.getpid()


def _is_gone(pid):
    return not Path(f"/proc/{pid}").exists()


async def test_a_function_has_its_packages_and_no_others(tmp_path):
    def look():
        import importlib.util

        print("out", end=" ")
        print("err", file=sys.stderr)
        return greet(), importlib.util.find_spec("trio"), sys.flags.hash_randomization

    async with selling(tmp_path) as seller:
        assert await seller.run(look, packages=["greeting"]) == ("1.0", None, 0)
        assert seller.read_log() == "out err\n"


async def test_a_process_stays_warm_for_one_buyer_and_function(tmp_path):
    async with selling(tmp_path) as seller:
        first = await seller.run(tell_pid)
        others = {await seller.run(tell_pid, buyer=BOB), await seller.run(lambda: os.getpid())}
        assert await seller.run(tell_pid) == first
        assert len({first, *others}) == 3
        os.kill(first, signal.SIGKILL)
        os.waitid(os.P_PID, first, os.WEXITED | os.WNOWAIT)
        assert await seller.run(tell_pid) not in {first, *others}
    assert all(map(_is_gone, {first, *others}))


async def test_idle_processes_are_bounded_and_end(tmp_path, monkeypatch):
    monkeypatch.setattr(native_runs, "SPARE_IDLE_MAX", 0)
    async with selling(tmp_path) as seller:
        pids = [await seller.run(tell_pid), await seller.run(tell_pid, buyer=BOB)]
        assert list(map(_is_gone, pids)) == [True, False]
    monkeypatch.setattr(native_runs, "IDLE_SECONDS_MAX", 0.1)
    async with selling(tmp_path) as seller:
        pid = await seller.run(tell_pid)
        await until(lambda: _is_gone(pid))


async def test_ended_jobs_of_one_buyer_leave_few_processes(tmp_path):
    kept = 1 + native_runs.SPARE_IDLE_MAX
    async with selling(tmp_path) as seller:
        pids = [await seller.run(lambda nonce=n: os.getpid()) for n in range(kept + 2)]
        assert list(map(_is_gone, pids)) == [True] * 2 + [False] * kept


async def test_bytecode_is_kept_for_each_buyer_apart(tmp_path):
    def list_compiled():
        compiled = []
        sys.addaudithook(lambda event, given: event == "compile" and compiled.append(given[1]))
        greet()
        return [os.path.basename(each) for each in compiled]

    for buyer, compiled in ((b"a", ["greeting.py"]), (b"a", []), (b"b", ["greeting.py"])):
        async with selling(tmp_path) as seller:
            assert await seller.run(list_compiled, packages=["greeting"], buyer=buyer) == compiled


async def test_files_are_read_and_returned(tmp_path):
    def shout(source):
        found = sorted(os.listdir())
        Path("out").mkdir()
        shutil.copy2(source, "out/loud.txt")
        Path("out/loud.txt").write_text(Path("out/loud.txt").read_text().upper())
        return found, Path("out/loud.txt")

    async with selling(tmp_path) as seller:
        for text in (b"one", b"two"):
            table = seller.put(text, "table ü.txt")
            found, file = await seller.run(shout, locate(table), files=[table])
            assert (found, file.name) == ([".shared"], "loud.txt")
            assert seller.find(file).read_bytes() == text.upper()


async def test_a_bad_item_of_a_pack_fails_alone(tmp_path):
    def work(number):
        if number == 3:
            os.abort()
        if number == 30:
            return b"x" * (300 << 20), signal.pause()
        found = os.listdir()
        if number == 5:
            Path("litter").touch()
            os.stat("litter")
        return number if found == [".shared"] else found

    async with selling(tmp_path, input_bytes_max=4_000) as seller:
        items = seller.make_items(work, [(number,) for number in range(200)])
        items[7], items[9] = b"nonsense", items[9] + bytes(4_000)
        items[11] = seller.make_items(lambda: 11, [()])[0]
        items[13] = seller.make_items(work, [(13,)], files=[NamedFile(bytes(32), 1, "gone")])[0]
        done = await seller.executor.execute_items(
            SPEC.id, items, b"task", 0, seller.make_context()
        )
        assert "item 3: the function's process was killed by SIGABRT" in seller.read_log()
    bad = {at: status for at, (status, _) in enumerate(done.results) if status != OUTPUT}
    assert bad == {3: LEFT_OUT, 7: REJECTED, 9: LEFT_OUT, 13: LEFT_OUT, 30: LEFT_OUT}
    good = [read_result(output) for status, output in done.results if status == OUTPUT]
    assert good == [number for number in range(200) if number not in bad]


async def test_a_malformed_input_or_lock_is_rejected(tmp_path):
    lock = make_lock(["greeting"])
    locks = {
        lock.replace(b'"greeting"', b'"greeting @ file:///greeting.whl"'): "InvalidLock",
        b"--find-links /\ngreeting": "InvalidLock",
        decode_lock(lock)._replace(python="3.9").encode(): "OtherPlatform",
    }
    async with selling(tmp_path) as seller:
        for bad, code in locks.items():
            assert (await seller.run(greet, lock=bad)).rejection == code
        assert (await seller.execute(encode_with_files([], b""))).rejection == "InvalidFileList"
        assert not seller.list_environments()


@pytest.mark.parametrize("fault", ["missing", "changed", "source"])
async def test_a_failed_build_tells_the_buyer_and_withdraws_nothing(tmp_path, index, fault):
    lock, wheel = make_lock(["greeting"]), next(index.glob("greeting*"))
    if fault == "changed":
        write_wheel(index, "greeting", "1.0", {"greeting.py": "VERSION = 'other'"})
    else:
        wheel.rename(index / ("greeting-1.0.tar.gz" if fault == "source" else "other"))
    async with selling(tmp_path) as seller:
        for _ in range(FAILURES_MAX if fault == "missing" else 1):
            failed = await seller.run(greet, lock=lock)
        assert failed.rejection is None
        assert failed.detail.startswith("this worker cannot build the environment: ")
        assert "greeting" in failed.detail
        assert str(tmp_path) not in failed.detail
        await until(lambda: not list(seller.home.glob("native/environments/*")))


async def test_concurrent_runs_share_a_build_that_outlives_them(tmp_path, index, monkeypatch):
    builds, go, install = [], trio.Event(), environments.Environments._install

    async def count(self, lock, place):
        builds.append(lock)
        await go.wait()
        return await install(self, lock, place)

    async def run():
        results.append(await seller.run(greet, packages=["greeting"]))

    monkeypatch.setattr(environments.Environments, "_install", count)
    results = []
    async with selling(tmp_path, workers=3) as seller:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run)
            await until(lambda: builds)
            nursery.cancel_scope.cancel()
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(run)
            go.set()
    async with selling(tmp_path) as seller:
        await run()
    assert (results, len(builds)) == (["1.0"] * 4, 1)
    next(seller.home.glob("native/environments/*/packages/greeting.py")).write_text("")
    async with selling(tmp_path) as seller:  # as after a power cut
        await run()
    assert (results[-1], len(builds)) == ("1.0", 2)


async def test_the_quota_evicts_the_least_used_and_spares_those_in_use(tmp_path, index):
    def wait():
        print("waiting")
        signal.pause()

    for name, size in {"a": 4, "b": 4, "c": 4, "wide": 7, "huge": 11}.items():
        files = {f"{name}.py": "VERSION = 1", f"{name}.bin": bytes(size << 20)}
        write_wheel(index, name, "1", files)
    async with selling(tmp_path, workers=2, quota=10 << 20) as seller:
        for name in "abac":
            assert await seller.run(greet, name, packages=[name]) == 1
        assert seller.list_environments() == {"a", "c"}
        async with trio.open_nursery() as nursery:
            nursery.start_soon(lambda: seller.run(wait, packages=["a"]))
            await until(lambda: seller.executor.logs.get(b"task") and seller.read_log())
            for name in "cb":
                assert await seller.run(greet, name, packages=[name]) == 1
            for name in ("wide", "huge"):
                failed = await seller.run(greet, name, packages=[name])
                assert "environment_bytes_max" in failed.detail
            await until(lambda: seller.list_environments() == {"a", "b"})
            nursery.cancel_scope.cancel()


async def test_a_task_that_needs_a_gpu_is_rejected(tmp_path):
    async with selling(tmp_path) as seller:
        seller.executor.admission = RunAdmission(Resources(cores=1, gpus=1))
        context = replace(seller.make_context(), terms=TaskTerms(needs=Needs(gpus=1)))
        item = seller.make_items(tell_pid, [()])[0]
        failed = await seller.executor.execute(SPEC.id, item, context=context)
    assert (failed.rejection, "has no GPUs" in failed.detail) == ("NoGpus", True)


async def test_thread_pools_have_the_cores_that_the_task_needs(tmp_path):
    async with selling(tmp_path) as seller:
        seller.executor.admission = RunAdmission(Resources(cores=3))
        item = seller.make_items(lambda: os.environ["POLARS_MAX_THREADS"], [()])[0]
        for needs, size in ((None, "1"), (Needs(cores=3), "3")):
            context = replace(seller.make_context(), terms=TaskTerms(needs=needs))
            done = await seller.executor.execute(SPEC.id, item, context=context)
            assert read_result(done.output) == size


@pytest.mark.parametrize(
    ("memberships", "expected"),
    [
        ("0::/a/b\n", {"a/b/memory.max", "a/cpu.max", "memory.max"}),
        (
            "4:memory:/a\n2:cpu,cpuacct:/b\n1:name=systemd:/c\n",
            {"memory/a/memory.limit_in_bytes", "cpu/b/cpu.cfs_quota_us", "cpu/cpu.cfs_period_us"},
        ),
    ],
)
def test_the_limits_of_both_versions_of_control_groups_are_found(memberships, expected):
    found = {path.removeprefix("/sys/fs/cgroup/") for path in list_limit_files(memberships)}
    assert expected <= found
    assert not any("c/" in path for path in found)


async def test_an_exception_is_a_result(tmp_path):
    async with selling(tmp_path) as seller:
        outcome = await seller.execute(seller.make_items(lambda: 1 / 0, [()])[0])
    assert not isinstance(outcome, FailedRun)
    assert b"ZeroDivisionError" in decode_with_files(outcome.output)[1]
