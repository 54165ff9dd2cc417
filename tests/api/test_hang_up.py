"""A client that is killed within a request is no fault of the node."""

from unittest.mock import AsyncMock

from fastapi import FastAPI, Request

from node.api.problems import answer_problems


async def test_a_missing_body_raises_nothing_into_the_server():
    app, send = FastAPI(), AsyncMock()
    answer_problems(app)

    @app.post("/")
    async def read(request: Request):
        await request.body()

    scope = {"type": "http", "method": "POST", "path": "/", "headers": [], "query_string": b""}
    await app(scope, AsyncMock(return_value={"type": "http.disconnect"}), send)
    assert send.call_args_list[0].args[0]["status"] == 400
