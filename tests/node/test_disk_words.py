"""Full and read-only disks, and damaged files: what is whole is read, the rest names the remedy."""

import os
import sqlite3
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from node import cli
from node.home.config_file import render_config
from node.home.folder import Home
from node.ledger import migrations
from node.ledger.audit.verify import verify_ledger
from node.machine.disk_words import describe, explain
from node.maintenance import doctor
from tests.ledger import test_verify


@pytest.fixture
def home(tmp_path: Path) -> Iterator[Home]:
    """On a disk of its own, with a ledger that was closed as usual."""
    folder = tmp_path / "disk"
    folder.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", "size=2m", "none", str(folder)]
    if os.geteuid() != 0 or subprocess.run(mount, capture_output=True).returncode:
        pytest.skip("only root may mount a small disk")
    try:
        made = Home(folder / "home")
        made.make_folder()
        made.write_genesis(test_verify.NETWORK.genesis)
        made.config_path.write_text(render_config())
        trio.run(test_verify.write, made.ledger_path)
        yield made
    finally:
        subprocess.run(["umount", str(folder)], check=True)


@pytest.mark.parametrize("state", ["full", "read-only"])
def test_a_whole_ledger_is_called_whole(home: Home, state: str) -> None:
    folder = home.path.parent
    if state == "full":
        with pytest.raises(OSError, match="No space"):
            (folder / "fill").write_bytes(bytes(4 << 20))
    else:
        subprocess.run(["mount", "-o", "remount,ro", str(folder)], check=True)
    assert verify_ledger(home.ledger_path, test_verify.NETWORK.genesis).is_valid
    finding = doctor.check_database(home.ledger_path, migrations.LEDGER, "give it up")
    assert (finding.level, finding.remedy) == ("ok", "")


def test_a_damaged_ledger_names_the_remedy(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    home = Home(tmp_path / "home")
    home.make_folder()
    home.write_genesis(test_verify.NETWORK.genesis)
    home.config_path.write_text(render_config())
    trio.run(test_verify.write, home.ledger_path)
    os.truncate(home.ledger_path, home.ledger_path.stat().st_size // 2)
    assert cli.run(["ledger", "verify", "--home", str(home.path)]) == 1
    assert "move it away" in capsys.readouterr().err
    finding = doctor.check_database(home.ledger_path, migrations.LEDGER, "")
    assert finding.level == "fail"
    assert "move it away" in finding.remedy


def test_what_is_nothing_usual_is_told_as_it_is(tmp_path: Path) -> None:
    assert explain(OSError(2, "No such file"), tmp_path / "x") == ("No such file", "")
    assert describe(sqlite3.OperationalError("no such table: t"), tmp_path / "x") == (
        "no such table: t"
    )
    assert explain(OSError(28, ""), tmp_path / "x")[0] == "the disk is full"
