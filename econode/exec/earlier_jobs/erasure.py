"""Implements `econode exec --forget`: sellers delete what they keep of this project."""

import os
import time
from collections.abc import Iterator
from contextlib import closing

from econode.client.address import TOKEN_VARIABLE, read_token_variable
from econode.exec.describe.options import Options
from econode.exec.display import OWN_FAILURE_EXIT_CODE
from econode.exec.folders.baseline import UNFETCHED_TOPIC, list_unfetched
from econode.exec.folders.history import LEFT_THERE_TOPIC, ProjectHistory
from econode.exec.folders.sending.consent import SELLERS_TOPIC
from econode.exec.formats.messages import Done, Forget
from econode.exec.job import JobStatus
from econode.exec.link import NodeLink, SellerLink
from econode.exec.place.auction import BidCollector, Ties
from econode.exec.place.probes import PROBES_TOPIC
from econode.exec.place.system_answers import name_topic
from econode.exec.transfer import SENT_TOPIC
from econode.problem import Problem
from econode.text.wording import flag

_TIMEOUT_SECONDS = 15.0
_RETRY_SECONDS = 1.0


def forget_project(
    options: Options, link: NodeLink, roots: list[str], status: JobStatus, auction: BidCollector
) -> int:
    """Returns the exit code. Raises Problem."""
    if read_token_variable():  # the node would refuse, but only once the answers are gone
        raise Problem(
            "not-own-work", "only the node's owner can forget a project", where=TOKEN_VARIABLE
        )
    peers = _list_all_sellers(roots)
    if options.on is not None:
        peers = {bid.peer for bid in auction.rank(Ties()).bids}
    if not options.is_confirmed:
        _check_all_fetched(roots)
    if not peers:
        link.display.print_status("no partner has had this project")
    has_failed = False
    reason = ""
    for peer in sorted(peers):
        seller = link.make_seller(peer).with_timeout(_TIMEOUT_SECONDS)
        _forget_answers(roots, peer)
        try:
            for root in roots:
                _forget_root(seller, root)
            link.display.print_status(f"{seller.name} has deleted its files of this project")
        except Problem as problem:
            has_failed = True
            reason = problem.detail
            link.display.print_status(f"not deleted at {reason}")
    if options.on is None and not has_failed:
        for history in _open_each(roots):
            for topic in (UNFETCHED_TOPIC, *history.list_everybodys(LEFT_THERE_TOPIC)):
                history.forget(topic)
    status.report(reason, done=int(not has_failed), failed=int(has_failed), closed=True)
    return OWN_FAILURE_EXIT_CODE if has_failed else 0


def _open_each(roots: list[str]) -> Iterator[ProjectHistory]:
    for root in roots:
        with closing(ProjectHistory(root)) as history:
            yield history


def _list_all_sellers(roots: list[str]) -> set[str]:
    """The sellers that have had the project, from the owner or from a token."""
    sellers = set[str]()
    for history in _open_each(roots):
        for topic in history.list_everybodys(SELLERS_TOPIC):
            sellers.update(map(bytes.decode, history.read(topic)))
    return sellers


def _check_all_fetched(roots: list[str]) -> None:
    for history in _open_each(roots):
        jobs = list_unfetched(history, of_all_tokens=True)
        if jobs:
            detail = f"any results of these jobs would be lost: {', '.join(jobs)}"
            remedy = (
                f"fetch each, as by `econode job fetch {jobs[0]}`, or add "
                + flag("--yes")
                + " to drop them"
            )
            raise Problem("not-confirmed", detail, remedy=remedy)


def _forget_answers(roots: list[str], peer: str) -> None:
    for history in _open_each(roots):
        for topic in (f"answers {peer}", f"matches {peer}", f"approved {peer}", PROBES_TOPIC):
            for name in history.list_everybodys(topic):
                history.forget(name)
        history.forget(name_topic(peer))
        history.forget(SENT_TOPIC, [peer.encode()])


def _forget_root(seller: SellerLink, root: str) -> None:
    path = os.fsencode(root)
    deadline_s = time.monotonic() + _TIMEOUT_SECONDS
    while not seller.ask(Forget(path), Done).is_taken:
        if time.monotonic() > deadline_s:
            raise seller.make_problem("it is storing other files; try again later")
        time.sleep(_RETRY_SECONDS)
    with closing(ProjectHistory(root)) as history:
        for topic in history.list_everybodys(SELLERS_TOPIC):
            history.forget(topic, [seller.peer.encode()])
