"""The entry points of `econode exec` and of its `--dry-run`."""

import os
import signal
from contextlib import closing, suppress

import typer

from node.commands.common import hint, make_printable
from node.features.programs.commands.display import Display
from node.features.programs.commands.launch import Launch, describe_size
from node.features.programs.commands.link import Link
from node.features.programs.commands.options import Options
from node.features.programs.commands.single import run_single
from node.folders.scanning import Project
from node.problem import Problem
from protocols.programs.manifest import Kind

OWN_FAILURE_EXIT_CODE = 125
"""The exit code if Econode itself has failed, as with `docker run` and `timeout`."""


def print_dry_run(options: Options) -> int:
    project = Project(os.getcwd(), options.variables)
    with closing(project.history):
        scan = project.scan()
    sent = sorted(path for path, entry in scan.entries.items() if entry.kind is not Kind.FOLDER)
    lines = [f"goes   {os.fsdecode(path)}" for path in sent]
    lines += [f"stays  {os.fsdecode(path)}: {reason}" for path, reason in sorted(scan.left.items())]
    typer.echo("\n".join(map(make_printable, [*lines, f"{describe_size(scan)} would go"])))
    return 0


def execute(options: Options) -> int:
    display = Display()
    try:
        project = Project(os.getcwd(), options.variables)
        with closing(project.history), closing(Link(options.home, display)) as link:
            return _run(options, link, project)
    except BrokenPipeError:
        return 128 + signal.SIGPIPE
    except (Problem, OSError) as error:
        display.reset_terminal()
        problem = error if isinstance(error, Problem) else Problem("system", str(error))
        for line in problem.render().splitlines():
            hint(line, False)
        return OWN_FAILURE_EXIT_CODE
    finally:
        with suppress(OSError):  # the terminal may be gone
            display.reset_terminal()


def _run(options: Options, link: Link, project: Project) -> int:
    if options.each is None:
        return run_single(Launch(options, link, project, 1))
    from node.features.programs.commands import each, inputs

    texts = inputs.read_inputs(options.each, options.argv)
    return each.EachRunner(Launch(options, link, project, len(texts)), texts).run()
