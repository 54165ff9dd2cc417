"""Reading ledger.sqlite3 from another process, while its node runs or when it does not.

Read-only and synchronous; `node/ledger/ledger.py` is the side that writes and serves.
"""

import contextlib
import re
import sqlite3
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from crdt.facts import CommitteeFormed, decode_fact
from identity.errors import EconodeError
from node.ledger.epoch_ends import has_ends
from node.ledger.migrations import connect_readonly
from node.ledger.reader import SELECT_LIGHT
from node.ledger.rows import get_kind
from node.machine.disk_words import explain
from node.problem import Problem, not_found
from protocols.genesis import MAIN_COMMITTEE, compute_committee_id

_COMMITTEE_ID_PATTERN = re.compile(r"[0-9a-f]{32}")


def read_network(path: Path) -> bytes:
    """The network id that the ledger was made with."""
    with open_readonly(path) as connection:
        row = connection.execute("SELECT id FROM network").fetchone()
    if row is None:
        raise damaged(path, "it names no network")
    return bytes(row[0])


def find_committee(path: Path, network: bytes, name: str) -> bytes:
    """The id of the committee that `name` denotes, by its name or its id in hex. Raises Problem.

    A name is found only if the ledger holds the record of the committee's formation, which may be
    missing if the node began from a downloaded snapshot. An id is found if the ledger holds any
    entry of that committee's log.
    """
    main = compute_committee_id(network, MAIN_COMMITTEE)
    if name in (MAIN_COMMITTEE, main.hex()):
        return main
    with open_readonly(path) as connection:
        if _COMMITTEE_ID_PATTERN.fullmatch(name):
            id_ = bytes.fromhex(name)
            query = "SELECT 1 FROM entries WHERE committee = ? LIMIT 1"
            if connection.execute(query, (id_,)).fetchone() is not None:
                return id_
        for formed in walk_formed(connection, path, main):
            if name == formed.name:
                return formed.committee
    remedy = "`econode committee list` shows all committees; if the name is unknown, give the id"
    raise not_found("committee", name, remedy)


class FormedBy(NamedTuple):
    """A committee's full name, its id, and the id of the parent committee that formed it."""

    name: str
    committee: bytes
    parent: bytes


def walk_formed(connection: sqlite3.Connection, path: Path, main: bytes) -> Iterator[FormedBy]:
    """Yield the committees that `main` formed, directly or indirectly, each once and after its
    parent. Only formations that the ledger holds are found. Raises Problem.
    """
    seen = {main}
    parents = deque([("", main)])
    pruned_sql = (
        "SELECT position, item, data FROM formations WHERE committee = ?1 UNION "
        if has_ends(connection)  # the tables `formations` and `epoch_ends` came together
        else ""
    )
    while parents:
        prefix, parent = parents.popleft()
        rows = connection.execute(
            f"{pruned_sql}SELECT position, item, data FROM records INDEXED BY records_by_kind "
            "WHERE committee = ?1 AND kind = 'committee_formed' ORDER BY 1, 2",
            (parent,),
        )
        for fact in [_decode_formed(path, row[2]) for row in rows]:
            if fact.committee not in seen:
                seen.add(fact.committee)
                parents.append((f"{prefix}{fact.name}/", fact.committee))
                yield FormedBy(prefix + fact.name, fact.committee, parent)


def _decode_formed(path: Path, data: bytes) -> CommitteeFormed:
    """Decode a stored `committee_formed` fact. Raises Problem."""
    try:
        fact = decode_fact(data)
    except (EconodeError, TypeError) as error:
        raise damaged(path, str(error)) from None
    if not isinstance(fact, CommitteeFormed):
        raise damaged(
            path,
            "expected the record of a committee's formation (committee_formed), got"
            f" {get_kind(fact)}",
        )
    return fact


@contextlib.contextmanager
def open_readonly(path: Path) -> Iterator[sqlite3.Connection]:
    """A connection for reading. Raises Problem when there is no ledger or it is damaged."""
    if not path.exists():
        raise no_ledger(path)
    try:
        with contextlib.closing(connect_readonly(path)) as connection:
            yield connection
    except sqlite3.Error as error:
        raise damaged(path, *explain(error, path)) from None


def not_held(
    connection: sqlite3.Connection, committee: bytes, kind: str, name: str, known: str = ""
) -> Problem:
    """A not-found Problem, which also says if this ledger lacks the older part of the log.

    `known` is a remedy that tells the user how to list the existing things of this `kind`.
    """
    return explain_absence(find_begin(connection, committee), kind, name, known)


def find_begin(connection: sqlite3.Connection, committee: bytes) -> int | None:
    """The position after which this ledger holds the whole log; None if from the genesis on."""
    return connection.execute(
        "SELECT max(position) FROM snapshots WHERE committee = ? AND kind = 'begin'", (committee,)
    ).fetchone()[0]


def explain_absence(begin: int | None, kind: str, name: str, known: str = "") -> Problem:
    """A not-found Problem. If the ledger holds the log only after position `begin`, its remedy says
    so. `begin` is None if the log is complete.
    """
    if begin is None:
        return not_found(kind, name, known)
    elsewhere = (
        f"this node does not hold the log up to position {begin}: for what is older ask one that "
        "keeps everything ([ledger] retention_hours = 0)"
    )
    return not_found(kind, name, "; ".join(filter(None, (known, elsewhere))))


def check_not_light(connection: sqlite3.Connection, path: Path) -> None:
    """Raise Problem for the ledger of a light node, which proves nothing to others."""
    if connection.execute(SELECT_LIGHT).fetchone() is not None:
        raise Problem(
            "light-node",
            "this is the ledger of a light node: it holds only its own account and tasks, and no"
            " certificates",
            where=str(path),
            remedy="use a node that joined without --light. `econode proof get result TASK` proves"
            " a result on any node",
            status=409,
        )


def no_ledger(path: Path) -> Problem:
    return Problem(
        "no-ledger",
        "there is no ledger yet",
        where=str(path),
        remedy="the first start creates it: econode up",
        status=404,
    )


def damaged(path: Path, reason: str, remedy: str = "") -> Problem:
    return Problem(
        "damaged-ledger",
        f"the ledger cannot be read: {reason}",
        where=str(path),
        remedy=remedy
        or "`econode ledger verify` has details; move the file away and start: the node"
        " fetches it again from its peers",
    )
