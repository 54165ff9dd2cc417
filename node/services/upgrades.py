"""Implements the API calls that show and upgrade a committee's version of the consensus rules."""

from itertools import islice

import trio

from crdt.facts import EpochBegan, Fact, UpgradeConsented
from identity.keys import compute_peer_id
from node.monitoring.versions import make_rules_feature_name
from node.place import Place
from node.schemas import upgrades as service
from node.schemas.operations import Executed
from node.schemas.refusals import explain_reason
from node.services.orders import order_fact
from node.version import get_version
from protocols.ledger.operations.upgrades import ConsentUpgrade
from protocols.ledger.semantics import SUPPORTED, VERSIONS

_PARTNERS_MAX = 100
_ASK_SECONDS_MAX = 5.0


class UpgradeService:
    """Reports which version of the consensus rules a committee uses, and submits this member's
    consent to an upgrade.

    As in `NodeService`, any method may raise `Problem` or be cancelled.
    """

    def __init__(self, place: Place) -> None:
        self._place = place

    async def show(self) -> service.Upgrades:
        answers = await self._query_rules_support()
        state = self._place.chain.state
        committee = state.committee
        announced = state.announced()
        consents = state.consents()
        founding_version = state.founding_semantics
        return service.Upgrades(
            committee=self._place.name,
            semantics=committee.semantics,
            epoch=committee.epoch,
            start=committee.start,
            program=get_version(),
            supported=SUPPORTED,
            n=committee.n,
            q=committee.q,
            members=tuple(
                service.UpgradeMember(
                    peer_id=compute_peer_id(key),
                    semantics=announced[key].semantics if key in announced else founding_version,
                    program=announced[key].program if key in announced else "",
                    consents=consents.get(key),
                )
                for key in committee.members
            ),
            versions=tuple(self._list_versions()),
            too_old=tuple(peer for peer, answer in answers.items() if answer is False),
            unreachable=tuple(peer for peer, answer in answers.items() if answer is None),
        )

    async def _query_rules_support(self) -> dict[str, bool | None]:
        """Whether each other account's node supports our newest rules; None if unreachable."""
        node = self._place.node
        books = self._place.chain.state.books
        accounts = books.stake.accounts() if books.semantics < SUPPORTED else ()
        # Used invitations and replaced keys leave empty accounts, with no node behind them.
        others = (
            key
            for key in accounts
            if key != node.key.public
            and any(books.stake.get(key, bucket) for bucket in ("free", "bonded"))
        )
        answers: dict[bytes, bool | None] = dict.fromkeys(islice(others, _PARTNERS_MAX))

        async def ask(key: bytes) -> None:
            with trio.move_on_after(_ASK_SECONDS_MAX):
                answers[key] = await node.transport.features.ask(
                    key, make_rules_feature_name(SUPPORTED)
                )

        async with trio.open_nursery() as nursery:
            for key in answers:
                nursery.start_soon(ask, key)
        return {compute_peer_id(key): answer for key, answer in answers.items()}

    async def consent(self, semantics: int) -> Executed:
        """Consent to version `semantics` of the rules.

        Returns the recorded consent, or the fact `epoch_began` if this consent completes the
        upgrade. Problems: not-a-member, semantics-passed, not-announced, too-few-announced,
        already-consented.
        """
        if semantics > SUPPORTED:
            raise explain_reason("not_announced")
        me = self._place.node.key.public
        consented = UpgradeConsented(account=me, semantics=semantics)
        return await order_fact(
            self._place, ConsentUpgrade(semantics), lambda fact: _is_about(fact, consented)
        )

    def _list_versions(self) -> list[service.Version]:
        state = self._place.chain.state
        changes: dict[int, str] = {version.number: version.changes for version in VERSIONS}
        founding_version = state.founding_semantics
        first_epochs = {founding_version: 0} | {
            version: epoch for epoch, version in state.switches()
        }
        versions = []
        for number in sorted(
            version for version in {*changes, *first_epochs} if version >= founding_version
        ):
            epoch = first_epochs.get(number)
            committee = None if epoch is None else self._place.chain.find_committee(epoch)
            versions.append(
                service.Version(
                    semantics=number,
                    changes=changes.get(number),
                    epoch=epoch,
                    position=None if committee is None else committee.start,
                )
            )
        return versions


def _is_about(fact: Fact, consented: UpgradeConsented) -> bool:
    """Whether the fact is this node's consent, or the epoch that the consent began."""
    if isinstance(fact, EpochBegan):
        return fact.semantics == consented.semantics
    return isinstance(fact, UpgradeConsented) and fact.account == consented.account
