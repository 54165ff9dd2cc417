"""Selects and formats the few log records that a node's owner sees on a terminal."""

import logging
import time
from collections import Counter
from pathlib import Path

from node.home.names import CLAIMED_NAMES_FILE, choose_short_name, read_names
from node.logger.filter import FOREIGN
from node.logger.lines import FIELDS, TextLines, escape, read_event, read_message
from node.problem import Problem
from node.text.shell import render_command

_WINDOW_SECONDS = 600
_REPEATS_MAX = 5
"""The most lines of one event and level that are shown in one window."""
_KEEPS_LEDGER = (
    "note: this machine keeps the ledger. Until four machines do, payments wait while one is off"
)
_NOTICE_EVENTS = frozenset(
    {
        "capability_back",
        "credits_sent_home",
        "hook_back",
        "invitation_returned",
        "not_dialable",
        "partner_offline",
        "partner_online",
    }
)


class Terminal:
    """Lets through warnings, errors and a few notices about the node; the log file has the rest."""

    def __init__(self, log_path: Path) -> None:
        self._log_path = log_path
        self._window_start_s = 0.0
        self._counts: Counter[tuple[str, int]] = Counter()
        self._finished_runs = 0
        self._has_capability_failed = False

    def format_line(self, record: logging.LogRecord) -> str:
        """The line to show for a record, with its newline; empty if the record is not shown."""
        event = read_event(record)
        is_run = event == "capability_ended"
        if is_run:
            self._finished_runs += 1
        if event == "capability_away":
            self._has_capability_failed = True
        if event == "capability_back" and not self._has_capability_failed:
            return ""  # it was only loaded
        if not (text := self._describe(record, event)):
            return ""
        if abs(record.created - self._window_start_s) >= _WINDOW_SECONDS:
            self._window_start_s = record.created
            self._counts.clear()
        self._counts[event, record.levelno] += 1
        count = self._counts[event, record.levelno]
        if count > (1 if is_run else _REPEATS_MAX):
            return ""
        hint = f" (more of these: {self._log_path})" if count == _REPEATS_MAX else ""
        return f"{time.strftime('%H:%M:%S', time.localtime(record.created))} {text}{hint}\n"

    def _describe(self, record: logging.LogRecord, event: str) -> str:
        if record.name.partition(".")[0] in FOREIGN:
            return ""  # libraries log single connections; the node logs what matters
        if event == "no_fault_survived":  # the normal state of a small pool
            return _KEEPS_LEDGER
        if record.levelno >= logging.WARNING:
            is_plain_message = record.msg and not record.exc_info
            text = escape(read_message(record)) if is_plain_message else _format_whole(record)
            return f"{record.levelname.lower()}: {text}"
        if event == "ready":
            return f"ready: the node runs until Ctrl-C; its full log is {self._log_path}"
        if event == "capability_ended":
            return f"running tasks: {self._finished_runs} done since the start"
        if event == "partner_joined":
            command = render_command("status", home=self._log_path.parent)
            return f"{escape(read_message(record))}; to see the machines: {command}"
        if event == "machines_changed":
            peer = record.__dict__[FIELDS]["peer"]
            return read_message(record).replace(peer, self._read_name(peer))
        return escape(read_message(record)) if event in _NOTICE_EVENTS else ""

    def _read_name(self, peer: str) -> str:
        home = self._log_path.parent
        try:
            claims = read_names(home, CLAIMED_NAMES_FILE)
            names = {account: f"~{name}" for account, name in claims.items()} | read_names(home)
        except Problem:  # a warning in the status reports a damaged file
            return peer
        return choose_short_name(peer, names)


def _format_whole(record: logging.LogRecord) -> str:
    """The record as the log file's text format has it, without the time and the level."""
    return TextLines().format(record).split(" ", 2)[2]
