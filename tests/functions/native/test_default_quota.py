"""The default quota holds two CUDA environments, if the disk does."""

import shutil
from functools import partial
from types import SimpleNamespace

import pytest
import trio

from node.home.config import Storage
from node.sandbox.packages.environments import BuildPlan, Environments


async def fill_sparsely(target):
    async with await trio.open_file(target / "libcuda.so", "wb") as file:
        await file.truncate(7 << 30)


@pytest.mark.parametrize(("free_gib", "kept"), [(50, ["a", "b"]), (3, ["b"])])
async def test_two_large_environments_stay(tmp_path, monkeypatch, nursery, free_gib, kept):
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=free_gib << 30))
    cache = Environments(tmp_path, Storage().environment_bytes_max, trio.lowlevel.checkpoint)
    nursery.start_soon(cache.run)
    for name in "ab":
        async with cache.hold_folder(name, partial(BuildPlan, {}, fill_sparsely)):
            pass
    assert sorted(path.name for path in (tmp_path / "environments").iterdir()) == kept
