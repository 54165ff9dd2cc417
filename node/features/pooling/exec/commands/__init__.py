"""The commands `econode exec`, and `logs`, `wait`, `fetch` and `undo` of `econode job`."""

import re
from contextlib import suppress
from functools import partial
from typing import Annotated, Any

import typer

from node.commands.common import HomeOption, JsonOption
from node.commands.empty import CheckedVerb
from node.commands.group import QuickVerb
from node.commands.reading import read_id
from node.features.pooling.exec.commands.queue import show_queue
from node.features.tasks.jobs.commands import JobArgument, OptionalJobArgument
from node.features.tasks.jobs.commands import app as job_app


class _ExecVerb(QuickVerb, CheckedVerb):
    """Lets --urgent stand without a value, which typer cannot express."""

    def make_parser(self, ctx: Any) -> Any:
        from econode.formats.commands.queue_messages import NO_BID, USUAL_BID

        parser = super().make_parser(ctx)
        process_option = parser._process_opts

        def complete_option(arg: str, state: Any) -> None:
            has_value = state.rargs and re.fullmatch(r"-?[\d.,]+x?|[\s,]*", state.rargs[0])
            is_bare = arg == "--urgent" and not has_value
            process_option(f"--urgent={USUAL_BID / NO_BID}" if is_bare else arg, state)

        parser._process_opts = complete_option
        return parser


def _read_bid(text: str) -> int:
    """The percentage that the value of --urgent stands for."""
    from econode.formats.commands.queue_messages import BID_MAX, NO_BID, RESERVE

    with suppress(ValueError):
        bid = NO_BID * float(text.removesuffix("x"))
        if RESERVE <= bid <= BID_MAX:
            return round(bid)
    expected = f"a multiple from {RESERVE / NO_BID:g} to {BID_MAX / NO_BID:g}"
    raise typer.BadParameter(f"expected {expected}, got {text!r}")


_Command = Annotated[
    list[str] | None, typer.Argument(metavar="-- COMMAND...", help="The command and its arguments.")
]
_On = Annotated[
    str | None, typer.Option(metavar="PEER", help="Run only at this partner, or these: bob,cy.")
]
_Cores = Annotated[
    int | None,
    typer.Option(min=1, max=512, help="The cores to reserve. [borrow idle ones; with --each, 1]"),
]
_Memory = Annotated[str | None, typer.Option(metavar="SIZE", help="The memory to reserve: 8GiB.")]
_Gpus = Annotated[
    int | None,
    typer.Option(min=0, max=64, help="The GPUs to reserve. [all granted; with --each, 1]"),
]
_Time = Annotated[
    str | None,
    typer.Option(
        metavar="DURATION", help="Send TERM after this run time, and kill a minute later."
    ),
]
_Retry = Annotated[
    bool,
    typer.Option("--retry", help="Begin again after a partner's reboot or failure."),
]
_Urgent = Annotated[
    int | None,
    typer.Option(
        metavar="[MULTIPLE]",
        parser=_read_bid,
        help="Bid so many times the rate for the next turn. [2]",
    ),
]
_Tty = Annotated[bool, typer.Option("--tty", "-t", help="Give it a terminal, as for a shell.")]
_Ports = Annotated[
    list[str] | None,
    typer.Option("--port", metavar="[HERE:]PORT", help="Forward its port to this machine."),
]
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
_Root = Annotated[
    str | None,
    typer.Option(metavar="FOLDER", help="Send this folder, and start in the current one."),
]
_Include = Annotated[
    list[str] | None,
    typer.Option(
        metavar="PATH",
        help="Also send a hidden path, a link's target, or (read-only) an outside path.",
    ),
]
_With = Annotated[
    list[str] | None,
    typer.Option(
        "--with", metavar="PACKAGE", help="Bring a program from conda-forge: make, r-base."
    ),
]
_Image = Annotated[
    str | None,
    typer.Option(
        metavar="NAME|PATH",
        help="Run in this image: one of Docker or Podman, an OCI layout or an archive.",
    ),
]
_System = Annotated[
    bool | None,
    typer.Option(
        "--system/--no-system",
        help="Run in a copy of this machine's system, or in the partner's. [ask once]",
        show_default=False,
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


def _check_system_options(
    image: str | None, system: bool | None, has_tools: bool, forget: bool
) -> None:
    if image == "":
        raise typer.BadParameter("expected an image's name or path, got none", param_hint="--image")
    if image and (has_tools or forget):
        raise typer.BadParameter("--image has its own programs: leave out --with and --forget")
    if system and (image or forget):
        raise typer.BadParameter("--system runs in your own system: leave out --image and --forget")


def _exec(
    command: _Command = None,
    on: _On = None,
    cores: _Cores = None,
    memory: _Memory = None,
    gpus: _Gpus = None,
    time: _Time = None,
    retry: _Retry = False,
    check: Annotated[
        bool,
        typer.Option("--check", help="Also run it at another owner's machine, and compare first."),
    ] = False,
    urgent: _Urgent = None,
    tty: _Tty = False,
    ports: _Ports = None,
    env: _Env = None,
    tools: _With = None,
    system: _System = None,
    image: _Image = None,
    entrypoint: Annotated[
        str | None,
        typer.Option(
            metavar="PROGRAM", help="With --image: replace its entry point; '' removes it."
        ),
    ] = None,
    budget: _Budget = None,
    root: _Root = None,
    include: _Include = None,
    outputs: _Outputs = None,
    detach: Annotated[
        bool, typer.Option("--detach", help="Return once the partner has everything.")
    ] = False,
    after: Annotated[
        str | None,
        typer.Option(
            metavar="JOB", parser=read_id, help="Start when this job has succeeded, from its files."
        ),
    ] = None,
    each: _Each = None,
    columns: Annotated[
        bool,
        typer.Option(
            "--columns", help="With --each: read a CSV or TSV table, and fill {1} and {name}."
        ),
    ] = False,
    resume: Annotated[
        bool, typer.Option("--resume", help="With --each: skip the inputs that have succeeded.")
    ] = False,
    all_inputs: Annotated[
        bool, typer.Option("--all-inputs", help="With --each: let every run see all inputs.")
    ] = False,
    fresh_cache: Annotated[
        bool,
        typer.Option("--fresh-cache", help="Empty the project's ~/.cache at the partner first."),
    ] = False,
    forget: Annotated[
        bool,
        typer.Option("--forget", help="Run nothing; have partners delete all of this project."),
    ] = False,
    yes: Annotated[
        bool, typer.Option("--yes", "-y", help="Send the current folder, and ask nothing.")
    ] = False,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Only list what would be sent.")
    ] = False,
    as_json: Annotated[
        bool, typer.Option("--json", help="Print a summary as JSON; all else goes to stderr.")
    ] = False,
    home: HomeOption = None,
) -> int:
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
    from econode.exec.describe import options
    from node.features.pooling.exec.commands import connection, typed_options

    if forget and (command or each is not None or dry_run):
        raise typer.BadParameter("--forget runs nothing: give no command, --each or --dry-run")
    if not (command[0] if command else forget or (image and each is None)):
        raise typer.BadParameter("expected a command, as in: econode exec -- python train.py")
    _check_system_options(image, system, bool(tools), forget)
    if entrypoint is not None and not image:
        raise typer.BadParameter("--entrypoint replaces that of an image: add --image")
    if each is None and all_inputs:
        raise typer.BadParameter("--all-inputs shares inputs: add --each")
    if each is None and columns:
        raise typer.BadParameter("--columns reads a table of inputs: add --each FILE")
    if after and (forget or dry_run):
        raise typer.BadParameter("--after starts a command: leave out --forget and --dry-run")
    if each is None and resume:
        raise typer.BadParameter("--resume skips inputs: add --each")
    if (tty or ports) and (detach or each is not None):
        later = "for a detached one, use `econode job shell` or `econode job logs --port`"
        raise typer.BadParameter(f"--tty and --port need one command in the foreground; {later}")
    if check and (tty or ports or detach or forget):
        raise typer.BadParameter(
            "--check compares whole results while you wait: leave out --tty, --port, --detach and"
            " --forget"
        )
    if as_json and (tty or dry_run):
        raise typer.BadParameter("--json describes a plain run: leave out --tty and --dry-run")
    if tty and retry:
        raise typer.BadParameter("a terminal does not outlast a reboot: leave out --retry or --tty")
    if on and command and command[0].startswith("…"):  # `~bob …3kD9fQ`, as printed but unquoted
        raise typer.BadParameter(f"expected one word after --on, got two: give --on {command[0]}")
    parsed = options.Options(
        argv=command or [],
        on=on,
        cores=cores,
        memory_bytes=typed_options.parse_memory(memory),
        variables=typed_options.parse_variables(env or []),
        gpus=gpus,
        time_limit_s=typed_options.parse_time(time),
        may_retry=retry,
        is_checked=check,
        has_terminal=tty,
        ports=typed_options.parse_ports(ports or []),
        bid=urgent or options.Options.bid,
        budget=budget,
        paths=options.list_paths(root, include or [], outputs or []),
        has_fresh_cache=fresh_cache,
        forgets=forget,
        shares_inputs=all_inputs,
        is_detached=detach,
        each=each,
        has_columns=columns,
        after=after,
        resumes=resume,
        is_confirmed=yes,
        tools=tools or [],
        image=image or "",
        entry_point=entrypoint,
        system=system,
    )
    if dry_run:
        from node.features.pooling.exec.commands.dry_run import print_dry_run

        return print_dry_run(parsed, typed_options.read_consent(parsed))
    return connection.perform(partial(connection.execute, parsed, home), as_json)


def _find_last_job(home: HomeOption) -> str:
    from node.features.tasks.jobs.commands.last_job import find_last_job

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
    from econode.exec.deliver import earlier_job
    from node.features.pooling.exec.commands.connection import open_link
    from node.features.pooling.exec.commands.typed_options import parse_ports

    pairs = parse_ports(ports or [])
    with open_link(home) as link:
        prefix = job or _find_last_job(home)
        return earlier_job.show_log(
            link, prefix, follow or bool(pairs), pairs, inputs or (), failed
        )


def _shell(job: JobArgument, command: _Command = None, home: HomeOption = None) -> int:
    """Open a shell in a running command.

    It has the command's files, variables and limits, and ends with it. Outside a terminal, a
    command keeps its two outputs apart.

    \b
    Example:
      econode job shell 3f9a
      econode job shell 3f9a -- top
    """
    from econode.exec.deliver import earlier_job
    from node.features.pooling.exec.commands.connection import open_link

    with open_link(home) as link:
        return earlier_job.open_shell(link, job, command or [])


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
    from node.features.pooling.exec.commands.connection import open_link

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
        typer.Argument(metavar="[PATH]...", help="With --accept: only these files and folders."),
    ] = None,
    accept: Annotated[
        bool, typer.Option("--accept", help="Apply held changes, which can carry code.")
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
    from econode.exec.deliver import earlier_job
    from econode.exec.display import Display
    from node.features.pooling.exec.commands.connection import open_link, perform

    if every and (job or accept or as_json):
        raise typer.BadParameter("--all takes no ID, --accept or --json: name each job by itself")
    if every:
        with open_link(home) as link:
            return earlier_job.fetch_all(link)
    if job is None:
        raise typer.BadParameter("expected a job's ID, or --all")
    if paths and not accept:
        raise typer.BadParameter("paths choose among held changes: add --accept")

    def fetch(display: Display | None = None) -> int:
        with open_link(home, display) as link:
            return earlier_job.fetch(link, job, accept, paths or [])

    return perform(fetch, as_json) if as_json else fetch()


def _undo(job: JobArgument, home: HomeOption = None) -> int:
    """Take a command's files back.

    This restores what the job has replaced or deleted, and removes what it has added. Files that
    you have changed since stay. It works for a week.

    \b
    Example:
      econode job undo 3f9a
    """
    from econode.exec.deliver import earlier_job
    from node.features.pooling.exec.commands.connection import open_link

    with open_link(home) as link:
        return earlier_job.undo(link, job)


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
