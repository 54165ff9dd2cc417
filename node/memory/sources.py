"""Attaches to a note the proof that a task was run, and checks the proofs of notes that arrive.

A note is a text in the memory that several owners share. Its author may claim that the text is the
result of a task. The proof lets any reader check that claim without trusting the author. It holds
two signed excerpts of the committee's log: the task's opening, which names its program and input,
and its end, which names the digest of its result. A note counts as proven if its text has that
digest, and the committee had the whole result checked.
"""

import base64
import hashlib
from pathlib import Path

import msgspec
import trio

from crdt.facts import TaskEnded, TaskOpened
from crdt.facts.tasks import PPM
from identity.errors import EconodeError
from node.ledger.audit.prove import ProofReader
from node.ledger.audit.proven import TrustRoots, check_document
from node.ledger.file import open_readonly
from node.memory.fold import Citation
from node.memory.schemas import NoteTask
from node.place import NodeContext
from node.problem import Problem
from protocols.ledger.checking import WAYS
from protocols.ledger.proofs.light import (
    Anchor,
    decode_bundle,
    encode_bundle,
    make_anchor,
    verify_bundle,
)
from protocols.memory.notes import PROOF_BYTES_MAX, Note, TaskProof


class Sources:
    """Makes and checks proofs for tasks of `main`, the network's first committee."""

    def __init__(self, node: NodeContext) -> None:
        self._path = node.home.ledger_path
        self._trust = TrustRoots(node.genesis, make_anchor(node.genesis))

    async def complete_proof(self, task: str, result: bytes) -> TaskProof:
        """Complete a note's proof: add the proof of the task's opening to `result`, the proof of
        its result. Raises Problem.
        """
        id_ = bytes.fromhex(task.partition(".")[0])
        opened = await trio.to_thread.run_sync(_prove_opened, self._path, self._trust.anchor, id_)
        if (size := max(len(opened), len(result))) > PROOF_BYTES_MAX:
            detail = f"expected a task's proof of at most {PROOF_BYTES_MAX} bytes, got {size}"
            remedy = "give the task's id as the note's `source`, in plain text"
            raise Problem("too-large", detail, remedy=remedy, status=413)
        return TaskProof(opened, result)

    def verify_citation(self, note: Note) -> Citation | None:
        """Check a note's proof, and return the task that it cites; None without a valid proof. This
        blocks."""
        if note.proof is None:
            return None
        anchor = self._trust.anchor
        try:
            result = check_document(note.proof.result, self._trust, anchor.time_ms)
            bundles = (note.proof.opened, base64.b64decode(result.proof))
            proven = [
                verify_bundle(decode_bundle(data), anchor, anchor.time_ms) for data in bundles
            ]
        except EconodeError, ValueError:
            return None
        id_ = result.id.partition(".")[0]
        facts = [fact for bundle in proven for fact in bundle.facts]
        opened = next(
            (fact for fact in facts if isinstance(fact, TaskOpened) and fact.task.hex() == id_),
            None,
        )
        ended = next(
            (fact for fact in facts if isinstance(fact, TaskEnded) and fact.task.hex() == id_), None
        )
        if result.about != "result" or opened is None or ended is None or ended.output is None:
            return None
        input_digest = opened.input.hex()
        output_digest = ended.output.hex()
        if result.item:
            input_digest = result.item.input
            output_digest = result.item.output
        is_result = (
            hashlib.sha256(note.text.encode()).hexdigest() == output_digest and note.value is None
        )
        task = NoteTask(
            result.id, opened.capability.hex(), input_digest, output_digest, opened.verification
        )
        return Citation(task, _is_checked(opened) and is_result and ended.outcome == "settled")


def _is_checked(opened: TaskOpened) -> bool:
    """Whether the task's whole result was checked, by checkers or judges that the committee drew at
    random. A vote among sellers does not qualify, because the buyer may choose the voters. Nor does
    a spot check, which runs only some of the inputs again.
    """
    is_whole = opened.terms.checks in (msgspec.UNSET, "all_within_tolerance")
    return WAYS[opened.verification].has_checkers and opened.terms.audit_ppm == PPM and is_whole


def _prove_opened(path: Path, anchor: Anchor, task: bytes) -> bytes:
    with open_readonly(path) as connection:
        connection.execute("BEGIN")
        reader = ProofReader(connection, path, anchor.committee)
        return encode_bundle(reader.prove_subject(anchor.network, task, ("task_opened",)))
