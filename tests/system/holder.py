"""Somebody with a token of their own for the API of a real node."""

import httpx

from identity import keys
from node.routes import core as core_routes

OTHER = keys.compute_peer_id(keys.PrivateKey(bytes([7]) * 32).public)


class Holder:
    """Somebody with a token of their own. Unlike NodeClient it repeats nothing."""

    def __init__(self, node, name, may="trade", limit=None, period="day"):
        period = None if limit is None else period
        self.node, self.name = node, name
        self.secret = node.client.make_token(name, may, limit, period).secret

    @property
    def options(self):
        headers = {"authorization": f"Bearer {self.secret}"}
        url = self.node.home.load_info().api_url
        return {"base_url": url, "headers": headers, "timeout": 120, "trust_env": False}

    def ask(self, method, path, **options):
        with httpx.Client(**self.options) as http:
            return http.request(method, path, **options)

    def pay(self, amount):
        return self.ask("POST", "/v1/transfers", json={"to": OTHER, "amount": amount})

    def read(self):
        """(spent, reserved)"""
        (found,) = [
            each
            for each in self.node.client.call_pages(core_routes.TOKENS, "tokens").tokens
            if each.name == self.name
        ]
        return found.spent, found.reserved
