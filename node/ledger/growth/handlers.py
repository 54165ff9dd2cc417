"""Handles the HTTP requests that follow tasks in several committees."""

from typing import Annotated

import trio
from fastapi import Query, Response

from node.api.bodies import answer
from node.api.checks import invalid
from node.api.feeds import ENTRIES_PER_READ, parse_event_id
from node.api.handlers.base import Handlers, handles
from node.ledger.growth import routes
from node.ledger.growth.schemas import TaskEvents
from node.opener import PLACES_MAX
from node.schemas.events import StreamStart, list_events
from node.schemas.log import FactEvent

WAIT_SECONDS_MAX = 20


class GrowthHandlers(Handlers):
    """Handles the API requests for the task events of several committees."""

    @handles(routes.TASK_EVENTS)
    async def _task_events(
        self,
        after: Annotated[
            list[str],
            Query(
                min_length=1,
                max_length=PLACES_MAX,
                description="`COMMITTEE@ID`: where to go on in that committee's log; repeatable."
                " The id is a position, or that of an event of `/v1/events`.",
            ),
        ],
        seconds: Annotated[
            int, Query(ge=0, le=WAIT_SECONDS_MAX, description="How long to wait for a new entry.")
        ] = 0,
    ) -> Response:
        """Get the next events about tasks from several committees at once.

        It serves a client that has submitted tasks with `anywhere`, and can read only one response
        at a time. The response may have no events.
        """
        cursors = {name: id_ for name, _, id_ in (cursor.rpartition("@") for cursor in after)}
        starts = {name: _parse_start(id_) for name, id_ in cursors.items()}
        committees = {name: self._node.at(name) for name in cursors}

        async def wait(name: str, scope: trio.CancelScope) -> None:
            await committees[name].news.wait_entry(starts[name].position)
            scope.cancel()

        with trio.move_on_after(seconds):
            async with trio.open_nursery() as nursery:
                for name in committees:
                    nursery.start_soon(wait, name, nursery.cancel_scope)
        events = []
        for name, start in starts.items():
            if committees[name].news.has_entry(start.position):
                page = await committees[name].wait_facts(start.position, ENTRIES_PER_READ)
                documents = (
                    event.document
                    for entry in page.entries
                    for event in list_events(entry, ["tasks"], start)
                )
                events += [document for document in documents if isinstance(document, FactEvent)]
                cursors[name] = str(page.next - 1)
        next_cursors = tuple(f"{name}@{id_}" for name, id_ in cursors.items())
        return answer(TaskEvents(events=tuple(events), after=next_cursors))


def _parse_start(id_: str) -> StreamStart:
    start = parse_event_id(id_)
    if start is None:
        raise invalid("after", "a committee's name, `@` and the id of an event, such as main@12")
    return start
