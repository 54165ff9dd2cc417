"""econode devnet: runs four nodes on this machine with a real job, and reports the results."""

import contextlib
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal, cast

import typer

from devnet.roles import BYZANTINE, Byzantine
from node.commands.common import hint, make_app, show
from node.text.shell import quote, render_command

if TYPE_CHECKING:  # these take long to import, and `econode --help` needs none of them
    from devnet.chaos.plan import ChaosPlan
    from devnet.command_report import CommandReport
    from devnet.manifest import DevnetManifest
    from devnet.orchestrator import Devnet, Restart
    from devnet.selling import SellingObstacle
    from devnet.summary import DevnetSummary
    from devnet.workload import SourceFile

INTERRUPTED = 130
SKIPPED = 77
"""The exit code when this machine cannot run the fault plan."""
LOOK_S = 0.5
"""The interval between two checks for nodes that have ended."""

app = make_app("")


NodesOption = Annotated[int, typer.Option(metavar="N", help="Number of nodes, each a process.")]
JobOption = Annotated[
    Path | None,
    typer.Option(
        metavar="DIR",
        help="Folder with the files of the job. [files of Python's standard library]",
        show_default=False,
    ),
]
ByzantineOption = Annotated[
    int, typer.Option(metavar="K", help="Number of nodes whose agents lie; needs 3K+1 nodes.")
]


def _read_role(text: str) -> str:
    """Validate the name of a dishonest role. Typer has no list options with choices."""
    if text not in BYZANTINE:
        raise typer.BadParameter(f"expected one of {', '.join(BYZANTINE)}, got {text!r}")
    return text


RoleOption = Annotated[
    list[str] | None,
    typer.Option(
        "--role",
        metavar="NAME",
        parser=_read_role,
        help=f"One more dishonest node, which is one of {', '.join(BYZANTINE)}. May be repeated.",
        show_default=False,
    ),
]
SeedOption = Annotated[
    int | None,
    typer.Option(
        metavar="S", help="Use the same keys, prices and files every time.", show_default=False
    ),
]
ExitOption = Annotated[bool, typer.Option("--exit", help="Exit after the job, even on a terminal.")]
JsonOption = Annotated[
    bool, typer.Option("--json", help="Print one JSON document on standard output, then exit.")
]
FolderOption = Annotated[
    Path | None,
    typer.Option(
        "--home",
        metavar="DIR",
        help="Keep the nodes' homes in this folder, and continue an earlier run in it.",
        show_default=False,
    ),
]
RestartOption = Annotated[
    Literal["none", "backup", "primary"],
    typer.Option(help="Kill this node with SIGKILL during the job and start it again."),
]
ManifestOption = Annotated[
    Path | None,
    typer.Option(
        "--manifest",
        metavar="FILE",
        help="A TOML file that describes the network and the faults to inject.",
        show_default=False,
    ),
]
StormOption = Annotated[
    int | None,
    typer.Option(
        metavar="S", help="Inject random faults, generated from this seed.", show_default=False
    ),
]
LiveOption = Annotated[
    bool,
    typer.Option(
        "--live",
        help="Repeat the job, and inject the faults that you type, such as: kill 3. Ctrl-D exits.",
    ),
]
RunOption = Annotated[
    str | None,
    typer.Option(
        metavar="COMMAND",
        help="Run this command instead of the job, and exit with its exit code. ECONODE_HOME is"
        " the first node's home; DEVNET_HOMES lists the others, separated by colons.",
    ),
]
DetailsOption = Annotated[
    bool,
    typer.Option("--details", help="Also show the tasks' results and times, and the nodes' ports."),
]
KeepOption = Annotated[bool, typer.Option("--keep", help="Keep the folder with the nodes' homes.")]


@app.command("devnet")
def devnet(
    nodes: NodesOption = 4,
    job: JobOption = None,
    byzantine: ByzantineOption = 0,
    role: RoleOption = None,
    seed: SeedOption = None,
    leave: ExitOption = False,
    json: JsonOption = False,
    home: FolderOption = None,
    restart: RestartOption = "none",
    keep: KeepOption = False,
    plan_file: ManifestOption = None,
    storm: StormOption = None,
    live: LiveOption = False,
    run: RunOption = None,
    details: DetailsOption = False,
) -> None:
    """Run a local network with a real job.

    First, a cheap liar and an honest agent compete for a buyer's work, and one node runs a small
    project at another, by `econode exec`. Then the nodes compute statistics of files: agents bid
    for the tasks, others verify the results, and every task is settled. The exit code is 0 only if
    the liar lost the work, all accepted results were right and paid for, every invariant held on
    every node's ledger, and exactly the guilty nodes were slashed.

    On a terminal the network stays up after the job until Ctrl-C, for commands of your own.

    \b
    Example:
      econode devnet
      econode devnet --run "econode exec -- python3 train.py"
      econode devnet --nodes 7 --byzantine 2 --exit
      econode devnet --role equivocator
      econode devnet --storm 7
      econode devnet --live
    """
    from devnet import manifest, own_job, workload

    roles: list[Byzantine] = ["liar" for _ in range(byzantine)]
    roles += cast("list[Byzantine]", role or [])
    chaos = _find_chaos(plan_file, storm)
    if chaos is not None:
        nodes = chaos.nodes
        roles = list(chaos.roles)
        seed = chaos.seed
    _check_size(nodes, len(roles) if byzantine >= 0 else byzantine)
    if live and chaos is None:
        chaos = _make_calm(nodes, roles, seed)
    if run is not None and (chaos or job or json or restart != "none"):
        raise typer.BadParameter(
            "--run replaces the job, so it cannot be used with the job's options"
        )
    command = None if run is None else own_job.read_command(run)
    files = workload.choose_files(job, seed)[: chaos.tasks if chaos else None]
    interactive = sys.stdout.isatty() and sys.stderr.isatty() and not json
    holds = interactive and not leave and chaos is None
    is_brief = not (details or job or roles or chaos or restart != "none")
    keeps = keep or bool(home)
    wish = _Wish(files, restart, interactive, holds, json, keeps, chaos, live, is_brief)
    open_plan = partial(manifest.open_folder, nodes=nodes, byzantine=roles, seed=seed)
    raise typer.Exit(_run_in_folder(home, open_plan, wish, command))


def _run_in_folder(
    home: Path | None, open_plan: partial[DevnetManifest], wish: _Wish, command: list[str] | None
) -> int:
    """Run the job, or the user's `command`, on a devnet; return the exit code."""
    from devnet import own_job
    from devnet.processes import DevnetInterrupted, raise_on_signals

    with contextlib.ExitStack() as stack:
        folder, done = _open_folder(stack, home, wish.keeps)
        stack.enter_context(raise_on_signals())
        try:
            plan = open_plan(folder, wired=wish.chaos is not None)
            with _make_small_disks(folder, plan, wish.chaos):
                if command is not None:
                    code = own_job.run(folder, plan, command)
                else:
                    code = 0 if _run(folder, plan, wish).ok else 1
        except DevnetInterrupted as interrupted:
            hint(f"ended by {interrupted}; all nodes were stopped", wish.json)
            done.append(True)
            raise typer.Exit(INTERRUPTED) from None
        if code == 0:
            done.append(True)
    return code


def _find_chaos(plan_file: Path | None, storm: int | None) -> ChaosPlan | None:
    from devnet.chaos.chance import draw_plan
    from devnet.chaos.plan import read_plan

    if plan_file is not None:
        return read_plan(plan_file)
    return None if storm is None else draw_plan(storm)


def _make_calm(nodes: int, roles: Sequence[Byzantine], seed: int | None) -> ChaosPlan:
    from devnet.chaos.plan import ChaosPlan

    return ChaosPlan(nodes=nodes, roles=tuple(roles), seed=seed or 0)


@contextlib.contextmanager
def _make_small_disks(
    folder: Path, manifest: DevnetManifest, chaos: ChaosPlan | None
) -> Iterator[None]:
    """Give a small disk to each node whose disk the fault plan is going to fill.

    Exits with SKIPPED if this machine cannot mount one.
    """
    from devnet.chaos.disks import move_to_small_disks
    from devnet.manifest import get_home
    from node.problem import Problem

    numbers = chaos.list_on_small_disks() if chaos else []
    homes = [get_home(folder, manifest.nodes[number - 1]).path for number in numbers]
    with contextlib.ExitStack() as stack:
        try:
            stack.enter_context(move_to_small_disks(homes))
        except Problem as problem:
            typer.echo(problem.render(), err=True)
            raise typer.Exit(SKIPPED) from None
        yield


def _check_size(nodes: int, byzantine: int) -> None:
    from devnet import manifest
    from node.problem import Problem

    try:
        manifest.check_size(nodes, byzantine)
    except Problem as problem:
        raise typer.BadParameter(f"{problem.where}: {problem.detail}") from None


@dataclass(frozen=True, slots=True)
class _Wish:
    """The options of one run. With `holds` the network stays up after the job until Ctrl-C."""

    files: tuple[SourceFile, ...]
    restart: Restart
    interactive: bool
    holds: bool
    json: bool
    keeps: bool
    """Whether to keep the nodes' folder: --keep was given, or the user chose the folder."""
    chaos: ChaosPlan | None = None
    live: bool = False
    """Read commands that inject faults from standard input."""
    is_brief: bool = False
    """Whether the user has asked for nothing about the tasks."""


def _open_folder(
    stack: contextlib.ExitStack, home: Path | None, keep: bool
) -> tuple[Path, list[bool]]:
    """Return the folder of the nodes' homes, and a list to which the caller appends on success.

    A temporary folder is removed after a success, unless `keep`; otherwise it stays for its logs.
    """
    if home is not None:
        return home.expanduser().absolute(), []
    from node.home.folder import DEVNET_PREFIX

    folder = Path(tempfile.mkdtemp(prefix=DEVNET_PREFIX))
    done: list[bool] = []

    def clean() -> None:
        if done and not keep:
            shutil.rmtree(folder, ignore_errors=True)
        else:
            typer.echo(f"homes and logs: {folder}", err=True)

    stack.callback(clean)
    return folder, done


def _run(folder: Path, plan: DevnetManifest, wish: _Wish) -> DevnetSummary:
    import msgspec

    from devnet.chaos import orders
    from devnet.chaos.conductor import open_wires
    from devnet.first_market import FirstMarket, can_show_market
    from devnet.manifest import get_home
    from devnet.orchestrator import Devnet
    from devnet.selling import prepare_selling
    from devnet.summary import render_ending, render_first_steps, summarise

    reporter = _make_reporter(wish.interactive and not wish.live)
    obstacle = None if wish.chaos else prepare_selling(folder, plan)
    chaos = (wish.chaos, open_wires(folder, plan)) if wish.chaos else None
    network = Devnet(folder, plan, reporter, chaos, reporter.tell if wish.live else None)
    try:
        network.start()
        if wish.live and network.conductor is not None:
            reporter.tell(orders.HELP)
            orders.listen(sys.stdin, network.conductor, len(plan.nodes), reporter.tell)
        if not wish.json:
            home = get_home(folder, plan.nodes[0])
            reporter.tell(f"the dashboard, live: {home.find_dashboard()}")
        market = FirstMarket(network).run() if can_show_market(network) else None
        command = _run_first_command(network, obstacle)
        try:
            network.run_job(wish.files, wish.restart)
            network.wait_at_rest()
            seen = network.observe()
            if not wish.holds:
                seen.faults += network.stop()
            network.examine_ledgers(seen)
        except BaseException:  # no summary follows, and an earlier failure may explain this one
            reporter.close()
            typer.echo("\n".join(render_first_steps(market, command)), err=True)
            raise
        seen.market, seen.command = market, command
        reporter.close()
        summary = summarise(seen)
        if summary.ok and not wish.keeps:
            summary = msgspec.structs.replace(summary, folder=None)
        named = {seen.files[task]: output for task, output in seen.results.items()}
        show(summary, wish.json, lambda: render_ending(summary, named, wish.is_brief))
        if wish.holds:
            _hold(network, sells_commands=obstacle is None, is_brief=wish.is_brief)
        return summary
    finally:
        reporter.close()
        network.stop()
        if chaos is not None:
            chaos[1].close()


def _run_first_command(network: Devnet, obstacle: SellingObstacle | None) -> CommandReport:
    from devnet.command_report import CommandReport
    from devnet.first_command import FirstCommand

    if obstacle is not None:
        return CommandReport(skipped=obstacle.describe())
    if network.conductor is not None or network.plan.has_attackers():
        return CommandReport(skipped="injected faults and --role are tried on the tasks alone")
    return FirstCommand(network).run()


def _make_reporter(interactive: bool) -> Any:
    from rich.console import Console

    from devnet.reporter import LiveReporter, PlainReporter

    if interactive:
        return LiveReporter(Console(stderr=True))
    return PlainReporter(sys.stderr)


def _hold(network: Devnet, *, sells_commands: bool, is_brief: bool) -> None:
    """Keep the network up until a signal arrives, which is the normal end.

    A node that ends is reported but is no failure: users may kill one to see what happens.
    """
    from devnet.manifest import get_home
    from devnet.processes import DevnetInterrupted
    from devnet.reporter import PlainReporter

    for line in list_commands(network, sells_commands=sells_commands, is_brief=is_brief):
        typer.echo(line)
    network.set_step("the network runs until Ctrl-C", PlainReporter(sys.stderr))
    homes = {plan.name: get_home(network.folder, plan).path for plan in network.plan.nodes}
    told: set[str] = set()
    with contextlib.suppress(DevnetInterrupted):
        network.look()
        network.leave_alone()
        while True:
            time.sleep(LOOK_S)
            for name in {process.name for process in network.list_ended()} - told:
                told.add(name)
                again = render_command("start", home=homes[name])
                typer.echo(
                    f"{name} has ended, the others continue; start it again: {again}", err=True
                )


def list_commands(
    network: Devnet, *, sells_commands: bool = True, is_brief: bool = False
) -> list[str]:
    """List the running network's addresses, and commands that the user can try on it."""
    from devnet.command_report import TYPED
    from devnet.manifest import MANIFEST_NAME, get_home

    plans = network.plan.nodes
    first = get_home(network.folder, plans[0])
    last = get_home(network.folder, plans[-1])
    lines = ["", f"Dashboard of {plans[0].name}: {first.find_dashboard()}"]
    for plan in () if is_brief else plans:
        info = get_home(network.folder, plan).load_info()
        if info is not None:
            lines.append(f"{plan.name}: peers on {', '.join(info.listen)}, API on {info.api_url}")
    sample = network.folder / MANIFEST_NAME  # any file will do
    programs = _link_program()
    examples = [f"  {TYPED}    # in a folder with that program"] if sells_commands else []
    if not (is_brief and examples):
        examples += render_examples(None, last.path, sample, "econode")
    return [
        *lines,
        "To use this network from any folder, paste this line into another terminal:",
        "",
        f'export ECONODE_HOME={quote(first.path)} PATH={quote(programs)}:"$PATH"',
        "",
        "Then try there:",
        *examples,
    ]


def _link_program() -> Path:
    """Return a folder that holds only `econode`. Its own folder would hide the user's Python.

    It is not temporary: it stays on a terminal's PATH, so no other user may ever take its name.
    """
    from econode.machine.cache_folder import find_cache

    program = Path(sys.executable).with_name("econode")
    if not program.exists():
        program = Path(sys.argv[0]).absolute()
    link = find_cache().absolute() / "devnet" / "bin" / "econode"
    if program == link:  # this devnet was started through the link
        return link.parent
    try:
        link.parent.mkdir(parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(program)
    except OSError:  # as in a container with a read-only root
        return program.parent
    return link.parent


def render_examples(first: Path | None, last: Path, sample: Path, program: str) -> list[str]:
    """Format example commands for the nodes in `first` and `last`; `sample` is a task's input."""
    submit = ("--capability", "file-stats", "--input", sample, "--wait")
    examples: list[tuple[str, Path | None, tuple[object, ...]]] = [
        ("status", first, ()),
        ("peers", first, ()),
        ("task list", first, ()),
        ("task submit", first, submit),
        ("stake show", last, ()),
        ("reputation show", last, ()),
        ("ledger log", last, ()),
        ("ledger verify", last, ()),
    ]
    return [
        f"  {render_command(verb, *words, home=home, program=program)}"
        for verb, home, words in examples
    ]
