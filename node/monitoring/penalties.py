"""Tells the node's owner about each penalty against the node's account, with its cause and remedy.

The penalties are fines, pauses in selling, strikes and bans. A strike records that other nodes
outvoted this node's result; it withdraws the offer of that capability until the owner renews it.
Bans and strikes last, so they are shown as alarms for as long as the committee's state has them.
Fines and pauses are single events: they are logged, and shown as warnings for a day.
"""

import logging
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

import trio

from crdt import facts
from crdt.facts import Fact, load_own_fact
from crdt.tasks import find_failure_code
from econode.formats import failure_codes
from econode.text.quantities import format_count
from identity.sealing import is_sealed
from node.agents.work.executor import FailedRun, FailureReason
from node.logger.lines import about, escape
from node.machine.local_time import tell_clock
from node.network.replication.blob_store import BlobAbsent, BlobError, StoreFull
from node.network.replication.blobs import BlobUnavailable
from node.pbft.listeners import Woken
from node.place import Place
from node.text.differences import format_differing_excerpts, format_digest
from protocols.genesis import MAIN_COMMITTEE
from protocols.ledger.seller_model import Strike
from protocols.ledger.task_rules.strikes import STRIKE_MS
from protocols.step import BatchToStore

logger = logging.getLogger("econode.agent")

SHOWN_MS = 24 * 3_600_000
EVENTS_MAX, EVENTS_SHOWN = 1_000, 3
"""The most fines and pauses that are remembered, and how many of the newest are shown in full."""
RECALLED_MAX = 256
"""After a restart, this many recent facts of each kind are searched for penalties."""
FETCH_SECONDS_MAX = 10.0
"""How long to wait for the result that outvoted this node's, to show the two side by side."""

_FINE_REASONS: dict[type[Fact], str] = {
    facts.Awarded: "its sealed bid for task {} was not revealed in time",
    facts.Unsold: "its sealed bid for task {} was not revealed in time",
    facts.Settled: "its run of task {} failed, was late or gave no accepted result",
    facts.AuctionEnded: "its sealed bid in auction {} was not revealed in time",
    facts.TermEnded: "as the holder of variable {} it set no value, or missed its target",
}
_PENALTY_KINDS: tuple[type[Fact], ...] = (
    *_FINE_REASONS,
    facts.Outvoted,
    facts.Slashed,
    facts.Paused,
)
_OUTVOTED = FailedRun(FailureReason.CRASHED, "it rejects inputs for which others get results")
_BAN_REMEDY = (
    "A ban is permanent. To sell again, join with a new home (`econode join`) and move the free"
    " credits there (`econode stake pay`)"
)


@dataclass(frozen=True, slots=True)
class _Event:
    position: int
    time_ms: int
    burned: int
    text: str


class Penalties(Woken):
    """Watches one committee for penalties against this node's account, such as fines and bans.

    `get_name` returns a capability's name.
    """

    def __init__(self, place: Place, get_name: Callable[[bytes], str | None]) -> None:
        super().__init__()
        self._place = place
        self._get_name = get_name
        self._me = place.node.key.public
        self._events: deque[_Event] = deque(maxlen=EVENTS_MAX)
        self._results: dict[bytes, tuple[str, str]] = {}
        """For each strike's task, this node's result and the others', as display texts."""
        self._slashed: facts.Slashed | None = None
        self._in_committee = "" if place.name == MAIN_COMMITTEE else f" in committee {place.name}"

    def on_executed(self, executed: BatchToStore) -> None:
        penalty_facts = executed.find(*_PENALTY_KINDS)
        for fact in penalty_facts:
            if isinstance(fact, facts.Outvoted) and fact.party == self._me:
                # A capability that wrongly rejects every input never gets a strike. Counting the
                # lost vote as a failed run makes the executor pause it instead.
                self._place.node.executor.health.note(fact.capability, _OUTVOTED)
        for event in self._read(executed.position, executed.time_ms, penalty_facts):
            self._events.append(event)
            logger.warning("%s", event.text, extra=about("penalty", committee=self._place.name))
            self._news.set()

    async def run(self) -> None:
        """Load earlier penalties from the ledger. Then, until cancelled, log each new strike with
        this node's result and the accepted one.
        """
        await self._load_earlier()
        while True:
            self._news = trio.Event()
            strikes = self._place.chain.state.list_strikes(self._me)
            self._results = {
                strike.task: self._results[strike.task]
                for strike in strikes
                if strike.task in self._results
            }
            for strike in strikes:
                if strike.task not in self._results and strike.renewed_ms is None:
                    self._results[strike.task] = await self._fetch_result_texts(strike)
                    extra = about("strike", capability=strike.capability, task=strike.task)
                    logger.error("%s", self.explain_strike(strike), extra=extra)
            await self._news.wait()

    def list_alarms(self) -> list[str]:
        """The penalties that keep the account from selling until its owner acts."""
        state = self._place.chain.state
        if state.is_banned(self._me):
            return [self._explain_ban()]
        strikes = state.list_strikes(self._me)
        alarms = [self.explain_strike(strike) for strike in strikes if strike.renewed_ms is None]
        missing = state.parameters.bond_min - state.get_standing_bond(self._me)
        if missing > 0 and (strikes or any(event.burned for event in self._events)):
            option = f" --committee {self._place.name}" if self._in_committee else ""
            alarms.append(
                f"the bond of this account{self._in_committee} is"
                f" {format_count(missing, 'credit')} short of"
                " the security"
                f" deposit needed to run tasks for others: `econode stake bond {missing}{option}`"
            )
        return alarms

    def list_warnings(self) -> list[str]:
        """Warnings about the last day's fines and pauses, and about capabilities that are offered
        again while their strike still counts.
        """
        state = self._place.chain.state
        if state.is_banned(self._me):
            return []
        recent = [event for event in self._events if state.time_ms - event.time_ms < SHOWN_MS]
        warnings = [
            f"at {tell_clock(event.time_ms)} {event.text}" for event in recent[-EVENTS_SHOWN:]
        ]
        if earlier := recent[:-EVENTS_SHOWN]:
            warnings.append(
                f"{len(earlier)} earlier penalties of the last day (fines, and pauses in selling"
                f" work) burned {sum(event.burned for event in earlier)} credits: see `penalty` in"
                " node.log"
            )
        return warnings + [
            f"capability {self._name(strike.capability)} is offered again after a strike"
            f"{self._in_committee}: another outvoted result before "
            f"{tell_clock(strike.time_ms + STRIKE_MS)} costs the bond and the seat"
            for strike in state.list_strikes(self._me)
            if strike.renewed_ms is not None
        ]

    def explain_strike(self, strike: Strike) -> str:
        own, others = self._results.get(strike.task) or _show_digests(strike)
        name = self._name(strike.capability)
        return (
            f"strike: {name} was outvoted (other nodes agreed on a different result) in task"
            f" {strike.task.hex()[:12]}{self._in_committee},"
            " so the account was fined and the offer is"
            f" withdrawn. This node got {own}, the others got {others}. Make its results equal to"
            " theirs (libraries, threads, rounding), then offer it again: `econode reoffer"
            f" {name}`. The strike ends at {tell_clock(strike.time_ms + STRIKE_MS)}"
        )

    def _explain_ban(self) -> str:
        slashed = self._slashed
        cause = "an outvoted result or contradicting votes"
        if slashed is not None and slashed.task is not None:
            cause = f"an outvoted result in task {slashed.task.hex()[:12]} (`econode task show`)"
        elif slashed is not None:
            cause = (
                "contradicting votes, as happens when two nodes share a key (`econode evidence"
                " list`)"
            )
        bond = (
            "its bond"
            if slashed is None
            else f"its bond of {format_count(slashed.amount, 'credit')}"
        )
        return (
            f"this account is banned{self._in_committee} for {cause}: {bond} burned,"
            " and it can neither "
            f"sell nor be a member. {_BAN_REMEDY}"
        )

    def _name(self, capability: bytes) -> str:
        return self._get_name(capability) or capability.hex()[:12]

    def _read(self, position: int, time_ms: int, penalty_facts: Sequence[Fact]) -> Iterator[_Event]:
        for fact in penalty_facts:
            burned = sum(
                move.amount
                for move in fact.moves
                if move.source == self._me
                and move.target_bucket == "burned"
                and move.source_bucket != "escrow"
            )
            if text := self._describe(fact, burned):
                yield _Event(position, time_ms, burned, text)

    def _describe(self, fact: Fact, burned: int) -> str | None:
        account = f"this account{self._in_committee}"
        subject = (fact.subject or b"").hex()[:12]
        match fact:
            case facts.Slashed(offender=self._me):
                self._slashed = fact
                return self._explain_ban()
            case facts.Paused(agent=self._me):
                return (
                    f"{account} was paused, because its node missed the deadline of a bid, a"
                    " heartbeat or a result. The node resumes its offers automatically; if this"
                    " recurs, check its load, clock and connections with `econode doctor`"
                )
            case facts.Outvoted(party=self._me):
                return (
                    f"{account} was fined {format_count(burned, 'credit')}: its result of task"
                    f" {subject} was "
                    f"outvoted. It got {format_digest(fact.output)}, the others got "
                    f"{format_digest(fact.result)}. Find out why {self._name(fact.capability)}"
                    " gives "
                    "other results on this machine"
                )
        if not burned or type(fact) not in _FINE_REASONS:
            return None
        return (
            f"{account} was fined {format_count(burned, 'credit')} of a deposit:"
            f" {_FINE_REASONS[type(fact)].format(subject)}. It continues to sell;"
            " node.log shows what"
            " went wrong. Stop a node with Ctrl-C or SIGTERM, so that it hands back its work"
        )

    async def _load_earlier(self) -> None:
        """Load the penalties from before this start, out of the ledger's newest facts."""
        ledger = self._place.node.ledger
        state = self._place.chain.state
        if self._me not in state.books.agents:
            return
        earlier: list[_Event] = []
        for kind in _PENALTY_KINDS:
            tag = str(kind.__struct_config__.tag)
            for row in await ledger.read_facts(
                self._place.id, count_max=RECALLED_MAX, kind=tag, newest_first=True
            ):
                if self._me in row.data:
                    earlier += self._read(row.position, row.time_ms, [load_own_fact(row.data)])
        events = sorted({*earlier, *self._events}, key=lambda event: (event.position, event.text))
        self._events = deque(events, maxlen=EVENTS_MAX)

    async def _fetch_result_texts(self, strike: Strike) -> tuple[str, str]:
        """This node's result and the accepted one as texts; digests if encrypted or unavailable."""
        node = self._place.node
        digests = _show_digests(strike)
        await self._place.flush()
        row = await node.ledger.get_task(self._place.id, strike.task)
        failures = (BlobAbsent, BlobError, BlobUnavailable, StoreFull)
        with trio.move_on_after(FETCH_SECONDS_MAX), suppress(*failures):
            if row is not None and find_failure_code(row) == failure_codes.INPUT_REJECTED:
                return digests[0], f"no result ({escape(row.reason)})"
            if row is not None and row.output is not None:
                own = await node.blobs.store.get(strike.output)
                holders = [row.holders[i : i + 32] for i in range(0, len(row.holders), 32)]
                if not is_sealed(own):
                    accepted = await node.blobs.fetch(row.output, row.output_bytes, holders)
                    return format_differing_excerpts(own, accepted)
        return digests


def _show_digests(strike: Strike) -> tuple[str, str]:
    return format_digest(strike.output), format_digest(strike.result)
