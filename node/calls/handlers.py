"""HTTP handlers that make direct calls and list the tabs (payment channels) that pay for them."""

from functools import partial
from typing import Annotated, Literal

from fastapi import Path, Query, Request, Response

from econode.agents.runs import HIRER_HEADER
from identity.keys import compute_peer_id, parse_peer_id
from node.agents.ranking.words import make_headers
from node.agents.work.hirers import Hirers
from node.api.bodies import answer
from node.api.checks import CommitteeName, check_peer
from node.api.event_stream import OpenStream
from node.api.handlers.base import Handlers, handles
from node.api.idempotency import InFlightKeys, check_same
from node.api.node_service import NodeService
from node.api.relay import CancellableResponse, ResponseWriter
from node.calls import routes
from node.calls.ranking import CallWishes, make_call_id
from node.calls.service import CallService
from node.problem import Problem
from node.routes.route import BYTES
from node.schemas.task_options import WRONG_COST_MAX
from node.schemas.tasks import CAPABILITY_CHARS_MAX
from protocols.calls.rates import MICRO
from protocols.genesis import MAIN_COMMITTEE

_UNCHECKED = {"econode-checks": "none"}
Name = Annotated[
    str,
    Path(min_length=1, max_length=CAPABILITY_CHARS_MAX, description="NAME, NAME@VERSION or an id."),
]
CallMode = Annotated[
    Literal["call", "stream"], Query(description="stream: the output is sent as it is made.")
]
_WillJudge = Annotated[bool, Query(description="Whether the result is going to be rated.")]
_WrongCost = Annotated[
    float | None,
    Query(
        ge=0,
        le=WRONG_COST_MAX,
        description="The credits that a wrong answer costs; by default the best seller's price.",
    ),
]
_After = Annotated[
    str | None,
    Query(
        min_length=1,
        max_length=1_024,
        description="The PeerIds, separated by commas, of the sellers whose answers to this input"
        " were refused. The call goes to another one that is not known for wrong answers.",
    ),
]


class CallHandlers(Handlers):
    """Handles the HTTP requests about calls and tabs."""

    def __init__(self, node: NodeService, open_stream: OpenStream | None = None) -> None:
        super().__init__(node, open_stream)
        self._keys = InFlightKeys()

    @handles(routes.RUN)
    async def _run(
        self,
        request: Request,
        name: Name,
        by: CallMode = "call",
        will_judge: _WillJudge = False,
        wrong_cost: _WrongCost = None,
        after: _After = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Call a capability at a seller: the body is the input, and the response is the result.

        Nobody checks the result, as the header Econode-Checks says. Econode-Result is its id for
        POST /v1/ratings. Econode-Price and Econode-Seller give the price in credits and who ran it.
        The percent-encoded Econode-Why says why, and Econode-Warning is set if that seller is known
        for wrong answers. A stream lacks these four; if it fails midway, it ends without its last
        chunk. Hanging up stops the call.

        A repeat with the same Idempotency-Key gets the same result for free. That holds for the
        latest results while the node runs, and not for a stream.
        """
        data = await request.body()
        if committee != MAIN_COMMITTEE:
            detail = f"expected the committee {MAIN_COMMITTEE} for a call, got {committee}"
            raise Problem("invalid-request", detail, where="committee", remedy="leave it out")
        peers = after.split(",") if after else ()
        tried = tuple(parse_peer_id(check_peer("after", peer)) for peer in peers)
        wishes = CallWishes(make_call_id(), will_judge, wrong_cost, tried)
        hirer = request.headers.get(HIRER_HEADER, "")
        if by == "stream":
            headers = _UNCHECKED | {"econode-result": wishes.id}
            call = partial(self._stream, name, data, wishes)
        else:
            headers, call = _UNCHECKED, partial(self._call, request, name, data, wishes)

        async def call_for_hirer(outlet: ResponseWriter) -> None:
            with self._node.services[Hirers].calling(hirer):
                await call(outlet)

        return CancellableResponse(call_for_hirer if hirer else call, BYTES, headers)

    async def _call(
        self, request: Request, name: str, data: bytes, wishes: CallWishes, outlet: ResponseWriter
    ) -> None:
        calls = self._node.services[CallService]
        with self._keys.hold(request.scope, data) as keyed:
            if keyed is not None and (earlier := calls.get_cached_result(keyed.key)):
                earlier_request, outcome = earlier
                check_same(earlier_request, keyed.request)
            else:
                outcome = await calls.call(name, data, wishes)
                if keyed is not None:
                    calls.cache_result(keyed.key, keyed.request, outcome)
        receipt = outcome.receipt
        headers = {
            "econode-result": outcome.id,
            **make_headers(outcome.why, outcome.warning),
            "econode-price": f"{receipt.paid.price / MICRO:.6f}",
            "econode-seller": compute_peer_id(receipt.seller),
        }
        await outlet.end(b"".join(receipt.pieces), headers)

    async def _stream(
        self, name: str, data: bytes, wishes: CallWishes, outlet: ResponseWriter
    ) -> None:
        calls = self._node.services[CallService]
        await calls.call(name, data, wishes, lambda pieces: outlet.write(b"".join(pieces)))
        await outlet.end(b"")

    @handles(routes.LIST)
    async def _list(self) -> Response:
        """List this node's tabs, as buyer and as seller, and the sellers that it knows."""
        return answer(self._node.services[CallService].describe())
