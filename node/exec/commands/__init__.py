"""The commands `econode exec`, and `logs`, `wait`, `fetch` and `undo` of `econode job`."""

import re
from functools import partial
from typing import Annotated, Any

import typer

from econode.exec.describe.options import Options
from node.commands.common import HomeOption, JsonOption
from node.commands.empty import CheckedVerb
from node.commands.group import QuickVerb
from node.commands.reading import read_id
from node.exec.commands.queue import show_queue
from node.exec.commands.typed_options import add_options, read_typed
from node.tasks.jobs.commands import JobArgument, OptionalJobArgument
from node.tasks.jobs.commands import app as job_app


class _ExecVerb(QuickVerb, CheckedVerb):
    """Lets --urgent stand without a value, which typer cannot express."""

    def make_parser(self, ctx: Any) -> Any:
        from econode.exec.formats.queue_messages import NO_BID, USUAL_BID

        parser = super().make_parser(ctx)
        process_option = parser._process_opts

        def complete_option(arg: str, state: Any) -> None:
            has_value = state.rargs and re.fullmatch(r"-?[\d.,]+x?|[\s,]*", state.rargs[0])
            is_bare = arg == "--urgent" and not has_value
            process_option(f"--urgent={USUAL_BID / NO_BID}" if is_bare else arg, state)

        parser._process_opts = complete_option
        return parser


_Command = Annotated[
    list[str] | None, typer.Argument(metavar="-- COMMAND...", help="The command and its arguments.")
]
_Ports = Annotated[
    list[str] | None,
    typer.Option("--port", metavar="[HERE:]PORT", help="Forward its port to this machine."),
]


@add_options
def _exec(command: _Command = None, home: HomeOption = None, **by_field: Any) -> int:
    """Run any program at a partner.

    The current folder and the active Python or conda environment go along, and changed files come
    back. Only --check checks the result. The exit code is the command's, or 125 if Econode or the
    check has failed.

    \b
    Example:
      econode exec -- python train.py
      econode exec --cores 16 --detach -- make results
      econode exec --each '*.csv' -- gzip -k {}
      econode exec --detach --after 3f9a -- python report.py
    """
    from node.exec.commands import connection

    options = read_typed(command or [], by_field)
    _check_command(options)
    if options.is_dry_run:
        from node.exec.commands.dry_run import print_dry_run

        return print_dry_run(options, connection.read_typed_consent(options))
    return connection.perform(partial(connection.execute, options, home), options.prints_json)


def _check_command(options: Options) -> None:
    program = options.argv[0] if options.argv else None
    if options.forgets and options.argv:
        raise typer.BadParameter("--forget runs nothing: give no command")
    has_own_command = options.forgets or (options.image and options.each is None)
    if program == "" or (program is None and not has_own_command):
        raise typer.BadParameter("expected a command, as in: econode exec -- python train.py")
    if options.on and program and program.startswith("…"):  # `~bob …3kD9fQ`, but unquoted
        raise typer.BadParameter(f"expected one word after --on, got two: give --on {program}")


def _find_last_job(home: HomeOption) -> str:
    from node.tasks.jobs.commands.last_job import find_last_job

    return find_last_job(home)


def _logs(
    job: OptionalJobArgument = None,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Go on until it ends, and exit with its code.")
    ] = False,
    ports: _Ports = None,
    inputs: Annotated[
        list[str] | None,
        typer.Option("--input", metavar="TEXT|NUMBER", help="Of a sweep: only this input."),
    ] = None,
    failed: Annotated[
        bool, typer.Option("--failed", help="Of a sweep: only the inputs that have failed.")
    ] = False,
    home: HomeOption = None,
) -> int:
    """Print the output of a command.

    With --port it goes on until the command ends. Ctrl-C leaves the command running.

    \b
    Example:
      econode job logs 3f9a --follow
      econode job logs 3f9a --failed
    """
    from econode.exec.earlier_jobs import job_log
    from node.exec.commands.connection import open_link

    pairs = read_typed((), {"ports": ports}).ports
    with open_link(home) as link:
        prefix = job or _find_last_job(home)
        return job_log.show_log(link, prefix, follow or bool(pairs), pairs, inputs or (), failed)


def _shell(job: JobArgument, command: _Command = None, home: HomeOption = None) -> int:
    """Open a shell in a running command.

    It has the command's files, variables and limits, and ends with it. Outside a terminal, a
    command keeps its two outputs apart.

    \b
    Example:
      econode job shell 3f9a
      econode job shell 3f9a -- top
    """
    from econode.exec.workspaces import entrance
    from node.exec.commands.connection import open_link

    with open_link(home) as link:
        return entrance.open_shell(link, job, command or [])


def _wait(
    jobs: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[ID]...", help="Ids or prefixes. [this project's last job]", parser=read_id
        ),
    ] = None,
    home: HomeOption = None,
) -> int:
    """Wait until jobs have ended.

    The exit code is that of the first job that has not succeeded: a single command's own, or else
    1. It keeps waiting while a partner or this node is off. Ctrl-C leaves the jobs running.

    \b
    Example:
      econode job wait 3f9a 62ee
    """
    from econode.exec.deliver import job_end
    from node.exec.commands.connection import open_link

    with open_link(home) as link:
        return job_end.wait(link, jobs or [_find_last_job(home)])


def _fetch(
    job: Annotated[
        str | None,
        typer.Argument(
            metavar="[ID]", help="A job's id, or a prefix of 4 digits or more.", parser=read_id
        ),
    ] = None,
    paths: Annotated[
        list[str] | None,
        typer.Argument(metavar="[PATH]...", help="The files and folders for --accept or --leave."),
    ] = None,
    accept: Annotated[
        bool, typer.Option("--accept", help="Apply held changes, which can carry code.")
    ] = False,
    leave: Annotated[
        bool, typer.Option("--leave", help="Let results there stay held, without an exit code 125.")
    ] = False,
    every: Annotated[
        bool, typer.Option("--all", help="Fetch every detached job, each into its own project.")
    ] = False,
    as_json: JsonOption = False,
    home: HomeOption = None,
) -> int:
    """Bring a command's files home.

    They go to the folder in which `econode exec` ran. A running command goes on. Accepting a
    folder never replaces your own source code or edits: name such a file itself.

    \b
    Example:
      econode job fetch 3f9a
      econode job fetch 3f9a --accept checkpoints
      econode job fetch --all
    """
    from econode.exec.display import Display
    from econode.exec.earlier_jobs import retrieval
    from node.exec.commands.connection import open_link, perform

    if leave and (accept or every or not paths):
        raise typer.BadParameter("--leave takes an ID and paths, and neither --accept nor --all")
    if every and (job or accept or as_json):
        raise typer.BadParameter("--all takes no ID, --accept or --json: name each job by itself")
    if every:
        with open_link(home) as link:
            return retrieval.fetch_all(link)
    if job is None:
        raise typer.BadParameter("expected a job's ID, or --all")
    if paths and not (accept or leave):
        raise typer.BadParameter("paths choose among held changes: add --accept")

    def fetch(display: Display | None = None) -> int:
        with open_link(home, display) as link:
            if leave:
                return retrieval.leave(link, job, paths or [])
            return retrieval.fetch(link, job, accept, paths or [])

    return perform(fetch, as_json) if as_json else fetch()


def _undo(job: JobArgument, home: HomeOption = None) -> int:
    """Take a command's files back.

    This restores what the job has replaced or deleted, and removes what it has added. Files that
    you have changed since stay. It works for a week.

    \b
    Example:
      econode job undo 3f9a
    """
    from econode.exec.earlier_jobs import retrieval
    from node.exec.commands.connection import open_link

    with open_link(home) as link:
        return retrieval.undo(link, job)


def register_exec(root: typer.Typer) -> None:
    root.command("exec", cls=_ExecVerb, context_settings={"allow_interspersed_args": False})(_exec)


def register(root: typer.Typer) -> None:
    register_exec(root)
    root.command("queue")(show_queue)
    job_app.command("logs")(_logs)
    job_app.command("shell")(_shell)
    job_app.command("wait")(_wait)
    job_app.command("fetch")(_fetch)
    job_app.command("undo")(_undo)
