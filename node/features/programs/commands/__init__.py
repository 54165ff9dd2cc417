"""The commands `econode exec`, `econode job logs` and `econode job fetch`."""

from typing import Annotated

import typer

from node.commands.common import HomeOption
from node.features.jobs.commands import JobArgument
from node.features.jobs.commands import app as job_app

_Command = Annotated[
    list[str], typer.Argument(metavar="-- COMMAND...", help="The command and its arguments.")
]
_On = Annotated[str | None, typer.Option(metavar="PEER", help="Run only at this partner.")]
_Cores = Annotated[
    int | None,
    typer.Option(min=1, max=512, help="The cores to pay for. [all free ones; with --each, 1]"),
]
_Memory = Annotated[str | None, typer.Option(metavar="SIZE", help="The memory to reserve: 8GiB.")]
_Env = Annotated[
    list[str] | None, typer.Option(metavar="NAME[=VALUE]", help="Send this environment variable.")
]
_Budget = Annotated[int | None, typer.Option(min=0, max=1 << 50, help="The most credits to spend.")]
_Outputs = Annotated[
    list[str] | None,
    typer.Option(
        metavar="FOLDER", help="Let it write, replace and delete any data in this folder."
    ),
]
_Each = Annotated[
    str | None,
    typer.Option(
        metavar="PATTERN|FILE",
        help="Run once for each matching file, or for each line of a file, on all machines. The"
        " placeholders are {}, {.}, {/}, {//}, {/.} and {#}.",
    ),
]


def _exec(
    command: _Command,
    on: _On = None,
    cores: _Cores = None,
    memory: _Memory = None,
    env: _Env = None,
    budget: _Budget = None,
    outputs: _Outputs = None,
    detach: Annotated[
        bool, typer.Option("--detach", help="Return once the partner has everything.")
    ] = False,
    each: _Each = None,
    resume: Annotated[
        bool, typer.Option("--resume", help="With --each: skip the inputs that have succeeded.")
    ] = False,
    yes: Annotated[
        bool, typer.Option("--yes", "-y", help="Send the folder without asking.")
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Only list what would be sent.")
    ] = False,
    home: HomeOption = None,
) -> int:
    """Run any program at a partner.

    The current folder and the active Python or conda environment go along, and changed files come
    back. Nobody checks the result. The exit code is the command's, or 125 if Econode has failed.

    \b
    Example:
      econode exec -- python train.py
      econode exec --cores 16 --detach -- make results
      econode exec --each '*.csv' -- gzip -k {}
    """
    from node.features.programs.commands import options, starting

    if each is None and resume:
        raise typer.BadParameter("--resume skips inputs: add --each")
    if each is not None and detach:
        raise typer.BadParameter(
            "--each needs this machine; to detach, run `xargs -P` or `make -j`"
        )
    if on is not None and command[0].startswith("…"):  # `~bob …3kD9fQ`, as printed but unquoted
        raise typer.BadParameter(f"expected one word after --on, got two: give --on {command[0]}")
    parsed = options.Options(
        argv=command,
        on=on,
        cores=cores,
        memory_bytes=options.parse_memory(memory),
        variables=options.parse_variables(env or []),
        budget=budget,
        outputs=options.parse_outputs(outputs or []),
        is_detached=detach,
        each=each,
        resumes=resume,
        is_confirmed=yes,
        home=home,
    )
    if dry_run:
        return starting.print_dry_run(parsed)
    return starting.execute(parsed)


def _logs(
    job: JobArgument,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Go on until it ends, and exit with its code.")
    ] = False,
    home: HomeOption = None,
) -> int:
    """Print the output of a command.

    \b
    Example:
      econode job logs 3f9a --follow
    """
    from node.features.programs.commands import returning

    return returning.show_log(job, follow, home)


def _fetch(
    job: JobArgument,
    accept: Annotated[
        bool, typer.Option("--accept", help="Apply the changes that were set aside, even to code.")
    ] = False,
    home: HomeOption = None,
) -> int:
    """Bring a command's files home.

    They go to the folder in which `econode exec` ran. A running command goes on.

    \b
    Example:
      econode job fetch 3f9a
    """
    from node.features.programs.commands import returning

    return returning.fetch(job, accept, home)


def register(root: typer.Typer) -> None:
    root.command("exec", context_settings={"allow_interspersed_args": False})(_exec)
    job_app.command("logs")(_logs)
    job_app.command("fetch")(_fetch)
