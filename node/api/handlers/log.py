"""HTTP handlers of the local API that read a committee's log, and the state computed from it."""

from typing import Annotated

from fastapi import Header, Query, Response

from identity.schema import U63_MAX
from node.api.bodies import answer
from node.api.checks import CommitteeName, Position, invalid
from node.api.feeds import TOPICS, StreamStart, Topic, feed_topics, parse_event_id
from node.api.handlers.base import Handlers, handles
from node.ledger.light.following import refuse_light
from node.routes import core as routes
from node.schemas.log import ENTRIES_PER_PAGE_MAX
from protocols.genesis import MAIN_COMMITTEE

Topics = Annotated[
    tuple[Topic, ...],
    Query(min_length=1, max_length=len(TOPICS), description="The topics to stream; repeatable."),
]


class LogHandlers(Handlers):
    """Handles the API requests that list the entries of a committee's log, stream events, and
    download the state computed from the log."""

    @handles(routes.FACTS)
    async def _facts(
        self,
        position: Position = 0,
        limit: Annotated[int, Query(ge=1, le=ENTRIES_PER_PAGE_MAX)] = 100,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the entries of the committee's log, starting at the position `from`.

        To get the next page, pass the response's `next` as `from`.
        """
        return answer(await self._node.at(committee).facts(position, limit))

    @handles(routes.VIEWS)
    async def _views(self, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Download the state computed from the logs, such as balances, reputation, tasks and the
        values that peers publish, as one update of a Yjs (CRDT) document.

        The update is in Yjs's v1 format. The header `Econode-Position` gives the last log entry
        that it includes.
        """
        position, data = await self._node.at(committee).views.read_document()
        headers = {"Econode-Position": str(position)}
        return Response(data, media_type="application/octet-stream", headers=headers)

    @handles(routes.WATCH_LOG)
    async def _events(
        self,
        position: Annotated[
            int | None,
            Query(alias="from", ge=0, le=U63_MAX, description="A position in the committee's log."),
        ] = None,
        topic: Topics = ("entries",),
        last_event_id: Annotated[str | None, Header(max_length=64)] = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Stream events on the requested topics, such as new log entries, tasks or peer
        connections, as Server-Sent Events.

        Ledger events have an id: `entry` (data: LogEntry), `task` and `auction` (FactEvent). They
        start at `from`, after the event named by the header Last-Event-ID, or with the next event.
        Live events have no id and start with the current state: `peers` (Peers, once), `peer`
        (Peer) when a connection changes, and `views` (ViewsUpdate).
        """
        committee_service = self._node.at(committee)
        if "views" in topic and self._node.is_light:
            raise refuse_light("the topic `views`")
        start = None if position is None else StreamStart(position)
        if last_event_id is not None:
            start = parse_event_id(last_event_id)
            if start is None:
                raise invalid("Last-Event-ID", "the id of an event")
        if start is None:
            start = StreamStart((await committee_service.status()).position + 1)
        return self._open_stream(
            feed_topics(self._node, committee_service, frozenset(topic), start)
        )
