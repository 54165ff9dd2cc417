"""The application of `[api] models_port`: the model routes alone, for containers and the LAN."""

from starlette.types import ASGIApp, Receive, Scope, Send

from node.api.guard import ON_MODELS_PORT, send_problem
from node.api.model_paths import find_model_path
from node.problem import Problem


class ModelPort:
    """ASGI middleware that passes only requests for model routes on to the guarded `app`."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "websocket":
            await send({"type": "websocket.close"})
        elif path := find_model_path(scope):
            await self._app({**scope, "path": path, ON_MODELS_PORT: True}, receive, send)
        else:
            detail = "this port serves only models, as at /v1/chat/completions and /v1/messages"
            remedy = "give the client the base URL http://HOST:PORT/v1"
            await send_problem(send, Problem("not-found", detail, remedy=remedy, status=404))
