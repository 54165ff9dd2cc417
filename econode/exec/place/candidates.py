"""A seller that can run a command, with all that its probes have shown."""

from collections.abc import Iterable, Iterator

import msgspec

from econode.exec.describe.options import Options
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.formats.messages import Done
from econode.exec.formats.queue_messages import NO_BID
from econode.exec.link import SellerLink
from econode.exec.place.system_answers import SystemAdvice
from econode.exec.place.system_choice import SystemUse
from econode.project.target import TargetPlatform
from econode.schemas.commands import CommandBid
from econode.text.quantities import render_duration
from econode.text.wording import Message, Text, flag, join


class Candidate(msgspec.Struct, frozen=True):
    """`terms` are its response to the last probe for `program`, and `target` is its platform.

    With a `system`, the command is to run in this machine's. The user may not have agreed yet.
    """

    bid: CommandBid
    seller: SellerLink
    program: str
    terms: Done
    target: TargetPlatform
    system: SystemUse | None
    is_system_advised: bool
    """Whether it runs the command in its own system, and would take this one."""

    @property
    def peer(self) -> str:
        return self.bid.peer

    @property
    def has_open_question(self) -> bool:
        """Whether the user has yet to agree to some of the system that it would get."""
        return self.system is not None and bool(self.system.list_open())

    def describe_limits(self, options: Options) -> Message:
        return join("; ", self._list_limits(options))

    def _list_limits(self, options: Options) -> Iterator[Text]:
        name = self.seller.name
        if limit_s := options.time_limit_s or self.terms.time_limit_s:
            limit = render_duration(1_000 * limit_s)
            yield f"{name} sends TERM after {limit} of run time, and kills a minute later"
        if options.bid and self.bid.rate:
            multiple = f"{options.bid / NO_BID:g} times the rate"
            yield f"it bids {multiple} for the next turn, and pays extra only if others wait"
        elif options.bid:
            condition = " counts only if that machine is yours"
            yield f"work at {name} is free, so " + flag("--urgent") + condition
        if self.terms.gpus and options.gpus is None:
            line = f"a command at {name} gets a GPU, and may wait for it; "
            yield line + flag("--gpus", 0) + " declines"


def announce_limits(options: Options, candidate: Candidate) -> None:
    if limits := candidate.describe_limits(options):
        candidate.seller.link.display.print_status_once(limits)


def make_advice(consent: FolderConsent, candidates: Iterable[Candidate]) -> SystemAdvice:
    """The advice on `--system` for a failure at these sellers."""
    sellers = sorted(each.peer for each in candidates if each.is_system_advised)
    return SystemAdvice(consent.project, sellers, bool(consent.token))
