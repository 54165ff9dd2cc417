"""Serves the files of the node's web dashboard, and the API routes that only the dashboard uses.

The files contain no data of the node, so they need no token. The page gets a token from the node's
owner (`econode dashboard`) and sends it with each request. The content security policy forbids the
page to load or request anything from another origin.
"""

import base64
import hashlib
import re
from pathlib import Path

from fastapi import Request, Response

import node
from node.api.bodies import answer, give_bytes
from node.api.checks import CommitteeName, Prefix
from node.api.handlers.base import Handlers, handles
from node.api.node_service import NodeService
from node.problem import not_found
from node.routes import core as routes
from protocols.genesis import MAIN_COMMITTEE

_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
}
_POLICY = (
    "default-src 'none'; script-src 'self' {inline}; style-src 'self' 'unsafe-inline'; "
    "img-src data:; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
PAGE = "/"
FILES = "/dashboard/"
_INDEX = "index.html"
_INLINE = re.compile(rb"<script>(.*?)</script>", re.DOTALL)


def is_file(path: str) -> bool:
    """Whether `path` serves the dashboard's page or one of its files, which need no token."""
    return path in (PAGE, FILES.rstrip("/")) or path.startswith(FILES)


class DashboardHandlers(Handlers):
    """Serves the web dashboard's files, and handles its requests to build and verify proofs."""

    def __init__(self, service: NodeService) -> None:
        super().__init__(service)
        folder = Path(node.__file__).parent / "dashboard"
        self._files = {
            path.name: (path.read_bytes(), _TYPES[path.suffix])
            for path in sorted(folder.iterdir())
            if path.suffix in _TYPES
        }
        page, _ = self._files[_INDEX]
        inline = " ".join(map(_hash_script, _INLINE.findall(page)))
        self._headers = {
            "content-security-policy": _POLICY.format(inline=inline),
            "referrer-policy": "no-referrer",
            "cache-control": "no-cache",
        }

    @handles(routes.DASHBOARD)
    async def _page(self, request: Request) -> Response:
        """Get the HTML page of the node's web dashboard."""
        return self._serve_file(_INDEX, request)

    @handles(routes.DASHBOARD_FILE)
    async def _file(self, name: str, request: Request) -> Response:
        """Get a static file of the node's web dashboard, such as a script or a style sheet."""
        if name == _INDEX:  # the page's relative links work only from its own address
            return Response(status_code=307, headers={"location": "../"})
        return self._serve_file(name, request)

    def _serve_file(self, name: str, request: Request) -> Response:
        if name not in self._files:
            raise not_found("file", name, "the dashboard is at /")
        data, media_type = self._files[name]
        headers = self._headers | {"etag": f'"{hashlib.sha256(data).hexdigest()[:32]}"'}
        if headers["etag"] in request.headers.get("if-none-match", ""):  # proxies may add W/
            return Response(status_code=304, headers=headers)
        return Response(data, media_type=media_type, headers=headers)

    @handles(routes.PROVE_TASK)
    async def _prove_task(
        self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Get a proof of a task's outcome that can be verified without the committee's full log.

        It is the light proof that `econode ledger prove` writes.
        """
        committee_id = self._node.at(committee).get_id()
        data = await self._node.proofs.of_task(committee_id, prefix.lower())
        return give_bytes(data)

    @handles(routes.CHECK_PROOF)
    async def _check_proof(self, request: Request) -> Response:
        """Verify a proof that something is recorded in a committee's log, trusting only this node's
        genesis (the file that defines the network).

        The body is the bytes of a light proof.
        """
        return answer(await self._node.proofs.check(await request.body()))


def _hash_script(text: bytes) -> str:
    """The hash by which a content security policy allows this inline script."""
    return f"'sha256-{base64.b64encode(hashlib.sha256(text).digest()).decode()}'"
