"""The HTTP handler by which the owner admits or refuses an applicant for the committee."""

from fastapi import Request, Response

from identity.keys import parse_peer_id
from node.api.bodies import answer, parse
from node.api.checks import check_peer
from node.api.handlers.base import Handlers, handles
from node.membership.seats import routes
from node.membership.seats.gate import SeatGate
from node.membership.seats.schemas import Admission


class SeatHandlers(Handlers):
    """Handles the HTTP request that admits or refuses an applicant."""

    @handles(routes.ADMIT)
    async def _admit(self, request: Request) -> Response:
        """Let an account take a seat in the founding committee, or refuse it.

        Where seats need consent, this is one member's consent, which it submits once the account
        has applied. Elsewhere only the founder decides, while there are fewer than four members.
        """
        admission = parse(await request.body(), Admission)
        check_peer("applicant", admission.applicant)
        self._node.services[SeatGate].decide(parse_peer_id(admission.applicant), admission.admitted)
        return answer(admission)
