"""The parser of /proc/PID/stat, and the accounting that sandboxes and containers share."""

import mmap
import os
import random
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from econode.machine.process_stat import (
    TICKS_PER_S,
    ProcessStat,
    list_pids_with_parents,
    parse_stat,
    read_proc_file,
    read_stat,
)
from node.machine.process_accounting import CpuTime, list_open_unlinked, parse_mapped_file

NAME_PARTS = (b" ", b"(", b")", b") ", b") Z 1 ", b"\n", b"\t", b"\xff", b"7", b"a")


def list_names(seed):
    chance = random.Random(seed)
    return [b"".join(chance.choices(NAME_PARTS, k=chance.randrange(9)))[:15] for _ in range(200)]


@pytest.mark.parametrize("seed", range(3))
def test_the_fields_do_not_depend_on_the_name(seed):
    numbers = b" ".join(b"%d" % field for field in range(4, 53))  # each is its number in proc(5)
    for name in list_names(seed):
        assert parse_stat(b"1 (%s) S %s\n" % (name, numbers)) == ProcessStat(
            state=b"S",
            parent=4,
            group=5,
            session=6,
            own_ticks=14 + 15,
            reaped_ticks=16 + 17,
            threads=20,
            start_ticks=22,
            argument_addresses=(48, 49),
        )


def test_the_kernels_file_is_read_whatever_the_name():
    folder = f"/proc/self/task/{threading.get_native_id()}"
    name_file = Path(folder, "comm")
    original = name_file.read_bytes().removesuffix(b"\n")
    expected = b"R", os.getppid(), os.getpgrp(), os.getsid(0)
    try:
        for name in list_names(3):
            name_file.write_bytes(name)
            stat = read_stat(folder)
            assert (stat.state, stat.parent, stat.group, stat.session) == expected
        assert (os.getpid(), os.getppid()) in list_pids_with_parents()
    finally:
        name_file.write_bytes(original)


@pytest.mark.parametrize("content", [b"", b"1 (a) S 0 1"])
def test_an_incomplete_file_counts_as_an_ended_process(content):
    with pytest.raises(ProcessLookupError):
        parse_stat(content)


def test_an_ended_process_counts_once_whether_or_not_its_parent_inherits_its_time():
    def process(pid, own, reaped=0, start=0):
        return SimpleNamespace(pid=pid, start_ticks=start, own_ticks=own, reaped_ticks=reaped)

    for reaped, total in ((0, 17), (12, 19)):
        cpu_time = CpuTime()
        assert cpu_time.update([process(1, 5), process(2, 10)]) == 15 / TICKS_PER_S
        same_id = process(2, 1, start=9)
        assert cpu_time.update([process(1, 6, reaped), same_id]) == total / TICKS_PER_S


def test_a_deleted_file_is_found_by_its_descriptor_and_its_mapping(tmp_path):
    path = tmp_path / "a (b) c"
    path.write_bytes(bytes(3 * mmap.PAGESIZE))
    with (
        path.open("r+b") as file,
        mmap.mmap(file.fileno(), mmap.PAGESIZE, offset=mmap.PAGESIZE),
    ):
        link = f"/proc/self/fd/{file.fileno()}"
        assert link not in dict(list_open_unlinked("/proc/self", (OSError,)))
        path.unlink()
        assert dict(list_open_unlinked("/proc/self", (OSError,)))[link].st_size == 3 * mmap.PAGESIZE
        (line,) = (x for x in read_proc_file("/proc/self/maps").split(b"\n") if bytes(path) in x)
    mapped = parse_mapped_file(line)
    assert (mapped.end_offset, mapped.name) == (2 * mmap.PAGESIZE, bytes(path) + b" (deleted)")
