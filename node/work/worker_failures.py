"""Turns a worker process's replies and exit codes into a run's output, or into its failure."""

import signal
from dataclasses import asdict

from econode.calling import RunFailed, classify_exit, fail_at_limit, make_code
from node.work import worker
from node.work.items import Ran
from node.work.limits import Limits
from node.work.worker_process import Ended

_PASSING_SIGNALS = (signal.SIGKILL, signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
"""Come from outside, as a rule: an operator, or a machine without memory."""


def read_reply(status: bytes, payload: bytes, limits: Limits) -> Ran:
    if status == worker.STATUS_OUTPUT:
        return payload
    return explain_reply(status, payload.decode(errors="replace"), limits)


def explain_reply(status: bytes, text: str, limits: Limits) -> RunFailed:
    """Why a Python worker gave no output: see `node/work/worker.py`."""
    word, _, rest = text.partition("\n")
    if status == worker.STATUS_REJECTED:
        return RunFailed("crashed", rest, rejection=make_code(word))
    if status == worker.STATUS_LIMIT and word in asdict(limits):
        return fail_at_limit("crashed", rest, word, limits)
    if status == worker.STATUS_MEMORY:
        return fail_at_limit("memory", text, "memory_bytes", limits)
    if status == worker.STATUS_FLOOD:
        return RunFailed("output", text, limit="output_bytes_max")
    if status == worker.STATUS_UNREACHABLE:
        return RunFailed("unreachable", text, True)
    return RunFailed("crashed", text)


def explain_end(ended: Ended, errors: str, limits: Limits) -> RunFailed:
    """Why a process ended without output. `errors` is the end of its standard error."""
    if ended.code == -worker.CPU_SIGNAL:
        return fail_at_limit("timeout", "the program used too much CPU time", "cpu_s", limits)
    if ended.code == -signal.SIGXFSZ:
        return fail_at_limit("crashed", "it wrote too large a file", "file_bytes_max", limits)
    detail = ended.describe() + (f": {errors.strip()[-512:]}" if errors.strip() else "")
    rejection, limit = classify_exit(ended.code, errors)
    if limit is not None:
        return fail_at_limit(
            "memory" if limit == "memory_bytes" else "crashed", detail, limit, limits
        )
    is_passing = ended.code is None or -ended.code in _PASSING_SIGNALS
    return RunFailed("crashed", detail, is_passing, rejection)
