"""Verifies a whole ledger file offline, trusting only the genesis.

Hash chains, Merkle roots, signatures and certificates are checked. All batches are executed again,
and the resulting facts (ledger events) are compared with the stored ones byte by byte. Credits are
summed from the stored facts, and the derived tables are recomputed. After a gap in the log, the
check continues from the next snapshot, which a quorum certified. Each problem is reported with its
table and row.

A committee that another formed is checked against the formation in its parent's log: its genesis
follows from that, and the parent must have paid its starting credits. A ledger that is forged as a
whole fails, too: its signatures are not made with the keys that the genesis names.
"""

import sqlite3
from collections.abc import Callable, Collection, Iterator
from contextlib import closing
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Protocol

from crdt.facts import CommitteeFormed
from crdt.heads import Prover, Voters
from crdt.log import Entry
from crdt.moves import compute_transit_account
from identity.errors import EconodeError
from node.ledger.audit.verify_committee import CommitteeCheck
from node.ledger.audit.verify_logs import check_evidence, check_logs
from node.ledger.epoch_ends import has_ends
from node.ledger.file import check_not_light
from node.ledger.ledger import check_network, check_version
from node.ledger.migrations import connect_readonly
from node.ledger.rows import LedgerError
from node.machine.disk_words import describe
from protocols.genesis import MAIN_COMMITTEE, Founding, Genesis
from protocols.ledger.chain import Chain
from protocols.ledger.members.committees import derive_founding
from protocols.ledger.operations.receipts import check_receipt
from protocols.pbft.application import Application
from protocols.pbft.committee import Committee, make_epochs

FINDINGS_MAX = 100
_DAMAGE_ERRORS = (sqlite3.Error, UnicodeDecodeError)  # sqlite3 raises the latter for damaged names


class ReplayApplication(Application, Protocol):
    """An `Application` that starts at genesis, such as `protocols.ledger.chain.Chain`."""

    genesis_entry: Entry

    def list_formed(self) -> list[tuple[int, CommitteeFormed]]: ...


MakeApplication = Callable[[Founding, Committee], ReplayApplication]


@dataclass(frozen=True, slots=True)
class LedgerFinding:
    """What is wrong, and where. `row` is the row's key in words, such as "main/12/3"."""

    table: str
    row: str
    problem: str


@dataclass(slots=True)
class CommitteeResults:
    """The results for one committee.

    `is_conserved`: its credits add up, and it paid the starting credits of each committee that it
    formed.
    """

    report: AuditReport
    name: str
    id: bytes
    batches: int = 0
    operations: int = 0
    records: int = 0
    certificates: int = 0
    is_conserved: bool = False
    position: int = -1
    epoch: int = 0
    head: bytes = b""
    totals: dict[str, int] = field(default_factory=dict)
    held: list[tuple[int, int]] = field(default_factory=list)
    """First and last position of each stretch of the log."""

    def describe(self) -> dict[str, Any]:
        return {
            "name": self.name,
            "id": self.id.hex(),
            "conserved": self.is_conserved,
            "position": self.position,
            "epoch": self.epoch,
            "head": self.head.hex(),
            "batches": self.batches,
            "operations": self.operations,
            "records": self.records,
            "certificates": self.certificates,
            "held": [list(stretch) for stretch in self.held],
            "totals": self.totals,
        }

    def note_held(self, position: int) -> None:
        """Record that the entry at `position` is stored. Call it with ascending positions."""
        if self.held:
            first, last = self.held[-1]
            if last >= position - 1:
                self.held[-1] = (first, position)
                return
        self.held.append((position, position))

    def add(self, table: str, row: str, problem: str) -> None:
        self.report.add(table, row, problem)


@dataclass(slots=True)
class AuditReport:
    """What was checked and found. At most FINDINGS_MAX findings are kept, all are counted.

    `parts` has the results for each committee, the founding committee first. `position`, `epoch`,
    `head` and `totals` are the founding committee's; the counts are sums over all committees.
    """

    findings: list[LedgerFinding] = field(default_factory=list)
    problems: int = 0
    log_entries: int = 0
    parts: list[CommitteeResults] = field(default_factory=list)
    without_committees: bool = False
    """Whether only peers' logs were checked, so that there are no credits to conserve."""

    @property
    def is_valid(self) -> bool:
        return self.problems == 0 and self.is_conserved

    @property
    def has_other_rules(self) -> bool:
        """Whether the rows are authentic, but this program executes them differently.

        Only the first finding is examined, since later ones may be its consequences. If it comes
        from the replay, the hashes and signatures up to there were valid: they are checked first.
        """
        return bool(self.findings) and self.findings[0].problem.startswith("the replay ")

    @property
    def is_conserved(self) -> bool:
        expects_committees = not self.without_committees
        is_complete = bool(self.parts) == expects_committees
        return is_complete and all(part.is_conserved for part in self.parts)

    @property
    def position(self) -> int:
        return self.parts[0].position if self.parts else -1

    @property
    def epoch(self) -> int:
        return self.parts[0].epoch if self.parts else 0

    @property
    def head(self) -> bytes:
        return self.parts[0].head if self.parts else b""

    @property
    def held(self) -> list[tuple[int, int]]:
        return self.parts[0].held if self.parts else []

    @property
    def totals(self) -> dict[str, int]:
        return self.parts[0].totals if self.parts else {}

    @property
    def batches(self) -> int:
        return sum(part.batches for part in self.parts)

    @property
    def operations(self) -> int:
        return sum(part.operations for part in self.parts)

    @property
    def records(self) -> int:
        return sum(part.records for part in self.parts)

    @property
    def certificates(self) -> int:
        return sum(part.certificates for part in self.parts)

    def describe(self) -> dict[str, Any]:
        """The report as data that can be encoded as JSON."""
        return {
            "valid": self.is_valid,
            "conserved": self.is_conserved,
            "position": self.position,
            "epoch": self.epoch,
            "head": self.head.hex(),
            "held": [list(stretch) for stretch in self.held],
            "batches": self.batches,
            "operations": self.operations,
            "records": self.records,
            "certificates": self.certificates,
            "log_entries": self.log_entries,
            "totals": self.totals,
            "committees": [part.describe() for part in self.parts],
            "problems": self.problems,
            "findings": [asdict(finding) for finding in self.findings],
        }

    def add(self, table: str, row: str, problem: str) -> None:
        self.problems += 1
        if len(self.findings) < FINDINGS_MAX:
            self.findings.append(LedgerFinding(table, row, problem))


def make_chain(genesis: Founding, committee: Committee) -> Chain:
    """A committee's state machine at its genesis, as nodes execute batches on it."""
    return Chain(genesis, committee, partial(check_receipt, committee))


def verify_ledger(
    path: Path | str, genesis: Genesis, make_application: MakeApplication = make_chain
) -> AuditReport:
    """Check the ledger at `path` against `genesis`; reads one snapshot and writes nothing.

    Raises LedgerError when the file is missing, no ledger, or of another network or version.
    """
    committee = genesis.make_committee()
    network = committee.network
    report = AuditReport()
    with closing(_open(path)) as connection:
        try:
            _check_file(connection, str(path), network)
            check_not_light(connection, Path(path))
            if not _check_integrity(connection, report):
                return report  # a damaged file's rows mean nothing
            walk = _CommitteeWalk(connection, report, make_application)
            walk.check(MAIN_COMMITTEE, genesis, committee)
            _report_unknown_committees(connection, set(walk.voters), report)
            check_logs(connection, Prover(network, walk.voters), report)
            check_evidence(connection, network, walk.find_committee, report)
        except _DAMAGE_ERRORS as error:
            report.add("file", str(path), f"cannot be read: {error}")
    return report


def _open(path: Path | str) -> sqlite3.Connection:
    try:
        connection = connect_readonly(Path(path))
    except sqlite3.Error as error:
        raise LedgerError(f"{path} cannot be opened: {describe(error, Path(path))}") from None
    connection.text_factory = bytes  # damaged text must not stop the reading
    return connection


def _check_file(connection: sqlite3.Connection, path: str, network: bytes) -> None:
    try:
        application, version = (
            connection.execute(f"PRAGMA {name}").fetchone()[0]
            for name in ("application_id", "user_version")
        )
        check_version(path, application, version)
        connection.execute("BEGIN")  # one snapshot for all that follows
        network_ids = [row[0] for row in connection.execute("SELECT id FROM network")]
    except sqlite3.Error as error:
        raise LedgerError(f"{path} cannot be read: {describe(error, Path(path))}") from None
    except UnicodeDecodeError as error:
        raise LedgerError(f"{path} cannot be read: {error}") from None
    check_network(path, network_ids, network)


def _check_integrity(connection: sqlite3.Connection, report: AuditReport) -> bool:
    """SQLite's own check: indexes against tables, and the types and checks of the schema."""
    for (line,) in connection.execute(f"PRAGMA integrity_check({FINDINGS_MAX})"):
        if line != b"ok":
            report.add("file", "integrity_check", line.decode(errors="replace"))
    return report.problems == 0


class _CommitteeWalk:
    """Checks a committee, then those that it formed and this ledger holds, and so on."""

    def __init__(
        self, connection: sqlite3.Connection, report: AuditReport, make_application: MakeApplication
    ) -> None:
        self.voters: dict[bytes, tuple[Voters, ...]] = {}
        self._committees: dict[bytes, list[Committee]] = {}
        self._connection = connection
        self._report = report
        self._make_application = make_application

    def check(self, name: str, founding: Founding, committee: Committee) -> None:
        todo = [(name, founding, committee)]
        while todo:
            name, founding, committee = todo.pop(0)
            part = CommitteeResults(self._report, name, committee.id)
            self._report.parts.append(part)
            check = CommitteeCheck(self._connection, committee, part)
            check.run(self._make_application(founding, committee))
            self.voters[committee.id] = make_epochs(check.committees)
            self._committees[committee.id] = check.committees
            _record_totals(part, check)
            prefix = "" if name == MAIN_COMMITTEE else f"{name}/"
            for position, fact in check.formed:
                if fact.committee not in self.voters and self._has_log(fact.committee):
                    try:
                        derived = derive_founding(committee, position, fact, founding.parameters)
                    except (EconodeError, ValueError) as error:
                        part.add("records", f"{prefix}{fact.name}", f"no committee: {error}")
                    else:
                        todo.append((prefix + fact.name, *derived))

    def find_committee(self, committee: bytes, epoch: int) -> Committee | None:
        """The members of a committee that was checked."""
        epochs = self._committees.get(committee, ())
        return next((members for members in epochs if members.epoch == epoch), None)

    def _has_log(self, committee: bytes) -> bool:
        rows = self._connection.execute(
            "SELECT 1 FROM batches WHERE committee = ? LIMIT 1", (committee,)
        )
        return rows.fetchone() is not None


def _report_unknown_committees(
    connection: sqlite3.Connection, known: Collection[bytes], report: AuditReport
) -> None:
    placeholders = ", ".join("?" * len(known))
    for table, key in _list_tables(connection):
        rows = connection.execute(
            f"SELECT committee, {key} FROM {table} "
            f"WHERE committee IS NULL OR committee NOT IN ({placeholders})",
            tuple(known),
        )
        for committee, value in rows:
            report.add(
                table, f"{_format_key(committee)}/{_format_key(value)}", "of an unknown committee"
            )


def _list_tables(connection: sqlite3.Connection) -> Iterator[tuple[str, str]]:
    for table in (
        *("batches", "entries", "records", "certificates", "record_accounts"),
        *("snapshots", "chunks"),
        *(("epoch_ends",) if has_ends(connection) else ()),
    ):
        yield table, "position"
    yield "tasks", "task"
    yield "balances", "account"


def _format_key(value: Any) -> str:
    return value.hex()[:16] if isinstance(value, bytes) else str(value)


def _record_totals(part: CommitteeResults, check: CommitteeCheck) -> None:
    part.epoch = check.committees[-1].epoch
    part.totals = check.stake.totals()
    part.is_conserved = check.stake.is_conserved() and all(
        _is_paid(fact) for _, fact in check.formed
    )
    if not part.is_conserved:
        part.add("records", part.name, f"credits are not conserved: {part.totals}")


def _is_paid(formed: CommitteeFormed) -> bool:
    """Whether the parent paid all starting credits of a new committee into its transit account."""
    transit_account = compute_transit_account(formed.committee)
    paid = sum(move.amount for move in formed.moves if move.target == transit_account)
    return paid == len(formed.members) * (formed.bond + formed.free)
