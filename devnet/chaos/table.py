"""Runs fault plans one after another, and prints a table: `python -m devnet.chaos.table`.

A plan says which faults hit a devnet (a local test network); a storm is a random plan. Without
arguments the program runs all plans in `plans/`. It exits with 1 if one failed. A plan that this
machine cannot run is reported as skipped, with the reason.
"""

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from devnet.cli import SKIPPED
from node.machine.installation import make_command

PLANS = Path(__file__).with_name("plans")
HEADING = (
    f"{'plan':<20} {'result':<8} {'longest wait':>12} {'served':>7} {'tasks':>6} {'task p50':>9} "
    f"{'took':>6}"
)

FilesArgument = Annotated[list[Path] | None, typer.Argument(metavar="[FILE]...")]
StormsOption = Annotated[
    int,
    typer.Option(
        metavar="N", help="Run this many random fault plans instead, some with 7 to 10 nodes."
    ),
]
FirstOption = Annotated[
    int, typer.Option("--from", metavar="S", help="The number of the first random plan.")
]


def main(files: FilesArgument = None, storms: StormsOption = 0, first: FirstOption = 0) -> None:
    """Run plans, and print how they ended."""
    plans = dict(_list_plans(files, storms, first))
    failed = []
    print(HEADING, flush=True)
    for name, options in plans.items():
        line, is_well = _run(options)
        print(f"{name:<20} {line}", flush=True)
        if not is_well:
            failed.append(name)
    if failed:
        print(f"FAILED: {', '.join(failed)}", file=sys.stderr)
        raise typer.Exit(1)


def _list_plans(
    files: list[Path] | None, storms: int, first: int
) -> Iterator[tuple[str, list[str]]]:
    """Yield each plan's name, with the options that make `econode devnet` run it."""
    if storms:
        for seed in range(first, first + storms):
            yield f"storm {seed}", ["--storm", str(seed)]
        return
    for path in files or sorted(PLANS.glob("*.toml")):
        yield path.stem, ["--manifest", str(path)]


def _run(options: list[str]) -> tuple[str, bool]:
    """Run one plan; return its line of the table, and whether it passed or was skipped."""
    began_s = time.monotonic()
    command = [*make_command("node.cli"), "devnet", *options, "--json"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    took = f"{time.monotonic() - began_s:5.0f} s"
    if done.returncode == SKIPPED:
        return f"SKIPPED  {done.stderr.strip().splitlines()[0]}", True
    try:
        report = json.loads(done.stdout)
        if "error" in report:
            return f"FAILED   {report['error']['detail']}", False
        wait = report["longest_wait_s"]
        served = report["served"]
        tasks = report["settled"]
        task_s = report["phases"]["total"]["p50_ms"] / 1_000
    except json.JSONDecodeError, KeyError:
        return f"FAILED   {done.stderr.strip()}", False
    line = f"{wait:>10.1f} s {served:>6.1%} {tasks:>6} {task_s:>7.1f} s {took}"
    if done.returncode == 0:
        return f"{'ok':<8} {line}", True
    causes = [*report["invariants"], *report["troubles"], f"homes and logs: {report['folder']}"]
    return "\n  ".join([f"{'FAILED':<8} {line}", *causes]), False


if __name__ == "__main__":
    typer.run(main)
