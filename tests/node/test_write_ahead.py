"""Room that is taken for a write-ahead log changes nothing in its database."""

import shutil
import sqlite3
from contextlib import closing

import pytest

from node.machine import write_ahead
from node.machine.database import open_private
from node.machine.write_ahead import LOG_BYTES, reserve_log


@pytest.fixture
def path(tmp_path):
    return tmp_path / "kept"


def open_table(path):
    return closing(open_private(path, ["CREATE TABLE rows (number)"], 1, "newer"))


def get_log_size(path):
    return path.with_name("kept-wal").stat().st_size


def read_after_crash(path):
    for end in ("", "-wal"):
        shutil.copy(f"{path}{end}", path.with_name(f"crashed{end}"))
    with closing(sqlite3.connect(path.with_name("crashed"))) as db:
        return [number for (number,) in db.execute("SELECT number FROM rows")]


@pytest.mark.parametrize("before", [[], [1, 2]])
@pytest.mark.parametrize("after", [[], [3, 4]])
def test_rows_before_and_after_outlive_a_crash_and_the_log_does_not_grow(path, before, after):
    with open_table(path):
        pass  # closing removes the log
    with open_table(path) as db:
        for numbers in (before, after):
            db.executemany("INSERT INTO rows VALUES (?)", [(number,) for number in numbers])
            reserve_log(path)
            assert get_log_size(path) == LOG_BYTES
        assert read_after_crash(path) == before + after


def test_a_disk_that_is_nearly_full_keeps_its_room(path, monkeypatch):
    monkeypatch.setattr(write_ahead, "FREE_BYTES_MIN", 1 << 62)
    with open_table(path):
        size = get_log_size(path)
        reserve_log(path)
        assert get_log_size(path) == size
