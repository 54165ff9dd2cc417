"""Chores (repeated actions) of the soak test that last longer than the time between two kills."""

import json
import random
import subprocess
import tempfile
from functools import partial
from pathlib import Path

import econode
from devnet.soak.tally import Wrong
from devnet.soak.town import SoakNode, SoakTown
from econode.exec.summary import Summary
from node.client.http import explain
from node.machine.installation import make_command
from node.problem import Problem

_RUN_S = 70
_QUEUED_COMMANDS = 4
_QUEUED_RUN_S = 20
_WAIT_S_MAX = 540
_ECONODE_FAILED = 125


def run_a_long_function(town: SoakTown, draw: random.Random) -> None:
    text = draw.randbytes(8).hex()
    command = ["sh", "-c", f"sleep {_RUN_S}; printf {text}"]
    node = econode.connect(draw.choice(town.nodes).home.path)
    with explain(), node, econode.Executor(local=0, node=node, checks="none") as pool:
        output = pool.submit(subprocess.check_output, command).result(_WAIT_S_MAX)
    if output != text.encode():
        raise Wrong(f"a long call returned {output!r} instead of {text!r}")


def _type(
    town: SoakTown, buyer: SoakNode, folder: str, *words: str
) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*make_command("node.cli"), *words],
        cwd=folder,
        env={
            "PATH": folder,  # a Python would go along, and sellers would download its packages
            "ECONODE_HOME": str(buyer.home.path.resolve()),
            "ECONODE_CACHE": str(town.folder.resolve() / "cache"),
        },
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=_WAIT_S_MAX,
    )


def _read_summary(finished: subprocess.CompletedProcess[str]) -> Summary:
    if finished.returncode not in (0, _ECONODE_FAILED):
        raise Wrong(f"a command went wrong: {finished.stderr[-2_000:]}")
    summary = Summary(**json.loads(finished.stdout))
    if summary.error is not None:
        raise Problem(summary.error["type"], summary.error["detail"])
    return summary


def _check_returned(path: Path, text: str, summary: Summary) -> None:
    if not path.exists() or path.read_text() != text:
        raise Wrong(f"a command has lost its file, or has run twice: {summary}")


def run_a_long_command(town: SoakTown, draw: random.Random) -> None:
    """The command may fail because its seller was killed, but must not hang or lose its file."""
    text = draw.randbytes(8).hex()
    script = f"sleep {_RUN_S}; cat sent.txt >>returned.txt"
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "sent.txt").write_text(text)
        words = "exec", "--yes", "--json", "--cores", "1", "--", "sh", "-c", script
        summary = _read_summary(_type(town, draw.choice(town.nodes), folder, *words))
        _check_returned(Path(folder, "returned.txt"), text, summary)


def queue_commands(town: SoakTown, draw: random.Random) -> None:
    """Detach several commands at one seller. A kill may end some, but none may hang."""
    text = draw.randbytes(8).hex()
    with tempfile.TemporaryDirectory() as folder:
        type_command = partial(_type, town, draw.choice(town.nodes), folder)
        start = "exec", "--yes", "--json", "--detach", "--cores", "1", "--budget", "100"
        jobs: list[Summary] = []
        for number in range(_QUEUED_COMMANDS):
            partner = ["--on", jobs[0].partner] if jobs and jobs[0].partner else []
            script = f"sleep {_QUEUED_RUN_S}; printf {text} >>{number}.txt"
            jobs.append(_read_summary(type_command(*start, *partner, "--", "sh", "-c", script)))
        type_command("job", "wait", *(started.job for started in jobs))
        for number, started in enumerate(jobs):
            summary = _read_summary(type_command("job", "fetch", started.job, "--json"))
            if summary.running:  # the buyer's node was down when `job wait` began
                raise Problem("not-ended", "a queued command still runs")
            _check_returned(Path(folder, f"{number}.txt"), text, summary)
