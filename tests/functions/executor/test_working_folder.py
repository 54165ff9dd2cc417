"""Tests the detection of files that a call leaves open for writing."""

import os

from econode.runtime.working_folder import WorkingFolder


def test_each_call_reports_a_file_that_an_earlier_one_left_open(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    first = WorkingFolder()
    with open("all.log", "w") as log:
        monkeypatch.setattr("econode.runtime.working_folder._DESCRIPTORS_MAX", log.fileno() + 1)
        assert first.detect_open_writes()
        os.remove("all.log")
        assert WorkingFolder().detect_open_writes()
    assert not WorkingFolder().detect_open_writes()
