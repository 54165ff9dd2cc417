"""Builds and verifies receipts that prove which tasks produced the results of a graph (a job of
dependent tasks).

A receipt is made from this node's ledger, and can be checked anywhere.
"""

import hashlib
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

import msgspec

from crdt.facts import TaskOpened, decode_fact
from identity.keys import compute_peer_id
from node.ledger.audit.light_files import explain_unproven
from node.ledger.audit.prove import ProofReader
from node.ledger.audit.proven import DOCUMENT_BYTES_MAX, TrustRoots
from node.ledger.file import open_readonly
from node.ledger.rows import make_marks
from node.machine.files import read_bounded
from node.problem import Problem
from node.text.files import explain_json, read_text
from protocols.extras.graphs.inputs import GraphWithFiles
from protocols.extras.graphs.receipt import (
    Checked,
    GraphReceipt,
    Made,
    check_receipt,
    share_cost,
    sum_escrow,
)
from protocols.extras.graphs.walk import StepItem
from protocols.ledger.operations.operation import BLOB_BYTES_MAX
from protocols.ledger.proofs.light import encode_bundle


def make_receipt(
    path: Path,
    network: bytes,
    committee: bytes,
    job: GraphWithFiles,
    items: Mapping[str, Sequence[StepItem]],
    blobs: Collection[bytes],
    leaves: Mapping[bytes, Sequence[bytes]] | None = None,
) -> GraphReceipt:
    """Build the receipt of a finished graph from the ledger at `path`.

    `leaves` holds, by task, the Merkle leaves of each pack (a task with many inputs). Raises
    Problem if the ledger cannot prove all tasks.
    """
    tasks = list(dict.fromkeys(item.task for found in items.values() for item in found))
    packs = leaves or {}
    proofs, paid = _prove(path, network, committee, tasks, packs)
    shares = {id_: share_cost(paid[id_], [leaf[0] for leaf in packs[id_]]) for id_ in packs}

    def describe(item: StepItem) -> Made:
        digests = (item.task.hex(), item.input.hex(), item.output.hex())
        if item.number is None:
            return Made(*digests, paid[item.task])
        return Made(*digests, shares[item.task][item.number], item.number)

    return GraphReceipt(
        graph=job.graph,
        files=job.files,
        tasks={name: tuple(map(describe, items[name])) for name in job.graph.list_order()},
        blobs=tuple(blobs),
        proofs=proofs,
        packs={id_.hex(): b"".join(found) for id_, found in packs.items()} or msgspec.UNSET,
    )


def _prove(
    path: Path, network: bytes, committee: bytes, tasks: Sequence[bytes], packs: Collection[bytes]
) -> tuple[tuple[bytes, ...], Mapping[bytes, int]]:
    """Return the proofs that the tasks were opened and ended, and what each task cost.

    For the tasks in `packs`, the proofs also cover the Merkle root of their items' results.
    """
    with open_readonly(path) as connection:
        connection.execute("BEGIN")  # all queries read one snapshot
        rows = connection.execute(
            "SELECT position, item, task, kind, data FROM records INDEXED BY records_by_task "
            f"WHERE committee = ? AND task IN ({make_marks(tasks)}) "
            "AND kind IN ('task_opened', 'accepted', 'task_ended') ORDER BY position, item",
            (committee, *tasks),
        ).fetchall()
        rows = [row for row in rows if row[3] != "accepted" or row[2] in packs]
        if len(rows) != 2 * len(tasks) + len(packs):
            raise Problem(
                "not-held",
                "this node has pruned the part of the log that proves some of the graph's tasks",
                remedy="request the receipt soon after the graph has ended ([ledger]"
                " retention_hours)",
                status=409,
            )
        places: dict[int, list[int]] = {}
        paid: Counter[bytes] = Counter()
        for position, item, task, kind, data in rows:
            places.setdefault(position, []).append(item)
            if kind != "accepted":
                fact = decode_fact(data)
                paid[task] += sum_escrow(fact) * (1 if isinstance(fact, TaskOpened) else -1)
        reader = ProofReader(connection, path, committee)
        proofs = (reader.prove_at(network, place, found) for place, found in places.items())
        return tuple(map(encode_bundle, proofs)), paid


def read_receipt(path: Path) -> GraphReceipt | None:
    """Read a graph's receipt from a file; None if it holds another document. Raises Problem."""
    text = read_text(path, DOCUMENT_BYTES_MAX)
    try:
        about = msgspec.json.decode(text, type=_Subject).about
        if about == "graph":
            return msgspec.json.decode(text, type=GraphReceipt)
        return None
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        if '"graph"' not in text[:100]:
            return None
        detail = f"not a receipt: {explain_json(text, str(error))}"
        raise Problem("not-proven", detail, where=str(path), remedy=_REMEDY) from None


def describe_receipt(receipt: GraphReceipt, checked: Checked) -> dict[str, object]:
    """Describe a verified receipt as plain data, for JSON output."""
    return {
        "proven": True,
        "about": receipt.about,
        "requester": compute_peer_id(checked.requester),
        "signers": checked.signers,
        "members": checked.members,
        "paid": checked.paid,
        "tasks": msgspec.to_builtins(receipt.tasks),
        "results": {name: digest.hex() for name, digest in checked.results.items()},
    }


class _Subject(msgspec.Struct):
    about: str


_REMEDY = "get it again (econode graph receipt), and check it against the genesis of its network"


def verify_receipt(
    path: Path, receipt: GraphReceipt, trust: TrustRoots, now_ms: int, result: Path | None
) -> Checked:
    """Verify a receipt, and that the file `result`, if given, is one of its results.

    Raises Problem.
    """
    with explain_unproven(path, _REMEDY):
        checked = check_receipt(receipt, trust.anchor, now_ms)
    if result is not None:
        digest = hashlib.sha256(read_bounded(result, BLOB_BYTES_MAX)).digest()
        if digest not in checked.results.values():
            raise Problem(
                "another-result",
                "the file is not a result of that graph",
                where=str(result),
                remedy="fetch it again: econode graph result GRAPH --out FILE",
            )
    return checked
