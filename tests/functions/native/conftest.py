"""Gives each test a package index of its own, which is a folder, and an empty cache; and
repeats tests at each level of Landlock."""

import os

import pytest

from node.sandbox import confinement
from tests.functions.native.wheels import write_cloudpickle, write_wheel


@pytest.fixture
def index(tmp_path, monkeypatch):
    folder = tmp_path / "wheels"
    folder.mkdir()
    write_cloudpickle(folder)
    write_wheel(folder, "greeting", "1.0")
    for name in [name for name in os.environ if name.startswith(("UV_", "PIP_"))]:
        monkeypatch.delenv(name)
    settings = tmp_path / "pip.conf"
    settings.write_text(f"[install]\nno-index = true\nextra-index-url =\nfind-links = {folder}\n")
    monkeypatch.setenv("PIP_CONFIG_FILE", str(settings))
    monkeypatch.setenv("UV_CONFIG_FILE", str(tmp_path / "uv.toml"))
    (tmp_path / "uv.toml").write_text("offline = true\n")
    monkeypatch.setenv("UV_CACHE_DIR", str(tmp_path / "uv"))
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path / "cache"))
    return folder


@pytest.fixture(params=[1, 2, 3, 4, None], ids=["oldest", "moves", "truncation", "ports", "newest"])
def landlock(request, monkeypatch):
    """Each version at which the sandbox's rules differ. The filter must close what it leaves."""
    real = confinement.read_landlock_abi()
    level = min(request.param or real, real)
    monkeypatch.setattr(confinement, "read_landlock_abi", lambda: level)
    return level
