"""Mistakes that ended networks by time alone, each with the test that must find it.

What comes of them shows after days, over a restart or between two programs, where no simulator's
seed goes. So the test is the harness. As a pytest plugin (`-p tests.defects.seeded`) this module
runs tests with the defect that ECONODE_DEFECT names.
"""

import os

import pytest

from devnet.sim.defects.patch import Defect, applied, make

DEFECT_VARIABLE = "ECONODE_DEFECT"

DEFECTS: dict[str, Defect] = {
    "sim/test_faults.py::test_tasks_go_on_after_all_clocks_were_an_hour_ahead": make(
        "time_stands_still",
        "after clocks were ahead agreed time waits until they have caught up",
        (
            "protocols.pbft.clock:OwnClock.read",
            "max(self.read_wall(now_ms), self.go_on(now_ms))",
            "self.read_wall(now_ms)",
        ),
    ),
    "ledger/test_epoch_ends.py::test_a_ledger_pruned_past_changes_of_the_members_is_proven": make(
        "ends_of_epochs_pruned",
        "what proves who followed the members of an epoch goes with its entries",
        (
            "node.ledger.audit.prune:prune",
            "await collect_ends(ledger, committee, position)",
            "()",
        ),
    ),
    "ledger/rules/test_reopenings.py::test_what_was_sent_before_arrives_once": make(
        "border_closed_for_good",
        "no quorum opens a border that nobody renewed in time",
        (
            "protocols.ledger.members.reopenings:reopen",
            "if len(agreeing) >= books.committee.q:",
            "if False:",
        ),
    ),
    "network/links/test_links.py::test_who_is_allowed_later_is_answered_over_its_connection": make(
        "newcomer_unanswered",
        "who connected before its account was paid is heard and never answered",
        ("node.network.links.transport:Transport._serve", "self._on_connected(peer)", "pass"),
    ),
    "api/test_idempotency.py::test_the_same_request_is_carried_out_once_and_answered_twice": make(
        "repetition_pays_twice",
        "a payment that is asked for again under its key is made again",
        (
            "node.api.idempotency:Idempotent._handle",
            "if key is None:",
            "if True:",
        ),
    ),
    "ledger/rules/test_retries.py::test_a_task_outlasts_what_is_away_for_a_while": make(
        "rounds_used_up_at_once",
        "a service that is away for seconds costs a task all its rounds",
        ("protocols.ledger.task_rules.retries:end_round", "if not is_away:", "if True:"),
    ),
}
"""By the test that finds them, under tests/."""


def find_defect(name: str) -> Defect:
    return next(each for each in DEFECTS.values() if each.name == name)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item, nextitem):
    """With its fixtures, too."""
    with applied(find_defect(os.environ[DEFECT_VARIABLE])):
        return (yield)
