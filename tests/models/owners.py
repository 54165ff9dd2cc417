"""Two owners, made by `up` and `join`: one sells models, and the other has tokens for them."""

import json
from contextlib import closing, contextmanager

import httpx
import pytest

from devnet.bench.jobs.lab import Lab
from node.home.folder import Home
from tests.waiting import wait_until


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with closing(Lab(tmp_path_factory.mktemp("owners"), ["seller", "buyer"])) as lab:
        lab.pair()
        yield lab
        assert not [x for x in lab.nodes.values() if "Traceback" in x.log_path.read_text()]


def make_client(lab, name, *options):
    """A client of the buyer's node, with the README's token unless `options` describe another."""
    made = lab.type(
        "buyer", "token", "new", name, "--may", "models", *options or ("--spend", "500/day")
    )
    url = Home(lab.folder / "buyer").load_info().api_url
    client = httpx.Client(base_url=f"{url}/openai/v1", timeout=120, trust_env=False)
    client.headers["authorization"], client.key, client.url = (
        f"Bearer {made['secret']}",
        made["secret"],
        url,
    )
    return client


def list_models(client):
    return {each["id"]: each for each in client.get("models").json()["data"]}


@contextmanager
def selling(lab, client, url):
    """Sell a server permanently; yields the name of its first model once the buyer lists that."""
    name, *_ = lab.type("seller", "serve", "--openai", url, "--permanent")["models"]
    try:
        wait_until(lambda: name in list_models(client), "the model", 60)
        yield name
    finally:
        lab.type("seller", "serve", "--openai", url, "--withdraw")


def read_events(response):
    lines = (line[5:].strip() for line in response.text.splitlines() if line.startswith("data:"))
    return [json.loads(line) for line in lines if line != "[DONE]"]
