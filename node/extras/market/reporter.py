"""Reveals this node's secret ratings when they are due, even after a restart.

A "variable" is a shared setting that the winner of an auction controls for a period, the "term".
Afterwards each committee member rates how well the winner did; the rating is a "report". A member
first submits only a salted hash of its rating (the commitment), and reveals the rating later, so
that members cannot copy from one another.
"""

import hashlib
import logging
from collections.abc import Iterator

import trio
from msgspec.structs import replace

from identity.errors import EconodeError, InvalidBytes
from node.agents.agent import compute_agent_secret
from node.agents.lagging import is_close_behind
from node.ledger import report_notes
from node.ledger.report_notes import ReportNote
from node.logger.lines import about
from node.pbft.account import SubmittedOperation
from node.pbft.driver import read_clock_ms
from node.pbft.listeners import Woken
from node.place import Place
from node.problem import Problem
from node.schemas.refusals import Rejection
from protocols.auction.commit_reveal import compute_report_commitment
from protocols.ledger.market_model import Variable
from protocols.ledger.operations.variables import RevealReport

logger = logging.getLogger("econode.reporter")

LOOK_SECONDS = 5.0
"""The longest time between two checks for reports that are due."""
OPEN_MAX = 1_000
"""The most reports that one node may have on terms (periods of control) that have not ended."""


class VariableReporter(Woken):
    """Stores this node's secret ratings, and reveals them when they are due. A rating says how well
    an account managed a shared setting (a "variable") after winning control of it at auction.

    There is one instance for each committee.
    """

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._me = place.node.key.public
        self._secret = compute_agent_secret(place.node.key)
        self._notes: dict[bytes, ReportNote] = {}
        self._refused: set[bytes] = set()
        """Stored reports whose reveal was refused; a retry would only cost another fee."""

    def _is_concerned(self) -> bool:
        return bool(self._notes)

    # --- the user's reports -------------------------------------------------------------------

    async def keep(self, variable: Variable, objective_ppm: int) -> None:
        """Store a report before its commitment is sent; return once it is on disk.

        Raises Problem, LedgerError.
        """
        note = ReportNote(
            committee=self._place.id,
            variable=variable.id,
            round=variable.round,
            objective_ppm=objective_ppm,
            created_ms=read_clock_ms(),
        )
        id_ = note.compute_id()
        if id_ in self._notes:
            return
        if len(self._notes) >= OPEN_MAX:
            raise Problem(
                "too-many-reports",
                f"this node has {OPEN_MAX} ratings of variables (shared settings) that are"
                " submitted as a hash but not yet revealed, which is the limit",
                remedy="wait: the node reveals each rating once all members have reported or the"
                " time is up",
                status=409,
            )
        self._place.node.ledger.put_report(id_, note)  # first, in case the write fails
        self._notes[id_] = note
        await self._place.node.ledger.flush()

    def compute_seal(self, variable: Variable, objective_ppm: int) -> bytes:
        """Compute the salted hash with which this node commits to its rating, `objective_ppm`, of
        the variable's current term.
        """
        committee = self._place.committee
        salt = self.derive_salt(variable, objective_ppm)
        return compute_report_commitment(
            committee.network,
            committee.id,
            variable.id,
            variable.round,
            self._me,
            objective_ppm,
            salt,
        )

    def derive_salt(self, variable: Variable, objective_ppm: int) -> bytes:
        """Derive the commitment's salt from the node's key, so that others cannot guess it and this
        node can compute it again after a restart.
        """
        said = variable.round.to_bytes(4) + objective_ppm.to_bytes(4)
        return hashlib.sha256(b"econode/report-salt" + self._secret + variable.id + said).digest()

    # --- running ------------------------------------------------------------------------------

    async def run(self) -> None:
        """Reveal reports as they become due, until cancelled. Raises LedgerError."""
        await self._load()
        async with trio.open_nursery() as nursery:
            self._news.set()
            while True:
                with trio.move_on_after(LOOK_SECONDS):
                    await self._news.wait()
                self._news = trio.Event()
                is_behind = self._place.seat.catch_up.is_behind()
                if self._notes and (not is_behind or is_close_behind(self._place)):
                    await self._act(nursery)

    async def _load(self) -> None:
        for data in await self._place.node.ledger.read_reports_open(count_max=OPEN_MAX):
            try:
                note = report_notes.decode(data)
            except InvalidBytes as error:
                logger.error(
                    "the stored copy of this node's rating for a variable (a shared setting) is"
                    " damaged: %s",
                    error,
                    extra=about("report_note_damaged"),
                )
            else:
                if note.committee == self._place.id:
                    self._notes[note.compute_id()] = note

    async def _act(self, nursery: trio.Nursery) -> None:
        variables = {each.id: each for each in self._place.chain.state.variables()}
        for id_, note in list(self._notes.items()):
            variable = variables.get(note.variable)
            if variable is None or variable.round > note.round:
                await self._close(id_, note)
        for id_, body in list(self._list_due(variables)):
            ordered = self._place.account.try_submit(body)
            if ordered is not None:
                nursery.start_soon(self._await, id_, ordered)

    def _list_due(self, variables: dict[bytes, Variable]) -> Iterator[tuple[bytes, RevealReport]]:
        """Yield a reveal for each stored report that is due and matches the recorded commitment."""
        under_way = {
            (operation.body.variable, operation.body.round)
            for operation in self._place.account.get_pending()
            if isinstance(operation.body, RevealReport)
        }
        for id_, note in self._notes.items():
            variable = variables.get(note.variable)  # the note may be newer than `variables`
            if variable is None or variable.stage != "report_reveal" or id_ in self._refused:
                continue
            mine = next((each for each in variable.reports if each.member == self._me), None)
            if mine is None or mine.objective_ppm is not None:
                continue
            if mine.commitment != self.compute_seal(variable, note.objective_ppm):
                continue
            if (note.variable, note.round) not in under_way:
                salt = self.derive_salt(variable, note.objective_ppm)
                yield id_, RevealReport(note.variable, note.round, note.objective_ppm, salt)

    async def _await(self, id_: bytes, ordered: SubmittedOperation) -> None:
        try:
            await ordered.wait()
        except Rejection as refused:
            logger.warning(
                "the committee refused to let this node reveal its rating of how a variable (a"
                " shared setting) was tuned: %s",
                refused,
                extra=about("report_refused"),
            )
            self._refused.add(id_)
        except EconodeError as error:  # another operation took its nonce: `_act` tries again
            logger.info("a report may not be opened: %s", error, extra=about("report_refused"))
            self._news.set()

    async def _close(self, id_: bytes, note: ReportNote) -> None:
        del self._notes[id_]
        self._refused.discard(id_)
        await self._place.node.ledger.wait_room(0)
        self._place.node.ledger.put_report(id_, replace(note, is_open=False))
