"""The client of polls, in which accounts vote on a question. The committee, the group of nodes that
keeps the ledger, counts the ballots."""

from collections.abc import Sequence
from typing import Any
from urllib.parse import quote

from econode import responses
from econode.client.caller import ApiCaller
from econode.client.namespace import Namespace


class AsyncPolls:
    """Async client of polls, as `node.polls`."""

    def __init__(self, caller: ApiCaller) -> None:
        self._caller = caller

    async def open(
        self,
        question: str,
        options: Sequence[str] = ("yes", "no"),
        *,
        voters: Sequence[str] | None = None,
        threshold: float = 0.5,
        turnout: float = 0.0,
        seconds: float = 86_400,
        key: str | None = None,
    ) -> responses.Poll:
        """Open a poll. It ends early once all have voted.

        Args:
            question: What is asked, in up to 512 characters.
            options: 2 to 16 answers. Default: yes and no.
            voters: The PeerIds of up to 10,000 accounts, who weigh one each. Default: all bonded
                accounts, who weigh their bonds.
            threshold: The share of the votes that the leading option needs. Default: 0.5.
            turnout: The share of all weight that must vote. Default: 0.
            seconds: How long it is open. Default: a day.
            key: An idempotency key: calls with the same one open one poll. Default: a new one.

        Returns:
            The poll.
        """
        body: dict[str, Any] = {"question": question, "options": options, "voters": voters}
        body |= {"threshold_ppm": _to_ppm(threshold), "turnout_ppm": _to_ppm(turnout)}
        body["duration_ms"] = round(1_000 * seconds)
        poll: responses.Poll = await self._caller.ask_json("POST", "/v1/polls", body=body, key=key)
        return poll

    async def vote(self, poll: str, option: str, *, now: bool = False) -> responses.Poll:
        """Cast this node's ballot, which is public and final. The node sees to its counting.

        Args:
            poll: The poll's id, or its first digits.
            option: One of its options.
            now: Whether to have it counted at once, without a representative. Default: False.

        Returns:
            The poll, whose `ballot` says whether it is counted yet.
        """
        path = f"/v1/polls/{quote(poll, safe='')}/ballot"
        body = {"option": option, "now": now}
        response: responses.Poll = await self._caller.ask_json("POST", path, body=body)
        return response

    async def withdraw(self, poll: str) -> responses.Poll:
        """Take back this node's own poll before its first ballot. The deposit comes back.

        Args:
            poll: The poll's id, or its first digits.

        Returns:
            The poll, which has ended as `withdrawn`.
        """
        path = f"/v1/polls/{quote(poll, safe='')}"
        response: responses.Poll = await self._caller.ask_json("DELETE", path)
        return response

    async def get(self, poll: str) -> responses.Poll:
        """Read a poll.

        Args:
            poll: The poll's id, or its first digits.

        Returns:
            Its tally, its `winner` once it has ended, and this node's `ballot`.
        """
        response: responses.Poll = await self._caller.ask_json(
            "GET", f"/v1/polls/{quote(poll, safe='')}"
        )
        return response

    async def list(self) -> Sequence[responses.Poll]:
        """List polls.

        Returns:
            Up to 100 open polls, and the last 100 that have ended.
        """
        response = await self._caller.ask_json("GET", "/v1/polls")
        listed: Sequence[responses.Poll] = response["polls"]
        return listed

    async def delegate(self, account: str | None) -> None:
        """Have another account's ballot count for this node wherever it casts none.

        Args:
            account: Its PeerId, or None for no delegate.
        """
        await self._caller.ask_json("PUT", "/v1/delegate", body={"delegate": account})


def _to_ppm(share: float) -> int:
    """Convert a share to millionths, rounded down so that two of three votes reach 2/3."""
    return int(round(1_000_000 * share, 3))


polls = Namespace(AsyncPolls)
