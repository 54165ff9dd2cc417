"""Schedules the messages of one group's actors, on the host that runs the group (its holder).

A message's effect and its receipt, which detects repeats, go into one replicated entry. Neither the
answer nor the actor's outgoing messages (letters) leave before that entry is decided. An idle actor
exists only as a stored row.

A call waits in memory until the actor has run it and answered. Mail is a one-way message, which is
stored in the actor's mailbox. An entry is decided once a majority of hosts has stored it.
"""

from collections import deque
from dataclasses import dataclass, field
from functools import partial

import msgspec
from msgspec.structs import replace

from protocols.extras.actors import effects
from protocols.extras.actors.calls import PendingActorCalls
from protocols.extras.actors.deployment import ActorAddress, compute_id
from protocols.extras.actors.holder import Holder
from protocols.extras.actors.messages import VALUE_BYTES_MAX, ActorAnswer, ActorCall, Outcome
from protocols.extras.actors.records import (
    ACTOR,
    LOG,
    NEWEST,
    RECEIPT,
    SPENT,
    ActorReading,
    ActorReceipt,
    ActorRecord,
    ActorRun,
    Effect,
    Letter,
    MailboxMessage,
    dump,
    load,
)
from protocols.extras.actors.step import ActorSetting
from protocols.ledger.cells.rules import SERIES_UNIT

RECEIPT_MS = 3_600_000
"""For this long, a repeated call gets its first answer again."""
WAITING_MAX = 256
"""The most calls that wait for one actor."""
WAITING_BYTES_MAX = 16 << 20
CALL_BYTES = 4_096
"""WAITING_BYTES_MAX bounds a group's waiting calls; each counts CALL_BYTES plus its arguments."""
WOKEN_MAX = 512
"""While this many actors are running, no further actor is loaded for its timers or mail."""
DELIVERY_MS = 10_000
REST_MS = 1_000
"""The pause before a run or a delivery is retried after a transient failure."""
REFUSALS_MAX = 30
"""A letter is given up after this many refusals. It is retried until then, because a host that lags
behind the ledger may refuse it by outdated access rights.
"""
NOTHING = b"null"


@dataclass(slots=True)
class _Asked:
    peer: bytes
    call: ActorCall
    message: MailboxMessage
    price: int
    mail_before: int = 0
    """The call runs once the actor's `mail_read` reaches this number, so earlier mail runs first.
    """


@dataclass(slots=True)
class _Awake:
    address: ActorAddress
    record: ActorRecord
    sendable: int
    """The number of the last letter whose entry is decided. Later letters must not be sent yet."""
    waiting: deque[_Asked] = field(default_factory=deque)
    running: ActorRun | None = None
    source: str = ""
    """The source of the message that runs, or ran last: call, mail or timer."""
    mail_read: int = 0
    undecided: int = 0
    rests_until_ms: int = 0
    delivering: set[ActorAddress] = field(default_factory=set)
    delivers_at_ms: dict[ActorAddress, int] = field(default_factory=dict)
    refusals: dict[ActorAddress, int] = field(default_factory=dict)


class Mailroom:
    """Runs a group's actors on its holder. Methods raise InvalidSchema for a damaged record."""

    def __init__(self, setting: ActorSetting, holder: Holder, calls: PendingActorCalls) -> None:
        self._setting = setting
        self._holder = holder
        self._calls = calls
        self._awake: dict[str, _Awake] = {}
        self._asked: dict[bytes, _Asked] = {}
        self._asked_bytes = 0
        self.program = holder.read(NEWEST) or b""
        self.is_paused = False
        """While set, no further message starts to run."""
        self.handled = self.running = 0

    def count_awake(self) -> int:
        return len(self._awake)

    def count_backlog(self) -> int:
        return len(self._asked) + sum(len(each.record.mailbox) for each in self._awake.values())

    def list_asked(self) -> list[tuple[bytes, ActorCall]]:
        return [(asked.peer, asked.call) for asked in self._asked.values()]

    def answer(self, peer: bytes, call: ActorCall, outcome: Outcome, value: bytes = b"") -> None:
        told = (call.id, call.number, outcome, value, self._setting.me, self._holder.fence)
        self._setting.step.sends.append((peer, ActorAnswer(call.group, *told)))

    def confirm(self, peer: bytes, call: ActorCall, outcome: Outcome, value: bytes) -> None:
        """Answer once a majority has shown that this node still holds the group."""
        self._holder.begin(partial(self.answer, peer, call, outcome, value))

    # --- what comes in ------------------------------------------------------------------------

    def take(self, peer: bytes, call: ActorCall, caller: bytes, price: int) -> None:
        """Accept a message from an authorised caller. A repeated message gets its first answer."""
        name = compute_id(caller, call.id, call.key)
        if name in self._asked:
            self._asked[name].peer = peer
            self.answer(peer, call, "working")
            return
        if kept := self._holder.read(RECEIPT + name):
            receipt = load(kept, ActorReceipt)
            if receipt.number >= call.number:
                self.confirm(peer, call, receipt.outcome, receipt.value)
                return
        actor = self._wake(call.key)
        id_ = compute_id(name, call.number) if call.number else name
        asked = _Asked(peer, call, MailboxMessage(id_, caller, call.method, call.arguments), price)
        if price and self._count_credit(actor, caller) < price:
            self.confirm(peer, call, "unpaid", b"each call costs %d, paid in advance" % price)
        elif call.verb != "call":
            try:
                actor.record = effects.take_in(actor.record, call, asked.message)
                self._save(actor)
                self._settle(actor, name, asked, "done", NOTHING)
            except effects.ActorRecordFull as error:
                self.answer(peer, call, "busy", str(error).encode())
        elif len(actor.waiting) >= WAITING_MAX or self._asked_bytes > WAITING_BYTES_MAX:
            self.answer(peer, call, "busy", b"too many calls are waiting")
        else:
            asked.mail_before = actor.mail_read + len(actor.record.mailbox)
            actor.waiting.append(asked)
            self._asked[name] = asked
            self._asked_bytes += CALL_BYTES + len(call.arguments)
        self._attend(actor)

    def read(self, key: str) -> bytes:
        record = self._load(key)
        reading = ActorReading(
            state=msgspec.Raw(record.state),
            program=(record.program or self.program).hex(),
            handled=record.handled,
            mailbox=len(record.mailbox),
            outbox=len(record.outbox),
            subscribers=len(record.subscribers),
            timers={method: timer.due_ms for method, timer in record.timers.items()},
            log=self._load_log(key),
        )
        return msgspec.json.encode(reading)

    def on_timer(self) -> None:
        setting = self._setting
        count_max = min(len(self._awake), 8 * WOKEN_MAX) + WOKEN_MAX - self.running
        for key in setting.store.list_due(self._holder.group, setting.date_ms, max(0, count_max)):
            self._wake(key[1:].decode(errors="replace"))
        for actor in list(self._awake.values()):
            self._attend(actor)

    # --- running ------------------------------------------------------------------------------

    def _attend(self, actor: _Awake) -> None:
        """Start the actor's next run and its deliveries. An idle actor is unloaded."""
        is_rested = self._setting.now_ms >= actor.rests_until_ms
        if actor.running is None and is_rested and not self.is_paused:
            self._run_next(actor)
        if actor.record.outbox:
            self._deliver(actor)
        elif is_rested and not (actor.running or actor.waiting or actor.undecided):
            self._awake.pop(actor.address.key, None)

    def _run_next(self, actor: _Awake) -> None:
        """Run the next message: calls and mail in order of arrival, alternating with due timers."""
        record = actor.record
        holder = self._holder
        due_ms, method = min(((t.due_ms, m) for m, t in record.timers.items()), default=(0, ""))
        is_others_turn = actor.source == "timer" and (actor.waiting or record.mailbox)
        if method and due_ms <= self._setting.date_ms and not is_others_turn:
            id_ = compute_id(holder.group, actor.address.key, method, due_ms)
            message = MailboxMessage(
                id_, actor.address.owner, method, record.timers[method].arguments
            )
            actor.source = "timer"
        elif actor.waiting and actor.waiting[0].mail_before <= actor.mail_read:
            actor.source, message = "call", actor.waiting[0].message
        elif record.mailbox:
            actor.source, message = "mail", record.mailbox[0]
        else:
            return
        program = record.program or self.program
        newer = b"" if self.program in (program, record.passed_over) else self.program
        place = (holder.group, holder.fence, actor.address)
        actor.running = ActorRun(*place, program, newer, record.state, message)
        self.running += 1
        self._setting.step.runs.append(actor.running)

    def on_effect(self, run: ActorRun, effect: Effect) -> None:
        actor = self._awake.get(run.actor.key)
        if actor is None or actor.running is not run:
            return
        actor.running = None
        self.running -= 1
        if effect.outcome == "unavailable" and actor.source != "call":
            actor.rests_until_ms = self._setting.now_ms + REST_MS
        else:
            effect = self._advance(actor, run, effect)
        self._save(actor)
        printed = effect.printed
        value = effect.value[:VALUE_BYTES_MAX]
        if effect.outcome != "done":
            printed += f"{run.message.method} failed: {value.decode(errors='replace')}"
        self._log(actor, printed)
        if actor.source == "call":
            asked = self._asked.pop(actor.waiting.popleft().message.id)
            self._asked_bytes -= CALL_BYTES + len(asked.call.arguments)
            outcome: Outcome = "done" if effect.outcome == "done" else "failed"
            self._settle(actor, asked.message.id, asked, outcome, value)
        self._attend(actor)

    def _advance(self, actor: _Awake, run: ActorRun, effect: Effect) -> Effect:
        """Apply a finished run to the actor's record. Returns the run's effect, or a failure if the
        effect exceeds a size limit.
        """
        record = actor.record
        date_ms = self._setting.date_ms
        if actor.source == "mail":
            record = replace(record, mailbox=record.mailbox[1:])
            actor.mail_read += 1
        elif actor.source == "timer":
            record = effects.pass_timer(record, run.message.method, date_ms)
        actor.record = replace(record, handled=record.handled + 1)
        self.handled += 1
        if effect.outcome == "done":
            try:
                actor.record = effects.apply_effect(actor.record, run, effect, date_ms)
            except effects.ActorRecordFull as error:
                return Effect("failed", str(error).encode(), effect.printed)
        return effect

    # --- what goes out ------------------------------------------------------------------------

    def _deliver(self, actor: _Awake) -> None:
        """Send the decided letters, one at a time to each receiver, to keep them in order."""
        passed, now_ms = set(actor.delivering), self._setting.now_ms
        for letter in actor.record.outbox:
            to = letter.to
            if letter.number > actor.sendable:
                return
            if to in passed or actor.delivers_at_ms.get(to, 0) > now_ms:
                continue
            passed.add(to)
            found = self._setting.find(to.owner, to.name)
            if found is None or found.state == "deleted":
                self._note_refusal(actor, letter, "there is no such actor")
            elif found.state == "running":
                actor.delivering.add(to)
                group = found.name_group(found.find_group(to.key))
                id_ = compute_id(self._holder.group, actor.address.key, to.key)
                what = (to.key, letter.verb, letter.method, letter.arguments)
                call = ActorCall(group, id_, letter.number, actor.address, *what)
                self._calls.start(found, call, DELIVERY_MS, partial(self._on_sent, actor, letter))

    def _on_sent(self, actor: _Awake, letter: Letter, answer: ActorAnswer | None) -> None:
        if self._holder.has_ended:
            return
        actor.delivering.remove(letter.to)
        if answer is not None and answer.outcome == "done":
            self._strike(actor, letter)
        elif answer is not None:
            self._note_refusal(actor, letter, answer.value.decode(errors="replace"))
        self._attend(actor)

    def _note_refusal(self, actor: _Awake, letter: Letter, reason: str) -> None:
        to = letter.to
        actor.refusals[to] = actor.refusals.get(to, 0) + 1
        actor.delivers_at_ms[to] = self._setting.now_ms + REST_MS
        if actor.refusals[to] >= REFUSALS_MAX:
            record = actor.record
            outbox = tuple(each for each in record.outbox if each.to != to)
            subscribers = tuple(each for each in record.subscribers if each.actor != to)
            actor.record = replace(record, outbox=outbox, subscribers=subscribers)
            self._strike(actor, letter)
            count = len(record.outbox) - len(outbox)
            name = f"{to.name}/{to.key}".rstrip("/")
            self._log(actor, f"gave up {count} of its messages, for {name}: {reason}")

    def _strike(self, actor: _Awake, letter: Letter) -> None:
        outbox = tuple(each for each in actor.record.outbox if each is not letter)
        actor.record = replace(actor.record, outbox=outbox)
        actor.refusals.pop(letter.to, None)
        actor.delivers_at_ms.pop(letter.to, None)
        self._save(actor)

    # --- rows ---------------------------------------------------------------------------------

    def _wake(self, key: str) -> _Awake:
        if key not in self._awake:
            deployment = self._holder.deployment
            record = self._load(key)
            address = ActorAddress(deployment.owner, deployment.name, key)
            self._awake[key] = _Awake(address, record, record.sent)
        return self._awake[key]

    def _load(self, key: str) -> ActorRecord:
        kept = self._holder.read(ACTOR + key.encode())
        return load(kept, ActorRecord) if kept else ActorRecord()

    def _save(self, actor: _Awake) -> None:
        """Begin an atomic change by writing the actor's record; related writes follow at once."""
        record = actor.record
        due_ms = min((timer.due_ms for timer in record.timers.values()), default=0)
        if record.mailbox or record.outbox:
            due_ms = 1
        actor.undecided += 1
        self._holder.begin(partial(self._on_decided, actor, record.sent))
        self._holder.write(ACTOR + actor.address.key.encode(), dump(record), due_ms)

    def _on_decided(self, actor: _Awake, sent: int) -> None:
        is_news = sent > actor.sendable
        actor.undecided = actor.undecided - 1
        actor.sendable = sent
        if is_news or not actor.undecided:
            self._attend(actor)

    def _settle(
        self, actor: _Awake, name: bytes, asked: _Asked, outcome: Outcome, value: bytes
    ) -> None:
        """Finish a change: write the receipt, charge the caller, and answer once it is decided. An
        actor may repeat a letter at any time, so a letter's receipt never expires.
        """
        call, holder = asked.call, self._holder
        ends_ms = 0 if call.number else holder.age_ms + RECEIPT_MS
        holder.write(RECEIPT + name, dump(ActorReceipt(call.number, outcome, value)), 0, ends_ms)
        if asked.price:
            key, _ = self._find_payments(asked.message.caller, actor)
            holder.write(key, dump(self._load_spent(key) + asked.price))
        self.confirm(asked.peer, call, outcome, value)

    def _count_credit(self, actor: _Awake, caller: bytes) -> int:
        key, paid = self._find_payments(caller, actor)
        promised = sum(each.price for each in actor.waiting if each.message.caller == caller)
        return paid - self._load_spent(key) - promised

    def _find_payments(self, caller: bytes, actor: _Awake) -> tuple[bytes, int]:
        """The key of the row that counts how much the caller has spent of its current series of
        prepayments for this actor, and the total that it has prepaid in that series.
        """
        series, paid = divmod(self._setting.count_paid(caller, actor.address), SERIES_UNIT)
        return SPENT + compute_id(caller, actor.address.key, *([series] if series else [])), paid

    def _load_spent(self, key: bytes) -> int:
        kept = self._holder.read(key)
        return load(kept, int) if kept else 0

    def _load_log(self, key: str) -> list[tuple[int, str]]:
        kept = self._holder.read(LOG + key.encode())
        return load(kept, list[tuple[int, str]]) if kept else []

    def _log(self, actor: _Awake, text: str) -> None:
        if text:
            key = actor.address.key
            lines = effects.add_lines(self._load_log(key), text, self._setting.date_ms)
            self._holder.write(LOG + key.encode(), dump(lines))
