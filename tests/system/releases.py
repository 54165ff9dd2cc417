"""Gives tests the source of an earlier release."""

import shutil
from pathlib import Path

import pytest

from devnet.bench.compare import unpack
from node.problem import Problem

SPELLINGS = {
    "node/commands/group.py": ("type_descriptor.is_list", "type_descriptor.is_variadic"),
    "node/links/wire.py": ("socket.TCP_NOTSENT_LOWAT", 'getattr(socket, "TCP_NOTSENT_LOWAT", 25)'),
    "node/containers/bubblewrap.py": (
        'os.memfd_create("container")',
        '__import__("ctypes").CDLL(None).memfd_create(b"container", 1)',
    ),
}
"""An earlier release runs on our Python and libraries, which may lack these names."""


def unpack_release(commit, tmp_path):
    """A folder with the source at `commit`. Skips the test if git's history lacks that commit."""
    (program := tmp_path / "program").mkdir()
    try:
        unpack(commit, program)
    except Problem:
        pytest.skip(f"the history of this checkout lacks the commit {commit}")
    for name, (old, new) in SPELLINGS.items():
        for path in program.rglob(name.rpartition("/")[2]):  # earlier releases had other folders
            path.write_text(path.read_text().replace(old, new))
    if "trio_asyncio" in (program / "node/main.py").read_text():
        shutil.copy(Path(__file__).with_name("asyncio_bridge.py"), program / "trio_asyncio.py")
        for unused in ("coincurve", "miniupnpc"):  # libp2p imports them
            (program / f"{unused}.py").touch()
    return program
