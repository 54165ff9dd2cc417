"""Searches in a folder from which a node removes things meanwhile."""

import os
import shutil
from pathlib import Path

import pytest

from devnet.live_files import read_files


@pytest.mark.parametrize("pattern", ["**/mark*", "*/mark*"])
@pytest.mark.parametrize(("owner", "reader"), [(os, "scandir"), (Path, "read_bytes")])
def test_a_vanishing_folder_hides_no_other(tmp_path, monkeypatch, pattern, owner, reader):
    for name in ("a", "ended", "z"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "mark").write_text(name)
    read = getattr(owner, reader)

    def remove_and_read(path):
        if "/ended" in str(path):
            shutil.rmtree(tmp_path / "ended", ignore_errors=True)
        return read(path)

    monkeypatch.setattr(owner, reader, remove_and_read)
    assert {b"a", b"z"} <= set(read_files(tmp_path, pattern).values())
