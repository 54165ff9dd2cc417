"""Measures scripts in the WebAssembly sandbox: their startup time, and their slowdown."""

import binascii
import json
import resource
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial

from devnet.bench.report import BenchReport, FigureRecorder
from econode.formats.script import pack
from node.home.built_in import PYTHON
from node.home.config import Config
from node.problem import Problem
from node.scripts.prepare import prepare_scripts

LOOP = "total = 0\nfor number in range(3_000_000): total += number * number % 7\nprint(total)"
WORDS = """
import collections, json, random
words = [str(random.randrange(10_000)) for _ in range(200_000)]
print(len(json.dumps(sorted(collections.Counter(words).items()))))
"""
LIBRARY = """
import csv, datetime, glob, logging, zoneinfo
logging.basicConfig(filename="log")
for name in glob.glob("*.csv"):
    for day, *_ in csv.reader(open(name, encoding="cp1252")):
        when = datetime.datetime.strptime(day, "%d.%m.%Y")
        logging.warning(when.replace(tzinfo=zoneinfo.ZoneInfo("Europe/Berlin")))
"""
FILES = "open('/tmp/a', 'wb').write(bytes(10**7))\nassert len(open('/tmp/a', 'rb').read()) == 10**7"
RUNS_MIN = 20
CHECKED_BYTES = 50_000_000
CHECKSUM = """
(module
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory 800)
  (data (i32.const 0) "{table}")
  (func (export "_start") (local $at i32) (local $sum i32)
    (memory.fill (i32.const 512) (i32.const 1) (i32.const {size}))
    (loop
      (i32.xor (i32.shr_u (local.get $sum) (i32.const 8)) (i32.load8_u offset=512 (local.get $at)))
      (i32.load16_u (i32.shl (i32.const 1)))
      (i32.and (i32.shl (local.get $sum) (i32.const 8)) (i32.const 0xff00))
      (local.set $sum (i32.xor))
      (local.tee $at (i32.add (local.get $at) (i32.const 1)))
      (br_if 0 (i32.lt_u (i32.const {size}))))
    (call $exit (local.get $sum))))
"""
"""A WASI module that computes CRC-16 by a table, as `binascii.crc_hqx` does in C. That function is
the native baseline, so no compiler is needed."""


def measure_scripts(repetitions: int, tell: Callable[[str], None]) -> BenchReport:
    """Time each script in the sandbox, in this process, and compare with plain Python."""
    prepare_scripts(Config(capability=(PYTHON,)))
    from node.scripts.sandbox import run

    recorder = FigureRecorder("scripts", {"repetitions": repetitions})
    for name, source in (("start", ""), ("library", LIBRARY), ("files", FILES)):
        request = pack(source, files={"days.csv": b"01.03.2024,caf\xe9\n"})
        answer = json.loads(run(request))
        if answer["exit_code"]:
            raise Problem("bench-scripts", f"the script `{name}` failed: {answer['errors']}")
        times = [_measure(partial(run, request))[0] for _ in range(max(RUNS_MIN, repetitions))]
        recorder.add(name, "ms CPU", [1_000 * each for each in times])
        recorder.add(f"{name}_fuel", "steps", [answer["fuel"]])
    for name, source in (("loop", LOOP), ("words", WORDS)):
        slowdowns = []
        for number in range(repetitions):
            tell(f"{name}, {number + 1} of {repetitions}")
            here, _ = _measure(lambda: run(pack(source)))  # noqa: B023 - called at once
            native = subprocess.run(
                [sys.executable, "-c", f"import time\n{source}\nprint(time.process_time())"],
                capture_output=True,
                check=True,
            )
            slowdowns.append(here / float(native.stdout.split()[-1]))
        recorder.add(f"{name}_slowdown", "times", slowdowns)
    tell("modules")
    _measure_modules(recorder, repetitions)
    return recorder.finish()


def _measure_modules(recorder: FigureRecorder, repetitions: int) -> None:
    from wasmtime import wat2wasm

    from node.scripts.modules import run

    sums = (binascii.crc_hqx(bytes([byte]), 0) for byte in range(256))
    table = "".join(f"\\{each & 0xFF:02x}\\{each >> 8:02x}" for each in sums)

    def prepare(size: int) -> Callable[[], bytes]:
        return partial(run, pack(bytes(wat2wasm(CHECKSUM.format(table=table, size=size)))))

    for name, sizes in (("first", range(repetitions, 0, -1)), ("start", [1] * RUNS_MIN)):
        times = [1_000 * _measure(prepare(size))[0] for size in sizes]
        recorder.add(f"wasm_{name}", "ms CPU", times)
    check = prepare(CHECKED_BYTES)
    slowdowns = []
    check()
    for _ in range(repetitions):
        here, answer = _measure(check)
        native, found = _measure(lambda: binascii.crc_hqx(b"\1" * CHECKED_BYTES, 0).to_bytes(2))
        if json.loads(answer)["exit_code"] != found[-1]:
            raise Problem("bench-scripts", f"the module found another checksum: {answer!r}")
        slowdowns.append(here / native)
    recorder.add("wasm_slowdown", "times", slowdowns)


def _read_cpu_s() -> float:
    """The CPU seconds of this process and of its children, which compile modules."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def _measure(work: Callable[[], bytes]) -> tuple[float, bytes]:
    """Run `work`; return the CPU seconds that it took, and its result."""
    began = _read_cpu_s()
    answer = work()
    return _read_cpu_s() - began, answer
