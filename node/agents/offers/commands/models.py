"""`econode serve --openai`: keeps a server's models on offer until Ctrl-C, or permanently."""

import os
import re
import threading
import time
from contextlib import closing
from typing import Any

import msgspec
from msgspec.structs import replace

from econode.text.quantities import format_count
from node.client.client import connect
from node.commands.common import hint, render_pairs, show
from node.home.config_calls import SERVERS_MAX, ModelServer
from node.home.config_edits import set_model_server
from node.home.config_file import load_config
from node.home.folder import Home
from node.machine.signals import stop_on_signal
from node.models import keys, routes
from node.models.discovery import (
    KEY_VARIABLE,
    LIST_SECONDS,
    Discovery,
    ModelInventory,
    complete_url,
    make_offer,
)
from node.models.schemas import ModelOffer, ModelOfferRequest
from node.problem import Problem

RENEW_SECONDS = 1.0


def read_table(url: str, terms: dict[str, Any]) -> ModelServer:
    """Convert the command's options into a `[[model_server]]` table. Raises Problem."""
    try:
        return msgspec.convert({"url": complete_url(url)} | terms, ModelServer)
    except msgspec.ValidationError as error:
        remedy = "a name has letters, digits and ._:/@+-; see `econode serve --help`"
        raise Problem("invalid-option", str(error), where="--openai", remedy=remedy) from None


def _read_key() -> str:
    key = os.environ.get(KEY_VARIABLE, "").strip()
    if not re.fullmatch("[!-~]{0,4096}", key):
        detail = "expected an API key without spaces, in ASCII"
        raise Problem("invalid-option", detail, where=KEY_VARIABLE, remedy="copy it again")
    return key


def _describe_offer(request: ModelOfferRequest, left_out: tuple[str, ...]) -> list[tuple[str, str]]:
    prices = f"{request.price_out} out, {request.get_price_cached()} cached"
    return [
        ("offered", ", ".join(model.name for model in request.models)),
        ("price", f"{format_count(request.price_in, 'credit')} a million tokens in, {prices}"),
        ("at once", format_count(request.jobs, "call")),
        ("buyers", ", ".join(request.buyers or ["all"])),
        *(("left out", note) for note in left_out),
    ]


def sell_permanently(home: Home, table: ModelServer, as_json: bool) -> None:
    """Write the offer into config.toml, where the node finds it. Raises Problem."""
    tables = load_config(home.config_path).model_server
    earlier = [server for server in tables if complete_url(server.url) == table.url]
    if earlier and table.buyers is None:  # a forgotten option must not let everybody in
        table = replace(table, buyers=earlier[-1].buyers)
    if len(tables) - len(earlier) >= SERVERS_MAX:
        detail = f"a node sells the models of at most {SERVERS_MAX} servers"
        raise Problem("too-many-offers", detail, remedy="end an offer with --withdraw")
    key = _read_key() or keys.read_keys(home.path).get(table.url, "")
    with closing(Discovery(table.url, key, table.models, table.name)) as discovery:
        stock = discovery.fetch_inventory(is_strict=True)
    keys.set_key(home.path, table.url, key)
    _remove_tables(home, table.url)
    settings = {
        name: value for name, value in msgspec.to_builtins(table).items() if value is not None
    }
    set_model_server(home.config_path, table.url, settings)
    pairs = _describe_offer(make_offer(table, key, stock), stock.left_out)
    if earlier:
        pairs.append(("replaces", "this server's earlier offer, with its models and prices"))
    summary = {"url": table.url, "models": [model.name for model in stock.models]}
    show(summary, as_json, lambda: render_pairs(pairs))
    hint(
        "within seconds the node offers them, whenever it and the server run; --withdraw ends that",
        as_json,
    )


def withdraw(home: Home, url: str, as_json: bool) -> None:
    """Remove a permanent offer. Raises Problem."""
    if not _remove_tables(home, url := complete_url(url)):
        offered = ", ".join(server.url for server in load_config(home.config_path).model_server)
        detail = f"config.toml has no [[model_server]] at {url}; it has: {offered or 'none'}"
        raise Problem("not-found", detail, remedy="Ctrl-C ends an offer that is not permanent")
    keys.set_key(home.path, url, "")
    show({"withdrawn": url}, as_json, lambda: render_pairs([("withdrawn", url)]))


def _remove_tables(home: Home, url: str) -> bool:
    """Remove from config.toml every `[[model_server]]` table for the server at `url`, however it
    spells that address. Returns False if there was none.
    """
    tables = load_config(home.config_path).model_server
    spellings = {server.url for server in tables if complete_url(server.url) == url}
    for spelling in spellings:
        set_model_server(home.config_path, spelling, None)
    return bool(spellings)


def sell(home: Home, table: ModelServer, as_json: bool) -> None:
    """Offer the server's models until Ctrl-C or SIGTERM. Raises Problem."""
    with closing(Discovery(table.url, _read_key(), table.models, table.name)) as discovery:
        stock = discovery.fetch_inventory(is_strict=True)
        request = make_offer(table, discovery.key, stock)
        stop = threading.Event()
        lease = _Lease(home, as_json)
        lease.renew(request, is_first=True)
        with stop_on_signal(stop.set):
            pairs = _describe_offer(request, (*stock.left_out, *lease.state.left_out))
            show(None, False, lambda: [] if as_json else render_pairs(pairs))
            hint("Ctrl-C withdraws it; with --permanent it lasts without this command", as_json)
            poller = _ModelPoller(discovery, stock, stop, as_json)
            threading.Thread(target=poller.run, daemon=True).start()
            try:
                while not stop.wait(RENEW_SECONDS):
                    lease.renew(make_offer(table, discovery.key, poller.stock))
                while lease.renew(replace(request, models=())) and lease.state.under_way:
                    time.sleep(RENEW_SECONDS / 5)
            finally:
                stop.set()
    hint("withdrawn", as_json)
    state: dict[str, Any] = msgspec.to_builtins(lease.state)
    show(state | {"models": [model.name for model in request.models]}, as_json, list)


class _ModelPoller:
    """Polls the server's model list in a thread, so that a slow server does not delay the renewal
    of the offer."""

    def __init__(
        self, discovery: Discovery, stock: ModelInventory, stop: threading.Event, as_json: bool
    ) -> None:
        self._discovery = discovery
        self.stock = stock
        self._stop = stop
        self._as_json = as_json

    def run(self) -> None:
        last_status = _describe_stock(self.stock)
        while not self._stop.wait(LIST_SECONDS if self.stock.models else RENEW_SECONDS):
            try:
                self.stock = self._discovery.fetch_inventory()
                status = _describe_stock(self.stock)
            except Problem as problem:
                self.stock = ModelInventory((), (), self.stock.jobs)
                status = f"nothing is offered until the server is back: {problem.detail}"
            if status != last_status:
                last_status = status
                hint(status, self._as_json)


def _describe_stock(stock: ModelInventory) -> str:
    return "; ".join(
        [f"offered now: {', '.join(model.name for model in stock.models)}", *stock.left_out]
    )


class _Lease:
    """Renews the offer of models, even across restarts of the node, and prints the calls that were
    answered or failed since the last renewal.
    """

    def __init__(self, home: Home, as_json: bool) -> None:
        self._home = home
        self._as_json = as_json
        self._is_unreachable = False
        self.state = ModelOffer(0, 0, 0, 0, 0, "")

    def renew(self, request: ModelOfferRequest, *, is_first: bool = False) -> bool:
        """Renew the offer. Returns False if the node is unreachable; raises Problem if it
        refuses."""
        try:
            with closing(connect(self._home)) as client:
                current = client.call(routes.OFFER, request)
        except Problem as problem:
            if is_first or problem.status not in (503, 504):
                raise
            if not self._is_unreachable:
                hint("the node is unreachable; the offer resumes when it is back", self._as_json)
            self._is_unreachable = True
            return False
        if self._is_unreachable:
            hint("the node is back: offered again", self._as_json)
        elif not is_first and not self._as_json:
            show(None, False, lambda: _describe_changes(self.state, current))
        self.state = current
        self._is_unreachable = False
        return True


def _describe_changes(before: ModelOffer, current: ModelOffer) -> list[str]:
    lines = []
    if current.tokens_in > before.tokens_in or current.done > before.done:
        read = current.tokens_in - before.tokens_in
        written = current.tokens_out - before.tokens_out
        lines.append(f"{current.done - before.done} answered, {read} tokens in, {written} out")
    if current.failed > before.failed:
        lines.append(
            f"{current.failed - before.failed} failed: {' '.join(current.failure.split())}"
        )
    lines += [f"left out: {note}" for note in current.left_out if note not in before.left_out]
    return [f"{time.strftime('%H:%M:%S')}  {line}" for line in lines]
