"""Whatever a call does to its folder, its changes are found, and undone for the next call."""

import io
import os
import random
import shutil
from contextlib import closing, suppress
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from econode.formats.file_list import InvalidFileList
from econode.formats.folder_listing import FOLDER, FolderEntry, encode_member_header, index_bundle
from econode.machine.folder_layout import DesiredFiles, FileRange, FolderLayout
from econode.runtime.sandbox import SANDBOX, append_folder, parse_folder_trailer
from econode.runtime.working_folder import WorkingFolder

NAMES = ["a", "a b", "a/a", "a/a/a", "a/b", "b", "b/a", "b/b", "c"]


def draw_wanted(source, digits):
    listing, contents = {}, {}
    for name in NAMES:
        above = os.path.dirname(name)
        if (not above or listing.get(above) == FOLDER) and source.random() < 0.8:
            listing[name] = source.choice([FOLDER, FolderEntry(1, 1)])
            if listing[name] != FOLDER and source.random() < 0.5:
                contents[name] = FileRange(digits, source.randrange(10), 1)
    return DesiredFiles(listing, contents)


@pytest.mark.parametrize("seed", range(3))
def test_random_changes_are_found_and_undone(tmp_path, monkeypatch, seed):
    source = random.Random(seed)
    work, outside, digits = (tmp_path / name for name in ("work", "outside", "digits"))
    work.mkdir()
    outside.mkdir()
    (outside / "a").touch()
    digits.write_bytes(b"0123456789")
    monkeypatch.chdir(work)
    changes = [os.mkdir, os.remove, shutil.rmtree, lambda name: Path(name).write_text("new")]
    changes.append(lambda name: os.rename(name, source.choice(NAMES)))
    with closing(FolderLayout(work)) as layout:
        for _ in range(150):
            wanted = draw_wanted(source, digits) if source.random() < 0.5 else layout.wanted
            layout.apply(wanted)
            expected = {name: entry == FOLDER or "\0" for name, entry in wanted.listing.items()}
            expected |= {name: str(content.offset) for name, content in wanted.contents.items()}
            assert {str(x): x.is_dir() or x.read_text() for x in Path().rglob("*")} == expected
            assert layout.list_missed() == sorted(x for x in expected if expected[x] == "\0")
            layout.apply(wanted)
            scanned = WorkingFolder()
            for _ in range(4):
                with suppress(OSError):
                    source.choice(changes)(source.choice(NAMES))
            by_scan = scanned.list_changes()
            with monkeypatch.context() as patch:
                patch.setattr(SANDBOX, "list_touched", layout.list_touched)
                assert WorkingFolder().list_changes() == by_scan
            if source.random() < 0.2 and os.path.isdir("a"):
                shutil.rmtree("a")
                os.symlink(outside, "a")
    assert os.listdir(outside) == ["a"]


def test_a_call_costs_no_work_for_files_that_it_leaves_alone(tmp_path, monkeypatch):
    wanted = DesiredFiles({str(number): FolderEntry(1, 1) for number in range(500)}, {})
    with closing(FolderLayout(tmp_path)) as layout:
        layout.apply(wanted)
        (tmp_path / "7").unlink()
        visited, lstat = set(), os.lstat
        monkeypatch.setattr(os, "lstat", lambda x, **more: visited.add(x) or lstat(x, **more))
        layout.apply(wanted)
        assert visited == {"7"}


@given(st.dictionaries(st.text(), st.binary()), st.integers(0, 60), st.binary(max_size=3))
def test_a_bundle_is_read_whole_and_a_damaged_one_stays_within_its_bytes(files, at, damage):
    data = b"".join(encode_member_header(name, len(x)) + x for name, x in files.items())
    index = index_bundle(io.BytesIO(data), len(data))
    assert {name: data[start:][:size] for name, (start, size) in index.items()} == files
    data = data[:at] + damage + data[at + 1 :]
    with suppress(InvalidFileList):
        assert all(sum(x) <= len(data) for x in index_bundle(io.BytesIO(data), len(data)).values())


@given(st.binary(), st.text(st.characters(min_codepoint=1, codec="utf-8")))
def test_only_the_end_of_a_function_names_its_folder(pickled, folder):
    assert parse_folder_trailer(append_folder(pickled, folder)) == folder
    assert parse_folder_trailer(append_folder(pickled, folder) + b".") == ""
