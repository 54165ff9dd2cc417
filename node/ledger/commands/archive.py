"""The commands `econode ledger export` and `import`, for logs in a file that anybody can verify."""

from pathlib import Path
from typing import Annotated, Any

import typer

from node.commands.common import (
    HomeOption,
    JsonOption,
    hint,
    hint_check,
    open_home,
    render_pairs,
    show,
)
from node.commands.reading import read_peer
from node.ledger.commands.ledger import app

FileArgument = Annotated[Path, typer.Argument(metavar="FILE", help="The export file.")]


@app.command("export")
def export(
    file: FileArgument,
    committee: Annotated[
        str | None,
        typer.Option(
            "--committee",
            metavar="NAME",
            help="Export only this committee and its ancestors.",
        ),
    ] = None,
    author: Annotated[
        str | None,
        typer.Option(
            "--author", metavar="PEER", help="Export only this peer's log.", parser=read_peer
        ),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Export the ledger's logs and their proofs to one file.

    The file contains each committee's operations, their effects and the members' signatures. It
    also contains the peers' own logs, and any proofs that a peer signed two versions of its log.
    The node may be running.

    \b
    Example:
      econode ledger export logs.econode
      econode ledger export work.econode --committee work
    """
    import msgspec

    from identity.keys import parse_peer_id
    from node.ledger.audit.exports import export_logs
    from node.ledger.file import find_committee

    if committee is not None and author is not None:
        raise typer.BadParameter("give --committee or --author, not both")
    node_home = open_home(home)
    node_home.check_initialised()
    network = node_home.load_genesis().compute_network_id()
    id_ = None if committee is None else find_committee(node_home.ledger_path, network, committee)
    key = None if author is None else parse_peer_id(author)
    counts = export_logs(node_home.ledger_path, network, file, committee=id_, author=key)
    document = {"file": str(file), **msgspec.to_builtins(counts)}
    show(document, json, lambda: render_pairs(list(document.items())))
    hint_check("ledger verify", file, home, json)


@app.command("import")
def import_(file: FileArgument, home: HomeOption = None, json: JsonOption = False) -> None:
    """Verify an exported file and add its logs to this ledger.

    Every signature, certificate and balance is checked against this home's genesis before anything
    is imported. Existing entries are kept; importing twice adds nothing. The node must not be
    running.

    \b
    Example:
      econode ledger import logs.econode
    """
    import time

    from node.ledger.audit.imports import import_archive

    node_home = open_home(home)
    node_home.check_initialised()
    genesis = node_home.load_genesis()
    with node_home.lock():
        counts = import_archive(
            file,
            node_home.ledger_path,
            genesis,
            time.time_ns() // 1_000_000,
            lambda text: hint(f"{text} ...", json),
        )
    document: dict[str, Any] = {
        "file": str(file),
        "committees": [committee.hex() for committee in counts.committees],
        "batches": counts.batches,
        "certificates": counts.certificates,
        "states": counts.states,
        "entries": counts.entries,
        "forks": counts.forks,
        "skipped_authors": counts.skipped_authors,
    }
    show(document, json, lambda: _render(document))


def _render(document: dict[str, Any]) -> list[str]:
    names = ("batches", "certificates", "states", "entries", "forks")
    pairs = [(f"new {name}", document[name]) for name in names]
    return render_pairs(
        [
            ("file", document["file"]),
            ("committees", len(document["committees"])),
            *pairs,
            ("skipped authors", document["skipped_authors"]),
        ]
    )
