"""Cuts a command's output and summary to a size that suits a model's context."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from itertools import islice

from econode.exec.display import OWN_FAILURE_EXIT_CODE
from econode.exec.summary import Summary
from econode.text.json_text import make_printable
from econode.text.terminal import TerminalFilter

SHOWN_CHARS_MAX = 8_000
KEPT_CHARS_MAX = 4_000_000
_HEAD_CHARS = 2_000
_LISTED_MAX = 20
_ITEM_CHARS_MAX = 500


@dataclass
class CommandResult:
    """A command's state. `cost` is in credits. `stopped` says why Econode has ended it, or why its
    `exit_code` is 125. Files that have `arrived` are in the folder. Those `held` wait for the
    owner, and those that `stayed_home` were not sent. `check` has the verdict of a checked command.
    Give `workspace` to the next call that belongs in the same container."""

    job: str
    running: bool
    exit_code: int | None
    stopped: str
    cost: float
    output: str
    arrived: list[str]
    deleted: list[str]
    held: list[str]
    not_delivered: list[str]
    stayed_home: list[str]
    notes: list[str]
    failed_inputs: list[str]
    check: str
    workspace: str = ""


def describe(summary: Summary, output: str) -> CommandResult:
    error = summary.error or {}
    return CommandResult(
        job=summary.job[:12],
        running=summary.running,
        exit_code=OWN_FAILURE_EXIT_CODE if error and summary.exit_code == 0 else summary.exit_code,
        stopped="; ".join(filter(None, map(error.get, ("detail", "remedy")))),
        cost=summary.cost,
        output=output,
        arrived=_cut_list(summary.arrived),
        deleted=_cut_list(summary.deleted),
        held=_list_reasons(summary.held),
        not_delivered=_list_reasons(summary.not_delivered),
        stayed_home=_list_reasons(summary.stayed_home),
        notes=_cut_list(summary.notes[-_LISTED_MAX:]),
        failed_inputs=_list_reasons(summary.failed_inputs),
        check=f"{check['verdict']}: {check['detail']}" if (check := summary.check) else "",
    )


def _list_reasons(reasons: Mapping[str, str]) -> list[str]:
    return _cut_list([f"{path} ({reason})" for path, reason in reasons.items()])


def _cut_list(items: Collection[str]) -> list[str]:
    shown = [make_printable(item[:_ITEM_CHARS_MAX]) for item in islice(items, _LISTED_MAX)]
    if len(items) > _LISTED_MAX:
        shown.append(f"and {len(items) - _LISTED_MAX:,} more")
    return shown


class Transcript:
    """At least the last KEPT_CHARS_MAX characters of an output, without control sequences."""

    def __init__(self) -> None:
        self._filter = TerminalFilter(is_plain=True)
        self._pieces: list[str] = []
        self._dropped = 0
        self._read = 0
        self.length = 0

    def add(self, data: bytes) -> None:
        if text := self._filter.feed(data):
            self._pieces.append(text)
            self.length += len(text)
        if self.length - self._dropped > 2 * KEPT_CHARS_MAX:
            self._pieces = ["".join(self._pieces)[-KEPT_CHARS_MAX:]]
            self._dropped = self.length - KEPT_CHARS_MAX

    def read_new(self) -> str:
        """The text since the last call. A long one loses its middle, since errors come last."""
        start = self._read
        self._read = self.length
        if self.length - start <= SHOWN_CHARS_MAX:
            return self.read_from(start)
        tail_start = self.length - (SHOWN_CHARS_MAX - _HEAD_CHARS)
        return self.read_from(start, _HEAD_CHARS) + self.read_from(tail_start)

    def read_from(self, offset: int, count: int = SHOWN_CHARS_MAX) -> str:
        start = max(offset, self._dropped)
        text = "".join(self._pieces)[start - self._dropped :][:count]
        if start > offset:
            text = f"[only `econode job logs` has the first {start} characters]\n{text}"
        if (end := start + count) < self.length:
            text += (
                f"\n[cut at {end} of {self.length}: follow_command with offset={end} reads on]\n"
            )
        return text
