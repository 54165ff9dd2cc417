"""The client of the node's overview (credits, offers, tasks that need attention) and nicknames."""

from econode import responses
from econode.client.caller import ApiCaller
from econode.client.namespace import Namespace


class AsyncOwner:
    """Async client of what the dashboard's front page shows, as `node.owner`."""

    def __init__(self, caller: ApiCaller) -> None:
        self._caller = caller

    async def overview(self) -> responses.Overview:
        """Read the node's credits over the last week, its offers, and the tasks that need you.

        Returns:
            The overview. After a start of the node this waits until the week is counted.
        """
        while True:
            response: responses.Overview = await self._caller.ask_json("GET", "/v1/overview")
            if not response["counting"]:
                return response

    async def names(self) -> responses.Names:
        """List your names for accounts, and what other nodes call themselves.

        Returns:
            Both, by PeerId.
        """
        response: responses.Names = await self._caller.ask_json("GET", "/v1/names")
        return response

    async def set_name(self, peer: str, name: str | None) -> None:
        """Give an account a nickname, or name this node for all peers.

        Args:
            peer: The account's PeerId.
            name: Up to 32 letters, digits, `-`, `_` and `.`; None removes the name.
        """
        await self._caller.ask_json("PUT", "/v1/names", body={"peer_id": peer, "name": name})


owner = Namespace(AsyncOwner)
