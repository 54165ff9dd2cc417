"""Ctrl-C ends a command quietly, however early it comes."""

import subprocess
import sys

import pytest

from tests.cli.people import ROOT, make_environment

PROGRAM = """
import os, signal, sys, weakref

def interrupt(*_):
    os.kill(os.getpid(), signal.SIGINT)

class Interrupt:
    def find_spec(self, name, *_):
        if name == WHERE and IN_CALLBACK:
            gone = type("Gone", (), {})()
            watch = weakref.ref(gone, interrupt)
            del gone
        elif name == WHERE:
            interrupt()

sys.meta_path.insert(0, Interrupt())
from econode_command import main
main()
"""


def run_interrupted(founder, verb, where, *, in_callback=False):
    program = PROGRAM.replace("WHERE", repr(where)).replace("IN_CALLBACK", repr(in_callback))
    return subprocess.run(
        [sys.executable, "-c", program, *verb, "--home", str(founder.home)],
        capture_output=True,
        env=make_environment(),
        cwd=ROOT,
        timeout=60,
    )


@pytest.mark.parametrize(
    ("verb", "where"),
    [
        (("status",), "econode"),
        (("status",), "typer"),
        (("status",), "node.tasks.commands.task"),
        (("status",), "node.client.client"),
        (("start", "--allow-single"), "node.main"),
        (("start", "--allow-single"), "libp2p"),
    ],
)
def test_an_interrupt_during_an_import_gives_no_traceback(founder, verb, where):
    done = run_interrupted(founder, verb, where)
    assert (done.returncode, done.stdout) == (130, b""), done.stderr.decode()
    assert b"Traceback" not in done.stderr
    assert b"ignored" not in done.stderr


def test_a_start_ends_also_where_python_would_ignore_the_interrupt(founder):
    done = run_interrupted(founder, ("start", "--allow-single"), "libp2p", in_callback=True)
    assert (done.returncode, done.stdout) == (130, b""), done.stderr.decode()
