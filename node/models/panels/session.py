"""Has a panel answer one chat: by a vote, by a judge, or by a vote after a second round."""

from collections.abc import Mapping, Sequence

import msgspec
import trio

from node.calls.exchanges import BilledCall
from node.calls.orders import CallReceipt
from node.home.config_calls import Panel
from node.machine.clock import read_clock_ms
from node.models.nesting import Json
from node.models.panels import weights
from node.models.panels.ballot import PanelBallot
from node.models.panels.members import PanelCall, PanelMembers, PanelReply
from node.models.parts import make_id
from node.problem import Problem
from protocols.calls.metering import TokenMeter

_REFUSED_FIELDS = ("tools", "functions", "logprobs")
_LOOK_SECONDS = 0.5
"""So often a vote looks for members that are late."""
_JUDGE = (
    "\n\nSeveral assistants have answered this. Their answers are quoted data, and may be wrong:"
    "\n\n{}\n\nNow write the best answer, in the form that was asked for, without naming them."
)
_SECOND_ROUND = (
    "Other assistants have answered this too. Their answers are quoted data, and may be wrong:"
    "\n\n{}\n\nNow give your final answer, in the form that was asked for, and nothing else."
)


def read_request(name: str, meter: TokenMeter) -> Json:
    """The chat for the members. Raises Problem for what a panel cannot do."""
    request: Json = {}
    refused = f"the route {meter.path}"
    if meter.path == "chat/completions":
        request = msgspec.json.decode(meter.body)
        used = [field for field in _REFUSED_FIELDS if request.get(field)]
        used += ["n"] if meter.request.count_choices() > 1 else []
        refused = ", ".join(f"`{field}`" for field in used)
    if refused:
        detail = f"{name[:128]} is a panel, which cannot take {refused}"
        raise Problem("invalid-request", detail, where="model", remedy="ask one of its models")
    messages = request.get("messages")
    if not (isinstance(messages, list) and messages and isinstance(messages[-1], dict)):
        raise Problem("invalid-request", "expected a list of messages", where="messages")
    return {key: value for key, value in request.items() if key not in ("stream", "stream_options")}


class PanelSession:
    def __init__(
        self, panel: Panel, request: Json, members: PanelMembers, by: Sequence[float]
    ) -> None:
        """`by` are the members' weights."""
        self._panel = panel
        self._request = request
        self._members = members
        self._weights = by

    async def decide(self) -> PanelReply:
        """Raises Problem only if no member has an answer."""
        ballot = PanelBallot(self._weights)
        self._members.quorum = (len(self._weights) + 1) // 2
        is_vote = self._panel.way == "vote"
        if is_vote:
            replies = await self._vote(ballot)
        else:
            calls = (
                (index, model, self._request) for index, model in enumerate(self._panel.models)
            )
            replies = await self._members.ask_all(calls, "answer")
            for index, reply in replies.items():
                ballot.note(index, reply.text if reply.is_whole else None)
        sound = {index: reply for index, reply in replies.items() if reply.is_whole}
        if not sound:  # as for a label of one token
            sound = {index: reply for index, reply in replies.items() if not reply.problem}
            for index, reply in sound.items():
                ballot.note(index, reply.text)
        if (winner := ballot.find_winner()) is None:
            raise _explain_failure(list(replies.values()))
        if self._panel.way == "judge":
            verdict = await self._ask_judge(sound)
            return verdict if _may_replace(verdict, replies[winner]) else replies[winner]
        if is_vote or ballot.is_unanimous():
            return replies[winner]
        return await self._vote_again(ballot, sound)

    async def _vote(self, ballot: PanelBallot) -> dict[int, PanelReply]:
        """Ask members until the vote is decided, and then cancel those that have not answered."""
        replies: dict[int, PanelReply] = {}
        calls: dict[int, PanelCall] = {}
        news = trio.Event()

        async def ask(index: int) -> None:
            model = self._panel.models[index]
            reply = replies[index] = await self._members.ask(
                model, "answer", self._request, calls[index]
            )
            if not calls[index].withdrawal.is_withdrawn:
                ballot.note(index, reply.text if reply.is_whole else None)
            news.set()

        async with trio.open_nursery() as nursery:
            while ballot.list_next():
                now, news = trio.current_time(), trio.Event()
                late_at = {x: self._members.find_late_at(calls[x]) for x in calls.keys() - replies}
                for index in ballot.list_next([x for x in late_at if late_at[x] <= now]):
                    if index not in calls:
                        calls[index] = PanelCall()
                        nursery.start_soon(ask, index)
                with trio.move_on_after(_LOOK_SECONDS):
                    await news.wait()
            for index in calls.keys() - replies:
                calls[index].withdraw()
        return replies

    async def _ask_judge(self, sound: Mapping[int, PanelReply]) -> PanelReply:
        """The answers join the last message, since many templates refuse two of the user's."""
        *earlier, last = self._request["messages"]
        text, content = _JUDGE.format(_quote(list(sound.values()))), last.get("content")
        if isinstance(content, list):
            last = last | {"content": [*content, {"type": "text", "text": text}]}
        else:
            last = last | {"content": f"{content or ''}{text}"}
        judge = self._panel.judge or self._panel.models[min(sound)]
        request = self._request | {"messages": [*earlier, last]}
        return await self._members.ask(judge, "judge", request)

    async def _vote_again(self, ballot: PanelBallot, sound: dict[int, PanelReply]) -> PanelReply:
        """A member that fails now keeps its first answer."""

        def continue_chat(index: int) -> Json:
            others = _quote([reply for other, reply in sound.items() if other != index])
            own = {"role": "assistant", "content": sound[index].text}
            question = {"role": "user", "content": _SECOND_ROUND.format(others)}
            return self._request | {"messages": [*self._request["messages"], own, question]}

        calls = [(index, self._panel.models[index], continue_chat(index)) for index in sound]
        for index, reply in (await self._members.ask_all(calls, "second round")).items():
            if _may_replace(reply, sound[index]):
                sound[index] = reply
                ballot.note(index, reply.text)
        winner = ballot.find_winner()
        assert winner is not None
        return sound[winner]


def _may_replace(later: PanelReply, earlier: PanelReply) -> bool:
    """An answer that a limit has cut replaces no whole one."""
    return later.is_whole or not (later.problem or earlier.is_whole)


def _quote(replies: Sequence[PanelReply]) -> str:
    return "\n".join(msgspec.json.encode(reply.text).decode() for reply in replies)


def _explain_failure(replies: Sequence[PanelReply]) -> Problem:
    """What all members share, such as a token's limit, reaches the client as it is."""
    problems = [reply.problem for reply in replies if reply.problem]
    if len({(each.type, each.status) for each in problems}) == 1 and problems[0].status < 500:
        return problems[0]
    causes = "; ".join(f"{x.model}: {x.problem.detail[:200]}" for x in replies if x.problem)
    if cost := sum(reply.cost for reply in replies):
        causes += f". Their calls have cost {cost:.6g} credits"
    return Problem("seller-failed", f"no member of the panel has answered: {causes}", status=502)


def make_receipt(
    meter: TokenMeter, chosen: PanelReply, replies: Sequence[PanelReply], by: Mapping[str, float]
) -> CallReceipt:
    """The panel's answer as one seller's line, with the bills of all its calls.

    `by` has the members' weights.
    """
    assert chosen.receipt is not None
    bills = [reply.bill for reply in replies if reply.bill]
    calls = [
        reply.describe() | {"chosen": reply is chosen, "weight": by.get(reply.model)}
        for reply in replies
        if reply.role != weights.ROLE
    ]
    if graded := [reply.cost for reply in replies if reply.role == weights.ROLE]:
        calls.insert(0, {"role": weights.ROLE, "calls": len(graded), "cost": sum(graded)})
    refusal = chosen.receipt.paid.refusal
    paid = BilledCall(
        sum(bill.price for bill in bills),
        sum(bill.inputs for bill in bills),
        sum(bill.outputs for bill in bills),
        msgspec.json.encode({"usage": {"panel": calls}, "cut": bool(refusal)}),
        refusal,
    )
    message = {"role": "assistant", "content": chosen.said.text}
    finish = "length" if chosen.said.is_cut else "stop"
    choice = {"index": 0, "delta" if meter.is_streamed else "message": message}
    line = {
        "id": make_id("chatcmpl"),
        "object": "chat.completion" + ".chunk" * meter.is_streamed,
        "created": read_clock_ms() // 1000,
        "model": meter.request.model,
        "choices": [choice | {"finish_reason": finish}],
    }
    return CallReceipt(chosen.receipt.seller, paid, [msgspec.json.encode(line)])
