"""Routes of the local API for files."""

from node.routes.route import Route
from node.tasks.files import schemas
from protocols.tasks.files.tree import FILE_BYTES_MAX

LIST = Route("GET", "/v1/files", schemas.StoredFiles, right="read", problems=(409,))
PUT = Route(
    "PUT",
    "/v1/files/content",
    schemas.StoredFile,
    right="trade",
    repeat="harmless",
    replay="never",
    body=bytes,
    body_bytes_max=FILE_BYTES_MAX,
)
GET = Route("GET", "/v1/files/content", bytes, right="read", problems=(404, 409))
REMOVE = Route("DELETE", "/v1/files/content", schemas.RemovedFile, right="owner", repeat="harmless")
ANNOUNCE = Route(
    "POST",
    "/v1/files/uploads",
    schemas.UploadPlan,
    right="trade",
    repeat="harmless",
    replay="never",
    body=schemas.UploadRequest,
)
FETCH = Route(
    "POST",
    "/v1/files/fetches",
    schemas.StoredFile,
    right="trade",
    repeat="harmless",
    replay="never",
    body=schemas.FetchRequest,
)
INPUTS = Route("GET", "/v1/files/inputs", schemas.FileInputs, right="read", light="market")
