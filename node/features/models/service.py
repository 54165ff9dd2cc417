"""Calls models for the OpenAI-compatible routes."""

import hashlib
from functools import partial
from typing import Any

import msgspec
import trio

from identity.errors import InvalidBytes
from node.features.calls.buyer import Buyer, Deliver, Order, Receipt, explain_rejection
from node.features.calls.deals import Paid
from node.features.calls.market import ABOVE_POSTED
from node.features.calls.wares import CallFailed, Work
from node.features.models import schemas
from node.features.models.shelf import Listing, Shelf
from node.features.models.upstream import SoldModel
from node.grants.purse import ASKER
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.problem import Problem
from protocols.calls.metering import Path, TokenMeter, compute_model_id, join_request
from protocols.calls.rates import Rates

_NAMED_MAX = 12
_FINAL = ("seller-failed", "input-rejected", "too-slow")


class _Opening(msgspec.Struct, frozen=True):
    messages: list[msgspec.Raw] = []


class ModelService:
    """The methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node, self._buyer, self._shelf = node, node.services[Buyer], node.services[Shelf]

    def list_models(self) -> tuple[schemas.Model, ...]:
        others = self._shelf.list_others(afresh=True)
        prices = {
            name: [(each.model.per_input, each.model.per_output) for each in listings]
            for name, listings in others.items()
        }
        for name in self._shelf.own:
            prices.setdefault(name, []).insert(0, (0, 0))
        created = self._node.genesis.created_ms // 1000
        return tuple(
            schemas.Model(name, "model", created, "econode", len(found), *found[0])
            for name, found in sorted(prices.items())
        )

    def explain_absence(self, name: str) -> Problem:
        names = [model.id for model in self.list_models()]
        listed = ", ".join(names[:_NAMED_MAX]) + ", ..." * (len(names) > _NAMED_MAX)
        return Problem(
            "model-not-found",
            f"no seller offers the model {name[:128]!r}",
            where="model",
            remedy=f"Offered now: {listed}"
            if names
            else "A seller runs: econode serve --openai URL",
            status=404,
        )

    async def read(self, path: Path, body: bytes) -> TokenMeter:
        """The request, if it is valid and its model is offered."""
        try:
            meter = TokenMeter(join_request(path, body))
        except InvalidBytes as error:
            raise explain_invalid(error) from None
        name = meter.asked.model
        is_known = name in self._shelf.own or name in self._shelf.list_others()
        await self._buyer.look_at_market(is_known=is_known)
        if not is_known and name not in self._shelf.list_others(afresh=True):
            raise self.explain_absence(name)
        return meter

    async def call(self, meter: TokenMeter, deliver: Deliver | None) -> Receipt:
        """Have a request answered. This node's own server goes first, and costs nothing; a seller
        gets the request if that server is busy."""
        name, own = meter.asked.model, self._shelf.own.get(meter.asked.model)
        is_busy = own is not None and own.server.under_way >= own.jobs
        if own is not None and not (is_busy and name in self._shelf.list_others()):
            return await self._call_own(own, meter, deliver)
        is_open = meter.outputs_max > 0 and meter.asked.get_limit() is None
        order = Order(
            compute_model_id(name),
            name,
            partial(self._list_sellers, name),
            join_request(meter.path, meter.body),
            TokenMeter,
            conversation=_name_conversation(meter),
            shorten=partial(_shorten, meter) if is_open else None,
            judge=partial(self._judge, name),
        )
        try:
            return await self._buyer.call(order, deliver)
        except Problem as problem:
            if own is None or problem.type in _FINAL or problem.status == 401:
                raise
            return await self._call_own(own, meter, deliver)

    def _list_sellers(self, name: str) -> list[bytes]:
        return [each.seller for each in self._shelf.list_others(afresh=True).get(name, ())]

    def _judge(self, name: str, seller: bytes, rates: Rates) -> str:
        def is_posted(listed: dict[str, list[Listing]]) -> bool:
            models = (each.model for each in listed.get(name, ()) if each.seller == seller)
            return any(rates.is_within(Rates(0, x.per_input, x.per_output)) for x in models)

        price, others = max(rates.per_input, rates.per_output), self._shelf.list_others
        if price > self._node.config.calls.token_price_max:
            return f"its price of {price} is above [calls] token_price_max in config.toml"
        return "" if is_posted(others()) or is_posted(others(afresh=True)) else ABOVE_POSTED

    async def _call_own(
        self, own: SoldModel, meter: TokenMeter, deliver: Deliver | None
    ) -> Receipt:
        me, collected, scope = self._node.key.public, list[bytes](), trio.CancelScope()
        problems: list[Problem] = []

        async def emit(data: bytes) -> None:
            try:
                lines = meter.feed(data)
            except InvalidBytes:
                scope.cancel()
                return
            if deliver is None:
                collected.extend(lines)
            else:
                try:
                    if asker := ASKER.get():  # revoking a token ends its streams
                        asker.book.check(asker.grant, read_clock_ms())
                    with trio.CancelScope(shield=True):
                        await deliver(lines)
                except Problem as problem:
                    problems.append(problem)
                    scope.cancel()

        work, detail = Work(me, meter.body, meter, emit), "its answer cannot be read"
        try:
            with scope:
                await own.run(work)
        except CallFailed as failed:
            if failed.failure == "rejected":
                raise explain_rejection(failed.detail, failed.code) from None
            detail = failed.detail
        else:
            if not scope.cancel_called:
                return Receipt(me, Paid(0, *work.units), collected)
        if problems:
            raise problems[0]
        raise Problem("seller-failed", f"this node's own model failed: {detail}", status=502)


def explain_invalid(error: InvalidBytes) -> Problem:
    detail, _, where = str(error).partition(" - at ")
    detail = f"the request's body is invalid: {detail}"
    return Problem("invalid-request", detail, where=where.strip("`$."))


def _name_conversation(meter: TokenMeter) -> bytes | None:
    """A digest of a chat's messages up to the user's first, which later turns repeat."""
    if meter.path != "chat/completions":
        return None
    digest = hashlib.sha256(meter.asked.model.encode())
    try:
        for message in msgspec.json.decode(meter.body, type=_Opening).messages:
            digest.update(message)
            if msgspec.json.decode(message, type=dict[str, Any]).get("role") == "user":
                break
    except ValueError:  # the seller's server says what is wrong
        return None
    return digest.digest()


def _shorten(meter: TokenMeter, tokens: int) -> bytes:
    fields: dict[str, Any] = msgspec.json.decode(meter.body, type=dict[str, msgspec.Raw])
    fields.pop("max_completion_tokens", None)
    fields["max_tokens"] = max(1, tokens // meter.asked.count_choices())
    return join_request(meter.path, msgspec.json.encode(fields))
