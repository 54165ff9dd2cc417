"""Gives tests the source of an earlier release."""

import shutil
from pathlib import Path

import pytest

from devnet.bench.compare import unpack
from node.problem import Problem


def unpack_release(commit, tmp_path):
    """A folder with the source at `commit`. Skips the test if git's history lacks that commit."""
    (program := tmp_path / "program").mkdir()
    try:
        unpack(commit, program)
    except Problem:
        pytest.skip(f"the history of this checkout lacks the commit {commit}")
    if "trio_asyncio" in (program / "node/main.py").read_text():
        shutil.copy(Path(__file__).with_name("asyncio_bridge.py"), program / "trio_asyncio.py")
        for unused in ("coincurve", "miniupnpc"):  # libp2p imports them
            (program / f"{unused}.py").touch()
    return program
