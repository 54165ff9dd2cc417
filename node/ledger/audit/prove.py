"""Builds light proofs from this node's ledger file, without writing to it.

A light proof (`protocols/ledger/proofs/light.py`) shows facts of a committee's log to someone who
has only the genesis. It holds the facts with their Merkle paths, a quorum's certificate, and the
proof of each change of members (the end of an epoch) before them.
"""

import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from crdt import log
from crdt.auctions import get_subject
from crdt.facts import decode_fact, find_epoch_began
from identity.certificate import Certificate
from identity.errors import EconodeError
from node.ledger.audit.proven import is_about_cell, split_cell
from node.ledger.epoch_ends import list_ends
from node.ledger.file import check_not_light, damaged, find_begin, not_held, open_readonly
from node.ledger.rows import compute_id_range
from node.problem import Problem
from protocols.ledger.proofs.light import (
    EPOCHS_MAX,
    HEADERS_MAX,
    Bundle,
    EpochEnd,
    ProvenEntry,
    encode_bundle,
    prove_items,
)
from protocols.ledger.proofs.light_state import STATE_BYTES_MAX, StateBundle, encode_state
from protocols.messages import CERTIFICATE_BYTES_MAX

SLASHES_READ_MAX = 10_000


def prove(
    path: Path, network: bytes, committee: bytes, *, task: str = "", position: int = 0
) -> Bundle:
    """Prove the last facts about the task whose id begins with the hex digits `task`, or else all
    facts at the log position `position`.

    Raises Problem if the ledger lacks them, or if they are not certified yet.
    """
    with open_read_transaction(path) as connection:
        return ProofReader(connection, path, committee).prove(network, task, position)


@contextmanager
def open_read_transaction(path: Path) -> Iterator[sqlite3.Connection]:
    """Open a ledger file for a consistent read. Rows that cannot be decoded raise Problem."""
    with open_readonly(path) as connection:
        connection.execute("BEGIN")
        try:
            yield connection
        except (EconodeError, TypeError) as error:
            if isinstance(error, Problem):
                raise
            raise damaged(path, str(error)) from None


KINDS: Mapping[str, Sequence[str]] = {
    "poll": ("poll_ended",),
    "halt": ("market_halted",),
    "result": ("answers_counted", "judged", "spot_checked", "task_ended"),
}
"""The kinds of facts that prove each subject. Other subjects use facts of all kinds."""


def prove_about(path: Path, network: bytes, committee: bytes, about: str, id_: str) -> bytes:
    """Build the encoded proof about one subject: `about` is its kind, such as "account" or "task",
    and `id_` its id. Raises Problem.
    """
    with open_readonly(path) as connection:
        connection.execute("BEGIN")
        reader = ProofReader(connection, path, committee)
        try:
            match about:
                case "account" | "reputation":
                    return encode_state(reader.prove_state(network))
                case "cell":
                    return reader.prove_cell(network, *split_cell(id_))
                case "members":
                    return encode_bundle(reader.prove_members(network))
                case "evidence":
                    return encode_bundle(reader.prove_slash(network, bytes.fromhex(id_)))
            subject, is_item, _ = id_.partition(".")
            kinds = ("spot_checked", "accepted", "task_ended") if is_item else KINDS.get(about, ())
            return encode_bundle(reader.prove_subject(network, bytes.fromhex(subject), kinds))
        except Problem:
            raise
        except (EconodeError, TypeError) as error:
            raise damaged(path, str(error)) from None


class ProofReader:
    """Reads the parts of proofs from one transaction of `connection`.

    Its methods raise Problem, or EconodeError and TypeError if the file is damaged.
    """

    def __init__(self, connection: sqlite3.Connection, path: Path, committee: bytes) -> None:
        check_not_light(connection, path)
        self._connection = connection
        self._path = path
        self._committee = committee
        self._epoch_ends = {
            end.entry.header.position: end for end in list_ends(connection, committee)
        }

    def prove(self, network: bytes, task: str, position: int) -> Bundle:
        id_ = None
        if task:
            id_, position = self._find_task(task)
        return self._bundle(network, self._prove_entry(position, id_))

    def prove_subject(self, network: bytes, subject: bytes, kinds: Sequence[str] = ()) -> Bundle:
        """Prove the newest facts about `subject`: a task, auction, variable or capability's market.

        The proof covers one log entry, the last with such a fact. If `kinds` is given, only facts
        of those kinds count. Raises Problem (not-found).
        """
        # Without `kinds` the condition is `kind IN (kind)`, which every row meets.
        placeholders = ", ".join("?" * len(kinds)) if kinds else "kind"
        (position,) = self._connection.execute(
            "SELECT max(position) FROM records INDEXED BY records_by_task "
            "WHERE committee = ? AND task = ? "
            f"AND kind IN ({placeholders})",
            (self._committee, subject, *kinds),
        ).fetchone()
        if position is None:
            raise self._not_held("fact about", subject.hex())
        items = [
            item
            for item, fact in enumerate(map(decode_fact, self._read_items(position)))
            if get_subject(fact) == subject and (not kinds or fact.__struct_config__.tag in kinds)
        ]
        return self._bundle(network, self.prove_items(position, items))

    def prove_slash(self, network: bytes, offence: bytes) -> Bundle:
        """The proof that an offence was punished. Problem: not-found."""
        rows = self._connection.execute(
            "SELECT position, item, data FROM records INDEXED BY records_by_kind "
            "WHERE committee = ? AND kind = 'slashed' ORDER BY position DESC LIMIT ?",
            (self._committee, SLASHES_READ_MAX),
        )
        for position, item, data in rows:
            if getattr(decode_fact(data), "offence", None) == offence:
                return self.prove_item(network, position, item)
        raise self._not_held("record of a punishment for the offence", offence.hex())

    def prove_cell(self, network: bytes, owner: bytes, name: str) -> bytes:
        """The encoded proof of the last change to a cell, a small named value that the committee
        agrees on. If the ledger lacks that change, the newest snapshot is proven instead.

        Raises Problem (not-found).
        """
        snapshot_position = find_begin(self._connection, self._committee)
        last_change = (0, 0)  # position and item; position 0 means that none was found
        for kind in ("cell_written", "cell_ended"):
            last_position, _ = last_change
            start = last_position if last_position else (snapshot_position or 0) + 1
            rows = self._connection.execute(
                "SELECT position, item, data FROM records INDEXED BY records_by_kind "
                "WHERE committee = ? AND kind = ? AND position >= ? "
                "AND instr(data, ?) AND instr(data, ?) ORDER BY position DESC, item DESC",
                (self._committee, kind, start, owner, name.encode()),
            )
            changes = (
                (position, item)
                for position, item, data in rows
                if is_about_cell(decode_fact(data), owner, name)
            )
            last_change = max(last_change, next(changes, last_change))
        if last_change[0]:
            return encode_bundle(self.prove_item(network, *last_change))
        if snapshot_position is None:
            raise self._not_held("cell", name, "`econode cell list` shows this node's cells")
        return encode_state(self.prove_state(network))

    def prove_members(self, network: bytes) -> Bundle:
        """Prove who the current members are, by the newest certified entry without its facts."""
        row = self._connection.execute(
            "SELECT max(position) FROM certificates WHERE committee = ?", (self._committee,)
        ).fetchone()
        if row[0] is None:
            raise _not_certified(0)
        return self._bundle(network, self.prove_items(row[0], []))

    def prove_state(self, network: bytes) -> StateBundle:
        """The proof of the newest certified state. Problems: not-certified, too-large."""
        row = self._connection.execute(
            "SELECT position, certificate, size FROM snapshots WHERE committee = ? "
            "AND kind <> 'coming' ORDER BY position DESC LIMIT 1",
            (self._committee,),
        ).fetchone()
        if row is None:
            raise _no_snapshot()
        position, certificate, size = row
        if size > STATE_BYTES_MAX:
            raise Problem(
                "too-large",
                f"the committee's snapshot of the state has {size} bytes, but a proof may have at"
                f" most {STATE_BYTES_MAX}",
                remedy="prove the log's records of an account instead:"
                " econode stake show PEER --certificates",
                status=409,
            )
        chunks = self._connection.execute(
            "SELECT data FROM chunks WHERE committee = ? AND position = ? ORDER BY item",
            (self._committee, position),
        )
        decoded = Certificate.decode(certificate, network, size_max=CERTIFICATE_BYTES_MAX)
        epochs = self._prove_epochs(position + 1, decoded.context.epoch)
        state = b"".join(data for (data,) in chunks)
        return StateBundle(network, self._committee, epochs, certificate, state)

    def prove_item(self, network: bytes, position: int, item: int) -> Bundle:
        """The proof of the fact at index `item` of the entry at `position`."""
        return self.prove_at(network, position, [item])

    def prove_at(self, network: bytes, position: int, items: Sequence[int]) -> Bundle:
        """The proof of several facts of one entry."""
        return self._bundle(network, self.prove_items(position, items))

    def find_last(self, prefix: str, kinds: Sequence[str]) -> tuple[int, int]:
        """Position and item of the last fact of one of `kinds` about the one task or auction whose
        id begins with these hex digits."""
        placeholders = ", ".join("?" * len(kinds))
        rows = self._connection.execute(
            "SELECT task, position, item FROM records INDEXED BY records_by_task "
            f"WHERE committee = ? AND kind IN ({placeholders}) AND task BETWEEN ? AND ? "
            "ORDER BY position DESC, item DESC",
            (self._committee, *kinds, *compute_id_range(prefix)),
        )
        newest = rows.fetchone()
        if newest is None:
            raise self._not_held(
                "result", prefix, "`econode auction list` shows the auctions that ended"
            )
        subject, position, item = newest
        if any(other != subject for other, _, _ in rows):
            raise Problem(
                "ambiguous",
                f"the ids of several auctions begin with {prefix}: give more digits of the id",
                status=409,
            )
        return position, item

    def _bundle(self, network: bytes, entry: ProvenEntry) -> Bundle:
        position = entry.header.position
        certified, certificate = self.find_certificate(position)
        if certified - position > HEADERS_MAX:
            raise _not_certified(position)
        headers = self.read_headers(position + 1, certified)
        decoded = Certificate.decode(certificate, network, size_max=CERTIFICATE_BYTES_MAX)
        epochs = self._prove_epochs(certified, decoded.context.epoch)
        return Bundle(network, self._committee, epochs, entry, tuple(headers), certificate)

    def _prove_epochs(self, certified: int, epoch: int) -> tuple[EpochEnd, ...]:
        """The proofs of all membership changes from the genesis to `epoch`, whose members certified
        the position `certified`.
        """
        ends = self._list_epoch_ends(certified)[:epoch]
        if len(ends) != epoch:
            raise _epoch_missing(certified)
        return tuple(map(self.prove_epoch, ends))

    def _find_task(self, prefix: str) -> tuple[bytes, int]:
        """The task, and the position of the last fact about it."""
        rows = self._connection.execute(
            "SELECT task, max(position) FROM records INDEXED BY records_by_task "
            "WHERE committee = ? AND task IS NOT NULL AND task BETWEEN ? AND ? "
            "GROUP BY task LIMIT 2",
            (self._committee, *compute_id_range(prefix)),
        ).fetchall()
        if not rows:
            hint = "`econode task list` shows those that are known here"
            raise self._not_held("task", prefix, hint)
        if len(rows) > 1:
            raise Problem(
                "ambiguous",
                f"the ids of several tasks begin with {prefix}: give more digits of the id",
                status=409,
            )
        task, position = rows[0]
        return task, position

    def _prove_entry(self, position: int, task: bytes | None) -> ProvenEntry:
        facts = enumerate(decode_fact(item) for item in self._read_items(position))
        chosen = [index for index, fact in facts if task is None or get_subject(fact) == task]
        return self.prove_items(position, chosen)

    def prove_items(self, position: int, chosen: Sequence[int]) -> ProvenEntry:
        """The entry at `position`, with Merkle paths for the items at the indexes `chosen`."""
        header = self.read_headers(position, position)[0]
        return prove_items(header, self._read_items(position), chosen)

    def prove_epoch(self, end: int) -> EpochEnd:
        """The proof of the entry at position `end`, which ended an epoch."""
        if end in self._epoch_ends:
            return self._epoch_ends[end]
        items = self._read_items(end)
        certified, certificate = self.find_certificate(end)
        if certified != end or find_epoch_began(items) is None:
            raise _not_certified(end)
        return EpochEnd(self.prove_items(end, [len(items) - 1]), certificate)

    def _list_epoch_ends(self, certified: int) -> list[int]:
        """The positions before `certified` at which epochs ended."""
        ends = self.list_ends(-1, certified, EPOCHS_MAX + 1)
        if len(ends) > EPOCHS_MAX:
            raise Problem(
                "too-many-epochs",
                "the proof would be too long: the committee's membership changed more than"
                f" {EPOCHS_MAX} times (epochs) between the network's start and log position"
                f" {certified}",
                remedy="ask the recipient to verify this ledger once: econode ledger verify",
            )
        return ends

    def list_ends(self, after: int, before: int, count: int) -> list[int]:
        """The first `count` positions between `after` and `before` (exclusive) where epochs
        ended.
        """
        rows = self._connection.execute(
            "SELECT position FROM records INDEXED BY records_by_kind "
            "WHERE committee = ? AND kind = 'epoch_began' AND position > ? AND position < ? "
            "ORDER BY position LIMIT ?",
            (self._committee, after, before, count),
        )
        stored_ends = {position for position in self._epoch_ends if after < position < before}
        return sorted(stored_ends | {row[0] for row in rows})[:count]

    def find_certificate(self, position: int) -> tuple[int, bytes]:
        """The first certified position from here on, with its certificate."""
        row = self._connection.execute(
            "SELECT position, data FROM certificates WHERE committee = ? AND position >= ? "
            "ORDER BY position LIMIT 1",
            (self._committee, position),
        ).fetchone()
        if row is None:
            raise _not_certified(position)
        return row[0], row[1]

    def read_headers(self, first: int, last: int) -> Sequence[log.Header]:
        rows = self._connection.execute(
            "SELECT position, previous, time_ms, root FROM entries WHERE committee = ? "
            "AND position BETWEEN ? AND ? ORDER BY position",
            (self._committee, first, last),
        ).fetchall()
        if len(rows) != max(0, last - first + 1):
            hint = "`econode ledger log` shows what there is"
            raise self._not_held("position", str(first), hint)
        return [log.Header(self._committee, *row) for row in rows]

    def _not_held(self, kind: str, name: str, hint: str = "") -> Problem:
        return not_held(self._connection, self._committee, kind, name, hint)

    def _read_items(self, position: int) -> list[bytes]:
        rows = self._connection.execute(
            "SELECT data FROM records WHERE committee = ? AND position = ? ORDER BY item",
            (self._committee, position),
        )
        return [row[0] for row in rows]


def _no_snapshot() -> Problem:
    return Problem(
        "not-certified",
        "no quorum has certified a snapshot of this committee's state yet",
        remedy="a snapshot is certified periodically (`checkpoint_batches` in the genesis); until"
        " then, prove an account's log records: econode stake show PEER --certificates",
        status=409,
    )


def _epoch_missing(position: int) -> Problem:
    return Problem(
        "epoch-not-held",
        f"this node skipped a change of membership before position {position} of the log (it"
        " caught up from a snapshot), so its ledger cannot prove who the committee's members are",
        remedy="ask a node that has the whole log; `econode ledger verify` shows which part a node"
        " has",
        status=409,
    )


def _not_certified(position: int) -> Problem:
    return Problem(
        "not-certified",
        "this ledger has no quorum certificate (the members' signatures) for log position"
        f" {position} yet, so that entry cannot be proven",
        remedy="try again in a few seconds with the node running, or on another node",
        status=409,
    )
