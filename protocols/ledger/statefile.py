"""Encodes a committee's whole ledger state (`Books`) as deterministic CBOR, and decodes it.

Everything that can be derived (indexes, duties, the heap of deadlines) is left out and built again,
so equal states have equal encodings, however they came about.

"Version 5" and the like are versions of the rules; `VERSION` is that of this file format. The
fields that version 5 of the rules added are called "pacing" here. A border is a bridge for
transfers to another committee.
"""

from collections import OrderedDict
from collections.abc import Sequence
from functools import cache
from typing import Any

import msgspec
from msgspec.structs import replace

from crdt.facts import Bucket, OfferedCapability, TaskTerms, Verification
from crdt.facts.tasks import PackRoot
from crdt.reputation import ReputationView
from identity import cbor, schema
from identity.errors import InvalidCbor, InvalidSchema
from protocols.ledger.amendment_model import Allowance, AmendedRates, Consent
from protocols.ledger.availability import get_sellers
from protocols.ledger.books import Books
from protocols.ledger.bridge_model import Border, Vouched
from protocols.ledger.cells.store import Cell, CellStore
from protocols.ledger.committee_model import Announced, ClockReport, Formed, Proposal
from protocols.ledger.market_model import Market, Variable
from protocols.ledger.named_rules import SINCE
from protocols.ledger.polls.model import Poll
from protocols.ledger.sampling import Spot
from protocols.ledger.seat_model import SeatingRecord, dump_seating, load_seating
from protocols.ledger.seller_model import SellerAccount, Strike
from protocols.ledger.semantics import SUPPORTED, UnsupportedSemantics
from protocols.ledger.statefile_auctions import AuctionRecord, dump_auction, load_auction
from protocols.ledger.statefile_tables import (
    COLUMN_BUCKETS,
    Changes,
    Tables,
    dump_changes,
    dump_tables,
    load_changes,
    load_tables,
)
from protocols.ledger.tabs.store import HeldTab, HeldTabs
from protocols.ledger.task_model import (
    Answered,
    CommittedBid,
    CommittedWork,
    Pool,
    Reading,
    Stage,
    Task,
)
from protocols.ledger.task_stages import begin_bidding
from protocols.ledger.unbondings import Unbonding, Unbondings
from protocols.pbft.committee import Committee
from protocols.state_tree import STATE_BYTES_MAX

VERSION = 4
_FIELDS_WITHOUT_MAPS = ("balances", "accounts", "reputation", "nonces", "queued", "pacings")


class AgentRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    key: bytes
    capabilities: tuple[OfferedCapability, ...]
    paused: bool
    banned: bool


class BidRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    bidder: bytes
    commitment: bytes | None
    price: int | None


class WorkRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    party: bytes
    commitment: bytes | None
    output: bytes | None
    output_bytes: int
    score: int | None


class AnswersRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    party: bytes
    seal: bytes
    hidden: bytes
    opened: bytes | None


class TaskRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """`Task` with its maps as sorted lists."""

    number: int
    id: bytes
    requester: bytes
    capability: bytes
    input: bytes
    input_bytes: int
    budget: int
    opened_ms: int
    deadline_ms: int
    escrow: int
    deposit: int
    verification: Verification
    terms: TaskTerms
    draws_max: int
    bond_min: int
    pool: bytes | None
    round: int
    failures: int
    excluded: tuple[bytes, ...]
    stage: Stage
    stage_deadline_ms: int
    queued_ms: int
    overdue: bool
    due_ms: int
    waiting: tuple[bytes, ...]
    inventories: tuple[tuple[bytes, tuple[bytes, ...]], ...]
    invited: tuple[tuple[bytes, int], ...]
    bids: tuple[BidRecord, ...]
    seed: bytes
    executor: bytes | None
    price: int
    awarded_ms: int
    lease_ms: int
    committed_ms: int | None
    beat_ms: int
    progress_ppm: int
    answer_ppm: int | None
    holders: tuple[bytes, ...]
    verifiers: tuple[bytes, ...]
    works: tuple[WorkRecord, ...]


class PacingRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The further fields of a task opened under version 5 or later, beside its `TaskRecord`."""

    task: bytes
    semantics: int
    declined: tuple[bytes, ...]
    is_deserted: bool
    busy: tuple[bytes, ...]
    checks_ms: int
    beats: tuple[tuple[bytes, int], ...]
    rejections: tuple[tuple[bytes, str], ...]
    packs: tuple[tuple[bytes, PackRoot], ...]
    spot: Spot
    quotes: tuple[tuple[bytes, int], ...]
    stalled_by: tuple[bytes, ...]
    opening: bytes


class LoneTask(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """One task with all the fields that `StateRecord` holds of it, for encoding it alone."""

    task: TaskRecord
    pacing: PacingRecord
    away: tuple[bytes, ...]
    keys: tuple[tuple[bytes, bytes], ...]
    answers: tuple[AnswersRecord, ...]
    key_fees: int = 0
    """Left out of the encoding if 0, so that the bytes stay compatible with earlier releases."""
    readings: tuple[tuple[bytes, Reading], ...] = ()
    """Left out of the encoding if empty. If it is encoded, `key_fees` before it is encoded too."""


class EpochRecord(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    epoch: int
    start: int
    members: tuple[bytes, ...]


class StateRecord(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A committee's whole state. A field that has its default value is left out."""

    version: int
    position: int
    time_ms: int
    opened_count: int
    epochs: tuple[EpochRecord, ...]
    balances: tuple[tuple[bytes, Bucket, int], ...]
    accounts: tuple[bytes, ...]
    reputation: Any
    snapshot_ms: int
    nonces: tuple[tuple[bytes, int], ...]
    agents: tuple[AgentRecord, ...]
    tasks: tuple[TaskRecord, ...]
    queued: tuple[bytes, ...]
    pools: tuple[Pool, ...]
    auctions: tuple[AuctionRecord, ...]
    unbondings: tuple[Unbonding, ...]
    proposals: tuple[Proposal, ...]
    formed: tuple[Formed, ...]
    borders: tuple[Border, ...]
    markets: tuple[Market, ...]
    bidders: tuple[tuple[bytes, int], ...]
    variables: tuple[Variable, ...]
    announced: tuple[Announced, ...] = ()
    consents: tuple[tuple[bytes, int], ...] = ()
    switches: tuple[tuple[int, int], ...] = ()
    newcomers: tuple[bytes, ...] = ()
    away: tuple[tuple[bytes, tuple[bytes, ...]], ...] = ()
    vouched: tuple[Vouched, ...] = ()
    votes: tuple[tuple[bytes, bytes, bytes | None], ...] = ()
    closed: tuple[tuple[bytes, bytes], ...] = ()
    keys: tuple[tuple[bytes, tuple[tuple[bytes, bytes], ...]], ...] = ()
    cells: tuple[Cell, ...] = ()
    cell_revision: int = 0
    writers: tuple[tuple[bytes, bytes], ...] = ()
    answers: tuple[tuple[bytes, tuple[AnswersRecord, ...]], ...] = ()
    pacings: tuple[PacingRecord, ...] = ()
    refusals: tuple[tuple[bytes, int], ...] = ()
    strikes: tuple[Strike, ...] = ()
    tables: Tables | None = None
    roll: tuple[Changes, Changes] | None = None
    holders: tuple[tuple[bytes, tuple[bytes, ...]], ...] = ()
    polls: tuple[Poll, ...] = ()
    delegates: tuple[tuple[bytes, bytes], ...] = ()
    rates: tuple[AmendedRates, ...] = ()
    amending: tuple[Consent, ...] = ()
    allowances: tuple[Allowance, ...] = ()
    seating: SeatingRecord | None = None
    tabs: tuple[HeldTab, ...] = ()
    key_fees: tuple[tuple[bytes, int], ...] = ()
    readings: tuple[tuple[bytes, tuple[tuple[bytes, Reading], ...]], ...] = ()
    carried: tuple[tuple[bytes, int], ...] = ()
    clocks: tuple[ClockReport, ...] = ()
    excuses: tuple[tuple[bytes, int], ...] = ()


def dump(books: Books) -> bytes:
    """The encoding of `books` between two batches."""
    queued = (task.id for _, tasks in sorted(books.queue.items()) for task in tasks.values())
    record = StateRecord(
        version=VERSION,
        position=books.position,
        time_ms=books.time_ms,
        opened_count=books.opened_count,
        epochs=tuple(
            EpochRecord(epoch.epoch, epoch.start, epoch.members) for epoch in books.epochs
        ),
        **_dump_accounts(books),
        snapshot_ms=books.snapshot_ms,
        tasks=tuple(_dump_task(task) for task in books.tasks.values()),
        queued=tuple(queued),
        pools=tuple(pool for _, pool in sorted(books.pools.items())),
        auctions=tuple(map(dump_auction, books.auctions.values())),
        unbondings=tuple(books.unbondings),
        proposals=tuple(proposal for _, proposal in sorted(books.proposals.items())),
        formed=tuple(books.formed.values()),
        borders=tuple(border for _, border in sorted(books.borders.items())),
        markets=tuple(market for _, market in sorted(books.markets.items())),
        bidders=tuple(sorted(books.bidders.items())),
        variables=tuple(books.variables.values()),
        announced=tuple(announcement for _, announcement in sorted(books.announced.items())),
        consents=tuple(sorted(books.consents.items())),
        switches=tuple(books.switches),
        newcomers=tuple(sorted(books.newcomers)),
        away=tuple((task.id, task.away) for task in books.tasks.values() if task.away),
        vouched=tuple(statement for _, statement in sorted(books.vouched.items())),
        votes=tuple((*pair, successor) for pair, successor in sorted(books.votes.items())),
        closed=tuple(books.closed.items()),
        seating=dump_seating(books.seating),
        keys=tuple(
            (task.id, tuple(sorted(task.keys.items())))
            for task in books.tasks.values()
            if task.keys
        ),
        cells=tuple(books.cells),
        cell_revision=books.cells.revision,
        writers=tuple(sorted(books.cells.writers)),
        answers=tuple(
            (task.id, _dump_answers(task)) for task in books.tasks.values() if task.answers
        ),
        key_fees=tuple((task.id, task.key_fees) for task in books.tasks.values() if task.key_fees),
        **_dump_version_6(books),
        clocks=tuple(report for _, report in sorted(books.clocks.items())),
        excuses=tuple(sorted(books.excuses.items())),
    )
    return _encode(_add_fields_since_version_5(record, books))


def _dump_version_6(books: Books) -> dict[str, Any]:
    return {
        "polls": tuple(books.polls.values()),
        "delegates": tuple(sorted(books.delegates.items())),
        "rates": books.rates,
        "tabs": tuple(books.tabs),
        "amending": tuple(books.amending),
        "allowances": tuple(books.allowances.values()),
    }


def _load_version_6(record: StateRecord, books: Books) -> None:
    books.polls = {poll.id: poll for poll in record.polls}
    books.delegates = dict(record.delegates)
    books.set_rates(record.rates)
    books.tabs = HeldTabs(record.tabs)
    books.amending = list(record.amending)
    books.allowances = {
        (allowance.payer, allowance.terms.to): allowance for allowance in record.allowances
    }


def _dump_accounts(books: Books) -> dict[str, Any]:
    """The fields of `StateRecord` whose size grows with the number of accounts. From version 5 on,
    most of that data is in `tables`."""
    stake = books.stake
    reputation = books.reputation
    if books.rules.compact_state:
        return {
            **dict.fromkeys(("accounts", "nonces", "agents"), ()),
            "balances": stake.list_balances(without=COLUMN_BUCKETS),
            "reputation": [reputation.number, reputation.settled_since, []],
            "tables": dump_tables(books),
        }
    return {
        "accounts": tuple(stake.accounts()),
        "nonces": tuple(sorted(books.nonces.items())),
        "agents": tuple(
            AgentRecord(key, agent.capabilities, agent.paused, agent.banned)
            for key, agent in sorted(books.agents.items())
        ),
        "balances": stake.list_balances(),
        "reputation": reputation.dump(),
    }


def _encode(record: StateRecord) -> bytes:
    """Encode like `schema.encode`, but faster: the long fields contain no maps, so they are not
    searched for keys to sort."""
    to_plain = cache(_to_ordered_builtins)  # many tasks have the same terms
    tasks = [replace(task, terms=to_plain(task.terms)) for task in record.tasks]
    long_fields = {name: getattr(record, name) for name in _FIELDS_WITHOUT_MAPS} | {"tasks": tasks}
    plain = _to_ordered_builtins(replace(record, **dict.fromkeys(long_fields, ())))
    plain |= {name: _to_builtins(value) for name, value in long_fields.items() if value}
    return cbor.encode_ordered({name: plain[name] for name in cbor.order_keys(plain)})


def _to_builtins(value: Any) -> Any:
    return msgspec.to_builtins(value, builtin_types=(bytes,))


def _to_ordered_builtins(value: Any) -> Any:
    return cbor.put_in_order(_to_builtins(value))


def _add_fields_since_version_5(record: StateRecord, books: Books) -> StateRecord:
    """Return `record` with the fields that version 5 and later added to the state."""
    refusals = [
        (key, agent.refused_ms)
        for key, agent in books.agents.items()
        if agent.refused_ms is not None
    ]
    roll = None
    if books.rules.drawn_bidders:
        get_sellers(books)
        if books.roll.earlier or books.roll.recent:
            roll = (dump_changes(books.roll.earlier), dump_changes(books.roll.recent))
    return replace(
        record,
        roll=roll,
        holders=tuple(books.holders.items()),
        pacings=tuple(
            _dump_pacing(task) for task in books.tasks.values() if task.rules.kept_by_tasks
        ),
        refusals=tuple(sorted(refusals)),
        readings=tuple(
            (task.id, _dump_readings(task)) for task in books.tasks.values() if task.readings
        ),
        carried=tuple(
            sorted((key, agent.carried) for key, agent in books.agents.items() if agent.carried)
        ),
        strikes=tuple(books.strikes.values()),
    )


def load(data: bytes, books: Books) -> None:
    """Decode `data` into a newly created `books`. Raises InvalidCbor or InvalidSchema."""
    record = _convert_record(_decode(data))
    if record.version != VERSION:
        raise InvalidSchema(f"a state of version {record.version}, this program reads {VERSION}")
    books.position = record.position
    books.time_ms = record.time_ms
    books.opened_count = record.opened_count
    books.switches = list(record.switches)
    books.epochs = [_load_epoch(epoch, books) for epoch in record.epochs]
    if not books.epochs:
        raise InvalidSchema("the state names no members")
    books.committee = books.epochs[-1]
    books.stake.restore(record.balances, record.accounts)
    books.reputation = ReputationView.load(record.reputation)
    books.snapshot_ms = record.snapshot_ms
    books.nonces = dict(record.nonces)
    books.agents = {
        agent.key: SellerAccount(agent.capabilities, agent.paused, agent.banned)
        for agent in record.agents
    }
    if (record.tables is not None) != (books.rules.compact_state):
        raise InvalidSchema(
            f"expected tables from version {SINCE.compact_state} on, and none before"
        )
    if record.tables is not None:
        load_tables(record.tables, books)
    books.unbondings = Unbondings(record.unbondings)
    books.proposals = {proposal.committee: proposal for proposal in record.proposals}
    for border in record.borders:
        _check_border(border, books.committee)
        books.borders[border.committee] = border
    books.formed = {formed.committee: formed for formed in record.formed}
    books.markets = {market.capability: market for market in record.markets}
    books.bidders = dict(record.bidders)
    books.variables = {variable.id: variable for variable in record.variables}
    _load_members(record, books)
    books.cells = CellStore(record.cells, record.cell_revision, record.writers)
    _load_version_6(record, books)
    books.pools = {pool.id: pool for pool in record.pools}
    books.tasks = {task.id: _load_task(task) for task in record.tasks}
    books.auctions = {auction.id: load_auction(auction) for auction in record.auctions}
    try:
        for id_, agents in record.away:
            books.tasks[id_].away = agents
        for id_, keys in record.keys:
            books.tasks[id_].keys = dict(keys)
        for id_, answers in record.answers:
            books.tasks[id_].answers = _load_answers(answers)
        _load_fields_since_version_5(record, books)
        restore_indexes(books, record.queued)
    except KeyError as error:
        raise InvalidSchema(f"the state names {error}, which it does not hold") from None
    if books.rules.drawn_bidders:
        get_sellers(books)
        earlier, recent = map(load_changes, record.roll) if record.roll else ({}, {})
        books.roll.restore(earlier, recent)


def _load_members(record: StateRecord, books: Books) -> None:
    """Load the members' announcements, and their votes on versions, bridges and each other."""
    books.announced = {announcement.member: announcement for announcement in record.announced}
    books.consents = dict(record.consents)
    books.newcomers = set(record.newcomers)
    books.vouched = {
        (statement.committee, statement.member): statement for statement in record.vouched
    }
    books.votes = {(voter, member): successor for voter, member, successor in record.votes}
    books.closed = dict(record.closed)
    books.seating = load_seating(record.seating)
    books.clocks = {report.member: report for report in record.clocks}


def _load_fields_since_version_5(record: StateRecord, books: Books) -> None:
    """The inverse of `_add_fields_since_version_5`. Raises KeyError."""
    for pacing in record.pacings:
        _load_task_pacing(books.tasks[pacing.task], pacing)
    for id_, credits in record.key_fees:
        books.tasks[id_].key_fees = credits
    for id_, readings in record.readings:
        books.tasks[id_].readings = dict(readings)
    books.excuses = dict(record.excuses)
    for key, carried in record.carried:
        books.agents[key].carried = carried
    books.holders = dict(record.holders)
    for key, refused_ms in record.refusals:
        books.agents[key].refused_ms = refused_ms
    books.strikes = {(strike.account, strike.capability): strike for strike in record.strikes}


def _load_task_pacing(task: Task, record: PacingRecord) -> None:
    """Set a task's fields of version 5 from `record`. Raises KeyError."""
    task.semantics = record.semantics
    task.checks_ms = record.checks_ms
    task.beats = dict(record.beats)
    task.spot = record.spot
    task.opening = record.opening
    task.declined = record.declined
    task.is_deserted = record.is_deserted
    task.quotes = dict(record.quotes)
    task.stalled_by = record.stalled_by
    for key in record.busy:
        task.bids[key].is_busy = True
    for key, code in record.rejections:
        task.works[key].rejection = code
    for key, pack in record.packs:
        task.works[key].pack = pack


def dump_task(task: Task) -> bytes:
    """The encoding of one task between two batches, for a node that holds no whole state."""
    record = LoneTask(
        task=_dump_task(task),
        pacing=_dump_pacing(task),
        away=task.away,
        keys=tuple(sorted(task.keys.items())),
        answers=_dump_answers(task),
        key_fees=task.key_fees,
        readings=_dump_readings(task),
    )
    fields = _to_ordered_builtins(record)
    # Leave out the trailing fields that have their defaults.
    if not task.readings:
        fields = fields[:-1]
        if not task.key_fees:
            fields = fields[:-1]
    return cbor.encode_ordered(fields)


def load_task(data: bytes) -> Task:
    """The inverse of `dump_task`. Raises InvalidCbor or InvalidSchema."""
    record = schema.convert(cbor.load(data, STATE_BYTES_MAX), LoneTask)
    task = _load_task(record.task)
    task.away = record.away
    task.keys = dict(record.keys)
    task.readings = dict(record.readings)
    task.answers = _load_answers(record.answers)
    task.key_fees = record.key_fees
    try:
        _load_task_pacing(task, record.pacing)
    except KeyError as error:
        raise InvalidSchema(f"a task names {error}, which it does not hold") from None
    return task


def _decode(data: bytes) -> Any:
    """Decode a state. Version 1 did not bound posted prices, so integers may exceed 63 bits."""
    try:
        return cbor.decode(data, size_max=STATE_BYTES_MAX)
    except InvalidCbor:
        return cbor.decode_wide(data, size_max=STATE_BYTES_MAX)


def _convert_record(value: Any) -> StateRecord:
    """Convert decoded CBOR to a record. Raises UnsupportedSemantics if that fails because the state
    follows a newer version of the rules.
    """
    try:
        return schema.convert(value, StateRecord)
    except InvalidSchema:
        match value:
            case {"switches": [*_, [int(), int(needed)]], "position": int(position)} if (
                needed > SUPPORTED
            ):
                raise UnsupportedSemantics(needed, position) from None
        raise


def _load_epoch(record: EpochRecord, books: Books) -> Committee:
    committee = books.committee
    rules_version = books.get_semantics_of(record.epoch)
    fields = (committee.network, committee.id, record.epoch, record.members, record.start)
    try:
        return Committee(*fields, semantics=rules_version)
    except ValueError as error:
        raise InvalidSchema(f"epoch {record.epoch}: {error}") from None


def _check_border(border: Border, committee: Committee) -> None:
    """Raise InvalidSchema unless the bridge lists at least one epoch, and each is a valid
    committee."""
    if not border.epochs:
        raise InvalidSchema("a border names no members")
    for epoch in border.epochs:
        try:
            Committee(committee.network, border.committee, epoch.epoch, epoch.members, epoch.start)
        except ValueError as error:
            raise InvalidSchema(f"epoch {epoch.epoch} beyond a border: {error}") from None


def _dump_task(task: Task) -> TaskRecord:
    return TaskRecord(
        number=task.number,
        id=task.id,
        requester=task.requester,
        capability=task.capability,
        input=task.input,
        input_bytes=task.input_bytes,
        budget=task.budget,
        opened_ms=task.opened_ms,
        deadline_ms=task.deadline_ms,
        escrow=task.escrow,
        deposit=task.deposit,
        verification=task.verification,
        terms=task.terms,
        draws_max=task.draws_max,
        bond_min=task.bond_min,
        pool=task.pool,
        round=task.round,
        failures=task.failures,
        excluded=task.excluded,
        stage=task.stage,
        stage_deadline_ms=task.stage_deadline_ms,
        queued_ms=task.queued_ms,
        overdue=task.overdue,
        due_ms=task.due_ms,
        waiting=tuple(sorted(task.waiting)),
        inventories=tuple(sorted(task.inventories.items())),
        invited=tuple(sorted(task.invited.items())),
        bids=tuple(
            BidRecord(key, bid.commitment, bid.price) for key, bid in sorted(task.bids.items())
        ),
        seed=task.seed,
        executor=task.executor,
        price=task.price,
        awarded_ms=task.awarded_ms,
        lease_ms=task.lease_ms,
        committed_ms=task.committed_ms,
        beat_ms=task.beat_ms,
        progress_ppm=task.progress_ppm,
        answer_ppm=task.answer_ppm,
        holders=task.holders,
        verifiers=task.verifiers,
        works=tuple(
            WorkRecord(key, work.commitment, work.output, work.output_bytes, work.score)
            for key, work in sorted(task.works.items())
        ),
    )


def _dump_pacing(task: Task) -> PacingRecord:
    return PacingRecord(
        task=task.id,
        semantics=task.semantics,
        declined=task.declined,
        is_deserted=task.is_deserted,
        busy=tuple(sorted(key for key, bid in task.bids.items() if bid.is_busy)),
        checks_ms=task.checks_ms,
        beats=tuple(sorted(task.beats.items())),
        rejections=tuple(
            sorted((key, work.rejection) for key, work in task.works.items() if work.rejection)
        ),
        packs=tuple(
            (key, _to_ordered_builtins(work.pack))
            for key, work in sorted(task.works.items())
            if work.pack
        ),
        spot=task.spot,
        quotes=tuple(sorted(task.quotes.items())),
        stalled_by=task.stalled_by,
        opening=task.opening,
    )


def _dump_readings(task: Task) -> tuple[tuple[bytes, Reading], ...]:
    return tuple((key, task.readings[key]) for key in sorted(task.readings))


def _dump_answers(task: Task) -> tuple[AnswersRecord, ...]:
    answers = sorted(task.answers.items())
    return tuple(
        AnswersRecord(key, answer.seal, answer.hidden, answer.opened) for key, answer in answers
    )


def _load_answers(records: tuple[AnswersRecord, ...]) -> dict[bytes, Answered]:
    return {record.party: Answered(record.seal, record.hidden, record.opened) for record in records}


def _load_task(record: TaskRecord) -> Task:
    plain = {name: getattr(record, name) for name in record.__struct_fields__}
    plain["waiting"] = dict.fromkeys(record.waiting)
    plain["inventories"] = dict(record.inventories)
    plain["invited"] = dict(record.invited)
    plain["bids"] = {bid.bidder: CommittedBid(bid.commitment, bid.price) for bid in record.bids}
    plain["works"] = {
        work.party: CommittedWork(work.commitment, work.output, work.output_bytes, work.score)
        for work in record.works
    }
    return Task(**plain)


def restore_indexes(books: Books, queued: Sequence[bytes]) -> None:
    """Rebuild the indexes from the tasks and sellers of a loaded state. `queued` lists the ids
    of the queued tasks in queue order."""
    for key, agent in sorted(books.agents.items()):
        for capability in agent.capabilities:
            books.offering.setdefault(capability.id, {})[key] = capability.verification
    books.changed.update(books.agents)
    for id_ in queued:
        task = books.tasks[id_]
        books.queue.setdefault(task.capability, OrderedDict())[task.number] = task
    books.restore_stages()
    for task in books.tasks.values():
        if task.stage in ("bid_commit", "bid_reveal"):
            begin_bidding(books, task)
        if task.executor is not None:
            books.agents[task.executor].active += 1
            if task.is_sampled:
                books.agents[task.executor].spot_tasks += (task.id,)
