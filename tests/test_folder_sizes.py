"""No folder of source holds so many Python files that a reader cannot find one by its subject."""

import shutil
import subprocess
from collections import Counter
from pathlib import Path, PurePosixPath

import pytest

ROOT = Path(__file__).resolve().parent.parent
FILES_MAX = 45
EXEC_FILES_MAX = 15


def find_crowded(paths):
    """The folders outside tests/ that directly hold too many Python files, with their counts."""
    files = [PurePosixPath(path) for path in paths if path.endswith(".py")]
    counts = Counter(str(file.parent) for file in files if file.parts[0] != "tests")
    return {folder: count for folder, count in counts.items() if count > choose_limit(folder)}


def choose_limit(folder):
    return EXEC_FILES_MAX if "exec" in folder.split("/") else FILES_MAX


@pytest.mark.skipif(not shutil.which("git") or not (ROOT / ".git").exists(), reason="no git")
def test_no_folder_of_source_is_crowded():
    tracked = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")
    assert "node/cli.py" in tracked
    assert find_crowded(tracked) == {}


@pytest.mark.parametrize(
    ("pattern", "count", "crowded"),
    [
        ("node/a/{}.py", FILES_MAX, {}),
        ("node/a/{}.py", FILES_MAX + 1, {"node/a": FILES_MAX + 1}),
        ("node/a/{}/x.py", FILES_MAX + 1, {}),
        ("econode/exec/a/{}.py", 16, {"econode/exec/a": 16}),
        ("docs/{}.md", FILES_MAX + 1, {}),
        ("tests/a/{}.py", FILES_MAX + 1, {}),
    ],
)
def test_only_python_files_directly_in_a_folder_of_source_count(pattern, count, crowded):
    assert find_crowded(map(pattern.format, range(count))) == crowded
