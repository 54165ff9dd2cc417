"""Asks a seller's OpenAI-compatible server for its models, their context lengths, and the number of
requests that it runs at once.

The requests block. `econode serve --openai` and the node both make them in a thread.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import httpx
import msgspec
from msgspec.structs import replace

from econode.client.authorities import make_context
from econode.errors import Error
from node.home.config_calls import JOBS_MAX, ModelServer
from node.models.schemas import ModelOfferRequest, ServedModel
from node.models.traits import (
    describe_at_llamacpp,
    describe_at_ollama,
    is_in_cloud,
    may_share_cache,
)
from node.problem import Problem
from node.text.causes import name_cause
from protocols.calls.metering import CONTEXT_MAX
from protocols.models.model_list import MODELS_MAX, NAME_CHARS_MAX

KEY_VARIABLE = "ECONODE_MODEL_KEY"
DEFAULT_CONCURRENCY = 4
BATCHING_CONCURRENCY = 64
_CONCURRENCY_BY_ENGINE = {"vllm": BATCHING_CONCURRENCY, "sglang": BATCHING_CONCURRENCY, "ollama": 1}
"""The default number of concurrent requests. Ollama runs one per model, and its own queue would not
put the owner's requests first."""
LIST_SECONDS = 5.0
"""The pause between two requests for the model list of a running server."""
_ANSWER_SECONDS = 10.0
_ID_CHARS_MAX = 1_024
_CONTEXT_KEYS = ("max_model_len", "context_length", "max_context_length")
_NUM_CTX = re.compile(r"^num_ctx\s+(\d{1,10})$", re.MULTILINE)


class _List(msgspec.Struct, frozen=True):
    data: list[Any] | None


class ModelInventory(NamedTuple):
    """A server's models to offer, the reasons why others are left out, and the number of calls that
    it can run at once. `loaded_max` is as in `ModelOfferRequest`."""

    models: tuple[ServedModel, ...]
    left_out: tuple[str, ...]
    jobs: int
    loaded_max: int = 0


def make_offer(table: ModelServer, key: str, inventory: ModelInventory) -> ModelOfferRequest:
    """Build the offer of a server's models, with the prices and limits of its settings `table`."""
    prices = (table.price_in, table.price_out)
    concurrency = table.jobs or inventory.jobs
    return ModelOfferRequest(
        table.url,
        inventory.models,
        key,
        *prices,
        concurrency,
        table.buyers,
        table.price_cached,
        inventory.loaded_max,
    )


class Discovery:
    """Queries one server for its models. `chosen` are the models to sell, or empty for all; `name`
    is a new name for the model if only one is chosen. The methods raise Problem.
    """

    def __init__(self, url: str, key: str, chosen: Sequence[str], name: str | None) -> None:
        self.url = complete_url(url)
        self.key = key
        self._chosen = chosen
        self._name = name
        self._root = self.url.removesuffix("/v1")
        self._offered: set[str] = set()
        self._contexts: dict[str, int] = {}
        """Context lengths by model id. Ollama reports one only while the model is loaded."""
        self._may_be_ollama = True
        self._has_tags = False
        self._properties: Any = None
        self._capabilities: dict[str, Any] = {}
        """Ollama's list of capabilities for each model, by the model's digest."""
        try:
            self._client = httpx.Client(
                headers={"authorization": f"Bearer {key}"} if key else {},
                timeout=_ANSWER_SECONDS,
                trust_env=False,
                verify=self.url.startswith("https:") and make_context(),
            )
        except Error as error:
            raise Problem(error.type, error.detail, remedy=error.remedy) from None

    def close(self) -> None:
        self._client.close()

    def fetch_inventory(self, *, is_strict: bool = False) -> ModelInventory:
        """Fetch the server's current models. A model that is missing or cannot be named is left
        out, and the others are still offered. With `is_strict`, a chosen model that the server
        lacks raises Problem instead, as it may be a typo.
        """
        listed = self._fetch_list()
        tags = self._fetch_tags(listed)
        in_cloud = (
            [] if self._chosen else [id_ for id_ in listed if is_in_cloud(id_, tags.get(id_))]
        )
        listed = {id_: model for id_, model in listed.items() if id_ not in in_cloud}
        names, left_out = self._name_models(self._select_ids(listed, is_strict))
        left_out += [
            f"{id_[:200]!r} runs in a cloud, on your account; to offer it, name it with --model"
            for id_ in in_cloud
        ]
        known = {*listed, *map(_name_model, listed)}
        left_out += [f"the server has no model {id_!r}" for id_ in self._chosen if id_ not in known]
        if not names:
            detail = left_out[0] if left_out else "the server has no models"
            raise Problem("cannot-serve", detail, remedy="load a model first")
        self._offered = set(names.values())
        owners = {str(entry.get("owned_by")) for entry in listed.values()}
        properties = self._fetch_properties() if "llamacpp" in owners else None
        self._refresh_context_lengths({id_: listed[id_] for id_ in self._offered}, properties)
        plain = (ServedModel(name, id_, self._contexts[id_]) for name, id_ in sorted(names.items()))
        models = [
            self._describe(model, listed[model.id], tags.get(model.id), properties)
            for model in plain
        ]
        default_concurrency = _CONCURRENCY_BY_ENGINE.get(models[0].engine, DEFAULT_CONCURRENCY)
        concurrency = min(_read_number(properties, "total_slots") or default_concurrency, JOBS_MAX)
        instances_max = _read_number(properties, "max_instances")
        loaded_max = instances_max if instances_max < len(listed) else 0
        return ModelInventory(tuple(models), tuple(left_out), concurrency, loaded_max)

    def _fetch_properties(self) -> Any:
        """llama.cpp's settings. The last ones hold while it is too busy to respond."""
        self._properties = self._fetch("GET", "props") or self._properties or {}
        return self._properties

    def _fetch_tags(self, listed: dict[str, Any]) -> dict[str, Any]:
        """Ollama's own descriptions of its models, by id; empty for other servers."""
        owners = {str(entry.get("owned_by")) for entry in listed.values()}
        if not self._may_be_ollama or owners <= {"llamacpp", "vllm", "sglang"}:
            return {}
        response = self._fetch("GET", "api/tags")
        models = response.get("models") if isinstance(response, dict) else None
        if isinstance(models, list):
            self._has_tags = True
            return {str(entry.get("name")): entry for entry in models if isinstance(entry, dict)}
        if self._has_tags or (response is None and "library" in owners):
            detail = "the server does not say which of its models run in a cloud"
            raise Problem("cannot-serve", detail, where=f"{self._root}/api/tags")
        return {}

    def _describe(self, model: ServedModel, entry: Any, tag: Any, properties: Any) -> ServedModel:
        if tag is not None:
            digest = str(tag.get("digest"))
            if self._capabilities.get(digest) is None:
                details = self._fetch("POST", "api/show", {"model": model.id})
                if isinstance(details, dict):
                    self._capabilities[digest] = details.get("capabilities", False)
            return describe_at_ollama(model, tag, self._capabilities.get(digest))
        if (owner := entry.get("owned_by")) == "llamacpp":
            model = replace(model, shares_cache=may_share_cache(entry, properties))
            return describe_at_llamacpp(model, properties)
        if owner in ("vllm", "sglang"):
            return replace(model, engine=owner)
        return model

    def _select_ids(self, listed: dict[str, Any], is_strict: bool) -> list[str]:
        """The ids of the listed models to sell. Models that are already on offer come first, so
        that a new model cannot push one of them beyond the limit on their number.
        """
        known = {*listed, *map(_name_model, listed)}
        chosen = set(self._chosen)
        if is_strict and (missing := sorted(chosen - known)):
            names = ", ".join(map(_name_model, listed))[:500]
            detail = f"the server has no model {missing[0]!r}; it has: {names}"
            raise Problem("cannot-serve", detail, where="--model", remedy="name one of these")
        ids = [id_ for id_ in listed if not chosen or {id_, _name_model(id_)} & chosen]
        if self._name is not None and len(ids) > 1:
            ids = [id_ for id_ in ids if id_ in self._offered]
            if not ids:
                detail = "expected one model to give the name to, got several"
                remedy = "choose it with --model"
                raise Problem("cannot-serve", detail, where="--name", remedy=remedy)
        return sorted(ids, key=lambda id_: id_ not in self._offered)

    def _name_models(self, ids: list[str]) -> tuple[dict[str, str], list[str]]:
        """Give each model the name under which buyers will see it. Returns the ids by name, and
        messages about the models that are left out.
        """
        names = dict[str, str]()
        left_out = list[str]()
        for id_ in ids:
            name = self._name or _name_model(id_)
            if not name or name in names:
                left_out.append(f"{id_[:200]!r} needs a name of its own: --model ID --name NAME")
            elif len(names) < MODELS_MAX:
                names[name] = id_
        if unlisted := len(ids) - len(names) - len(left_out):
            left_out.append(f"{unlisted} models exceed the limit of {MODELS_MAX}: use --model")
        return names, left_out

    def _refresh_context_lengths(self, listed: dict[str, Any], properties: Any) -> None:
        previous = self._contexts
        self._contexts = {}
        loaded = None
        for id_, model in listed.items():
            reported = [_read_number(model, key) for key in _CONTEXT_KEYS]
            reported.append(_read_number(properties, "default_generation_settings", "n_ctx"))
            reported.append(_read_number(model, "meta", "n_ctx"))
            context = next(filter(None, reported), 0)
            if not context and properties is None and self._may_be_ollama:
                if loaded is None:
                    loaded = self._list_loaded()
                context = loaded.get(id_, 0)
                if not context and id_ not in previous and self._may_be_ollama:
                    context = self._fetch_num_ctx(id_)
            self._contexts[id_] = context or previous.get(id_, 0)

    def _list_loaded(self) -> dict[str, int]:
        """The context length of each model that Ollama has loaded, by the model's name."""
        response = self._fetch("GET", "api/ps")
        if not isinstance(response, dict) or not isinstance(models := response.get("models"), list):
            self._may_be_ollama = response is None
            return {}
        models = [entry for entry in models if isinstance(entry, dict)]
        return {str(entry.get("name")): _read_number(entry, "context_length") for entry in models}

    def _fetch_num_ctx(self, id_: str) -> int:
        """The context length that a model's Modelfile sets in Ollama, or 0. The length that the
        model was trained with is not used, because Ollama loads models with a shorter context.
        """
        details = self._fetch("POST", "api/show", {"model": id_})
        match = (
            _NUM_CTX.search(str(details.get("parameters"))) if isinstance(details, dict) else None
        )
        return min(int(match[1]), CONTEXT_MAX) if match else 0

    def _fetch(self, method: str, path: str, body: object = None) -> Any:
        """Request the JSON at a path that only some kinds of server have. Returns {} if this server
        lacks the path, and None if it does not answer.
        """
        try:
            response = self._client.request(method, f"{self._root}/{path}", json=body)
            return response.json() if response.is_success else {}
        except httpx.HTTPError:
            return None
        except ValueError, RecursionError:
            return {}

    def _fetch_list(self) -> dict[str, Any]:
        where = f"{self.url}/models"
        remedy = "give the address that OpenAI's clients would use"
        try:
            response = self._client.get(where)
            if response.is_success:
                entries = msgspec.json.decode(response.content, type=_List).data or ()
                return {entry["id"]: entry for entry in entries if _has_id(entry)}
            detail = f"expected a list of models, got status {response.status_code}"
            if response.status_code in (401, 403):
                remedy = f"put the server's API key into {KEY_VARIABLE}, and repeat `econode serve`"
            elif response.status_code == 503:
                remedy = "wait until the server has loaded its model"
        except httpx.HTTPError as error:
            detail = f"the server cannot be reached: {name_cause(error)}"
            remedy = "start it first"
        except (ValueError, RecursionError) as error:
            detail = f"expected a list of models: {error}"
        raise Problem("cannot-serve", detail, where=where, remedy=remedy)


def complete_url(url: str) -> str:
    """Normalise a server's base URL, adding the /v1 that people leave out. Raises Problem."""
    with suppress(httpx.InvalidURL):
        parsed = httpx.URL(url if "://" in url else f"http://{url}")
        if parsed.scheme in ("http", "https") and parsed.host and not parsed.userinfo:
            return str(parsed.copy_with(path=parsed.path.rstrip("/") or "/v1", query=None))
    detail = "expected an address without a password, such as http://127.0.0.1:8080/v1"
    raise Problem(
        "invalid-option", detail, where="--openai", remedy=f"a key goes in {KEY_VARIABLE}"
    )


def _has_id(model: object) -> bool:
    id_ = model.get("id") if isinstance(model, dict) else None
    return isinstance(id_, str) and 0 < len(id_) <= _ID_CHARS_MAX


def _name_model(id_: str) -> str:
    """Derive the name under which buyers see a model from its id at the server; empty if that
    fails. llama.cpp uses the model file's path as the id, which differs between sellers, so only
    the file's name is kept.
    """
    if id_.endswith(".gguf") or id_.startswith(("/", ".")):
        id_ = re.split(r"[/\\]", id_.rstrip("/"))[-1].removesuffix(".gguf")
    words = re.findall(r"[A-Za-z0-9._:/@+-]+", id_)
    return "-".join(words).lstrip("._:/@+-")[:NAME_CHARS_MAX]


def _read_number(value: Any, *keys: str) -> int:
    """The count under these nested keys; 0 if there is none."""
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else None
    return value if type(value) is int and 0 < value <= CONTEXT_MAX else 0
