"""The command `econode bench jobs`, which runs end-to-end scenarios on real nodes."""

from pathlib import Path
from typing import Annotated

import typer

from node.commands.common import JsonOption, hint, show

NAMES = (
    "batch",
    "takeover",
    "crowd",
    "data",
    "search",
    "media",
    "chat",
    "pair",
    "club",
    "overnight",
    "study",
    "lab",
    "paper",
    "inputs",
    "market",
)


def jobs(
    name: Annotated[
        str | None, typer.Argument(metavar="[NAME]", help=f"One of {', '.join(NAMES)}. [all]")
    ] = None,
    full: Annotated[
        bool, typer.Option("--full", help="At full size: half an hour a job instead of a minute.")
    ] = False,
    directory: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR", exists=True, file_okay=False, help="Folder for the nodes' homes."
        ),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Run real jobs on real nodes, with defaults alone: time, cost, failures, burned credits.

    The exit code is 1 if a task fails, an honest node is fined, or a price is too high; with
    --full, also if a job takes too long. The job chat uses a scripted model server; with --full it
    runs llama-server on the GGUF file that the variable CHAT_GGUF names. With --full, club and
    overnight put each owner behind a NAT router, which needs root on Linux, ip and nft.

    \b
    Example:
      econode bench jobs batch --full
    """
    from devnet.bench.jobs import batch, chat, club, crowd, functions, media, overnight, pair, study
    from devnet.bench.jobs.many_inputs import run_inputs
    from devnet.bench.jobs.market import run_market
    from devnet.bench.jobs.paper import run_paper
    from devnet.bench.jobs.result import JobsReport, render
    from devnet.bench.jobs.shared_machines import run_lab
    from devnet.bench.report import FigureRecorder

    if name not in (None, *NAMES):
        raise typer.BadParameter(f"expected one of {', '.join(NAMES)}, got {name!r}")
    runs = {"batch": batch.run_batch, "takeover": batch.run_takeover, "crowd": crowd.run_crowd}
    runs |= {"data": functions.run_data, "search": functions.run_search, "media": media.run_media}
    runs |= {"chat": chat.run_chat, "pair": pair.run_pair, "club": club.run_club}
    runs |= {"overnight": overnight.run_overnight, "study": study.run_study, "lab": run_lab}
    runs |= {"paper": run_paper, "inputs": run_inputs, "market": run_market}
    recorder = FigureRecorder("jobs", {})
    chosen = [name] if name else list(NAMES)
    skipped = []
    if name is None and not media.has_ffmpeg():
        chosen.remove("media")
        skipped.append("media: it needs ffmpeg")
    for first, second, both in (
        ("batch", "media", media.run_media_and_batch),
        ("data", "search", functions.run_data_and_search),
    ):
        # Small scenarios share a network; full ones are each timed on a fresh network.
        if not full and {first, second} <= set(chosen):
            runs[first] = both
            chosen.remove(second)
    parts = [
        part
        for each in chosen
        for part in runs[each](full, directory, lambda text: hint(f"... {text}", json))
    ]
    report = JobsReport(
        full=full, machine=recorder.finish().machine, parts=tuple(parts), skipped=tuple(skipped)
    )
    show(report, json, lambda: render(report))
    if report.list_faults():
        raise typer.Exit(1)
