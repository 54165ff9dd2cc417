"""The client of a committee's parameters, which change by vote, and of recurring payments.

A committee is the group of nodes that keeps a ledger of credits; its members vote. An allowance is
a recurring payment to an account.
"""

from collections.abc import Mapping
from typing import Any
from urllib.parse import quote

from econode import responses
from econode.client.caller import ApiCaller
from econode.client.namespace import Namespace

_DEFAULT_RESERVE_CREDITS = 1_000


class AsyncRulebook:
    """Async client of a committee's changeable rules and its allowances, as `node.rules`."""

    def __init__(self, caller: ApiCaller) -> None:
        self._caller = caller

    async def get(self) -> responses.Rules:
        """Read the rules.

        Returns:
            The parameters that members may change, their proposals, and allowances.
        """
        response: responses.Rules = await self._caller.ask_json("GET", "/v1/rules")
        return response

    async def propose(self, values: Mapping[str, int]) -> responses.RulesProposal:
        """As a member, propose new values for parameters, and consent to them for a week.

        Args:
            values: The values, by the parameters' names.

        Returns:
            The proposal.
        """
        body = {"values": dict(values)}
        response: responses.RulesProposal = await self._caller.ask_json(
            "POST", "/v1/rules/proposals", body=body
        )
        return response

    async def consent(self, proposal: str, *, undo: bool = False) -> responses.RulesProposal:
        """As a member, consent to a proposal, for a week.

        Args:
            proposal: Its id.
            undo: Whether to withdraw the consent instead. Default: False.

        Returns:
            The proposal, which is `in_force` after a quorum's consent.
        """
        path = f"/v1/rules/proposals/{quote(proposal, safe='')}"
        response: responses.RulesProposal = await self._caller.ask_json(
            "PUT", path, body={"consents": not undo}
        )
        return response

    async def allow(
        self,
        to: str,
        amount: int,
        *,
        seconds: float | None = None,
        keep: int | None = None,
        share: float | None = None,
    ) -> None:
        """Begin, change or end a recurring payment from this account. The first is made at once.

        A change keeps the terms that you omit.

        Args:
            to: The PeerId of the account that is paid.
            amount: The most credits of one payment; 0 ends the allowance.
            seconds: The time between two payments, at least an hour. Default: unchanged,
                or a day.
            keep: The free credits that are never paid out. Default: unchanged, or 1,000.
            share: The most that one payment takes of the others. Default: unchanged, or 1.0, all.
        """
        own_terms = (
            allowance["terms"]
            for allowance in (await self.get())["allowances"]
            if allowance["payer"]
        )
        former = next(
            (terms for terms in own_terms if terms["to"] == to), {"keep": _DEFAULT_RESERVE_CREDITS}
        )
        body: dict[str, Any] = {**former, "to": to, "amount": amount}
        if seconds is not None:
            body["every_ms"] = round(1_000 * seconds)
        if keep is not None:
            body["keep"] = keep
        if share is not None:
            body["share_ppm"] = round(1_000_000 * share)
        await self._caller.ask_json("PUT", "/v1/allowances", body=body)


rules = Namespace(AsyncRulebook)
