"""Builds and runs the services that a node has in one committee.

The services share the node's `Place` in that committee: its copy of the committee's log, its
consensus state and its account.
"""

from functools import partial

from node.feature import load_features
from node.monitoring.evidence import Docket
from node.monitoring.fact_lines import FactLines, tell_submitted
from node.monitoring.metrics import Telemetry
from node.monitoring.versions import Announcer
from node.network.replication.blob_pins import BlobPinner
from node.pbft.journal import Journal
from node.place import Place
from node.services.trading import list_trading_alarms
from protocols.pbft.pool import VerifiedOperation


class CommitteeServices:
    """The services of the node's core and of all features, in one committee.

    Call `join` first, then `run`.
    """

    def __init__(self, place: Place) -> None:
        self.place = place
        self.services = place.services
        place.account.observe = self.services[Telemetry].observe_commit
        place.account.tell = self._log_submitted
        for feature in load_features():
            is_idle = feature.is_idle_on(place.node)
            self.services.build(feature.per_committee, place, is_idle=is_idle)
        self.services.add(Announcer(place))
        self.services.alarms.append(partial(list_trading_alarms, place))
        if place.light is not None:
            self.services.alarms.append(place.light.list_alarms)

    def _log_submitted(self, request: VerifiedOperation) -> None:
        tell_submitted(request, self.place.committee, self.place.name)

    async def join(self) -> None:
        """Subscribe the services to the committee's log, and begin to take part in it."""
        place = self.place
        services = self.services
        node = self.place.node
        place.account.open_journal(Journal(node.home.journal_path / place.id.hex()))
        await services.load()
        keeper = services.share(
            BlobPinner(place.chain.state, node.blobs.store.store, node.key.public)
        )
        meter = services[Telemetry].meter(place)
        for listener in (place.account, *services.listeners, meter, FactLines(place), keeper):
            node.driver.add_listener(place.id, listener)
        node.driver.add_accuser(place.id, partial(services[Docket].on_votes, place))
        await place.join()

    async def run(self) -> None:
        """Resend pending operations and run the services, until cancelled."""
        place = self.place
        self.services[Announcer].announce()
        async with place.node.ledger.troubles.open_supervised_nursery() as parts:
            parts.start_vital(place.account.run)
            parts.start_vital(place.payer.run)
            if place.light is not None:
                parts.start_vital(place.light.run)
            self.services.start(parts)
            parts.start_soon(self.services[BlobPinner].recall, place.node.ledger, place.id)
