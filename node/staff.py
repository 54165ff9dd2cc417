"""The parts of a node that work in one of its places, for its owner and for the committee."""

from functools import partial

from node.agents.agent import Agent, compute_agent_secret
from node.agents.offers import Offers
from node.agents.onward import go_onward
from node.features.auctions.bid_book import BidBook
from node.features.auctions.bidder import Bidder
from node.features.auctions.collector import Collector
from node.features.auctions.solver import Solver
from node.features.market.anomalies import AnomalyDesk
from node.features.market.reporter import Reporter
from node.features.tasks.failures import Failures
from node.features.tasks.key_giver import KeyGiver
from node.features.tasks.run_reports import RunReports
from node.features.tasks.vote_counter import Teller
from node.monitoring.evidence import Docket
from node.monitoring.fact_lines import FactLines, tell_submitted
from node.monitoring.metrics import Telemetry
from node.monitoring.penalties import Penalties
from node.monitoring.spans import TellRun
from node.monitoring.versions import Announcer
from node.place import Place
from node.replication.blob_pins import Keeper
from protocols.pbft.pool import Request


class Staff:
    """`run` it once it has joined. What it shares with other places' staff is given."""

    def __init__(
        self,
        place: Place,
        telemetry: Telemetry,
        docket: Docket,
        bids: BidBook,
        offers: Offers,
        tell_run: TellRun,
        reports: RunReports | None = None,
    ) -> None:
        self.place = place
        self._telemetry, self._docket = telemetry, docket
        place.account.observe, place.account.tell = telemetry.observe_commit, self._tell_submitted
        self.agent = Agent(place, offers, tell_run)
        self.bidder = Bidder(place, compute_agent_secret(place.node.key), bids)
        self.solver = Solver(place)
        self.collector = Collector(place)
        self.key_giver = KeyGiver(place)
        self.teller = Teller(place)
        self.announcer = Announcer(place)
        self.reporter = Reporter(place)
        self.reports = reports or RunReports(place.node)
        self.failures = Failures(place, self.reports)
        self.penalties = Penalties(place, offers.get_name)
        self.anomalies = AnomalyDesk(place)

    def _tell_submitted(self, request: Request) -> None:
        tell_submitted(request, self.place.committee, self.place.name)

    async def join(self) -> None:
        """Listen to what happens in the place, and have the node's driver drive it."""
        place, driver = self.place, self.place.node.driver
        self._keeper = Keeper(
            place.chain.state, place.node.blobs.store.store, place.node.key.public
        )
        for listener in (
            *(place.account, self.agent, self.solver, self.bidder, self.reporter, self.announcer),
            *(self.collector, self.key_giver, self.teller, self.failures, self.penalties),
            self._telemetry.meter(place, self.anomalies),
            FactLines(place),
            self._keeper,
        ):
            driver.add_listener(place.id, listener)
        driver.add_accuser(place.id, partial(self._docket.on_votes, place))
        await place.join()

    async def run(self) -> None:
        """Repeat what was not ordered yet, and do the agent's work, until cancelled."""
        self.announcer.announce()
        async with self.place.node.ledger.troubles.open_parts() as nursery:
            nursery.start_vital(self.place.account.run)
            nursery.start_vital(self.place.payer.run)
            nursery.start_soon(self.agent.run)
            nursery.start_soon(self.solver.run)
            nursery.start_soon(self.bidder.run)
            nursery.start_soon(self.collector.run)
            nursery.start_soon(self.key_giver.run)
            nursery.start_soon(self.teller.run)
            nursery.start_soon(self.reporter.run)
            nursery.start_soon(self.failures.run)
            nursery.start_soon(self.penalties.run)
            nursery.start_soon(self.anomalies.run)
            nursery.start_soon(go_onward, self.place)
            nursery.start_soon(self._keeper.recall, self.place.node.ledger, self.place.id)
