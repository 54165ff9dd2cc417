"""The requests that the buyer's node itself sends to a command's seller."""

from collections.abc import Iterable, Iterator

import trio

from econode.exec.formats import messages
from econode.exec.link import SellerFailed, decode_response
from econode.text.peer_names import format_peer_name
from econode.text.wording import Text
from identity.keys import parse_peer_id
from node.calls.market import replace_unprintable
from node.exec.buyer.purchases import CommandPurchases
from node.problem import Problem
from node.tasks.jobs.store import TrackedJob

_RETRY_SECONDS = 0.25
_OUTAGE_SECONDS = 30.0


class AskedSeller:
    """One job's seller. `ask` and `ask_all` are for a thread of trio's. Methods raise Problem.

    If the requests are `for_client`, the depot answers those about results that it has collected.
    """

    def __init__(
        self, purchases: CommandPurchases, job: TrackedJob, peer: str, *, for_client: bool = False
    ) -> None:
        self._send = purchases.forward_request if for_client else purchases.ask_seller
        self._job = job
        self.peer = peer
        self.key = parse_peer_id(peer)

    async def request[T](self, request: messages.Request, response_type: type[T]) -> T:
        response = await self._exchange(messages.encode(request))
        return decode_response(response, response_type, self.make_problem)

    def ask[T](self, request: messages.Request, response_type: type[T]) -> T:
        return trio.from_thread.run(self.request, request, response_type)

    def ask_all[T](self, requests: Iterable[bytes], response_type: type[T]) -> Iterator[T]:
        for request in requests:
            response = trio.from_thread.run(self._exchange, request)
            yield decode_response(response, response_type, self.make_problem)

    async def _exchange(self, request: bytes) -> bytes:
        deadline = trio.current_time() + _OUTAGE_SECONDS
        while True:
            try:
                return await self._send(self.key, self._job, request)
            except Problem as problem:
                if problem.type != "seller-away" or trio.current_time() > deadline:
                    raise
            await trio.sleep(_RETRY_SECONDS)

    def make_problem(self, reason: Text, remedy: Text = "", cause: str = "") -> SellerFailed:
        """A plain `reason` may be the seller's own."""
        if isinstance(reason, str):
            reason = replace_unprintable(reason)
        return SellerFailed(format_peer_name(self.peer, None), reason, remedy, cause, status=502)
