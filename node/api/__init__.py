"""The local API over HTTP: access checks, routes, OpenAPI document, event streams."""

from identity.legacy import find_former

TYPE_CHECKING = False
if not TYPE_CHECKING:
    __getattr__ = find_former(__name__)
