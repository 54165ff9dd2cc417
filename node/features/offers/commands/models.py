"""Keeps the models of `econode serve --openai` on offer until Ctrl-C."""

import os
import re
import threading
import time
from collections.abc import Sequence
from contextlib import closing, suppress
from typing import Any

import httpx
import msgspec
from msgspec.structs import replace

from econode.client.authorities import make_context
from econode.errors import Error
from node.client.client import connect
from node.commands.common import hint, render_pairs, show
from node.features.models import routes
from node.features.models.schemas import (
    JOBS_MAX,
    NAME_PATTERN,
    ModelOffer,
    ModelOfferRequest,
    ServedModel,
)
from node.home.folder import Home
from node.machine.signals import stop_on_signal
from node.problem import Problem
from node.text.causes import name_cause

KEY_VARIABLE = "ECONODE_MODEL_KEY"
JOBS_USUAL, JOBS_OF_VLLM = 4, 64
RENEW_SECONDS, LIST_SECONDS = 1.0, 5.0
_ANSWER_SECONDS = 10.0


class _Listed(msgspec.Struct, frozen=True):
    id: str
    owned_by: str | None = None


class _List(msgspec.Struct, frozen=True):
    data: list[_Listed]


class ModelServer:
    """The seller's OpenAI-compatible server. `chosen` are the models to sell, or none for all;
    `name` replaces the name of the only one. The methods raise Problem."""

    def __init__(self, url: str, chosen: Sequence[str], name: str | None) -> None:
        self.url, self._chosen, self._name = _complete(url), chosen, name
        self.key = os.environ.get(KEY_VARIABLE, "").strip()
        if not re.fullmatch("[!-~]*", self.key):
            detail = "expected an API key without spaces, in ASCII"
            raise Problem("invalid-option", detail, where=KEY_VARIABLE, remedy="copy it again")
        try:
            self._client = httpx.Client(
                headers={"authorization": f"Bearer {self.key}"} if self.key else {},
                timeout=_ANSWER_SECONDS,
                trust_env=False,
                verify=self.url.startswith("https:") and make_context(),
            )
        except Error as error:
            raise Problem(error.type, error.detail, remedy=error.remedy) from None

    def close(self) -> None:
        self._client.close()

    def list_models(self) -> tuple[ServedModel, ...]:
        found = {_name_model(each.id): each.id for each in self._fetch_list()}
        if missing := [x for x in self._chosen if x not in found and x not in found.values()]:
            detail = f"the server has no model {missing[0]!r}; it has: {', '.join(found)[:500]}"
            raise Problem("cannot-serve", detail, where="--model", remedy="name one of these")
        if self._chosen:
            found = {x: id_ for x, id_ in found.items() if {x, id_} & set(self._chosen)}
        if self._name is not None and len(found) > 1:
            detail = f"expected one model to give the name to, got {len(found)}"
            raise Problem("cannot-serve", detail, where="--name", remedy="choose it with --model")
        if not found:
            raise Problem("cannot-serve", "the server has no models", remedy="load one first")
        models = tuple(ServedModel(self._name or name, id_) for name, id_ in sorted(found.items()))
        for model in models:
            if not re.fullmatch(NAME_PATTERN, model.name):
                detail = f"expected a name of letters, digits and ._:/@+-, got {model.name[:200]!r}"
                raise Problem("cannot-serve", detail, remedy="give one: --model ID --name NAME")
        return models

    def count_slots(self) -> int:
        """How many requests it runs at once: llama.cpp says so, and vLLM batches many."""
        owners = {each.owned_by for each in self._fetch_list()}
        if "llamacpp" in owners:
            with suppress(httpx.HTTPError, ValueError, LookupError, TypeError):
                told = self._client.get(f"{self.url.removesuffix('/v1')}/props").json()
                return min(max(int(told["total_slots"]), 1), JOBS_MAX)
        return JOBS_OF_VLLM if "vllm" in owners else JOBS_USUAL

    def _fetch_list(self) -> list[_Listed]:
        where, remedy = f"{self.url}/models", "give the address that OpenAI's clients would use"
        try:
            response = self._client.get(where)
            if response.is_success:
                return msgspec.json.decode(response.content, type=_List).data
            detail = f"expected a list of models, got status {response.status_code}"
            if response.status_code in (401, 403):
                remedy = f"put the server's API key into the variable {KEY_VARIABLE}"
            elif response.status_code == 503:
                remedy = "wait until the server has loaded its model"
        except httpx.HTTPError as error:
            detail, remedy = f"the server cannot be reached: {name_cause(error)}", "start it first"
        except ValueError as error:
            detail = f"expected a list of models: {error}"
        raise Problem("cannot-serve", detail, where=where, remedy=remedy)


def _complete(url: str) -> str:
    """The base address, with the /v1 that people leave out."""
    with suppress(httpx.InvalidURL):
        parsed = httpx.URL(url if "://" in url else f"http://{url}")
        if parsed.scheme in ("http", "https") and parsed.host and not parsed.userinfo:
            return str(parsed.copy_with(path=parsed.path.rstrip("/") or "/v1", query=None))
    detail = "expected an address without a password, such as http://127.0.0.1:8080/v1"
    raise Problem(
        "invalid-option", detail, where="--openai", remedy=f"a key goes in {KEY_VARIABLE}"
    )


def _name_model(id_: str) -> str:
    """llama.cpp names a model by its file's path, which differs from seller to seller."""
    if id_.endswith(".gguf") or id_.startswith(("/", ".")):
        return re.split(r"[/\\]", id_.rstrip("/"))[-1].removesuffix(".gguf")
    return id_


def sell(home: Home, server: ModelServer, terms: dict[str, Any], as_json: bool) -> dict[str, Any]:
    """Offer the server's models until Ctrl-C or SIGTERM; then the offer's last state."""
    terms = terms | {"jobs": terms["jobs"] or server.count_slots()}
    wanted = ModelOfferRequest(server.url, server.list_models(), server.key, **terms)
    stop, lease = threading.Event(), _Lease(home, as_json)
    lease.renew(wanted, is_first=True)
    with stop_on_signal(stop.set):
        pairs = [
            ("offered", ", ".join(model.name for model in wanted.models)),
            ("price", f"{wanted.price_in} credits a million tokens in, {wanted.price_out} out"),
            ("at once", f"{wanted.jobs} calls"),
        ]
        show(None, False, lambda: [] if as_json else render_pairs(pairs))
        hint("Ctrl-C withdraws it", as_json)
        watch = _Watch(server, wanted.models, stop, as_json)
        threading.Thread(target=watch.run, daemon=True).start()
        try:
            while not stop.wait(RENEW_SECONDS):
                lease.renew(replace(wanted, models=watch.models))
            while lease.renew(replace(wanted, models=())) and lease.state.under_way:
                time.sleep(RENEW_SECONDS / 5)
        finally:
            stop.set()
    hint("withdrawn", as_json)
    state: dict[str, Any] = msgspec.to_builtins(lease.state)
    return state | {"models": [model.name for model in wanted.models]}


class _Watch:
    """Follows the server's models in a thread, so that a busy server does not end the lease."""

    def __init__(
        self,
        server: ModelServer,
        models: tuple[ServedModel, ...],
        stop: threading.Event,
        as_json: bool,
    ) -> None:
        self._server, self.models, self._stop, self._as_json = server, models, stop, as_json

    def run(self) -> None:
        while not self._stop.wait(LIST_SECONDS if self.models else RENEW_SECONDS):
            try:
                found = self._server.list_models()
                news = f"offered now: {', '.join(model.name for model in found)}"
            except Problem as problem:
                found, news = (), f"nothing is offered until the server is back: {problem.detail}"
            if found != self.models:
                self.models = found
                hint(news, self._as_json)


class _Lease:
    """Renews the offer, also across restarts of the node, and prints what was done meanwhile."""

    def __init__(self, home: Home, as_json: bool) -> None:
        self._home, self._as_json, self._is_away = home, as_json, False
        self.state = ModelOffer(0, 0, 0, 0, 0, "")

    def renew(self, wanted: ModelOfferRequest, *, is_first: bool = False) -> bool:
        """False if the node is away. Raises Problem for what it refuses."""
        try:
            with closing(connect(self._home)) as client:
                now = client.call(routes.OFFER, wanted)
        except Problem as problem:
            if is_first or problem.status not in (503, 504):
                raise
            if not self._is_away:
                hint("the node is unreachable; the offer resumes when it is back", self._as_json)
            self._is_away = True
            return False
        if self._is_away:
            hint("the node is back: offered again", self._as_json)
        elif not is_first and not self._as_json:
            show(None, False, lambda: _tell(self.state, now))
        self.state, self._is_away = now, False
        return True


def _tell(before: ModelOffer, now: ModelOffer) -> list[str]:
    lines = []
    if now.tokens_in > before.tokens_in or now.done > before.done:
        read, written = now.tokens_in - before.tokens_in, now.tokens_out - before.tokens_out
        lines.append(f"{now.done - before.done} answered, {read} tokens in, {written} out")
    if now.failed > before.failed:
        lines.append(f"{now.failed - before.failed} failed: {' '.join(now.failure.split())}")
    return [f"{time.strftime('%H:%M:%S')}  {line}" for line in lines]
