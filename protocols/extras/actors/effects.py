"""Pure updates of an actor's stored record: for an incoming message, a timer, or a finished run.

A letter is a message from one actor to another.
"""

import msgspec
from msgspec.structs import replace

from identity.errors import EconodeError
from protocols.extras.actors.messages import ROW_BYTES_MAX, VALUE_BYTES_MAX, ActorCall
from protocols.extras.actors.records import (
    ActorRecord,
    ActorRun,
    Effect,
    Letter,
    MailboxMessage,
    Subscriber,
    Timer,
    dump,
)
from protocols.wildcards import is_match

LETTERS_MAX = 1_024
"""The most messages in a mailbox or an outbox, and the most subscribers of one actor."""
MAILBOX_BYTES_MAX = ROW_BYTES_MAX - VALUE_BYTES_MAX + 1_024
"""Incoming messages fill a record only up to this size; the rest is for the actor's own changes."""
RECORD_BYTES_MAX = ROW_BYTES_MAX - 1_024
TOPIC_BYTES_MAX = 256
WILDCARD_MARK = b"\xff"
"""The prefix that marks a subscription's topic as a wildcard pattern. No ordinary topic begins with
it, because this byte never occurs in UTF-8.
"""
LOG_LINES_MAX = 100
LINE_BYTES_MAX = 300


class ActorRecordFull(EconodeError):
    """The record would exceed a limit; the message says which."""


def take_in(record: ActorRecord, call: ActorCall, message: MailboxMessage) -> ActorRecord:
    """The record with a message added to its mailbox, or its subscribers changed. Raises
    ActorRecordFull."""
    if call.verb == "send":
        record = replace(record, mailbox=(*record.mailbox, message))
    elif call.sender is not None:
        is_pattern = call.arguments.startswith(WILDCARD_MARK)
        topic = call.arguments.removeprefix(WILDCARD_MARK)[:TOPIC_BYTES_MAX].decode(
            errors="replace"
        )
        new = Subscriber(topic, call.sender, call.method, is_pattern)
        kept = tuple(s for s in record.subscribers if replace(s, method=new.method) != new)
        if call.verb == "unsubscribe":
            return replace(record, subscribers=kept)
        record = replace(record, subscribers=(*kept, new))
    count = max(len(record.mailbox), len(record.subscribers))
    if count > LETTERS_MAX or len(dump(record)) > MAILBOX_BYTES_MAX:
        raise ActorRecordFull("its mailbox is full")
    return record


def pass_timer(record: ActorRecord, method: str, date_ms: int) -> ActorRecord:
    """The record after a timer has fired. A repeating timer skips the turns that it missed."""
    timers = dict(record.timers)
    timer = timers.pop(method)
    if timer.every_ms:
        turns = max(0, date_ms - timer.due_ms) // timer.every_ms + 1
        timers[method] = replace(timer, due_ms=timer.due_ms + turns * timer.every_ms)
    return replace(record, timers=timers)


def apply_effect(record: ActorRecord, run: ActorRun, effect: Effect, date_ms: int) -> ActorRecord:
    """The record after a successful run with this effect. Raises ActorRecordFull."""
    letters = list(effect.letters)
    for topic, arguments in effect.published:
        if len(letters) <= LETTERS_MAX:
            letters += _list_letters(record, topic, arguments)
    if len(record.outbox) + len(letters) > LETTERS_MAX:
        raise ActorRecordFull(f"more than {LETTERS_MAX} of its messages would wait to be delivered")
    sent = [("a message", letter.arguments) for letter in letters]
    for what, value in (("its state", effect.state), ("its reply", effect.value), *sent):
        if len(value) > VALUE_BYTES_MAX:
            raise ActorRecordFull(
                f"{what} has {len(value)} bytes of JSON; {VALUE_BYTES_MAX} are allowed"
            )
    timers = {method: each for method, each in record.timers.items() if method not in effect.timers}
    for method, timer in effect.timers.items():
        if timer is not None:
            timers[method] = Timer(date_ms + timer.due_ms, timer.every_ms, timer.arguments)
    numbered = (replace(each, number=n) for n, each in enumerate(letters, record.sent + 1))
    record = replace(
        record,
        program=run.newer if effect.is_migrated else run.program,
        passed_over=b"" if effect.is_migrated else run.newer or record.passed_over,
        state=effect.state,
        timers=timers,
        outbox=(*record.outbox, *numbered),
        sent=record.sent + len(letters),
    )
    if len(dump(record)) > RECORD_BYTES_MAX:
        raise ActorRecordFull(f"its state, timers and messages would pass {RECORD_BYTES_MAX} bytes")
    return record


def _list_letters(record: ActorRecord, topic: str, arguments: bytes) -> list[Letter]:
    """One letter for each subscriber of the topic. A subscriber that matched by a wildcard pattern
    gets the topic's name as an extra first argument.
    """
    hearers = [
        each
        for each in record.subscribers
        if (is_match(each.topic, topic) if each.is_pattern else each.topic == topic)
    ]
    named = _prepend(topic, arguments) if any(each.is_pattern for each in hearers) else b""
    return [
        Letter(x.actor, "send", x.method, named if x.is_pattern else arguments) for x in hearers
    ]


def _prepend(topic: str, arguments: bytes) -> bytes:
    try:
        given = msgspec.json.decode(arguments, type=dict[str, msgspec.Raw])
        values = msgspec.json.decode(given.get("arguments", b"[]"), type=list[msgspec.Raw])
    except msgspec.DecodeError, UnicodeError, RecursionError:
        raise ActorRecordFull("it published a message with no list of arguments") from None
    return msgspec.json.encode({**given, "arguments": [topic, *values]})


def add_lines(log: list[tuple[int, str]], text: str, date_ms: int) -> list[tuple[int, str]]:
    """Append the lines of `text` to an actor's log, keeping only the newest lines."""
    lines = (line.encode()[:LINE_BYTES_MAX] for line in text.splitlines()[-LOG_LINES_MAX:])
    return [*log, *((date_ms, line.decode(errors="ignore")) for line in lines)][-LOG_LINES_MAX:]
