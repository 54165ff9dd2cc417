"""The lines before a run: its cores, its question, and the advice on missing programs."""

import os
import pty
import subprocess
import sys
from types import SimpleNamespace

import pytest

from econode.exec.environments.conda.program_packages import suggest_option
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.place import toolchains
from econode.exec.place.refusals import explain_lack
from econode.exec.run.purchase import _describe_terms
from econode.schemas.commands import CommandBid
from tests.exec.installed_projects import write_files
from tests.exec.trips import Screen, Trip

ASKS = """import os
from econode.exec.display import Display
os.login_tty(2)
display = Display(print)
display.show_progress("reading 5 MB", terminal_pause_s=0)
display.ask("Send it?")"""


@pytest.mark.parametrize(
    ("free", "wait_s", "expected"),
    [
        (4, 0, "on up to 4 cores,"),
        (3, 0, "on up to 3 cores (other work is using the rest; --cores 4 waits for all)"),
        (1, 0, "on 1 core ("),
        (0, 60, "on those of its 4 cores that are then free"),
    ],
)
def test_the_first_line_names_no_core_that_other_work_uses(free, wait_s, expected):
    bid = CommandBid("peer", None, "", cores=4, free_cores=free, wait_s=wait_s)
    assert str(_describe_terms(bid, 4, borrows=True)).startswith(expected)


def test_the_progress_is_erased_before_a_question():
    outer, inner = pty.openpty()
    with open(outer, "r+b", 0) as terminal, open(inner, "rb") as held:
        terminal.write(b"y\n")
        subprocess.run([sys.executable, "-c", ASKS], stderr=held, check=True)
        shown = b""
        while b"Send it?" not in shown:
            shown += terminal.read(1_000)
    assert b"reading 5 MB\r\x1b[KSend it?" in shown


@pytest.fixture
def programs(tmp_path, monkeypatch):
    versions = {"octave": "GNU Octave, version 7.3.0", "gcc": "12.2.0", "less": "less 590 (x 1.0)"}
    write_files(tmp_path / "bin", {x: f"#!/bin/sh\necho '{y}'" for x, y in versions.items()})
    for name in versions:
        (tmp_path / "bin" / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")


@pytest.mark.parametrize(
    ("program", "options", "version"),
    [
        ("octave", "--with octave=7.3", "octave 7.3.0"),
        ("cc", "--with c-compiler --with gcc=12", "gcc 12.2.0"),
        ("less", "--with less=590", "less 590"),
    ],
)
def test_advice_has_homes_version_and_never_the_sellers(
    tmp_path, programs, program, options, version
):
    advice = f"{options} brings it from conda-forge (you have {version}"
    trip = Trip(tmp_path)
    trip.send()
    assert advice in trip.explain(f"sh: {program}: not found".encode())
    assert "=" not in str(suggest_option(program))
    assert advice in str(explain_lack(program, program))


def test_an_offered_compiler_has_homes_version(tmp_path, programs, monkeypatch):
    monkeypatch.setattr(toolchains, "describe_tools", lambda *_: b"linux-64/gcc-12.2.0-h1.conda")
    compiler = toolchains.Toolchain("c-compiler", "cc", "gcc -dumpfullversion", selects="gcc")
    screen = Screen()
    screen.answer = "y"
    consent = FolderConsent(bytes(tmp_path))
    bob = SimpleNamespace(seller=SimpleNamespace(name="bob"), target=None)
    specs = toolchains.offer_toolchain(screen, consent, False, compiler, "cc", bob)
    assert specs == ["c-compiler", "gcc=12.2.0"]
    assert "gcc 12.2.0, as at home" in screen.read()
