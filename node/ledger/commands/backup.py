"""The commands `econode ledger backup`, `restore` and `prune`, which maintain a node's data."""

import logging
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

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
from node.ledger.commands.archive import app

if TYPE_CHECKING:
    from node.home.folder import Home
    from node.maintenance.backup_file import BackupManifest

_HOUR_MS = 3_600_000
_AGE_MS_MAX = 10 * 366 * 24 * _HOUR_MS
PartnerOption = Annotated[
    str | None,
    typer.Option(
        "--from",
        metavar="ADDRESS",
        help="Without a backup: a running partner, as HOST:PORT or as `econode id` prints it.",
    ),
]
GenesisOption = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE",
        help="Without a backup, where no partner can be dialled: a partner's genesis.json.",
    ),
]
TokensOption = Annotated[
    bool,
    typer.Option(
        "--with-tokens",
        help="Restore tokens and hooks, even those revoked or removed since the backup."
        " Implied by --votes-are-current.",
    ),
]
VotesAreCurrentOption = Annotated[
    bool,
    typer.Option(
        "--votes-are-current",
        help="For a planned move: the node was stopped before the backup and never restarted. If"
        " that is wrong, the node signs twice, which splits the ledger or burns its bond.",
    ),
]


@app.command("backup")
def backup(
    target: Annotated[
        str, typer.Argument(metavar="FILE|DIR", help="A new file, or a folder for it.")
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
      econode ledger backup /backups/
      econode ledger backup home.backup --with-key
    """
    from node.maintenance.backup import list_left_out, write_backup

    node_home = open_home(home)
    # Path drops the slash, so a missing folder would become a file of that name.
    if str(target).endswith("/") and not Path(target).is_dir():
        message = f"there is no folder {target}; create that folder, and repeat the backup"
        raise typer.BadParameter(message, param_hint="DIR")
    with show_progress(json) as progress:
        path, manifest = write_backup(
            node_home, Path(target), with_key=with_key, with_blobs=blobs, progress=progress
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
    elif not _is_key_encrypted(node_home.key_path):
        hint(
            "the key in the backup is not encrypted: anyone who reads the file can act as this"
            " node",
            json,
        )


@app.command("restore")
def restore(
    source: Annotated[
        Path | None,
        typer.Argument(metavar="[FILE]", help="The backup file.", show_default=False),
    ] = None,
    key: Annotated[
        Path | None,
        typer.Option("--key", metavar="FILE", help="The key file, if not in the backup."),
    ] = None,
    votes_are_current: VotesAreCurrentOption = False,
    with_tokens: TokensOption = False,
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
    partner: PartnerOption = None,
    genesis: GenesisOption = None,
) -> None:
    """Restore a node into a new data directory (its home), from a backup or from its key.

    The node then fetches the newer part of the ledger from its peers. A member signs nothing at
    first, so that it cannot contradict what it signed after the backup. A lone founder waits for
    all its partners. Never start the old home again.

    \b
    Example:
      econode ledger restore home.backup --home /srv/econode
      econode ledger restore --key node.key --from 192.0.2.7:4710
    """
    from node.maintenance.restore import restore_backup

    node_home = open_home(home)
    if source is None:
        if votes_are_current or with_tokens or with_actors:
            raise typer.BadParameter("these options need a backup", param_hint="FILE")
        return _restore_key(node_home, key, partner, genesis, json)
    if partner is not None or genesis is not None:
        raise typer.BadParameter("a backup holds the genesis: omit --from and --genesis")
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
    return _show_restored(manifest, node_home, votes_are_current, json)


def _restore_key(
    home: Home, key: Path | None, partner: str | None, genesis: Path | None, json: bool
) -> None:
    source = genesis if partner is None else partner
    if key is None or source is None or (partner is not None and genesis is not None):
        raise typer.BadParameter(
            "give a backup; or --key FILE with either --from ADDRESS or --genesis FILE",
            param_hint="FILE",
        )
    from node.maintenance.restore_key import restore_key
    from node.membership.invitations.commands.roles import name_after_machine

    logging.getLogger().addHandler(logging.NullHandler())  # libp2p logs each failed attempt
    restored_genesis = restore_key(home, key, source)
    name_after_machine(home, json)
    document = {
        "home": str(home.path),
        "peer_id": home.load_peer_id(),
        "network": restored_genesis.name,
        "network_id": restored_genesis.compute_network_id().hex(),
    }
    show(document, json, lambda: render_pairs(list(document.items())))
    if document["peer_id"] not in {member.peer for member in restored_genesis.members}:
        hint(
            f"this key did not found {restored_genesis.name}: check that it is the right network",
            json,
        )
    hint("settings, offers, tokens, private notes and unused invitations are not restored", json)
    _hint_start(json, is_current=False)


def _hint_start(json: bool, *, is_current: bool) -> None:
    hint("on another machine: see [network] listen and announce in its config.toml", json)
    hint("never start the old home again", json)
    if not is_current:
        hint(
            "next: econode up. The node first fetches what its peers hold, and `econode status`"
            " says whom it waits for",
            json,
        )


def _show_restored(
    manifest: BackupManifest, node_home: Home, votes_are_current: bool, json: bool
) -> None:
    document = _describe(manifest) | {
        "home": str(node_home.path),
        "observes": not votes_are_current,
        "unconfirmed": node_home.unconfirmed_path.exists(),
    }
    flags = {
        node_home.grants_path: "--with-tokens",
        node_home.hooks_path: "--with-tokens",
        node_home.actors_path: "--with-actors",
    }
    backed_up = {part.name for part in manifest.parts}
    missing = [path for path in flags if path.name in backed_up and not path.exists()]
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
        hint("jobs begun since the backup, or that still followed another, must be run again", json)
        hint("repeat any block, pause or `share off` that came after the backup", json)
    if document["unconfirmed"]:
        from node.sharing.unconfirmed import NOTICE

        hint(NOTICE, json)
    _hint_start(json, is_current=votes_are_current)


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
        pruned = prune_home(
            node_home,
            id_,
            keep_ms=keep_ms,
            before=None if before is None else before - 1,
            with_blobs=blobs,
        )
    show(pruned, json, lambda: render_pairs(list(pruned.items())))


def _is_key_encrypted(path: Path) -> bool:
    from identity.keys import is_sealed
    from node.home.folder import SMALL_FILE_BYTES_MAX
    from node.text.files import read_text

    return is_sealed(read_text(path, SMALL_FILE_BYTES_MAX))


def _describe(manifest: BackupManifest) -> dict[str, Any]:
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
