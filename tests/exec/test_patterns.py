"""A pattern matches a list of paths as `glob` matches the files."""

import glob
import os
import random

import pytest

from econode.exec.folders.scope import Scope
from econode.exec.formats.manifest import EntryKind
from econode.exec.inputs.patterns import list_matches

NAMES = "a", "b", ".a", "a.csv", "b.csv", "ä b"
PARTS = "a", "b", "*", "**", "?", "*.csv", "[ab]*", ".*", "[!a]*"


@pytest.mark.parametrize("seed", range(20))
def test_a_pattern_matches_as_glob_does(tmp_path, seed):
    dice = random.Random(seed)
    root = tmp_path / "project"
    for _ in range(12):
        folder = root.joinpath(*dice.choices(NAMES[:3], k=dice.randint(0, 3)))
        folder.mkdir(parents=True, exist_ok=True)
        (folder / dice.choice(NAMES[3:])).touch()
    kinds = {
        os.fsencode(path.relative_to(root)): EntryKind.FOLDER if path.is_dir() else EntryKind.FILE
        for path in root.rglob("*")
    }
    for _ in range(50):
        pattern = "/".join(dice.choices(PARTS, k=dice.randint(1, 3))) + dice.choice(["", "", "/"])
        found = glob.glob(pattern, root_dir=root, recursive=True)
        expected = {x.rstrip("/") for x in found if os.path.exists(f"{root}/{x}")} - {""}
        matches = list_matches(pattern, Scope(bytes(root), bytes(root)), kinds)
        assert {x.rstrip("/") for x in matches} == expected, pattern
