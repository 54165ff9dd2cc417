"""Runs one search for an auction's winning bids in a worker process, with limits on memory, CPU and
time."""

from pathlib import Path
from secrets import token_hex

import trio

import node
from econode.agents.worker_failures import decode_reply
from identity import schema
from identity.errors import EconodeError, InvalidBytes
from node.agents.work.worker_process import WorkerEnded, WorkerProcess
from node.extras.auctions.solver_job import FOUND_BYTES_MAX, SolverJob, SolverResult

WALL_S_MAX = 120.0
MEMORY_BYTES_MAX = 2 * 1024**3
"""The limit on the worker's address space. It is high because OR-Tools maps far more than the 150
MB that it uses.
"""
_TARGET = "node.extras.auctions.solver_job:solve"


class SolverFailed(EconodeError):
    """The worker process that searches for an auction's winning bids died, timed out or returned an
    invalid result."""


async def solve_apart(job: SolverJob, scratch: Path) -> SolverResult:
    """Run the job in a process of its own, with its folder below `scratch`.

    A cancellation kills it. Raises SolverFailed.
    """
    process = await WorkerProcess.start(
        scratch / token_hex(8),
        {
            "memory_bytes": MEMORY_BYTES_MAX,
            "cpu_s": int(WALL_S_MAX),
            "files_max": 256,
            "file_bytes_max": 0,
            "processes_max": 64,
            "output_bytes_max": FOUND_BYTES_MAX,
            "input_bytes_max": 16 * 1024 * 1024,
        },
        sys_path=(str(Path(node.__file__).parent.parent),),
    )
    try:
        with trio.fail_after(WALL_S_MAX):
            status, payload = await process.call(_TARGET, schema.encode(job), FOUND_BYTES_MAX)
    except (WorkerEnded, trio.TooSlowError) as error:
        raise SolverFailed(str(error) or f"longer than {WALL_S_MAX} s") from None
    finally:
        await process.close()
    if not isinstance(outcome := decode_reply(status, payload, None), bytes):
        raise SolverFailed(outcome.detail)
    try:
        return schema.decode(payload, SolverResult, size_max=FOUND_BYTES_MAX)
    except InvalidBytes as error:
        raise SolverFailed(str(error)) from None
