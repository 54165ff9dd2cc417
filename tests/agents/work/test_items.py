"""One bad item of a pack spoils no other, whatever it does to its worker."""

from dataclasses import replace

import pytest

from econode.formats.pack_format import LEFT_OUT, OUTPUT, REJECTED
from node.agents.work import items as module
from node.agents.work.executor import FailedRun, FailureReason
from tests.agents.work.test_capabilities import LIMITS, command, python, running

GOOD = [b"upper %d" % number for number in range(40)]


@pytest.mark.parametrize(
    ("bad", "result", "told"),
    [
        (b"raises", (REJECTED, b"ValueError"), "ValueError: no"),
        (b"segfaults", (LEFT_OUT, b""), "SIGSEGV"),
        (b"exits", (REJECTED, b"exit 7"), "exit code 7"),
        (b"eats_memory", (LEFT_OUT, b""), "out of memory"),
        (b"floods_output", (LEFT_OUT, b""), "output_bytes_max"),
        (b"leaves_child", (LEFT_OUT, b""), "child process"),
        (b"upper " + bytes(5_000), (LEFT_OUT, b""), "input_bytes_max"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_a_bad_item_fails_alone(tmp_path, bad, result, told):
    spec, limits = python("by_name"), replace(LIMITS, input_bytes_max=4_000)
    async with running(tmp_path, spec, limits=limits) as executor:
        done = await executor.execute_items(spec.id, [*GOOD[:25], bad, *GOOD[25:]], b"name")
        _, log = executor.logs.get(b"name").errors.read(0)
    assert done.results.pop(25) == result
    assert done.results == [(OUTPUT, b"%d" % number) for number in range(40)]
    assert told in next(line for line in log.decode().split("\n") if line.startswith("item 25: "))


async def test_the_limit_of_time_holds_for_each_item(tmp_path):
    spec = command("sh", "-c", 'read word; [ "$word" != slow ] || exec sleep 600; echo "$word"')
    async with running(tmp_path, spec, limits=replace(LIMITS, wall_s=4.0)) as executor:
        done = await executor.execute_items(spec.id, [b"a\n", b"slow\n", b"b\n"])
    assert done.results == [(OUTPUT, b"a\n"), (LEFT_OUT, b""), (OUTPUT, b"b\n")]


async def test_no_item_sees_the_files_of_another(tmp_path):
    spec = python("by_name")
    async with running(tmp_path, spec) as executor:
        done = await executor.execute_items(spec.id, [b"lists_and_litters"] * 5)
    assert done.results == [(OUTPUT, b"[]")] * 5


async def test_outputs_beyond_one_blob_are_left_out(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "BLOB_BYTES_MAX", 1_000)
    spec = python("upper")
    async with running(tmp_path, spec) as executor:
        done = await executor.execute_items(spec.id, [b"a" * 400] * 4)
    assert [status for status, _ in done.results] == [OUTPUT, OUTPUT, LEFT_OUT, LEFT_OUT]


async def test_a_missing_function_fails_the_pack_and_blames_no_item(tmp_path):
    spec = python("absent")
    async with running(tmp_path, spec) as executor:
        failed = await executor.execute_items(spec.id, GOOD)
    assert (type(failed), failed.reason, failed.is_passing) == (
        FailedRun,
        FailureReason.UNREACHABLE,
        True,
    )


async def test_a_pack_of_items_that_all_crash_is_given_up_soon(tmp_path):
    spec = command("sh", "-c", f"echo >> {tmp_path}/runs; kill -SEGV $$")
    async with running(tmp_path / "scratch", spec) as executor:
        done = await executor.execute_items(spec.id, [b""] * 1_000)
    assert done.results == [(LEFT_OUT, b"")] * 1_000
    assert len((tmp_path / "runs").read_text()) == module.FAILURES_MAX + 1
