"""Announces which versions of the consensus rules this node supports, and warns when its software
needs an upgrade.

See docs/adr/0025-versions.md.
"""

import logging
from collections import Counter
from collections.abc import Iterable

from node.logger.lines import about
from node.pbft.account import SubmittedOperation
from node.place import NodeContext, Place
from node.problem import Problem
from node.version import get_version
from protocols.ledger.operations.upgrades import AnnounceSemantics
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.state import EconomyState
from protocols.step import BatchToStore, Certified, Transferred

logger = logging.getLogger("econode.upgrades")

PROGRAM_CHARS_MAX = 64
_OLDEST_ADVERTISED_VERSION = 8


def make_rules_feature_name(rules_version: int) -> str:
    return f"rules/{rules_version}"


class SupportedRules:
    """Advertises the supported rules versions to peers. Only members announce in the ledger."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node

    async def load(self) -> None:
        for rules_version in range(_OLDEST_ADVERTISED_VERSION, SUPPORTED + 1):
            self._node.transport.features.announce(make_rules_feature_name(rules_version))


class Announcer:
    """Keeps one committee informed of which versions of the consensus rules this node supports."""

    def __init__(self, place: Place) -> None:
        self._place = place
        self._last_announcement: SubmittedOperation | None = None
        """The last announcement that was submitted. No further one is sent while it is pending."""
        self._is_outdated = False

    def announce(self) -> None:
        """If this node is a member, announce the newest version of the rules that it supports,
        unless the committee knows that already.

        Logs once if the committee has moved to rules that this program lacks.
        """
        place = self._place
        state = place.chain.state
        me = place.node.key.public
        outdated = explain_outdated(place)
        if outdated is not None:
            if not self._is_outdated:
                self._is_outdated = True
                logger.error("%s. %s", outdated.detail, outdated.remedy, extra=about("outdated"))
            return
        if not state.committee.is_member(me) or self._is_pending():
            return
        announcement = state.announced().get(me)
        announced_version = (
            state.founding_semantics if announcement is None else announcement.semantics
        )
        if announced_version == SUPPORTED or not place.accuser.can_pay():
            return
        body = AnnounceSemantics(SUPPORTED, get_version()[:PROGRAM_CHARS_MAX])
        self._last_announcement = place.account.try_submit(body)

    def _is_pending(self) -> bool:
        """Whether the last announcement is pending; False if another operation took its nonce."""
        pending = self._place.account.get_pending()
        return (
            self._last_announcement is not None
            and self._last_announcement.request.operation in pending
        )

    def on_executed(self, executed: BatchToStore) -> None:
        self.announce()

    def on_transferred(self, transferred: Transferred) -> None:
        self.announce()

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: only executed batches change the rules."""


def explain_outdated(place: Place) -> Problem | None:
    """A Problem if the committee uses a newer version of the rules than this program supports; else
    None.
    """
    state = place.chain.state
    # a snapshot may show an epoch that our log has not reached
    from_snapshot = place.seat.catch_up.transfer.last
    committee = max(state.committee, from_snapshot, key=lambda candidate: candidate.epoch)
    needed = committee.semantics
    if needed <= SUPPORTED:
        return None
    return Problem(
        "program-too-old",
        f"committee {place.name} follows version {needed} of the consensus rules after position"
        f" {committee.start}, but this program ({get_version()}) supports versions up to"
        f" {SUPPORTED}: this node still serves its data, but takes no part in the committee",
        remedy=f"install {_describe_release(state, needed)} and start it: the node resumes, and"
        " nothing is lost",
        status=503,
    )


def list_outdated(places: Iterable[Place]) -> list[str]:
    """An alarm, with its remedy, for each committee whose rules are too new for this program."""
    problems = [explain_outdated(place) for place in places]
    return [f"{problem.detail}; {problem.remedy}" for problem in problems if problem is not None]


def _describe_release(state: EconomyState, needed: int) -> str:
    """Describe the release to install for version `needed` of the rules. It names the release that
    is most common among the members that support that version.
    """
    programs = Counter(
        announcement.program
        for _, announcement in sorted(state.announced().items())
        if announcement.semantics >= needed and announcement.program
    )
    version = f"a release of Econode that supports version {needed}"
    if programs:
        [(commonest, _)] = programs.most_common(1)
        return f"{version} (members run {commonest})"
    return version
