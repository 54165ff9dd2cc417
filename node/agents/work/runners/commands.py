"""Runs commands: input on stdin, output on stdout, exit code 0."""

import shutil
from collections.abc import Sequence
from functools import partial

from econode.agents.calling import RunFailed, make_output_failure
from econode.agents.worker_failures import make_exit_failure
from node.agents.work.items import RunResult
from node.agents.work.runners.base import CapabilityRun, CapabilityRunner
from node.agents.work.runners.files import run_call
from node.agents.work.worker_process import OutputFlood
from node.home.capability import CapabilitySpec
from node.machine.programs import resolve_program


class Commands(CapabilityRunner):
    def handles(self, spec: CapabilitySpec) -> bool:
        return spec.kind == "command"

    async def call(self, run: CapabilityRun, data: bytes) -> RunResult:
        if run.spec.command is None:
            return await self.run_argv(run, data, run.spec.target)
        start = partial(self.run_argv, run, b"")
        return await run_call(run.spec.command, self.shared.folder, start, data)

    async def run_argv(self, run: CapabilityRun, data: bytes, argv: Sequence[str]) -> bytes:
        """The output of a command, which runs within the limits. Raises RunFailed."""
        program, *arguments = argv
        program = resolve_program(program, self.shared.folder)
        if shutil.which(program) is None:
            raise RunFailed("unreachable", f"no program {program}", is_passing=True)
        arguments = [
            argument.replace("{folder}", str(self.shared.folder)) for argument in arguments
        ]
        process = await self.shared.start_process([program, *arguments])
        run.folder = process.folder
        try:
            with self.shared.guests.watch(run.visit, process.pid):
                output, stderr_tail, ended = await process.command(
                    data, run.limits.output_bytes_max, run.log.errors.write
                )
        except OutputFlood:
            raise make_output_failure(None, run.limits.output_bytes_max) from None
        finally:
            await process.close()
        if ended.code != 0:
            raise make_exit_failure(ended, stderr_tail, run.limits)
        if ended.strays:
            raise RunFailed("crashed", "left a child process running")
        return output
