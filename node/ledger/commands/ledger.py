"""The commands `econode ledger log`, `prove` and `verify`.

They read the node's ledger file directly, so they work whether or not the node is running.
"""

import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    cut_text,
    get_columns,
    hint,
    hint_check,
    hint_next,
    make_app,
    open_home,
    render_pairs,
    render_table,
    shorten,
    show,
)
from node.commands.reading import read_id
from node.commands.trust import read_trusted
from node.problem import Problem

if TYPE_CHECKING:
    from node.ledger.audit.verify import AuditReport
    from node.schemas.log import Gap, LogPage

ENTRIES_MAX = 256
POSITION_MAX = (1 << 63) - 1
CERTIFIED_S_MAX = 3.0
CERTIFIED_POLL_S = 0.05
_DETAIL_CHARS_MAX = 160


app = make_app("Read and check this node's ledger.")


@app.command("log")
def log(
    start: Annotated[
        int, typer.Option("--from", min=0, max=POSITION_MAX, help="The first log position to show.")
    ] = 0,
    limit: Annotated[
        int, typer.Option(min=1, max=ENTRIES_MAX, help="Maximum number of entries to show.")
    ] = 50,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show the entries of a committee's log: its ordered record of payments, tasks and auctions.

    \b
    Example:
      econode ledger log --from 10 --limit 5
    """
    from node.ledger.audit.log_page import read_log
    from node.ledger.file import find_committee

    node_home = open_home(home)
    node_home.check_initialised()
    network = node_home.load_genesis().compute_network_id()
    id_ = find_committee(node_home.ledger_path, network, committee)
    page = read_log(node_home.ledger_path, id_, start, limit)
    show(page, json, lambda: _render(page) or [f"no entry from position {start} on"])
    if len(page.entries) == limit:
        hint_next("--from", page.next, json)


def _render(page: LogPage) -> list[str]:
    lines = []
    gaps = list(page.not_held)
    for entry in page.entries:
        while gaps and gaps[0].end < entry.position:
            lines.append(_describe_gap(gaps.pop(0)))
        proven = "certified" if entry.certified else "not certified yet"
        lines.append(f"{entry.position}  {shorten(entry.hash)}  {proven}")
        lines += [cut_text(f"    {_describe(fact)}", get_columns()) for fact in entry.facts]
    return lines + list(map(_describe_gap, gaps))


def _describe_gap(gap: Gap) -> str:
    return f"{gap.start} to {gap.end}  not held: the log continues after the certified state there"


def _describe(fact: dict[str, Any]) -> str:
    """Format a fact (an event in the log) in one line: its kind, then its fields, shortened."""
    fields = [
        f"{name}={_shorten_value(value)}"
        for name, value in fact.items()
        if name not in ("kind", "moves") and value is not None
    ]
    moved = sum(move["amount"] for move in fact["moves"])
    if moved:
        fields.append(f"moves={moved}")
    return f"{fact['kind']} {' '.join(fields)}"[:_DETAIL_CHARS_MAX]


def _shorten_value(value: Any) -> str:
    if isinstance(value, list):
        return f"[{len(value)}]"
    text = str(value)
    return f"{text[:16]}…" if len(text) > 20 else text


@app.command("prove")
def prove(
    task: Annotated[
        str | None,
        typer.Argument(metavar="[TASK]", help="A task's id, or a prefix of it.", parser=read_id),
    ] = None,
    position: Annotated[
        int | None,
        typer.Option(
            "--position", min=1, max=POSITION_MAX, help="Prove all facts at this position instead."
        ),
    ] = None,
    out: Annotated[Path, typer.Option("--out", metavar="FILE", help="The file to write.")] = Path(
        "proof.econode"
    ),
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Write a proof of a log entry, which anybody can verify with only the genesis file.

    It proves a task's outcome, or the changes recorded at one position of the log.

    \b
    Example:
      econode ledger prove 1f2e3d4c --out result.proof
    """
    from node.ledger.audit.prove import prove as make_proof
    from node.text.outputs import write_output
    from protocols.genesis import MAIN_COMMITTEE, compute_committee_id
    from protocols.ledger.proofs.light import encode_bundle

    if (task is None) == (position is None):
        raise typer.BadParameter(
            "give a TASK or --position N, to say which entry of the log to prove"
        )
    node_home = open_home(home)
    node_home.check_initialised()
    network = node_home.load_genesis().compute_network_id()
    committee = compute_committee_id(network, MAIN_COMMITTEE)
    path = node_home.ledger_path
    make = partial(make_proof, path, network, committee, task=task or "", position=position or 0)
    bundle = wait_certified(make, CERTIFIED_S_MAX if node_home.load_info() else 0)
    data = encode_bundle(bundle)
    write_output(out, data)
    summary = {
        "file": str(out),
        "bytes": len(data),
        "position": bundle.entry.header.position,
        "facts": len(bundle.entry.facts),
        "epochs": len(bundle.epochs),
        "headers": len(bundle.headers),
    }
    show(summary, json, lambda: render_pairs(list(summary.items())))
    hint_check("ledger verify --light", out, home, json)


def wait_certified[T](make: Callable[[], T], seconds_max: float) -> T:
    """Retry `make` while it raises `not-certified`, for at most `seconds_max`.

    A running node stores the members' signatures for a batch a moment after the batch itself.
    """
    deadline = time.monotonic() + seconds_max
    while True:
        try:
            return make()
        except Problem as problem:
            if problem.type != "not-certified" or time.monotonic() >= deadline:
                raise
        time.sleep(CERTIFIED_POLL_S)


LightOption = Annotated[
    Path | None,
    typer.Option("--light", metavar="FILE", help="Check this proof instead; needs no ledger."),
]
GenesisOption = Annotated[
    Path | None,
    typer.Option(
        "--genesis",
        metavar="FILE",
        help="With a file or --light: trust this genesis. [the home's genesis]",
    ),
]
AnchorOption = Annotated[
    Path | None,
    typer.Option("--anchor", metavar="FILE", help="With --light: trust this saved anchor."),
]
SaveOption = Annotated[
    Path | None,
    typer.Option(
        "--save-anchor", metavar="FILE", help="With --light: save an anchor to trust next time."
    ),
]


@app.command("verify")
def verify(
    file: Annotated[
        Path | None,
        typer.Argument(
            metavar="[FILE]", help="Check this exported file of logs instead; needs no ledger."
        ),
    ] = None,
    light: LightOption = None,
    genesis: GenesisOption = None,
    anchor: AnchorOption = None,
    save_anchor: SaveOption = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Verify this node's copy of the logs, an exported file of logs, or a proof of a log entry.

    Checks every hash, signature, certificate and balance. If anything was altered, reports it and
    exits with 1. The node may be running.

    \b
    Example:
      econode ledger verify
      econode ledger verify logs.econode --genesis genesis.json
      econode ledger verify --light result.proof --genesis genesis.json
    """
    if file is not None:
        if (light, anchor, save_anchor) != (None, None, None):
            raise typer.BadParameter("--light, --anchor and --save-anchor cannot be used with FILE")
        _verify_file(file, genesis, home, json)
    elif light is not None:
        if genesis is not None and anchor is not None:
            raise typer.BadParameter("give --genesis or --anchor, not both")
        _verify_light(light, genesis, anchor, save_anchor, home, json)
    elif (genesis, anchor, save_anchor) != (None, None, None):
        raise typer.BadParameter(
            "--genesis needs FILE or --light; --anchor and --save-anchor need --light"
        )
    else:
        _verify_ledger(home, json)


def _verify_light(
    light: Path,
    genesis: Path | None,
    anchor: Path | None,
    save_anchor: Path | None,
    home: Path | None,
    json: bool,
) -> None:
    import time

    from node.ledger.audit.light_files import describe, verify_file, write_anchor

    trusted = read_trusted(genesis, anchor, home)
    proven = verify_file(light, trusted, time.time_ns() // 1_000_000)
    if save_anchor is not None:
        write_anchor(save_anchor, proven.anchor)
    document = describe(proven)
    show(document, json, lambda: _render_proven(document))


def _render_proven(document: dict[str, Any]) -> list[str]:
    names = ("position", "time_ms", "epoch", "certified_position")
    signed = f"{document['signers']} of {document['members']} members"
    pairs = [("proof", "sound"), *((name, document[name]) for name in names), ("signed by", signed)]
    return [*render_pairs(pairs), *(f"    {_describe(fact)}" for fact in document["facts"])]


def _verify_file(file: Path, genesis: Path | None, home: Path | None, json: bool) -> None:
    from node.home.folder import read_genesis
    from node.ledger.audit.imports import verify_archive

    trusted_genesis = open_home(home).load_genesis() if genesis is None else read_genesis(genesis)
    report = verify_archive(file, trusted_genesis)
    _show_report(report, "export it again, or from another node", json)


def _verify_ledger(home: Path | None, json: bool) -> None:
    from node.ledger.audit.verify import verify_ledger

    node_home = open_home(home)
    node_home.check_initialised()
    genesis = node_home.load_genesis()
    if not node_home.ledger_path.exists():
        from node.ledger.file import no_ledger

        raise no_ledger(node_home.ledger_path)
    report = verify_ledger(node_home.ledger_path, genesis)
    _show_report(report, "move it away and start: the node fetches it again from its peers", json)


def _show_report(report: AuditReport, damage_remedy: str, json: bool) -> None:
    from node.ledger.replay import OTHER_RULES_REMEDY

    document = report.describe()
    show(document, json, lambda: _render_report(document))
    if report.is_valid:
        return
    if report.has_other_rules:
        hint("error: this file failed verification: it follows other rules than this program", json)
        hint(f"  remedy: {OTHER_RULES_REMEDY}", json)
    else:
        hint("error: this file failed verification", json)
        hint(f"  remedy: {damage_remedy}", json)
    raise typer.Exit(1)


def _describe_committee(part: dict[str, Any]) -> str:
    conserved = "conserved" if part["conserved"] else "NOT CONSERVED"
    return f"position {part['position']}, {part['batches']} batches, {conserved}"


def _render_report(document: dict[str, Any]) -> list[str]:
    verdict = "sound" if document["valid"] else "NOT SOUND"
    pairs = [("ledger", verdict), ("conserved", "yes" if document["conserved"] else "NO")]
    counts = ("batches", "operations", "records", "certificates", "log_entries")
    names = ("position", "epoch", "head", *counts)
    pairs += [(name, document[name]) for name in names]
    ranges = ", ".join(f"{first} to {last}" for first, last in document["held"])
    pairs += [("held", ranges), *document["totals"].items()]
    pairs += [
        (f"committee {part['name']}", _describe_committee(part))
        for part in document["committees"][1:]
    ]
    findings = [(item["table"], item["row"], item["problem"]) for item in document["findings"]]
    lines = render_pairs([*pairs, ("problems", document["problems"])])
    if findings:
        return [*lines, "", *render_table(("table", "row", "problem"), findings)]
    return lines
