"""Routes of the local API for shared documents.

Besides the route's right, an API token needs access to the document's space (its shared memory).
"""

from node.extras.documents import schemas
from node.memory.schemas import NotesWritten
from node.routes.route import Route

_READ = (404, 409, 504)

LIST = Route("GET", "/v1/documents", schemas.DocumentNames, right="read", problems=(404,))
SHOW = Route("GET", "/v1/documents/content", schemas.DocumentShown, right="read", problems=_READ)
YJS = Route("GET", "/v1/documents/yjs", bytes, right="read", problems=_READ)
EDIT = Route(
    "POST",
    "/v1/documents/edits",
    NotesWritten,
    right="trade",
    repeat="adds",
    replay="routine",
    body=schemas.DocumentEdit,
    body_bytes_max=schemas.REQUEST_BYTES_MAX,
    problems=(404, 507),
)
FORGET = Route(
    "DELETE", "/v1/documents", NotesWritten, right="trade", repeat="harmless", problems=(404,)
)
