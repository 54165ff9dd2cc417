"""Turns a worker process's replies and exit codes into a run's output, or into its failure.

A worker process runs a seller's function or command (`worker.py`). It is the child of a supervisor
process, which reports how the child ended. A run is the work on one input.
"""

import json
import signal
from dataclasses import dataclass

from econode.agents import worker
from econode.agents.calling import (
    RunFailed,
    classify_exit,
    make_limit_failure,
    make_rejection_code,
)
from econode.agents.rlimits import name_signal

REPORT_BYTES_MAX = 256
_TRANSIENT_SIGNALS = (signal.SIGKILL, signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
"""Signals that usually come from an operator or from lack of memory, so that a retry may work."""


@dataclass(frozen=True, slots=True)
class ChildExit:
    """How a worker's child ended. `code` is its exit code: negative for a signal, None if unknown.
    `strays` counts the processes that outlived it."""

    code: int | None
    strays: int = 0
    exceeded_memory: bool = False
    """Whether the supervisor has killed the child for its memory."""

    def describe(self) -> str:
        if self.exceeded_memory:
            return "the program used too much memory"
        if self.code is None:
            return "the worker was killed"
        if self.code < 0:
            return f"killed by {name_signal(-self.code)}"
        return f"exit code {self.code}"


def parse_exit_report(line: bytes) -> ChildExit:
    """Parse the supervisor's report. The line is empty if the supervisor itself was killed."""
    try:
        report = json.loads(line)
        return ChildExit(
            int(report["code"]), int(report["strays"]), bool(report.get("exceeded_memory"))
        )
    except ValueError:
        return ChildExit(None)


def decode_reply(status: bytes, payload: bytes, limits: object) -> bytes | RunFailed:
    """Decode a Python worker's reply into the output or a failure. `limits` holds the configured
    resource limits as attributes, for the failure's message."""
    if status == worker.STATUS_OUTPUT:
        return payload
    text = payload.decode(errors="replace")
    if status in (worker.STATUS_REJECTED, worker.STATUS_LIMIT) and text.count("\n") >= 4:
        reason, transient_flag, code, limit, detail = text.split("\n", 4)
        failed = make_limit_failure(reason, detail, limit, limits)
        failed.is_passing = bool(transient_flag)
        failed.rejection = make_rejection_code(code) if code else None
        return failed
    if status == worker.STATUS_MEMORY:
        return make_limit_failure("memory", text, "memory_bytes", limits)
    if status == worker.STATUS_FLOOD:
        return RunFailed("output", text, limit="output_bytes_max")
    if status == worker.STATUS_UNREACHABLE:
        return RunFailed("unreachable", text, is_passing=True)
    return RunFailed("crashed", text)


def make_exit_failure(ended: ChildExit, errors: str, limits: object) -> RunFailed:
    """Make the failure for a process that ended without output. `errors` is the end of its standard
    error."""
    if ended.exceeded_memory:
        return make_limit_failure("memory", ended.describe(), "memory_bytes", limits)
    if ended.code == -worker.CPU_SIGNAL:
        return make_limit_failure("timeout", "the program used too much CPU time", "cpu_s", limits)
    if ended.code == -signal.SIGXFSZ:
        return make_limit_failure("crashed", "it wrote too large a file", "file_bytes_max", limits)
    detail = ended.describe() + (f": {errors.strip()[-512:]}" if errors.strip() else "")
    rejection, limit = classify_exit(ended.code, errors)
    if limit is not None:
        return make_limit_failure(
            "memory" if limit == "memory_bytes" else "crashed", detail, limit, limits
        )
    is_transient = ended.code is None or -ended.code in _TRANSIENT_SIGNALS
    return RunFailed("crashed", detail, is_transient, rejection)
