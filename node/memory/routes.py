"""Routes of the local API for notes and their spaces (shared sets of notes). To use a space, an API
token needs the route's `right`, and must have been created for that space.
"""

from functools import partial

from node.memory import schemas
from node.routes.route import EVENTS, Route

_read = partial(Route, "GET", right="read", problems=(404, 409, 504))
_write = partial(
    Route,
    "POST",
    response=schemas.NotesWritten,
    right="trade",
    replay="routine",
    body_bytes_max=schemas.REQUEST_BYTES_MAX,
    problems=(404,),
)
_manage = partial(Route, response=schemas.Space, right="owner", repeat="harmless", problems=(404,))

ADD = _write("/v1/memory/notes", repeat="adds", body=schemas.NoteDrafts)
FORGET = _write("/v1/memory/forgotten", repeat="harmless", body=schemas.NoteChoice)
MARK = _write("/v1/memory/useful", repeat="harmless", body=schemas.NoteChoice)
LIST = _read("/v1/memory/notes", schemas.Notes)
SHOW = _read("/v1/memory/note", schemas.NoteShown)
SEARCH = _read("/v1/memory/search", schemas.Notes)
SEARCH_LONG = Route(
    "POST",
    "/v1/memory/search",
    schemas.Notes,
    right="read",
    repeat="harmless",
    replay="never",
    body=schemas.Question,
    body_bytes_max=schemas.REQUEST_BYTES_MAX,
    problems=(404, 409, 504),
)
FOLDERS = _read("/v1/memory/folders", schemas.Folders)
HISTORY = _read("/v1/memory/history", schemas.Notes)
RELATED = _read("/v1/memory/related", schemas.Notes)
WATCH = _read("/v1/memory/events", schemas.SpaceChange, media=EVENTS)

SPACES = Route("GET", "/v1/spaces", schemas.Spaces, right="read")
SPACE = _read("/v1/spaces/show", schemas.Space)
CREATE = _manage("POST", "/v1/spaces", body=schemas.SpaceOrder)
CHANGE = _manage("PUT", "/v1/spaces", body=schemas.SpaceOrder)
JOIN = _manage("POST", "/v1/spaces/joined", body=schemas.SpaceJoin)
LEAVE = _manage("DELETE", "/v1/spaces/joined")
SET_ROLE = _manage("POST", "/v1/spaces/roles", body=schemas.RoleOrder)
SET_REGARD = _manage("POST", "/v1/spaces/regards", body=schemas.RegardOrder)
