"""Chores (repeated actions) of the soak test that last longer than the time between two kills."""

import random
import subprocess
import tempfile
from pathlib import Path

import econode
from devnet.soak.tally import Wrong
from devnet.soak.town import Town
from node.client.http import explain
from node.machine.installation import make_command
from node.problem import Problem

_RUN_S = 70
_WAIT_S_MAX = 540
_ECONODE_FAILED = 125


def run_a_long_function(town: Town, draw: random.Random) -> None:
    text = draw.randbytes(8).hex()
    command = ["sh", "-c", f"sleep {_RUN_S}; printf {text}"]
    node = econode.connect(draw.choice(town.nodes).home.path)
    with explain(), node, econode.Executor(local=0, node=node, checks="none") as pool:
        output = pool.submit(subprocess.check_output, command).result(_WAIT_S_MAX)
    if output != text.encode():
        raise Wrong(f"a long call returned {output!r} instead of {text!r}")


def run_a_long_command(town: Town, draw: random.Random) -> None:
    """The command may fail because its seller was killed, but must not hang or lose its file."""
    text = draw.randbytes(8).hex()
    buyer = draw.choice(town.nodes)
    options = ["--home", str(buyer.home.path.resolve()), "--yes", "--cores", "1"]
    script = f"sleep {_RUN_S}; cat sent.txt >>returned.txt"
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "sent.txt").write_text(text)
        finished = subprocess.run(
            [*make_command("node.cli"), "exec", *options, "--", "sh", "-c", script],
            cwd=folder,
            # A Python on the PATH would go along, and sellers would download its packages.
            env={"PATH": folder, "ECONODE_CACHE": str(town.folder.resolve() / "cache")},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=_WAIT_S_MAX,
        )
        if finished.returncode == _ECONODE_FAILED:
            raise Problem("command-failed", finished.stderr[-500:])
        if finished.returncode or Path(folder, "returned.txt").read_text() != text:
            raise Wrong(f"a long command of {buyer.name} went wrong: {finished.stderr[-2_000:]}")
