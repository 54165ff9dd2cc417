"""The HTTP handlers that list, remove and reinstate the owner's machines."""

from typing import Annotated

from fastapi import Path, Response

from node.api.bodies import answer
from node.api.handlers.base import Handlers, handles
from node.membership.machines import routes
from node.membership.machines.book import MachineBook
from node.membership.machines.exchange import MachineExchange
from node.schemas.peer_ids import read_peer_id

_Machine = Annotated[str, Path(max_length=64, description="The machine's PeerId.")]


class MachineHandlers(Handlers):
    """Handles the requests about the owner's machines."""

    @handles(routes.LIST)
    async def _list(self) -> Response:
        """List the machines that `econode join --mine` has joined with this one."""
        return answer(self._node.services[MachineBook].describe())

    @handles(routes.REINSTATE)
    async def _reinstate(self, peer: _Machine) -> Response:
        """Take back a machine that a lost one has removed here, and remove that one."""
        book = self._node.services[MachineBook]
        book.reinstate(read_peer_id(peer, "peer"))
        self._node.services[MachineExchange].send_records()
        return answer(book.describe())

    @handles(routes.REMOVE)
    async def _remove(self, peer: _Machine) -> Response:
        """Remove one of the owner's machines from all the others, for good."""
        machine = read_peer_id(peer, "peer")
        book = self._node.services[MachineBook]
        book.remove(machine)
        self._node.services[MachineExchange].send_records()
        return answer(book.describe())
