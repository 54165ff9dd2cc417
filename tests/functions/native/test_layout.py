"""A call finds the buyer's files in its folder, and the node reports those that had not come."""

import os
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from econode import values
from econode.formats.file_list import InvalidFileList, decode_with_files
from econode.formats.folder_listing import (
    FOLDER,
    LABEL,
    LISTING_NAME,
    FolderEntry,
    decode_listing,
    encode_listing,
    make_content_name,
)
from econode.runtime.function_call import MISSING, RETURNED
from tests.functions.native.seller import needs_landlock, selling

pytestmark = [needs_landlock, pytest.mark.usefixtures("index")]
TIME_NS, MIB = 10**18, 1 << 20
LISTING = {
    "data": FOLDER,
    "data/a.txt": FolderEntry(1, TIME_NS),
    "data/b.txt": FolderEntry(2, TIME_NS),
    "huge.bin": FolderEntry(50 << 30, TIME_NS),
}


async def run(seller, function, sent=None, listing=LISTING):
    """The kind and the value of the result, or the run's failure."""
    files = [seller.put(x, make_content_name(name)) for name, x in (sent or {}).items()]
    files += [seller.put(encode_listing(listing), LISTING_NAME)] if listing else []
    outcome = await seller.execute(seller.make_items(function, [()], files=files)[0])
    if not hasattr(outcome, "output"):
        return outcome.detail
    return values.decode(decode_with_files(outcome.output)[1])[:2]


def read_all():
    return [Path("data", name).read_text() for name in sorted(os.listdir("data"))]


def measure():
    found = os.stat("huge.bin")
    return sorted(os.listdir()), found.st_size, found.st_mtime_ns


async def test_a_call_gets_what_was_sent_and_the_buyer_hears_of_the_rest(tmp_path):
    async with selling(tmp_path) as seller:
        names = [".shared", "data", "huge.bin"]
        assert await run(seller, measure) == (RETURNED, (names, 50 << 30, TIME_NS))
        assert await run(seller, read_all) == (MISSING, ["data/a.txt", "data/b.txt"])
        whole = {"data/a.txt": b"a", "data/b.txt": b"bb"}
        assert await run(seller, read_all, whole) == (RETURNED, ["a", "bb"])
        assert await run(seller, read_all, {"data/a.txt": b"a"}) == (MISSING, ["data/b.txt"])
        assert "FileNotFoundError" in await run(seller, read_all, listing=None)


@pytest.mark.parametrize(
    "touch",
    [
        lambda: subprocess.run(["cat", "data/b.txt"], check=False).returncode,
        lambda: os.rename("data/b.txt", "moved") or Path("moved").read_text(),
        lambda: os.rename("data", "moved"),
        lambda: os.remove("data/b.txt"),
        lambda: open("data/b.txt") and os._exit(3),  # noqa: SIM115
    ],
    ids=["a program", "renamed", "its folder renamed", "removed", "and dies"],
)
async def test_no_way_to_a_placeholder_goes_unnoticed(tmp_path, touch):
    async with selling(tmp_path) as seller:
        assert await run(seller, touch, {"data/a.txt": b"a"}) == (MISSING, ["data/b.txt"])


async def test_no_call_sees_the_changes_of_the_last_or_misleads_the_node(tmp_path):
    def read_and_wreck():
        found = sorted(map(str, Path().rglob("*"))), Path("data/a.txt").read_text()
        Path("data/a.txt").write_text("z")
        Path("new").mkdir()
        if os.environ.setdefault("CALLS", "") == "x":
            shutil.rmtree("data")
            with suppress(PermissionError):  # Landlock lets no function move a link
                os.rename(".shared", "data")
        os.environ["CALLS"] += "x"
        return found

    async with selling(tmp_path) as seller:
        sent = {"data/a.txt": b"a", "data/b.txt": b"bb"}
        found = [await run(seller, read_and_wreck, sent) for _ in range(3)]
        assert found == [(RETURNED, ([".shared", *LISTING], "a"))] * 3
        assert not sorted(seller.home.glob("native/runs/*/shared/*.txt"))


async def test_only_the_functions_own_use_of_the_disk_counts(tmp_path):
    def fill():
        for name in "abc":
            with open(name, "r+b") as file:
                file.write(b"x" * MIB)

    listing = dict.fromkeys("abc", FolderEntry(3 * MIB, 0))
    async with selling(tmp_path, file_bytes_max=2 * MIB) as seller:
        large = b"x" * 3 * MIB
        found = await run(seller, lambda: len(Path("a").read_bytes()), {"a": large}, listing)
        assert found == (RETURNED, 3 * MIB)
        assert "file_bytes_max" in await run(seller, lambda: 0, {"a": large, "b": large}, listing)
        warm = set(seller.home.glob("native/runs/*"))
        assert await run(seller, fill, None, listing) == (MISSING, ["a", "b", "c"])
        assert set(seller.home.glob("native/runs/*")) <= warm  # the limit has ended its sandbox


@pytest.mark.parametrize(
    "rows",
    [
        *(f'[["{path}",1,0]]' for path in ("../x", "/x", "a/b", ".shared", "", "a\\u0000", ".")),
        *('[["a",1,0],["a/b",1,0]]', '[["a",1,0],["a",1,0]]', '[["a",-2,0]]', '[["a",true,0]]'),
        *('[["a",1,-1]]', f'[["a",{1 << 63},0]]', '[["\\ud800",1,0]]', "{}", "[" * 100_000),
    ],
    ids=lambda rows: rows[:30],
)
def test_a_listing_that_could_mislead_is_refused(rows):
    with pytest.raises(InvalidFileList):
        decode_listing(LABEL + rows.encode())


async def test_no_call_gets_the_zeros_that_an_earlier_one_has_kept(tmp_path):
    def read_once():
        return os.environ.setdefault("KEPT", Path("data/b.txt").read_bytes().hex())

    async with selling(tmp_path) as seller:
        assert await run(seller, read_once) == (MISSING, ["data/b.txt"])
        assert await run(seller, read_once, {"data/b.txt": b"bb"}) == (RETURNED, "6262")
