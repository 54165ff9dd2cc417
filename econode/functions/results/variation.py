"""Finds the parts of a function's results that differ from run to run, such as timings.

A study runs one call twice on the buyer's machine, each time in a new process that imitates a
sandbox, and the second time with skewed clocks. Only what differs between these two runs is left
out of later comparisons, so nothing that a seller sends can exempt a part. If the call is
short or nothing varies, the second process repeats it, to see whether earlier calls matter.
"""

import time
from collections.abc import Iterator
from functools import partial
from itertools import chain

from econode.errors import FunctionFailed
from econode.functions.calls import FunctionCall, FunctionOutcome
from econode.functions.local.own_machine import LocalRunInterrupted, OwnWorker
from econode.functions.results.archives import Blob
from econode.functions.results.arrivals import list_written
from econode.functions.results.decoding import decode_result
from econode.functions.results.differences import Differ, Difference
from econode.functions.results.endings import CallCompleter
from econode.functions.results.notes import replace_unprintable
from econode.functions.scheduling.model import Variation, Workload
from econode.runtime.replies import INLINE_BYTES_MAX

PARTS_MAX = 200_000
"""The most varying parts that are remembered from a function's earlier studies."""
_SHORT_SECONDS = 10.0
_ZIP_TIME_RESOLUTION_SECONDS = 2
"""The resolution of the dates in a zip file."""
_FILE_CLOCK_LAG_SECONDS = 0.02


def study(
    worker: OwnWorker, call: FunctionCall, endings: CallCompleter, tolerance: float
) -> tuple[FunctionOutcome, bool]:
    """Run a call twice, and add the parts that differ to its function's `variation`.

    Returns the first run's outcome, and whether the runs agree in all other parts. Raises
    FunctionFailed. One worker makes both runs: else a result that holds the working folder's path
    would seem to vary, and a partner's path would be accepted.
    """
    check = partial(worker.check, call, endings.make_download_path, is_study=True)
    worker.recycle_check_process()
    began_s = time.monotonic()
    first = check()
    is_short = time.monotonic() - began_s < _SHORT_SECONDS
    next_date_s = (time.time() // _ZIP_TIME_RESOLUTION_SECONDS + 1) * _ZIP_TIME_RESOLUTION_SECONDS
    worker.recycle_check_process()
    try:
        second = check(next_date_s + _FILE_CLOCK_LAG_SECONDS)
        variation = find_variation(call, first, second, tolerance)
        if variation is not None and (is_short or not variation.parts):
            third = check()
            endings.delete_downloads(third.files)
            changes = Differ(tolerance, variation.parts).compare_bodies(second.body, third.body)
            call.program.keeps_history |= bool(_describe_first_difference(changes))
            if _has_hit_time_limit(first, second, third, tolerance):
                variation = variation._replace(is_total=True)
    except LocalRunInterrupted:
        raise
    except FunctionFailed:  # the first run can still show that a seller is wrong
        return first, False
    finally:
        worker.recycle_check_process()
    endings.delete_downloads(second.files)
    dispatcher = endings.dispatcher
    if variation is None or (
        variation.is_total and dispatcher.scheduler.state.policy.checks == "all"
    ):
        return first, False
    with dispatcher.changed:
        call.program.variation = _merge(call.program.variation, variation)
    return first, not call.program.keeps_history


def _has_hit_time_limit(
    first: FunctionOutcome, skewed: FunctionOutcome, last: FunctionOutcome, tolerance: float
) -> bool:
    """Whether the value changed only while the clocks jumped. Its varying part is then likely to be
    the answer itself, and no timing."""
    compare = partial(Differ(tolerance).compare_bodies, first.body)
    return any(compare(skewed.body)) and not any(compare(last.body))


def find_variation(
    call: FunctionCall, first: FunctionOutcome, second: FunctionOutcome, tolerance: float
) -> Variation | None:
    """Compare two runs on this machine. Returns None if they do not correspond part by part, as
    when only one has raised an exception."""
    differ = Differ(tolerance, is_first_own=True)
    in_value = differ.compare_bodies(first.body, second.body)
    in_files = list(differ.compare_files(list_files(call, first), list_files(call, second)))
    parts = frozenset(difference.address for difference in chain(in_value, in_files))
    if () in parts:  # the empty address stands for the whole result
        return None
    is_total = bool(parts) and (differ.has_opaque_file or not differ.has_equal_data)
    # A large value travels as a file, which sellers compare without tolerance.
    in_attachments = bool(in_files and first.files) or len(first.body) > INLINE_BYTES_MAX
    return Variation(parts, is_total, in_attachments)


def _merge(known: Variation, new: Variation) -> Variation:
    return Variation(
        new.parts | known.parts if len(known.parts) <= PARTS_MAX else new.parts,
        known.is_total or new.is_total,
        known.in_attachments or new.in_attachments,
    )


def list_files(call: FunctionCall, outcome: FunctionOutcome) -> dict[str, Blob]:
    """The files that a run in a sandbox, or an imitation of one, has written."""
    written = list_written(outcome, decode_result(call, outcome).notes)
    return {name: content or b"" for name, content in written.items() if not name.endswith("/")}


def compare_values(
    function: Workload, first: bytes | memoryview, second: bytes | memoryview, tolerance: float
) -> str:
    """Describe how two encoded replies differ in their stable parts; empty if they agree."""
    return _describe_first_difference(
        Differ(tolerance, function.variation.parts).compare_bodies(first, second)
    )


def compare_files(function: Workload, first: dict[str, Blob], second: dict[str, Blob]) -> str:
    """Describe how two runs' files differ in their stable parts; empty if they agree."""
    differ = Differ(0.0, function.variation.parts, is_first_own=True)
    return _describe_first_difference(differ.compare_files(first, second))


def _describe_first_difference(differences: Iterator[Difference]) -> str:
    return next((replace_unprintable(difference.text) for difference in differences), "")
