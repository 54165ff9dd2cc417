"""A network made by `up` and `join`, whose sellers are functions of the test's own process."""

from contextlib import ExitStack, closing

import pytest

import econode
from devnet.bench.jobs.owners import BenchOwners
from devnet.bench.jobs.sites import Loopback

BUYER, *SELLERS = NAMES = "ann", "bob", "cy", "di"


class Bazaar:
    """Ann is the founder and buys. The others have bonds."""

    def __init__(self, owners):
        self.owners, self.lab, self.ids = owners, owners.lab, owners.ids
        self.offers = {}

    def open(self):
        self.owners.switch_on(BUYER, "--no-share")
        self.lab.wait_trading(BUYER)
        for name in SELLERS:
            words = ("join", self.owners.invite(BUYER), "--no-share")
            self.lab.start(name, *words, *self.owners.site.list_options(name))
        for name in NAMES:
            self.lab.wait_trading(name)
            self.ids[name] = self.lab.connect(name).ask("GET", "/v1/status")["peer_id"]
        for name in SELLERS:
            self.lab.type(name, "stake", "bond", "1000")

    def sell(self, seller, name, function, price, *, doc="Shouts.", **terms):
        """Offer `function`, which takes bytes. The same `doc` gives the same id."""

        def run(data):
            return b"sample" if data == b"sample" else function(data)

        run.__doc__ = doc
        offer = econode.capability(run, name=name, price=price, sample=b"sample", **terms)
        self.offers[seller, name] = stack = ExitStack()
        stack.enter_context(offer.offered(self.lab.folder / seller))
        self.lab.wait_offer(BUYER, name, self.ids[seller])

    def withdraw_all(self):
        while self.offers:
            self.offers.popitem()[1].close()

    def list_sellers(self, capability, buyer=BUYER):
        """The rows of `peers` for a capability, by the sellers' names here."""
        markets = self.lab.connect(buyer).ask("GET", "/v1/standings")["markets"]
        rows = {
            seller["peer_id"]: seller
            for market in markets
            if market["capability"] == capability
            for seller in market["sellers"]
        }
        return {name: rows[peer] for name, peer in self.ids.items() if peer in rows}

    def read_counts(self, capability):
        return {name: (x["right"], x["wrong"]) for name, x in self.list_sellers(capability).items()}


@pytest.fixture(scope="module")
def founded_bazaar(tmp_path_factory):
    owners = BenchOwners(tmp_path_factory.mktemp("bazaar"), NAMES, Loopback(NAMES))
    with closing(owners.lab):
        bazaar = Bazaar(owners)
        bazaar.open()
        yield bazaar


@pytest.fixture
def bazaar(founded_bazaar):
    yield founded_bazaar
    founded_bazaar.withdraw_all()


@pytest.fixture
def node(bazaar):
    with bazaar.lab.connect(BUYER) as node:
        yield node
