"""The set-up's own bubblewrap is pinned, optional, second to the system's, and usable by root."""

import hashlib
import io
import os
import platform
import shutil
import tarfile
import zipfile
from pathlib import Path

import pytest
import zstandard

from node.exec.environments import bubblewrap_download
from node.sandbox.containers import bubblewrap_path, fitness
from tests.sandbox.containers.running import require_containers


@pytest.fixture
def prefix(tmp_path, monkeypatch):
    """The place of the own copy, on a system that has none."""
    prefix = tmp_path / "private" / "bubblewrap"
    prefix.parent.mkdir(0o700)
    for module in (bubblewrap_path, bubblewrap_download):
        monkeypatch.setattr(module, "OWN_PREFIX", prefix)
    monkeypatch.setenv("CONDA_CHANNEL_ALIAS", tmp_path.as_uri())
    return prefix


def hide_the_systems(monkeypatch):
    monkeypatch.setattr(bubblewrap_path, "SYSTEM_PATH", "/nowhere")
    monkeypatch.setenv("PATH", "/nowhere")


def publish(folder, monkeypatch, program):
    """Put a conda package with this `bin/bwrap` into the channel, pin it, and return its path."""
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as files:
        files.add(Path(program).resolve(), "bin/bwrap")
    (folder / "conda-forge").mkdir()
    archive = folder / "conda-forge" / "b-1-0.conda"
    with zipfile.ZipFile(archive, "w") as package:
        package.writestr("pkg-b-1-0.tar.zst", zstandard.compress(content.getvalue()))
    digest = hashlib.sha256(archive.read_bytes()).hexdigest()
    pin = bubblewrap_download._Pin(archive.name, digest, "bin/bwrap", "bin/bwrap")
    monkeypatch.setattr(bubblewrap_download, "_PINS", {platform.machine(): (pin,)})
    return archive


async def test_the_copy_runs_containers_from_a_private_folder(tmp_path, prefix, monkeypatch):
    require_containers()
    system = shutil.which("bwrap")
    publish(tmp_path, monkeypatch, system)
    bubblewrap_download.main()
    assert not prefix.exists()
    with monkeypatch.context() as hidden:
        hide_the_systems(hidden)
        bubblewrap_download.main()
        assert bubblewrap_path.find_bubblewrap() == f"{prefix}/bin/bwrap"
        assert await fitness.find_obstacle(tmp_path / "scratch") == ""
    assert bubblewrap_path.find_bubblewrap() == system


@pytest.mark.parametrize(
    ("spoil", "cause"),
    [(Path.unlink, "cannot be downloaded"), (lambda x: x.write_text("x"), "expected the hash")],
)
def test_a_failed_download_is_only_a_note(tmp_path, prefix, monkeypatch, capsys, spoil, cause):
    spoil(publish(tmp_path, monkeypatch, __file__))
    hide_the_systems(monkeypatch)
    bubblewrap_download.main()
    errors = capsys.readouterr().err
    assert cause in errors
    assert "apt install bubblewrap" in errors
    assert os.listdir(prefix.parent) == []
