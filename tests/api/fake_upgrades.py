"""Versions of the semantics of a fake node: its only member executes 2."""

import trio

from crdt import facts
from identity.keys import parse_peer_id
from node.schemas import upgrades as service_upgrades
from node.schemas.facts import describe_fact
from node.schemas.operations import Executed
from node.schemas.refusals import explain_reason

NOW, NEXT = 1, 2


class FakeUpgrades:
    """Stands for the node's UpgradeService."""

    def __init__(self, peer_id: str) -> None:
        self._peer_id = peer_id
        self._has_consented = False

    async def show(self) -> service_upgrades.Upgrades:
        await trio.lowlevel.checkpoint()
        return service_upgrades.Upgrades(
            committee="main",
            semantics=NOW,
            epoch=3,
            start=20,
            program="1.1.0",
            supported=NEXT,
            n=1,
            q=1,
            members=(
                service_upgrades.UpgradeMember(
                    self._peer_id, NEXT, "1.1.0", NEXT if self._has_consented else None
                ),
            ),
            versions=(
                service_upgrades.Version(NOW, "what every log begins with", 0, 0),
                service_upgrades.Version(NEXT, "twice the fee", None, None),
            ),
        )

    async def consent(self, semantics: int) -> Executed:
        await trio.lowlevel.checkpoint()
        if semantics <= NOW:
            raise explain_reason("semantics_passed")
        if semantics > NEXT:
            raise explain_reason("not_announced")
        self._has_consented = True
        fact = facts.UpgradeConsented(account=parse_peer_id(self._peer_id), semantics=semantics)
        described = describe_fact(fact)
        return Executed(operation="00" * 32, position=21, fact=described)
