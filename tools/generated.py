"""Formats and writes the source files that the generators in this folder produce."""

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


def format_source(source: str, target: Path) -> str:
    """Sort the imports of `source` and format it, with ruff's settings for `target`."""
    for step in (("check", "--select", "I", "--fix"), ("format",)):
        command = [sys.executable, "-m", "ruff", *step, "--no-cache", "--stdin-filename", target]
        done = subprocess.run(
            command, input=source, capture_output=True, encoding="utf-8", cwd=ROOT, check=False
        )
        if done.returncode:
            raise SystemExit(f"ruff failed on the new {target.name}:\n{done.stderr}")
        source = done.stdout
    return source


def write_or_check(source: str, target: Path) -> int:
    """Write `target`, or with `--check` only compare it. Returns the exit code: 1 if stale."""
    source = format_source(source, target)
    if target.exists() and target.read_text(encoding="utf-8") == source:
        return 0
    if "--check" in sys.argv[1:]:
        print(f"{target.relative_to(ROOT)} is out of date: run `make generate`", file=sys.stderr)
        return 1
    target.write_text(source, encoding="utf-8")
    return 0
