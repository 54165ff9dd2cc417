"""`make fuzz`: hunts through all targets, a process for each, and says what came of it.

Ends with 1 if an input was not refused as it should be, took too long, or made a process grow.
`out/fuzz/TARGET` keeps the inputs that reached new code; the next run goes on from there.
"""

import argparse
import contextlib
import io
import json
import os
import re
import shutil
import sys
import time
from pathlib import Path

import atheris

with (
    contextlib.redirect_stderr(io.StringIO()),  # it names each module
    atheris.instrument_imports(
        include=["identity", "crdt", "protocols", "node", "econode", "multiaddr"]
    ),
):
    from tests.fuzz.corpus import read_corpus
    from tests.fuzz.hunt import Hunt, hunt
    from tests.fuzz.targets import TARGETS

OUT = Path(__file__).resolve().parent.parent.parent / "out" / "fuzz"
INPUTS = 400_000
INPUT_BYTES_MAX = 16 * 1024
MEMORY_MIB_MAX = 1_024
GROWTH_BYTES_MAX = 50 << 20
HANG_SECONDS_MAX = 300
"""By the clock on the wall, for what never ends; `judge.py` bounds the processor's time."""
_COVERED = re.compile(r"cov: (\d+)")


def look(name: str, inputs: int) -> bool:
    """Fuzz one target; whether all was well."""
    found, begun, report = (OUT / f"{name}{end}" for end in ("", ".begun", ".json"))
    log = OUT / f"{name}.log"
    shutil.rmtree(begun, ignore_errors=True)
    for folder in (found, begun):
        folder.mkdir(parents=True, exist_ok=True)
    seeds = read_corpus(name) or TARGETS[name].make_seeds()
    for number, data in enumerate(seeds):
        (begun / str(number)).write_bytes(data)
    report.write_text('{"inputs": 0, "grown_bytes": 0}')
    options = {
        "atheris_runs": inputs,
        "max_len": INPUT_BYTES_MAX,
        "rss_limit_mb": MEMORY_MIB_MAX,
        "timeout": HANG_SECONDS_MAX,
        "artifact_prefix": f"{OUT}/{name}-",
    }
    arguments = [f"-{key}={value}" for key, value in options.items()]
    before, start = set(OUT.glob(f"{name}-*")), time.monotonic()
    process = os.fork()  # what is imported is instrumented once for all
    if not process:
        hunt(Hunt(TARGETS[name], seeds, inputs, report), log, [*arguments, f"{found}", f"{begun}"])
    _, status = os.waitpid(process, 0)
    told = json.loads(report.read_text())
    covered = _COVERED.findall(log.read_text(errors="replace")) or ["0"]
    print(
        f"{name:15}{told['inputs']:>10,} inputs{told['inputs'] / (time.monotonic() - start):>8,.0f}"
        f"/s   code reached {covered[0]:>4} -> {covered[-1]:>4}"
        f"   memory {told['grown_bytes'] / 2**20:+.0f} MiB",
        flush=True,
    )
    for path in sorted(set(OUT.glob(f"{name}-*")) - before):
        print(f"  FOUND {path}; {log} says why")
        print(f"  again: .venv/bin/python -m tests.fuzz.again {name} {path}")
    if status:
        print(f"  ENDED EARLY; see {log}", flush=True)
    return status == 0 and told["grown_bytes"] <= GROWTH_BYTES_MAX


def main() -> int:
    parser = argparse.ArgumentParser(prog="make fuzz", description=__doc__)
    parser.add_argument("targets", nargs="*", metavar="TARGET", help=", ".join(TARGETS))
    names = parser.parse_args().targets or list(TARGETS)
    if unknown := [name for name in names if name not in TARGETS]:
        parser.error(f"no target is called {unknown[0]}")
    total = int(os.environ.get("ECONODE_FUZZ_MESSAGES", INPUTS))
    failed = [name for name in names if not look(name, max(1, total // len(names)))]
    if failed:
        print("FAILED:", *failed)
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
