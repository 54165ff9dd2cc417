"""A buyer and three sellers of models, each of another owner, made by `up` and `join`."""

import tomllib
from contextlib import closing, contextmanager

import httpx
import tomlkit

from devnet.bench.jobs.night import Night
from devnet.bench.jobs.sites import Loopback
from devnet.processes import stop_all
from node.home.folder import Home
from tests.models.owners import list_models, make_client
from tests.waiting import wait_until

SELLERS = "one", "two", "cheap"
NAMES = "buyer", *SELLERS


class Market:
    def __init__(self, night):
        self.night, self.lab = night, night.lab
        night.gather(SELLERS)
        self.ids = {name: self.lab.type(name, "id")["peer_id"] for name in SELLERS}
        for name in SELLERS:
            self.lab.wait_trading(name)
            self.lab.type(name, "stake", "bond", "1000")
        self._settings = Home(self.lab.folder / "buyer").path / "config.toml"
        self._usual = self._settings.read_text()
        self._tokens = 0

    def sell(self, name, url, *more):
        price = ("--token-price", "500/2000") if name == "cheap" else ()
        self.lab.type(name, "serve", "--openai", url, "--permanent", *price, *more)

    def restart_buyer(self, settings=""):
        stop_all([self.lab.nodes["buyer"]])
        document = tomlkit.parse(self._usual)
        for section, values in tomllib.loads(settings).items():
            document[section].update(values)
        self._settings.write_text(tomlkit.dumps(document))
        self.night.switch_on("buyer")
        self.lab.wait_trading("buyer")

    def connect(self, model, sellers=3, spend="500/day"):
        self._tokens += 1
        client = make_client(self.lab, f"t{self._tokens}", "--spend", spend)
        client.name = f"t{self._tokens}"
        wait_until(lambda: list_models(client).get(model, {}).get("sellers") == sellers, model, 60)
        return closing(client)

    def connect_owner(self):
        home = Home(self.lab.folder / "buyer")
        headers = {"authorization": f"Bearer {home.load_token()}"}
        url = f"{home.load_info().api_url}/openai/v1"
        return httpx.Client(base_url=url, headers=headers, timeout=120, trust_env=False)

    def read_records(self, client, model):
        sources = client.get(f"models/{model}").json()["sources"]
        records = {source["seller"]: source["record"] for source in sources}
        return {name: records[peer] for name, peer in self.ids.items() if peer in records}

    def name_seller(self, answer):
        return next(name for name, peer in self.ids.items() if peer == answer["usage"]["seller"])

    def read_standing(self, name):
        with self.lab.connect("buyer") as node:
            standings = node.ask("GET", "/v1/standings")["standings"]
        return next(each for each in standings if each["peer_id"] == self.ids[name])


@contextmanager
def open_market(folder):
    with closing(Night(folder, Loopback(NAMES), NAMES, {})) as night:
        yield Market(night)
        assert not [x for x in night.lab.nodes.values() if "Traceback" in x.log_path.read_text()]
        assert night.lab.count_burned() == 0


def ask(client, model, text="Hi", **more):
    body = {"model": model, "messages": [{"role": "user", "content": text}]} | more
    return client.post("chat/completions", json=body)
