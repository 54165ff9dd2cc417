"""econode auction certificate, verify: write and check proofs of auction results."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from node.commands.common import HomeOption, JsonOption, hint_check, open_home, render_pairs, show
from node.commands.reading import read_id
from node.commands.trust import read_trusted

if TYPE_CHECKING:
    from crdt.facts import Awarded
    from crdt.facts.auctions import AuctionEnded
    from protocols.auction.result_file import VerifiedResult
    from protocols.ledger.proofs.light import Anchor


def certificate(
    auction: Annotated[
        str,
        typer.Argument(
            metavar="ID",
            help="An auction's or a task's id, or a prefix of it.",
            parser=read_id,
        ),
    ],
    out: Annotated[Path, typer.Option("--out", metavar="FILE", help="The file to write.")] = Path(
        "auction.econode"
    ),
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Write a signed file (a certificate) that proves who won an auction, and at what price.

    Given a task's id, it proves the last auction for that task. Reads this node's ledger file; the
    node need not be running.

    \b
    Example:
      econode auction certificate 3f9a --out sale.econode
    """
    from node.extras.auctions.certificates import make_result_file
    from node.problem import Problem
    from node.text.outputs import write_output

    node_home = open_home(home)
    node_home.check_initialised()
    prefix = auction.lower()
    if not 4 <= len(prefix) <= 64 or set(prefix) - set("0123456789abcdef"):
        raise Problem(
            "invalid-request",
            f"{auction!r} is not an id of an auction or a task",
            remedy="`econode auction list` shows the ids; the first 4 digits are enough",
        )
    data = make_result_file(node_home.ledger_path, node_home.load_genesis(), prefix)
    write_output(out, data)
    document = {"file": str(out), "bytes": len(data)}
    show(document, json, lambda: [f"{len(data)} bytes in {out}"])
    hint_check("auction verify", out, home, json)


def verify(
    file: Annotated[
        Path, typer.Argument(metavar="FILE", help="A file written by `auction certificate`.")
    ],
    genesis: Annotated[
        Path | None,
        typer.Option(
            "--genesis", metavar="FILE", help="Trust this genesis. [the home's genesis, if any]"
        ),
    ] = None,
    anchor: Annotated[
        Path | None,
        typer.Option("--anchor", metavar="FILE", help="Trust this saved anchor instead."),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Verify an auction certificate offline: the winners and the payments.

    Checks the signatures of the committee's members, and recomputes winners and payments from the
    bids. Without a genesis file, an anchor (a saved, trusted list of members) or a node's home to
    check against, it trusts the network named in the file: compare that network id yourself. Exits
    with 1 if any byte was changed.

    \b
    Example:
      econode auction verify sale.econode --genesis genesis.json
    """
    if genesis is not None and anchor is not None:
        raise typer.BadParameter("give --genesis or --anchor, not both")
    trusted = _choose_anchor(genesis, anchor, home)
    verified = _check(file, trusted)
    document = _describe(verified, trusted is not None)
    show(document, json, lambda: _render(document, verified))


def _choose_anchor(genesis: Path | None, anchor: Path | None, home: Path | None) -> Anchor | None:
    """The trusted list of members, from a given file or the node's home; None without either."""
    is_named = genesis is not None or anchor is not None
    if is_named or open_home(home).genesis_path.exists():
        return read_trusted(genesis, anchor, home)
    return None


def _check(file: Path, trusted: Anchor | None) -> VerifiedResult:
    """Verify a certificate file and return its result. Raises Problem if it proves nothing."""
    import time

    from identity.errors import EconodeError
    from node.problem import Problem
    from node.text.files import explain_binary
    from protocols.auction.result_file import RESULT_BYTES_MAX, verify_result
    from protocols.ledger.proofs.light import StaleAnchor

    with open(file, "rb") as opened:
        data = opened.read(RESULT_BYTES_MAX + 1)
    try:
        return verify_result(data, trusted, time.time_ns() // 1_000_000)
    except StaleAnchor as error:
        raise Problem(
            "stale-anchor",
            str(error),
            where=str(file),
            remedy="check the certificate against a newer anchor (a saved list of the committee's"
            " members) from somebody you trust (--anchor FILE)",
        ) from None
    except EconodeError as error:
        raise Problem(
            "not-proven",
            f"the certificate is invalid: {explain_binary(data, str(error))}",
            where=str(file),
            remedy="get it again, from another node (econode auction certificate), and check it"
            " against the genesis or an anchor of its network",
        ) from None


def read_delivery(file: Path) -> bytes:
    """The bytes of a delivered file. Raises Problem when it is too large."""
    from node.problem import Problem
    from protocols.ledger.operations.operation import BLOB_BYTES_MAX

    with open(file, "rb") as opened:
        data = opened.read(BLOB_BYTES_MAX + 1)
    if len(data) > BLOB_BYTES_MAX:
        raise Problem(
            "too-large",
            f"a delivery may have at most {BLOB_BYTES_MAX} bytes",
            where=str(file),
            remedy="deliver it another way, and describe how with --note",
        )
    return data


def _describe(verified: VerifiedResult, is_trusted: bool) -> dict[str, Any]:
    from node.schemas.facts import describe_fact

    proven = verified.proven
    return {
        "proven": True,
        "network": proven.anchor.network.hex(),
        "trusted": is_trusted,
        "position": proven.position,
        "time_ms": proven.time_ms,
        "epoch": proven.anchor.epoch,
        "signers": proven.signers,
        "members": proven.n,
        "result": describe_fact(verified.fact),
    }


def _render(document: dict[str, Any], verified: VerifiedResult) -> list[str]:
    result = document["result"]
    pairs = [
        ("result", "valid: winners and payments follow from the bids"),
        ("network", document["network"]),
        ("position", document["position"]),
        ("signed by", f"{document['signers']} of {document['members']} members"),
        ("auction", result.get("auction") or result.get("task")),
    ]
    if not document["trusted"]:
        pairs[1] = ("network", f"{document['network']} (according to the file: compare it)")
    pairs += [("award", line) for line in _list_awards(verified.fact)]
    return render_pairs(pairs)


def _list_awards(fact: Awarded | AuctionEnded) -> list[str]:
    """One line per winner, with its lots and price; a task's auction has only one winner."""
    from crdt.facts import Awarded
    from identity.keys import compute_peer_id
    from node.extras.auctions.descriptions import name_lots

    if isinstance(fact, Awarded):
        return [f"{compute_peer_id(fact.winner)} for {fact.price}"]
    if not fact.awards:
        return ["none: nothing was sold"]
    return [
        f"{compute_peer_id(award.winner)}: {', '.join(name_lots(fact.terms, award.lots))} "
        f"for {award.price}"
        for award in fact.awards
    ]
