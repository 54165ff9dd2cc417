"""A skip that nobody explained fails, and the lists of tests/placing.py name what exists."""

import subprocess
import sys
from pathlib import Path

from tests import placing

ROOT = Path(__file__).resolve().parents[1]
SAMPLE = """
import pytest

def test_explained():
    pytest.skip("only root may do this")

def test_unexplained():
    pytest.skip("it is flaky")

@pytest.mark.skip("later")
def test_marked():
    pass
"""


def test_an_unexplained_skip_fails(tmp_path):
    (tmp_path / "test_one.py").write_text(SAMPLE)
    (tmp_path / "test_two.py").write_text("import pytest\npytest.importorskip('never_there')\n")
    command = [sys.executable, "-m", "pytest", "-p", "tests.conftest", "--rootdir", tmp_path]
    command += ["--continue-on-collection-errors", "-c", ROOT / "pyproject.toml", tmp_path]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert "1 failed, 1 skipped, 2 errors" in done.stdout, done.stdout + done.stderr
    assert "tests/placing.py lacks: it is flaky" in done.stdout


def test_the_folders_and_files_of_networks_exist():
    assert [path for path in placing.NETWORKS if not (ROOT / path).exists()] == []
