"""Joins the responses to a pack whose seller suspends calls until it gets a file.

The rest of such a pack is sent to the same seller again at once. The scheduler sees one pack.
"""

import time
from dataclasses import dataclass, field
from typing import cast

from econode.formats.direct_packs import MICRO
from econode.functions.calls import FunctionCall
from econode.functions.remote.line import PackEnding
from econode.functions.remote.packs import CallResponse, find_awaited_file
from econode.functions.scheduling.actions import SendPack
from econode.functions.scheduling.events import PackEnded, PackFailed

_PACK_SECONDS_MAX = 2.0
"""After this time only the suspended call goes on, and the others are free for other machines."""


@dataclass(slots=True)
class PackProgress:
    """The answers and the bill of one pack, accumulated over its requests."""

    action: SendPack
    calls: list[FunctionCall] = field(init=False)
    """The calls of the current request."""
    billed_s: float = 0.0
    _price: int = 0
    _allowance_s: float = 0.0
    _answers: list[CallResponse] = field(default_factory=list)
    _awaited: set[tuple[FunctionCall, str]] = field(default_factory=set)
    _began_s: float = field(default_factory=time.monotonic)

    def __post_init__(self) -> None:
        self.calls = cast(list[FunctionCall], self.action.pack.items)

    def add_bill(self, ending: PackEnding) -> None:
        self._allowance_s = self.billed_s + ending.allowance_s
        self.billed_s += ending.billed_s
        self._price += ending.price

    def advance_to_suspended(self, answers: list[CallResponse]) -> tuple[str, CallResponse] | None:
        """If the last call that ran is suspended, make it the first of `calls`, and return the file
        that it waits for and its answer."""
        run_count = len(answers) - answers.count(None)
        last_run = run_count - 1
        name = find_awaited_file(answers[last_run])
        if not name or any(answers[run_count:]):
            return None
        if (self.calls[last_run], name) in self._awaited:  # the call has asked for it before
            return None
        self._answers += answers[:last_run]
        is_late = time.monotonic() > self._began_s + _PACK_SECONDS_MAX
        self.calls = self.calls[last_run:run_count] if is_late else self.calls[last_run:]
        self._awaited.add((self.calls[0], name))
        return name, answers[last_run]

    def end(self, last_answers: list[CallResponse] | PackFailed) -> PackEnded:
        """The event for the whole pack, given the answers to the current request."""
        pack = self.action.pack
        bill = self._price / MICRO, self.billed_s, self._allowance_s
        if isinstance(last_answers, PackFailed) and not self._answers:
            return PackEnded(pack, last_answers, *bill)
        answers = self._answers + (
            [last_answers] if isinstance(last_answers, PackFailed) else last_answers
        )
        unanswered = len(pack.items) - len(answers)
        return PackEnded(pack, answers + [None] * unanswered, *bill)
