"""The commands `econode evidence list`, `show`, `submit` and `verify`, which handle proofs that a
node or a committee signed contradictory statements.

The proofs are on this node or in files.
"""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from econode.text.quantities import format_count
from node.commands.common import (
    HomeOption,
    JsonOption,
    hint_check,
    hint_next,
    make_app,
    open_client,
    render_pairs,
    render_table,
    shorten,
    show,
)
from node.commands.reading import read_id
from node.commands.trust import read_trusted

if TYPE_CHECKING:
    from node.ledger.evidence.schemas import EvidenceItem

LIMIT_MAX = 1_000
_ID_DIGITS = 16

app = make_app("""List, verify and submit proof of offences.

An offence is provable cheating: a node signed two statements that contradict each other.
""")


@app.command("list")
def list_evidence(
    limit: Annotated[
        int, typer.Option(min=1, max=LIMIT_MAX, help="Maximum number of rows to show.")
    ] = 50,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """List the proven cases of cheating by other nodes that this node knows of, the newest first.

    \b
    Example:
      econode evidence list
    """
    with open_client(home) as client:
        listing = client.list_evidence(limit)
    head = ("id", "kind", "offender", "committee", "signed twice", "state", "punished")
    rows = [
        (
            shorten(item.id, _ID_DIGITS),
            item.kind,
            item.offender,
            item.committee,
            f"{item.statement} {_render_slot(item)}",
            item.state,
            "; ".join(_describe_punished(item)),
        )
        for item in listing.evidence
    ]
    show(
        listing, json, lambda: render_table(head, rows) if rows else ["no evidence of any offence"]
    )
    if listing.total > len(listing.evidence):
        hint_next("--limit", min(listing.total, LIMIT_MAX), json)


IdArgument = Annotated[
    str, typer.Argument(metavar="ID", help="An offence's id, or a prefix of it.", parser=read_id)
]


@app.command("show")
def show_evidence(
    id_: IdArgument,
    out: Annotated[
        Path | None,
        typer.Option("--out", metavar="FILE", help="Also write the evidence to this file."),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show a proven case of misbehaviour and its penalty, and optionally save the proof.

    \b
    Example:
      econode evidence show 1f2e3d4c --out liar.evidence
    """
    from node.text.outputs import write_output

    with open_client(home) as client:
        item = client.show_evidence(id_)
        data = client.get_evidence_file(item.id) if out is not None else b""
    if out is not None:
        write_output(out, data)
    show(item, json, lambda: _render(item))
    if out is not None:
        hint_check("evidence verify", out, home, json)


FileArgument = Annotated[Path, typer.Argument(metavar="FILE", help="A file of evidence.")]


@app.command("submit")
def submit(
    file: FileArgument,
    committee: Annotated[
        str | None,
        typer.Option(
            "--committee",
            metavar="NAME",
            help="The committee that should apply the penalty, if several can.",
        ),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Submit a file that proves that a node cheated, so that the network punishes it.

    A committee member that signed two conflicting votes loses its security deposit. If a peer
    signed two versions of its own log, its later entries are ignored. If a whole committee did so,
    transfers of credits with that committee stop. Evidence that proves nothing new is refused
    before any fee is paid.

    \b
    Example:
      econode evidence submit liar.evidence
    """
    from node.ledger.evidence.files import read_bytes

    data = read_bytes(file)
    with open_client(home) as client:
        item = client.submit_evidence(data, committee)
    show(item, json, lambda: _render(item))


@app.command("verify")
def verify(
    file: FileArgument,
    genesis: Annotated[
        Path | None,
        typer.Option("--genesis", metavar="FILE", help="Trust this genesis. [the home's genesis]"),
    ] = None,
    anchor: Annotated[
        Path | None,
        typer.Option("--anchor", metavar="FILE", help="Trust the members in this saved anchor."),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Verify a file that proves that a node cheated, offline, without a node or a ledger.

    The check needs a trusted list of the committee's members at the time of the offence. The
    network's genesis file lists the founders. After a change of members, or for another committee,
    save such a list (an anchor) first: econode ledger verify --light FILE --save-anchor ANCHOR.

    \b
    Example:
      econode evidence verify liar.evidence --genesis genesis.json
    """
    from node.ledger.evidence.files import verify_file

    if genesis is not None and anchor is not None:
        raise typer.BadParameter("give --genesis or --anchor, not both")
    document = verify_file(file, read_trusted(genesis, anchor, home))
    show(document, json, lambda: _render_proven(document))


def _render_proven(document: dict[str, Any]) -> list[str]:
    pairs = [(name, value) for name, value in document.items() if name != "proven" and value != ""]
    return render_pairs([("evidence", "sound"), *pairs])


def _render(item: EvidenceItem) -> list[str]:
    pairs: list[tuple[str, Any]] = [
        ("offence", item.id),
        ("kind", item.kind),
        ("offender", item.offender),
    ]
    if item.committee:
        pairs.append(("committee", f"{item.committee}, epoch {item.epoch}"))
    pairs += [("signed twice", f"{item.statement} {_render_slot(item)}"), ("state", item.state)]
    pairs += [("punished", line) for line in _describe_punished(item)]
    if item.halted:
        pairs.append(("halted", "this node no longer takes part in that committee"))
    pairs += [("signed both", peer) for peer in item.double_signers]
    return render_pairs(pairs)


def _render_slot(item: EvidenceItem) -> str:
    *views, position = item.slot
    unit = "view" if item.statement in ("view_change", "new_view") else "position"
    return " ".join([f"{unit} {position}", *(f"in view {view}" for view in views)])


def _describe_punished(item: EvidenceItem) -> list[str]:
    lines = []
    for penalty in item.punished:
        position_text = "" if penalty.position is None else f" at position {penalty.position}"
        match penalty.what:
            case "slashed":
                amount = (
                    "its bond" if penalty.amount is None else format_count(penalty.amount, "credit")
                )
                lines.append(f"{amount} burned in {penalty.committee}{position_text}")
            case "frozen-log":
                lines.append(f"its log is frozen{position_text}")
            case "frozen-border":
                lines.append(f"the bridge from {penalty.committee} to it is closed")
    return lines


def register(root: typer.Typer) -> None:
    root.add_typer(app, name="evidence")
