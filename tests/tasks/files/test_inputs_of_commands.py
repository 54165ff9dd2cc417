"""A sold command's input is a file of its own, as in a shell."""

import gzip
import io
import tarfile
from dataclasses import replace

import pytest
import trio

from econode.formats.file_calls import find_files
from econode.formats.file_list import encode_with_files
from node.agents.work.executor import CallLimits, CapabilityExecutor, FailureReason
from node.home.capability import make_spec
from node.home.config import CapabilityConfig
from node.sandbox.folders import Reserve
from tests.functions.native.seller import Seller

DATA = b"1,2\n" * 300_000


async def sell(folder, line, on_fetch=lambda: None):
    async def fetch(named):
        on_fetch()
        return seller.find(named)

    target = ("sh", "-c", line, "{input}", "{output}")
    spec = make_spec(CapabilityConfig(name="sold", kind="command", target=target))
    seller = Seller(folder, CapabilityExecutor([spec], CallLimits(), 1, folder / "scratch"))
    data = encode_with_files([file := seller.put(DATA, "data.csv")], b"")
    async with trio.open_nursery() as nursery:
        await nursery.start(seller.executor.run)
        context = replace(seller.make_context(), fetch=fetch)
        done = await seller.executor.execute(spec.id, data, context=context)
        nursery.cancel_scope.cancel()
    assert seller.find(file).read_bytes() == DATA
    return getattr(done, "reason", None) or seller.find(find_files(done.output)[0]).read_bytes()


async def test_an_archive_holds_the_input_with_a_fixed_time(tmp_path):
    with tarfile.open(fileobj=io.BytesIO(await sell(tmp_path, "tar cf $1 $0"))) as archive:
        (member,) = archive
        assert (archive.extractfile(member).read(), member.mtime) == (DATA, 946_684_800)


@pytest.mark.parametrize("line", ["gzip $0 && mv $0.gz $1", "gzip <$0 >$1 && echo changed >$0"])
async def test_a_command_may_change_its_input(tmp_path, line):
    assert gzip.decompress(await sell(tmp_path, line)) == DATA


async def test_a_full_disk_is_no_fault_of_the_command(tmp_path, monkeypatch):
    monkeypatch.setattr(Reserve, "_read_free", lambda _: (len(DATA), 1_000_000))
    assert await sell(tmp_path, "cp $0 $1") == FailureReason.FILE


async def test_the_wait_for_a_file_is_not_the_commands_time(tmp_path, mock_clock):
    def wait():
        mock_clock.jump(2 * CallLimits().wall_s)

    mock_clock.rate = 1
    assert await sell(tmp_path, "cp $0 $1", wait) == DATA
    mock_clock.rate = CallLimits().wall_s
    assert await sell(tmp_path, "sleep 50", wait) == FailureReason.TIMEOUT
