"""An atomic write leaves the old content or the new, and no temporary file."""

import os
import stat

import pytest

from econode.machine.syncing import open_atomic, write_atomic


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_failed_write_changes_nothing(tmp_path, is_shared):
    write_atomic(path := tmp_path / "a", b"old", mode=0o600, is_shared=is_shared)
    with pytest.raises(ZeroDivisionError), open_atomic(path, is_shared=is_shared) as file:
        file.write(bytes(1 // 0))
    assert (os.listdir(tmp_path), path.read_bytes()) == (["a"], b"old")
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_what_a_crash_left_is_removed_and_not_followed(tmp_path):
    (tmp_path / ".a.econode-new").symlink_to("other")
    write_atomic(tmp_path / "a", b"new")
    assert os.listdir(tmp_path) == ["a"]


def test_writers_of_a_shared_path_do_not_disturb_each_other(tmp_path):
    path = tmp_path / ("a" * 255)
    with open_atomic(path, is_shared=True) as file:
        write_atomic(path, b"first", is_shared=True)
        file.write(b"last")
    assert (list(tmp_path.iterdir()), path.read_bytes()) == ([path], b"last")


@pytest.mark.parametrize(("syncs", "expected"), [(True, [stat.S_IFREG, stat.S_IFDIR]), (False, [])])
def test_the_content_is_synced_before_the_folder(tmp_path, monkeypatch, syncs, expected):
    synced = []
    monkeypatch.setattr(os, "fsync", lambda x: synced.append(stat.S_IFMT(os.fstat(x).st_mode)))
    write_atomic(tmp_path / "a", b"new", syncs=syncs)
    assert synced == expected
