"""Opens polls, casts this node's ballots, and makes sure that they are counted.

A ballot is first published in this node's application data, which survives a restart. There a
representative finds it: the member whose turn it is to submit ("carry") ballots to the committee.
If no representative does so in time, this node submits the ballot itself.
"""

import logging
import unicodedata
from collections.abc import Iterator
from contextlib import suppress

import trio
from msgspec.structs import replace

from crdt.facts import decode_fact
from crdt.facts.polls import BallotsCounted, DelegateNamed, PollTerms
from identity import schema
from identity.errors import InvalidKey
from identity.keys import compute_peer_id, parse_peer_id
from node.extras.polls import schemas
from node.extras.polls.views import read_polls
from node.logger.lines import about
from node.machine.beat import await_beat
from node.network.data.service import DataService
from node.place import NodeContext
from node.problem import Problem, ambiguous, not_found
from node.schemas.operations import Executed
from node.schemas.refusals import explain_reason
from node.service_set import Sample
from node.services.orders import finish, order, order_fact, require_rules
from protocols.extras import ballots
from protocols.ledger.briefs.messages import PART_BYTES_MAX
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.polls import (
    NAMED_MAX,
    Ballot,
    CarryBallots,
    NameDelegate,
    NameVoters,
    OpenPoll,
    WithdrawPoll,
)
from protocols.ledger.polls.model import compute_poll_id, sign_ballot

logger = logging.getLogger("econode.polls")

_RETRY_MS = 4_000


class PollService:
    """Opens, reads and votes in the polls of the committee `main`. Methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._me = node.key.public
        self._data = DataService(node.logs, self._me)
        self._lock = trio.Lock()
        self._own_ms: dict[str, int] = {}
        """For each poll id, when this node next checks whether its ballot was counted. If it was
        not, the node then submits the ballot itself.
        """

    async def list_polls(self) -> schemas.Polls:
        delegate = self._node.main.chain.state.books.delegates.get(self._me)
        return schemas.Polls(
            tuple(await self._read("")), compute_peer_id(delegate) if delegate else None
        )

    async def show(self, prefix: str) -> schemas.Poll:
        if not (found := await self._read(prefix)):
            raise not_found("poll", prefix, "`econode poll list` shows the polls that are held")
        if len(found) > 1:
            raise ambiguous("polls", prefix)
        return found[0]

    async def open(self, wanted: schemas.PollOrder) -> schemas.Poll:
        place = self._node.main
        require_rules(place, SINCE.polls, "there are polls")
        if len(set(map(_fold, wanted.options))) < len(wanted.options):
            raise explain_reason("options_repeat")
        keys = tuple(sorted(set(map(self._read_account, wanted.voters or ()))))
        shares = wanted.threshold_ppm, wanted.turnout_ppm
        terms = PollTerms(wanted.question, wanted.options, *shares, len(keys))
        opened = await order(place, OpenPoll(terms, wanted.duration_ms, keys[:NAMED_MAX]))
        id_ = compute_poll_id(place.committee, self._me, opened.request.operation.nonce)
        # One operation can name only NAMED_MAX voters, so add the others in further ones. If the
        # request is repeated, this continues after the voters that the poll already has.
        while (poll := await self.show(id_.hex())).state == "naming":
            named = NameVoters(id_, keys[poll.voters :][:NAMED_MAX])
            await finish(place, await place.account.submit(named))
        return poll

    async def vote(self, prefix: str, wanted: schemas.BallotOrder) -> schemas.Poll:
        async with self._lock:
            place = self._node.main
            poll = await self.show(prefix)
            choice = _find_option(poll, wanted.option)
            id_ = bytes.fromhex(poll.id)
            if poll.ballot and poll.ballot.option != poll.options[choice]:
                raise explain_reason("ballot_counted")
            if poll.ballot and poll.ballot.counted:
                return poll
            if poll.state != "open":
                raise explain_reason("unknown_poll" if poll.state == "ended" else "voters_missing")
            if not poll.own_weight:
                raise explain_reason("not_a_voter")
            ballot = sign_ballot(self._node.key, place.committee, id_, choice)
            if wanted.now or self._choose_own_ms(poll) <= place.estimate_agreed_ms():
                await order(place, CarryBallots(id_, (ballot,)))
            elif not poll.ballot:
                await self._data.set(ballots.NAMESPACE, poll.id, ballots.encode_ballot(ballot))
        return await self.show(poll.id)

    async def withdraw(self, prefix: str) -> schemas.Poll:
        """Withdraw a poll that this node opened. The committee's conditions are checked here first,
        because a refused operation would cost a fee.
        """
        place = self._node.main
        poll = await self.show(prefix)
        require_rules(place, SINCE.withdrawn_polls, "a poll can be withdrawn")
        if poll.opener != compute_peer_id(self._me):
            raise explain_reason("not_pollster")
        if poll.withdrawn:
            return poll
        if poll.state == "ended" or poll.ballots:
            raise explain_reason("unknown_poll" if poll.state == "ended" else "poll_has_ballots")
        await order(place, WithdrawPoll(bytes.fromhex(poll.id)))
        return await self.show(poll.id)

    async def delegate(self, name: str | None) -> Executed:
        require_rules(self._node.main, SINCE.polls, "there are polls")
        body = NameDelegate(None if name is None else self._read_account(name))
        return await order_fact(self._node.main, body, lambda x: isinstance(x, DelegateNamed))

    async def run(self) -> None:
        """Look after this node's published ballots until cancelled: submit one that no
        representative has submitted in time, and remove one that is counted or whose poll has
        ended.
        """
        while True:
            await await_beat(1.0)
            for id_, ballot in self._list_waiting().items():
                if self._own_ms.get(id_, 0) <= self._node.main.estimate_agreed_ms():
                    with suppress(Problem):  # retried later; a lost ballot is logged
                        await self._see_to(id_, ballot)

    def list_samples(self) -> Iterator[Sample]:
        yield "econode_ballots_waiting", (), len(self._list_waiting())

    async def _see_to(self, id_: str, ballot: Ballot) -> None:
        place = self._node.main
        is_due = id_ in self._own_ms
        self._own_ms[id_] = place.estimate_agreed_ms() + _RETRY_MS
        poll = next(iter(await self._read(id_)), None)
        is_counted = bool(poll and poll.ballot and poll.ballot.counted)
        if poll is None or poll.state == "ended" or is_counted:
            if not is_counted:
                said = "poll %s has ended, and this node has no record that its ballot was counted"
                logger.warning(said, id_[:16], extra=about("ballot_lost"))
            await self._data.set(ballots.NAMESPACE, id_, None)
            del self._own_ms[id_]
        elif is_due:
            await order(place, CarryBallots(bytes.fromhex(id_), (ballot,)))
        else:
            self._own_ms[id_] = self._choose_own_ms(poll)

    def _choose_own_ms(self, poll: schemas.Poll) -> int:
        times = poll.opened_ms or 0, poll.ends_ms or 0
        return ballots.choose_self_submit_ms(
            *times, poll.voters, self._node.main.estimate_agreed_ms()
        )

    def _list_waiting(self) -> dict[str, Ballot]:
        """Return this node's published ballots, by poll id.

        Clients with an API token can write the same application data, so entries that are not
        signed with this node's key are ignored.
        """
        node = self._node
        found = {}
        for id_, held in node.logs.directory.list_namespace(self._me, ballots.NAMESPACE).items():
            with suppress(ValueError):  # the key is not a poll id
                poll = bytes.fromhex(id_)
                ballot = ballots.decode_ballot(self._me, held.value)
                if ballot and ballot == sign_ballot(
                    node.key, node.main.committee, poll, ballot.choice
                ):
                    found[id_] = ballot
        return found

    async def _read(self, prefix: str) -> list[schemas.Poll]:
        place = self._node.main
        if not place.committee.rules.polls:
            return []
        if place.light is None:
            found = await read_polls(place, self._me, prefix)
        else:
            items = await place.light.ask("polls", prefix.encode())
            found = [schema.decode(x, schemas.Poll, size_max=PART_BYTES_MAX) for x in items]
        await self._node.ledger.flush()
        waiting = self._list_waiting()
        return [replace(x, ballot=await self._find_ballot(x, waiting.get(x.id))) for x in found]

    async def _find_ballot(
        self, poll: schemas.Poll, waiting: Ballot | None
    ) -> schemas.OwnBallot | None:
        for row in await self._node.ledger.read_facts(
            self._node.main.id,
            count_max=1,
            kind="ballots_counted",
            task=bytes.fromhex(poll.id),
            account=self._me,
        ):
            if isinstance(fact := decode_fact(row.data), BallotsCounted):
                choice = fact.choices[fact.voters.index(self._me)]
                return schemas.OwnBallot(poll.options[choice], True, row.position)
        if poll.ballot or waiting is None:
            return poll.ballot
        return schemas.OwnBallot(poll.options[waiting.choice], False)

    def _read_account(self, name: str) -> bytes:
        place = self._node.main
        remedy = "give whole PeerIds of accounts, as `econode id` prints them"
        try:
            key = parse_peer_id(name)
        except InvalidKey as error:
            raise Problem("invalid-request", str(error), where=repr(name), remedy=remedy) from None
        if place.light is None and not place.chain.state.stake.has(key):
            raise explain_reason(
                "unknown_account", f"{name} has no account in this network", remedy
            )
        return key


def _fold(option: str) -> str:
    return unicodedata.normalize("NFKC", option).strip().casefold()


def _find_option(poll: schemas.Poll, option: str) -> int:
    if option in poll.options:
        return poll.options.index(option)
    alike = [at for at, each in enumerate(poll.options) if _fold(each) == _fold(option)]
    if len(alike) != 1:
        detail = f"expected one of {', '.join(map(repr, poll.options))}, got {option!r}"
        raise Problem("invalid-request", detail, where="option", remedy="choose one of them")
    return alike[0]
