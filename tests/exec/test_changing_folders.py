"""A project that changes while it is read loses no file unnoticed."""

import itertools
import os

import pytest

from econode.exec.folders.scope import Scope
from econode.exec.folders.sending.scanning import scan_project
from node.problem import Problem
from tests.exec.trips import Trip


@pytest.fixture
def trip(tmp_path):
    trip = Trip(tmp_path, "mkdir incoming; echo 1 > incoming/a; echo 2 > incoming/b")
    trip.list_sent()
    for path in trip.home.glob("*/*"):
        path.write_text("edited, and so read again")
    return trip


def list_files(trip, change):
    """Scan the project, and call `change` in each pass between listing and reading."""
    root = os.fsencode(trip.home)
    scan = scan_project(trip.project, Scope(root, root), lambda _: change() or id)
    return sorted(path.decode() for path in scan.entries if b"/" in path)


def test_a_renamed_folder_goes_under_its_new_name(trip):
    def rename():
        if (trip.home / "incoming").exists():
            (trip.home / "incoming").rename(trip.home / "data")

    assert list_files(trip, rename) == ["data/a", "data/b"]


def test_files_that_keep_moving_refuse_the_run(trip):
    numbers = itertools.count()

    def rename():
        (folder,) = trip.home.iterdir()
        folder.rename(trip.home / f"data{next(numbers)}")
        for path in trip.home.glob("*/*"):
            path.write_text(str(next(numbers)))

    with pytest.raises(Problem, match=r"kept vanishing .* such as data\d+/"):
        list_files(trip, rename)


def test_a_program_that_keeps_adding_files_stops_no_run(trip):
    numbers = itertools.count()
    found = list_files(trip, lambda: (trip.home / f"incoming/log{next(numbers)}").touch())
    assert {"incoming/a", "incoming/b"} <= set(found)
