"""econode ledger backup, restore, prune: care of what a home holds."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from identity.legacy import find_former
from node.commands.archive import app
from node.commands.common import (
    MAIN,
    HomeOption,
    JsonOption,
    hint,
    open_home,
    parse_duration,
    render_pairs,
    show,
)
from node.commands.progress import show_progress

if TYPE_CHECKING:
    from node.home.folder import Home
    from node.maintenance.backup_file import Manifest

_HOUR_MS = 3_600_000
_AGE_MS_MAX = 10 * 366 * 24 * _HOUR_MS


@app.command("backup")
def backup(
    target: Annotated[
        Path, typer.Argument(metavar="FILE|DIR", help="A new file, or a folder for it.")
    ],
    with_key: Annotated[
        bool,
        typer.Option(
            "--with-key",
            help="Include node.key and api.token: whoever has one can act as this node.",
        ),
    ] = False,
    blobs: Annotated[bool, typer.Option("--blobs", help="Include inputs and results.")] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Back up the node's data directory (its home) to one file.

    Includes the ledger, votes, configuration, genesis, tokens, hooks, invitations and actors. The
    node may be running: each database is copied as a snapshot. The file is verified afterwards. The
    command lists what it omits: your own files and, unless requested, the key and blobs.

    \b
    Example:
      econode ledger backup /backups
      econode ledger backup home.backup --with-key
    """
    from node.maintenance.backup import list_left_out, write_backup

    node_home = open_home(home)
    with show_progress(json) as progress:
        path, manifest = write_backup(
            node_home, target, with_key=with_key, with_blobs=blobs, progress=progress
        )
    document = _describe(manifest) | {"file": str(path), "bytes": path.stat().st_size}
    document["left_out"] = left_out = list_left_out(node_home, manifest)
    show(document, json, lambda: _render(document))
    if node_home.blobs_path.name in left_out:
        hint("the backup omits inputs and results, which running graphs need: use --blobs", json)
    if node_home.actors_path.name in left_out:
        hint(
            "the backup omits actors, because a node of an earlier release has their file open:"
            " stop that node, or restart it with this release, and back up again",
            json,
        )
    if any(part.name == node_home.hooks_path.name for part in manifest.parts):
        hint(
            "the backup contains the signing secrets of this node's hooks, if any: keep it private",
            json,
        )
    if not with_key:
        hint(
            f"the backup omits the key: keep {node_home.key_path} elsewhere, or use --with-key",
            json,
        )
    elif not _is_sealed(node_home.key_path):
        hint(
            "the key in the backup is not encrypted: anyone who reads the file can act as this"
            " node",
            json,
        )


@app.command("restore")
def restore(
    source: Annotated[Path, typer.Argument(metavar="FILE", help="The backup file.")],
    key: Annotated[
        Path | None,
        typer.Option("--key", metavar="FILE", help="The key file, if not in the backup."),
    ] = None,
    votes_are_current: Annotated[
        bool,
        typer.Option(
            "--votes-are-current",
            help="Confirm that this key has signed nothing since the backup: the node was stopped"
            " before it and never restarted. If that is wrong, the node votes twice and loses its"
            " bond.",
        ),
    ] = False,
    with_tokens: Annotated[
        bool,
        typer.Option(
            "--with-tokens",
            help="Restore tokens and hooks, even those revoked or removed since the backup."
            " Implied by --votes-are-current.",
        ),
    ] = False,
    with_actors: Annotated[
        bool,
        typer.Option(
            "--with-actors",
            help="Restore the actors that had no other host. Do not use this if they have gained"
            " hosts since. --votes-are-current restores all actors.",
        ),
    ] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Restore a node from a backup file into a new data directory (its home).

    The node then fetches newer log entries from its peers. A restored committee member does not
    vote at first, so that it cannot contradict votes that it cast after the backup. Never start the
    old home again.

    \b
    Example:
      econode ledger restore home.backup --home /srv/econode
    """
    from node.maintenance.restore import restore_backup

    node_home = open_home(home)
    with show_progress(json) as progress:
        manifest = restore_backup(
            source,
            node_home,
            key=key,
            votes_are_current=votes_are_current,
            progress=progress,
            with_tokens=with_tokens,
            with_actors=with_actors,
        )
    _show_restored(manifest, node_home, votes_are_current, json)


def _show_restored(
    manifest: "Manifest", node_home: "Home", votes_are_current: bool, json: bool
) -> None:
    document = _describe(manifest) | {
        "home": str(node_home.path),
        "observes": not votes_are_current,
    }
    flags = {
        node_home.grants_path: "--with-tokens",
        node_home.hooks_path: "--with-tokens",
        node_home.actors_path: "--with-actors",
    }
    held = {part.name for part in manifest.parts}
    missing = [path for path in flags if path.name in held and not path.exists()]
    document["left_out"] = [path.name for path in missing]
    show(document, json, lambda: _render(document))
    for path in missing:
        hint(
            f"{path.name} may have changed since the backup, and is not restored: see"
            f" {flags[path]}",
            json,
        )
    if not votes_are_current:
        hint(
            "unfinished graphs are not resumed: they may have been paid for since the backup", json
        )
    hint("on another machine: see [network] listen and announce in its config.toml", json)
    hint("never start the old home again", json)


@app.command("prune")
def prune(
    keep: Annotated[
        str | None, typer.Option("--keep", metavar="TIME", help="History to keep: 12h, 30d, 52w.")
    ] = None,
    before: Annotated[
        int | None,
        typer.Option("--before", min=1, metavar="POSITION", help="Delete entries before this one."),
    ] = None,
    committee: Annotated[
        str, typer.Option("--committee", metavar="NAME", help="The committee, by name or id.")
    ] = MAIN,
    blobs: Annotated[
        bool,
        typer.Option("--blobs", help="With --keep: also delete inputs and results of that age."),
    ] = False,
    give_up_proofs: Annotated[
        bool, typer.Option("--give-up-proofs", help="Deprecated; has no effect.")
    ] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Free disk space by deleting the old entries of a committee's log.

    The remaining log starts at a signed snapshot of the state, and can be verified from there;
    `ledger verify` shows where it starts. Votes, balances, open tasks, peers' logs and evidence are
    kept. The node must not be running; a running node prunes itself according to [ledger]
    retention_hours.

    \b
    Example:
      econode ledger prune --keep 30d
      econode ledger prune --before 100000 --committee work
    """
    from node.ledger.file import find_committee
    from node.maintenance.prune_home import prune_home

    if (keep is None) == (before is None):
        raise typer.BadParameter(
            "give --keep TIME or --before POSITION, to say how much of the log to delete"
        )
    if blobs and keep is None:
        raise typer.BadParameter(
            "--blobs needs --keep TIME, the age above which stored inputs and results are deleted"
        )
    keep_ms = None if keep is None else parse_duration(keep, least_ms=_HOUR_MS, most_ms=_AGE_MS_MAX)
    node_home = open_home(home)
    node_home.check_initialised()
    network = node_home.load_genesis().compute_network_id()
    with node_home.lock():
        id_ = find_committee(node_home.ledger_path, network, committee)
        done = prune_home(
            node_home,
            id_,
            keep_ms=keep_ms,
            before=None if before is None else before - 1,
            with_blobs=blobs,
            give_up_proofs=give_up_proofs,
        )
    show(done, json, lambda: render_pairs(list(done.items())))


def _is_sealed(path: Path) -> bool:
    from identity.keys import is_sealed
    from node.home.folder import SMALL_FILE_BYTES_MAX
    from node.text.files import read_text

    return is_sealed(read_text(path, SMALL_FILE_BYTES_MAX))


def _describe(manifest: "Manifest") -> dict[str, Any]:
    return {
        "peer_id": manifest.peer_id,
        "network": manifest.network,
        "network_id": manifest.network_id,
        "created_ms": manifest.created_ms,
        "with_key": any(part.name == "node.key" for part in manifest.parts),
        "blobs": manifest.blobs,
        "committees": [
            {"id": tip.committee, "position": tip.position, "head": tip.head}
            for tip in manifest.tips
        ],
        "parts": [
            {"name": part.name, "bytes": part.size, "sha256": part.sha256}
            for part in manifest.parts
        ],
    }


def _render(document: dict[str, Any]) -> list[str]:
    names = ("file", "home", "bytes", "peer_id", "network", "with_key", "blobs", "observes")
    pairs = [(name, document[name]) for name in names if name in document]
    pairs += [
        (f"committee {item['id'][:12]}", f"up to position {item['position']}")
        for item in document["committees"]
    ]
    pairs += [(item["name"], f"{item['bytes']} bytes") for item in document["parts"]]
    if document["left_out"]:
        pairs.append(("left out", ", ".join(document["left_out"])))
    return render_pairs(pairs)


if not TYPE_CHECKING:
    __getattr__ = find_former(__name__)
