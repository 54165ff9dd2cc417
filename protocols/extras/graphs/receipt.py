"""The receipt of a task graph: which tasks made its results, from which inputs, and at what cost.

Light proofs show each task's input, output and cost under a quorum's signatures. That each input
was built from earlier outputs follows from the graph's rules: whoever checks the receipt makes the
input again, or finds its digest. So nothing in the receipt has to be trusted.
"""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Literal

import msgspec

from crdt.facts import Accepted, Fact, TaskEnded, TaskOpened
from crdt.log import compute_root
from econode.formats.pack_format import LEFT_OUT, OUTPUT, compute_price_share
from identity.errors import InvalidSchema
from protocols.extras.graphs.graph import File, Graph, GraphError, read_graph
from protocols.extras.graphs.inputs import GraphWithFiles, InputPiece, Inputs, join, read_piece
from protocols.ledger.proofs.light import Anchor, decode_bundle, verify_bundle

BLOB_BYTES_MAX = 32 * 1024 * 1024
"""The most bytes of all blobs in one receipt."""
_LEAF_BYTES = 65
Hex = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]


class Made(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A task whose result was used. `paid` went to its seller and checkers.

    If the task is a pack (it has many inputs), `item` is the number of one of them, and the other
    fields are that item's.
    """

    task: Hex
    input: Hex
    output: Hex
    paid: int
    item: Annotated[int, msgspec.Meta(ge=0)] | msgspec.UnsetType = msgspec.UNSET


class GraphReceipt(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """A graph's receipt. `tasks` are by step. `blobs` are those needed to rebuild the inputs, and
    the final results. `proofs` are light proofs (`protocols/ledger/proofs/light.py`). `packs` has
    the concatenated leaves of each pack's Merkle tree. Bytes are base64.
    """

    about: Literal["graph"] = "graph"
    graph: Graph
    files: dict[str, tuple[File, ...]]
    tasks: dict[str, tuple[Made, ...]]
    blobs: tuple[bytes, ...]
    proofs: tuple[bytes, ...]
    packs: dict[str, bytes] | msgspec.UnsetType = msgspec.UNSET


@dataclass(frozen=True, slots=True)
class Checked:
    """The facts that a verified receipt proves. `requester` is the buyer. `results` holds the
    digest of each final step's result, in the form that `econode graph result` saves.
    """

    requester: bytes
    signers: int
    members: int
    paid: int
    tasks: int
    results: Mapping[str, bytes]


def list_blobs(job: GraphWithFiles, inputs: Inputs, counts: Mapping[str, int]) -> set[bytes]:
    """The digests of the blobs that a receipt must hold."""
    needed: set[bytes] = set()
    for name, count in counts.items():
        for number in range(count):
            if inputs.find_whole((name, number)) is None:
                needed |= inputs.list_blobs((name, number))
    for name in job.graph.list_final():
        needed |= {piece.digest for piece in inputs.list_results(name)}
    return needed


def check_receipt(receipt: GraphReceipt, anchor: Anchor, now_ms: int) -> Checked:
    """Verify a receipt. Raises StaleAnchor, or InvalidBytes if anything in it is not proven."""
    try:
        read_graph(msgspec.to_builtins(receipt.graph))
        return _Checker(receipt, anchor, now_ms).check()
    except (GraphError, KeyError, IndexError, UnicodeDecodeError) as error:
        raise InvalidSchema(f"the graph does not fit its tasks: {error}") from None


class _Contents(dict[bytes, bytes]):
    """Blobs by digest."""

    def __missing__(self, digest: bytes) -> bytes:
        raise InvalidSchema(f"it lacks the blob {digest.hex()[:16]}")


class _Checker:
    def __init__(self, receipt: GraphReceipt, anchor: Anchor, now_ms: int) -> None:
        self._receipt = receipt
        self._job = GraphWithFiles(receipt.graph, receipt.files)
        self._contents = _Contents((hashlib.sha256(b).digest(), b) for b in receipt.blobs)
        self._inputs = Inputs(self._job, self._list_outputs)
        self._opened: dict[str, TaskOpened] = {}
        self._ended: dict[str, TaskEnded] = {}
        self._accepted: dict[str, Accepted] = {}
        self._items: dict[str, list[tuple[bytes, int]]] = {}
        self._signers: list[int] = []
        self._members = 0
        for proof in receipt.proofs:
            proven = verify_bundle(decode_bundle(proof), anchor, now_ms)
            self._signers.append(proven.signers)
            self._members = proven.n
            for fact in proven.facts:
                if isinstance(fact, TaskOpened):
                    self._opened[fact.task.hex()] = fact
                elif isinstance(fact, TaskEnded):
                    self._ended[fact.task.hex()] = fact
                elif isinstance(fact, Accepted):
                    self._accepted[fact.task.hex()] = fact

    def _list_outputs(self, name: str) -> list[bytes]:
        return [bytes.fromhex(made.output) for made in self._receipt.tasks[name]]

    def check(self) -> Checked:
        tasks = self._receipt.tasks
        graph = self._receipt.graph
        every = [made for found in tasks.values() for made in found]
        distinct = {(made.task, made.item) for made in every}
        if set(tasks) != set(graph.step) or len(distinct) != len(every):
            raise InvalidSchema("its tasks are not those of its steps, each once")
        for name in graph.list_order():
            if len(tasks[name]) != self._count(name):
                raise InvalidSchema(f"step {name} has another number of tasks")
            if len({self._get_capability(made) for made in tasks[name]}) > 1:
                raise InvalidSchema(f"step {name} ran several things")
            for number, made in enumerate(tasks[name]):
                self._check_made(made)
                if self._find_input(name, number).hex() != made.input:
                    raise InvalidSchema(f"task {made.task[:16]} was not given what its step says")
        requesters = {self._opened[made.task].requester for made in every}
        if len(requesters) != 1:
            raise InvalidSchema("its tasks are of no one account")
        return Checked(
            requester=requesters.pop(),
            signers=min(self._signers),
            members=self._members,
            paid=sum(made.paid for made in every),
            tasks=len(every),
            results={name: self._digest_result(name) for name in graph.list_final()},
        )

    def _count(self, name: str) -> int:
        """How many tasks the step must have had."""
        step = self._job.graph.step[name]
        if step.each in ("line", "member"):
            return len(self._inputs.take_apart(name, self._contents))
        if step.each == "output":
            return sum(len(self._receipt.tasks[source]) for source in step.list_sources())
        return len(self._job.files[step.files]) if step.files else 1

    def _get_capability(self, made: Made) -> bytes | None:
        opened = self._opened.get(made.task)
        return None if opened is None else opened.capability

    def _check_made(self, made: Made) -> None:
        """Check the receipt's claims about one task against the proven log."""
        opened = self._opened.get(made.task)
        ended = self._ended.get(made.task)
        if opened is None or ended is None:
            raise InvalidSchema(f"nothing proves task {made.task[:16]}")
        paid = sum_escrow(opened) - sum_escrow(ended)
        if made.item is msgspec.UNSET:
            proven = (opened.input.hex(), (ended.output or b"").hex(), paid)
            is_right = not opened.terms.items and (made.input, made.output, made.paid) == proven
        else:
            leaf = OUTPUT.to_bytes() + bytes.fromhex(made.input + made.output)
            items = self._list_items(made.task, ended, paid)
            is_right = items[made.item : made.item + 1] == [(leaf, made.paid)]
        if not is_right:
            raise InvalidSchema(f"the log says something else of task {made.task[:16]}")

    def _list_items(self, task: str, ended: TaskEnded, paid: int) -> list[tuple[bytes, int]]:
        """The leaf and the cost of each item of a pack, checked against its accepted root."""
        if task not in self._items:
            data = (self._receipt.packs or {}).get(task, b"")
            accepted = self._accepted.get(task)
            leaves = [data[at : at + _LEAF_BYTES] for at in range(0, len(data), _LEAF_BYTES)]
            if not (accepted and accepted.pack and accepted.output == ended.output):
                raise InvalidSchema(f"nothing proves task {task[:16]} to be a pack with a result")
            if len(leaves) != accepted.items or compute_root(leaves) != accepted.pack.root:
                raise InvalidSchema(f"the log has other items in the pack {task[:16]}")
            costs = share_cost(paid, [leaf[0] for leaf in leaves])
            self._items[task] = list(zip(leaves, costs, strict=True))
        return self._items[task]

    def _find_input(self, name: str, number: int) -> bytes:
        whole = self._inputs.find_whole((name, number))
        if whole is not None:
            return whole
        return hashlib.sha256(self._inputs.make((name, number), self._contents)).digest()

    def _digest_result(self, name: str) -> bytes:
        return hashlib.sha256(read_result(self._inputs.list_results(name), self._contents)).digest()


def read_result(pieces: list[InputPiece], contents: Mapping[bytes, bytes]) -> bytes:
    """A step's whole result: the joined results of its tasks. Raises GraphError."""
    return join([read_piece(piece, contents) for piece in pieces])


def sum_escrow(fact: Fact) -> int:
    """The credits that a fact (a ledger event) moved between the buyer's free credits and its
    escrow, in either direction.
    """
    return sum(
        move.amount
        for move in fact.moves
        if move.source == move.target
        and {move.source_bucket, move.target_bucket} == {"free", "escrow"}
    )


def share_cost(cost: int, statuses: Sequence[int]) -> list[int]:
    """Each item's part of a pack's cost, by the items' statuses. Items that were left out cost
    nothing, and the parts add up to the cost."""
    run = [number for number, status in enumerate(statuses) if status != LEFT_OUT]
    shares = {number: compute_price_share(cost, len(run), rank) for rank, number in enumerate(run)}
    return [shares.get(number, 0) for number in range(len(statuses))]
