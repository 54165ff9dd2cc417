"""The commands of `econode bench`, which measure this machine and real nodes on it."""

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

import typer

from devnet.bench.hiring.command import hiring
from devnet.bench.jobs.command import jobs
from devnet.bench.models.routing_command import routing
from devnet.bench.network.idle_command import idle
from devnet.bench.network.transfers_command import transfers
from devnet.bench.sharing.exec_command import commands
from devnet.bench.sharing.owner_command import owner
from devnet.bench.work.scale_command import scale
from node.commands.common import JsonOption, hint, make_app, show

if TYPE_CHECKING:
    from devnet.bench.report import BenchReport

app = make_app("Benchmark this machine and the node. docs/performance.md explains each figure.")
app.command("jobs")(jobs)
app.command("hiring")(hiring)
app.command("idle")(idle)
app.command("routing")(routing)
app.command("owner")(owner)
app.command("exec")(commands)
app.command("scale")(scale)
app.command("transfers")(transfers)

DirectoryOption = Annotated[
    Path | None,
    typer.Option(
        "--directory",
        metavar="DIR",
        exists=True,
        file_okay=False,
        help="Folder for temporary files; its disk is measured. [the system's]",
        show_default=False,
    ),
]
_Repeated = Annotated[
    int, typer.Option(min=1, max=100, help="How often each measurement is repeated.")
]
_Measured = Annotated[int, typer.Option(min=1, max=100, help="How often each is measured.")]


@app.command("limits")
def limits(
    seconds: Annotated[
        float, typer.Option(min=0.1, max=600.0, help="Approximate total duration.")
    ] = 10.0,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Measure this machine: signatures, CBOR, synced transactions, loopback, links.

    \b
    Example:
      econode bench limits --seconds 5
    """
    from devnet.bench.limits import measure_limits

    _show(measure_limits(seconds, directory), json)


@app.command("consensus")
def consensus(
    nodes: Annotated[int, typer.Option(min=2, max=31, help="Members of the committee.")] = 4,
    seconds: Annotated[
        float,
        typer.Option(min=0.5, max=3600.0, help="Approximate duration of the first three phases."),
    ] = 45.0,
    repetitions: Annotated[
        int, typer.Option(min=1, max=100, help="How often each phase is measured.")
    ] = 3,
    directory: DirectoryOption = None,
    short: Annotated[bool, typer.Option("--short", help="Only the first three phases.")] = False,
    json: JsonOption = False,
) -> None:
    """Measure transfers in a committee of node processes: latency, throughput, costs.

    \b
    Example:
      econode bench consensus --nodes 7 --seconds 60
    """
    from devnet.bench.ledger.consensus import measure_consensus

    _show(measure_consensus(nodes, seconds, directory, repetitions, _tell(json), short), json)


@app.command("failover")
def failover(
    nodes: Annotated[int, typer.Option(min=4, max=31, help="Members of the committee.")] = 4,
    kills: Annotated[
        int, typer.Option(min=1, max=1000, help="How often to kill the primary.")
    ] = 10,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Kill the primary under load: time until operations are executed again.

    \b
    Example:
      econode bench failover --kills 10
    """
    from devnet.bench.ledger.failover import measure_failover

    _show(measure_failover(nodes, kills, directory, _tell(json)), json)


@app.command("endurance")
def endurance(
    nodes: Annotated[int, typer.Option(min=2, max=31, help="Members of the committee.")] = 4,
    operations: Annotated[int, typer.Option(min=100, help="Operations to execute.")] = 100_000,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Execute many transfers: memory, files and queues after each tenth of them.

    \b
    Example:
      econode bench endurance --operations 20000
    """
    from devnet.bench.ledger.endurance import measure_endurance

    _show(measure_endurance(nodes, operations, directory, _tell(json)), json)


@app.command("floods")
def floods(
    seconds: Annotated[
        float,
        typer.Option(
            min=1.0, max=3600.0, help="Duration of each measurement; there are two per attack."
        ),
    ] = 15.0,
    misdeed: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME", help="Run only this attack; repeatable. [all]"),
    ] = None,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Measure how peers that flood one of four members affect honest users.

    The nodes, and ten misbehaving peers per honest client, all run on this machine. Exits with 1 if
    a bound is missed.

    \b
    Example:
      econode bench floods --misdeed forged --misdeed together
    """
    from devnet.bench.overload.floods import TOGETHER, measure_floods, render
    from devnet.bench.overload.misdeeds import MISDEEDS

    names = (*MISDEEDS, TOGETHER)
    unknown = sorted(set(misdeed or ()) - set(names))
    if unknown:
        raise typer.BadParameter(f"{unknown[0]} is none of {', '.join(names)}")
    found = measure_floods(misdeed or names, seconds, directory, _tell(json))
    show(found, json, lambda: render(found))
    if not all(outcome.is_good for outcome in found.outcomes):
        raise typer.Exit(1)


@app.command("year")
def year(
    tasks: Annotated[
        int, typer.Option(min=1, max=10_000_000, help="Total number of tasks.")
    ] = 100_000,
    days: Annotated[int, typer.Option(min=1, max=3_650, help="Simulated days.")] = 365,
    jump: Annotated[int, typer.Option(min=1, max=365, help="Days per clock change.")] = 1,
    minutes: Annotated[
        float, typer.Option(min=0.1, max=100_000, help="Limit on real time, in minutes.")
    ] = 1_440.0,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Run a year of a default network: disk use, and credits as members buy work from each other.

    Four nodes do the tasks of one or more days, then their clocks are set ahead by that time.

    \b
    Example:
      econode bench year --tasks 7300 --jump 3
    """
    from devnet.bench.ledger.year import measure_year

    _show(measure_year(tasks, days, jump, minutes, directory, _tell(json)), json)


@app.command("upgrade")
def upgrade(
    rounds: Annotated[
        int, typer.Option(min=1, max=1000, help="How often each member is restarted.")
    ] = 2,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Restart four members in turn under load: the longest time without an operation.

    \b
    Example:
      econode bench upgrade --rounds 3
    """
    from devnet.bench.ledger.rolling import measure_rolling

    _show(measure_rolling(rounds, directory, _tell(json)), json)


@app.command("recovery")
def recovery(
    operations: Annotated[
        int, typer.Option(min=1, max=10_000_000, help="Operations while a member is down.")
    ] = 10_000,
    outstanding: Annotated[
        int,
        typer.Option(min=1, max=1_024, help="Operations pending at once; few make small batches."),
    ] = 8,
    nodes: Annotated[int, typer.Option(min=4, max=31, help="Members of the committee.")] = 4,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Measure how long a restarted member needs to catch up with the others.

    Once as nodes normally do it, and once by fetching batches only.

    \b
    Example:
      econode bench recovery --operations 2000
    """
    from devnet.bench.ledger.recovery import measure_recovery

    _show(measure_recovery(operations, outstanding, nodes, directory, _tell(json)), json)


@app.command("data")
def data(
    authors: Annotated[
        int, typer.Option(min=1, max=10_000, help="Number of log authors.")
    ] = 10_000,
    entries: Annotated[
        int, typer.Option(min=1, max=1_000, help="Initial number of entries in each log.")
    ] = 10,
    json: JsonOption = False,
) -> None:
    """Synchronise many logs between two replicas: bytes, round trips, time; and cost of views.

    \b
    Example:
      econode bench data --authors 1000
    """
    from devnet.bench.ledger.data import measure_data

    _show(measure_data(authors, entries, _tell(json)), json)


@app.command("auctions")
def auctions(
    nodes: Annotated[
        int, typer.Option(min=4, max=31, help="Number of members; all but one bid.")
    ] = 4,
    repetitions: Annotated[
        int, typer.Option(min=1, max=10_000, help="Number of auctions, one after the other.")
    ] = 30,
    kind: Annotated[
        str, typer.Option(metavar="KIND", help="vickrey, first_price or multi_unit.")
    ] = "vickrey",
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Measure sealed-bid auctions on node processes, from the request to the certified result.

    \b
    Example:
      econode bench auctions --repetitions 100
    """
    from devnet.bench.trading.auctions import measure_auctions

    if kind not in ("vickrey", "first_price", "multi_unit"):
        raise typer.BadParameter("KIND is vickrey, first_price or multi_unit")
    _show(measure_auctions(nodes, repetitions, kind, directory, _tell(json)), json)


@app.command("tasks")
def tasks(
    nodes: Annotated[
        int, typer.Option(min=4, max=31, help="Number of members; all run tasks.")
    ] = 4,
    count: Annotated[
        int, typer.Option("--tasks", min=1, max=10_000, help="Tasks per measurement.")
    ] = 200,
    repetitions: _Repeated = 5,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Measure tasks a second on node processes, and what the Python package costs.

    \b
    Example:
      econode bench tasks --repetitions 3
    """
    from devnet.bench.trading.tasks import measure_tasks

    _show(measure_tasks(nodes, count, repetitions, directory, _tell(json)), json)


@app.command("actors")
def actors(
    seconds: Annotated[
        float, typer.Option(min=0.05, max=10, help="Duration of one measurement.")
    ] = 3,
    repetitions: _Repeated = 3,
    sleeping: Annotated[
        int, typer.Option(min=1, max=10_000_000, help="Number of idle actors to create.")
    ] = 100_000,
    ray: Annotated[
        Path | None,
        typer.Option(
            metavar="PYTHON",
            exists=True,
            help="A Python interpreter with Ray installed: also measure Ray, in a network"
            " namespace (Linux).",
        ),
    ] = None,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Measure calls of actors, beside a plain HTTP server with SQLite.

    \b
    Example:
      econode bench actors --sleeping 1000
    """
    from devnet.bench.actors.calls import measure_actors

    _show(measure_actors(seconds, repetitions, sleeping, ray, directory, _tell(json)), json)


@app.command("combinatorial")
def combinatorial(
    instances: Annotated[
        int, typer.Option(min=1, max=1_000, help="Instances of each family and size.")
    ] = 5,
    family: Annotated[
        list[str] | None, typer.Option(help="Only this family; repeatable. [all]")
    ] = None,
    json: JsonOption = False,
) -> None:
    """Clear generated auctions of bundles: how fast, and how good winners and payments are.

    \b
    Example:
      econode bench combinatorial --instances 3 --family arbitrary
    """
    from devnet.bench.cats.families import FAMILIES
    from devnet.bench.trading.combinatorial import measure_combinatorial

    families = tuple(family or FAMILIES)
    unknown = sorted(set(families) - set(FAMILIES))
    if unknown:
        raise typer.BadParameter(f"{unknown[0]} is none of {', '.join(FAMILIES)}")
    _show(measure_combinatorial(instances, families, _tell(json)), json)


@app.command("simulator")
def simulator(
    seeds: Annotated[
        int, typer.Option(min=1, max=10_000, help="Simulated worlds of each kind.")
    ] = 24,
    repetitions: _Measured = 3,
    json: JsonOption = False,
) -> None:
    """Measure the simulator: seconds of a committee of four per second of processor time.

    \b
    Example:
      econode bench simulator --seeds 10
    """
    from devnet.bench.simulator import measure_simulator

    _show(measure_simulator(seeds, repetitions, _tell(json)), json)


@app.command("scripts")
def scripts(
    repetitions: _Measured = 5,
    json: JsonOption = False,
) -> None:
    """Measure sandboxed scripts and WASI modules against native code.

    \b
    Example:
      econode bench scripts
    """
    from devnet.bench.trading.scripts import measure_scripts

    _show(measure_scripts(repetitions, _tell(json)), json)


@app.command("graphs")
def graphs(
    width: Annotated[int, typer.Option(min=1, max=400, help="Tasks in each of two levels.")] = 49,
    wait: Annotated[int, typer.Option(min=1, max=50, help="Seconds that each task takes.")] = 10,
    workers: Annotated[int, typer.Option(min=1, max=8, help="Concurrent runs per agent.")] = 8,
    json: JsonOption = False,
) -> None:
    """Measure a graph of tasks against its theoretical minimum time.

    Starts four nodes; the tasks sleep instead of computing.

    \b
    Example:
      econode bench graphs
    """
    from devnet.bench.trading.graphs import measure_graphs

    _show(measure_graphs(width, wait, workers, _tell(json)), json)


@app.command("market")
def market(
    seconds: Annotated[
        float, typer.Option(min=0.5, max=3600.0, help="Approximate time for the core.")
    ] = 10.0,
    nodes: Annotated[
        int,
        typer.Option(min=0, max=31, help="Node processes, 4 or more; 0: measure the core only."),
    ] = 4,
    auctions: Annotated[
        int, typer.Option(min=1, max=256, help="Auctions that the processes run at once.")
    ] = 128,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Measure auctions and tasks a second, on one core without signatures and on node processes.

    The core only executes them, as every member does. The processes do everything: requests, seals,
    signatures, votes, disks. `econode bench auctions` measures how long one auction takes.

    \b
    Example:
      econode bench market --seconds 20
    """
    from devnet.bench.trading.market import measure_market

    if 0 < nodes < 4:
        raise typer.BadParameter("--nodes must be 0, or 4 or more")
    _show(measure_market(seconds, nodes, auctions, directory, _tell(json)), json)


@app.command("workers")
def workers(
    most: Annotated[
        int, typer.Option(min=201, max=100_000, help="Workers of the largest committee.")
    ] = 10_000,
    passes: Annotated[int, typer.Option(min=1, max=1_000, help="Measured passes.")] = 20,
    json: JsonOption = False,
) -> None:
    """Measure what a task costs the economy with 10, 200 and 10,000 workers.

    It reports CPU time and facts for a task, without signatures and links, the same with briefs
    for light workers, and the time of a checkpoint after every worker has settled a task.

    \b
    Example:
      econode bench workers --most 2000
    """
    from devnet.bench.trading.workers import measure_workers

    _show(measure_workers((10, 200, most), passes, _tell(json)), json)


@app.command("light")
def light(
    most: Annotated[int, typer.Option(min=11, max=1_000, help="The larger crowd.")] = 200,
    tasks: Annotated[int, typer.Option(min=4, max=10_000, help="Tasks of one pass.")] = 60,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Measure what a task costs a member with 10 and 200 light workers on real links.

    \b
    Example:
      econode bench light --most 50
    """
    from devnet.bench.trading.light import measure_light

    _show(measure_light((10, most), tasks, directory, _tell(json)), json)


@app.command("committees")
def committees(
    run_ms: Annotated[
        list[int] | None,
        typer.Option(min=0, max=1_000, help="Run time of a task; repeatable. [0, 20 and 200]"),
    ] = None,
    seconds: Annotated[
        int, typer.Option(min=10, max=3_600, help="Simulated time of each measurement.")
    ] = 40,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Simulate up to four committees beside one, with measured costs of CPU.

    Real nodes show what a task costs each role. Then simulated machines with one core each form
    committees, move and buy as nodes do. Members check every task.

    \b
    Example:
      econode bench committees --run-ms 200
    """
    from devnet.bench.ledger.committees import measure_committees

    _show(measure_committees(run_ms or (0, 20, 200), seconds, directory, _tell(json)), json)


@app.command("api")
def api(
    tasks: Annotated[
        int, typer.Option(min=1_000, max=1_000_000, help="Settled tasks in the ledger.")
    ] = 10_000,
    repetitions: Annotated[
        int, typer.Option(min=1, max=100_000, help="Requests of each kind.")
    ] = 200,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Measure the local API's reads with many tasks in the ledger.

    The ledger is made first, which takes about a minute for each 10,000 tasks.

    \b
    Example:
      econode bench api --tasks 10000
    """
    from devnet.bench.ledger.api import measure_api

    _show(measure_api(tasks, repetitions, directory, _tell(json)), json)


@app.command("compare", context_settings={"ignore_unknown_options": True})
def compare(
    commit: Annotated[str, typer.Argument(metavar="COMMIT", help="A commit of this repository.")],
    bench: Annotated[
        list[str] | None,
        typer.Argument(metavar="[BENCH]...", help="The benchmark and its options. [consensus]"),
    ] = None,
    rounds: Annotated[int, typer.Option(min=1, max=100, help="Runs of each side.")] = 5,
    json: JsonOption = False,
) -> None:
    """Compare a benchmark between this tree and another commit, in alternating runs.

    Prints ratios and their spread. BENCH may also be `devnet`, which measures the devnet's job and
    the CPU use of idle nodes.

    \b
    Example:
      econode bench compare HEAD~1 auctions
    """
    from devnet.bench.compare import compare

    words = bench or ["consensus", "--seconds", "20"]
    _show(compare(commit, words, rounds, _tell(json)), json)


@app.command("calls")
def _calls(
    calls: Annotated[
        int, typer.Option(min=50, max=1_000_000, help="Paid chats; a fifth as many echoes.")
    ] = 10_000,
    prompts: Annotated[int, typer.Option(min=1, max=5_000, help="Prompts each way.")] = 200,
    real: Annotated[
        bool, typer.Option("--real", help="Run llama-server on the GGUF file in CHAT_GGUF.")
    ] = False,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Time a model's first token and an echo by `node.call`, and count the operations.

    A scripted model is called directly, through two nodes, and through LiteLLM's proxy if litellm
    is on PATH. Then all of it runs in a network namespace that has only loopback.

    \b
    Example:
      econode bench calls --calls 1000
    """
    from devnet.bench.models.calls import measure_calls

    _show(measure_calls(calls, prompts, real, directory, _tell(json)), json)


@app.command("files")
def _files(
    megabytes: Annotated[int, typer.Option(min=1, max=64_000, help="The file's size.")] = 500,
    mbit: Annotated[int, typer.Option(min=1, max=100_000, help="The link's Mbit/s.")] = 200,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Move a large file between nodes over a shaped link, beside a plain TCP copy.

    It runs in a network namespace of its own, and needs ip and tc.

    \b
    Example:
      econode bench files --megabytes 100
    """
    from devnet.bench.network.files import measure_files

    _show(measure_files(megabytes, mbit, directory), json)


@app.command("put")
def _put(
    megabytes: Annotated[int, typer.Option(min=1, max=64_000, help="The file's size.")] = 1_000,
    repetitions: Annotated[int, typer.Option(min=1, max=100, help="How often to measure.")] = 3,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Put a large file into a node, beside cp and sha256sum.

    \b
    Example:
      econode bench put --megabytes 100
    """
    from devnet.bench.network.put import measure_put

    _show(measure_put(megabytes, repetitions, directory), json)


@app.command("memory")
def _memory(
    data: Annotated[Path, typer.Option(metavar="FILE", help="Notes, and questions about them.")],
    notes: Annotated[int, typer.Option(min=0, max=500_000, help="In the large space.")] = 100_000,
    sets: Annotated[int | None, typer.Option(min=0, help="Ask only the first sets. [all]")] = None,
    model: Annotated[
        str | None, typer.Option(metavar="NAME", help="Search by meaning, with this model. [none]")
    ] = None,
    directory: DirectoryOption = None,
    json: JsonOption = False,
) -> None:
    """Measure how well and how fast notes are found in a shared space.

    \b
    Example:
      econode bench memory --data questions.json
    """
    from devnet.bench.models.memory import measure_memory

    _show(measure_memory(data, notes, sets, directory, model), json)


@app.command("peers")
def peers(
    nodes: Annotated[int, typer.Option(min=3, max=31, help="Members on each side.")] = 4,
    seconds: Annotated[
        float, typer.Option(min=0.1, max=600, help="Duration of one measurement.")
    ] = 4,
    rounds: Annotated[int, typer.Option(min=1, max=100, help="Runs of each side.")] = 5,
    directory: DirectoryOption = None,
    json: JsonOption = False,
    only: Annotated[
        Literal["transfers", "tasks", "functions"] | None,
        typer.Option(help="Compare only this. [all]"),
    ] = None,
    ray: Annotated[
        Path | None, typer.Option(metavar="PYTHON", exists=True, help="A Python that has Ray.")
    ] = None,
) -> None:
    """Compare transfers with PySyncObj, tasks with Ray and Dask, and functions with Dask.

    The sides run in turns. The numbers of tasks and calls grow with --seconds. Ray runs in a
    network namespace of its own.

    \b
    Example:
      econode bench peers --rounds 3
    """
    from devnet.bench.peers import measure_peers

    parts = [only] if only else ["transfers", "tasks", "functions"]
    _show(measure_peers(nodes, seconds, rounds, directory, _tell(json), parts, ray), json)


def _tell(as_json: bool) -> Callable[[str], None]:
    return lambda text: hint(f"... {text}", as_json)


def _show(report: BenchReport, as_json: bool) -> None:
    from devnet.bench.report import render

    show(report, as_json, lambda: render(report))
