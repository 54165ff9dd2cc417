"""Ranks documents and counts tokens at a seller's model server. Each kind of server has its own
routes for these two jobs, or none."""

import math
from collections.abc import Awaitable, Callable
from typing import Annotated, Any

import msgspec

from node.calls.products import CallFailed
from node.models.nesting import Json, decode_object

Post = Callable[[str, Json], Awaitable[tuple[int, bytes]]]
"""Sends a request to a path, relative to the server's base address; gives the status and body."""
Explain = Callable[[int, bytes], CallFailed]
_NO_ROUTE = (404, 405, 501)
_OK = 200


class _RerankRequest(msgspec.Struct, frozen=True):
    query: Any
    documents: list[Any]
    top_n: Annotated[int, msgspec.Meta(ge=0)] | None = None
    return_documents: bool | None = None


class _Scored(msgspec.Struct, frozen=True):
    index: int
    score: float


class _Vector(msgspec.Struct, frozen=True):
    index: int
    embedding: list[float]


class _Vectors(msgspec.Struct, frozen=True):
    data: list[_Vector]
    usage: Json | None = None


async def rank(request: Json, post: Post, explain: Explain) -> bytes:
    """The answer to a rerank request, in the form of Jina's and Cohere's API. Raises CallFailed."""
    try:
        rerank = msgspec.convert(request, _RerankRequest)
    except msgspec.ValidationError as error:
        raise CallFailed("rejected", f"the request's body is invalid: {error}") from None
    status, body = await post("rerank", request)
    try:
        if status in _NO_ROUTE:
            return await _rank_by_vectors(rerank, request["model"], post, explain(status, body))
        if status != _OK:
            raise explain(status, body)
        if body.lstrip().startswith(b"["):  # SGLang
            return _encode_results(rerank, msgspec.json.decode(body, type=list[_Scored]), {})
    except ValueError, LookupError:
        raise CallFailed("failed", "the seller's model server sent no valid ranking") from None
    return body


async def _rank_by_vectors(
    rerank: _RerankRequest, model: str, post: Post, refusal: CallFailed
) -> bytes:
    """Rank by the cosine of embeddings, for a server without a reranker, such as Ollama."""
    texts = [
        item.get("text") if isinstance(item, dict) else item
        for item in (rerank.query, *rerank.documents)
    ]
    status, body = await post("embeddings", {"model": model, "input": texts})
    if status != _OK:
        detail = "the seller's server neither ranks nor embeds these texts with this model"
        raise CallFailed("rejected", detail, report=refusal.report)
    embeddings = msgspec.json.decode(body, type=_Vectors)
    query, *documents = (
        vector.embedding for vector in sorted(embeddings.data, key=lambda item: item.index)
    )
    scores = [_Scored(index, _cosine(query, vector)) for index, vector in enumerate(documents)]
    return _encode_results(rerank, scores, {"method": "embeddings", "usage": embeddings.usage})


def _cosine(one: list[float], other: list[float]) -> float:
    lengths = math.hypot(*one) * math.hypot(*other)
    if lengths:
        return sum(x * y for x, y in zip(one, other, strict=True)) / lengths
    return 0.0


def _encode_results(rerank: _RerankRequest, scores: list[_Scored], extra_fields: Json) -> bytes:
    results = []
    for scored in sorted(scores, key=lambda item: -item.score)[: rerank.top_n or None]:
        result: Json = {"index": scored.index, "relevance_score": scored.score}
        if rerank.return_documents:
            document = rerank.documents[scored.index]
            result["document"] = document if isinstance(document, dict) else {"text": document}
        results.append(result)
    return msgspec.json.encode({"object": "list", "results": results} | extra_fields)


async def count_tokens(request: Json, post: Post) -> bytes:
    """Count a chat request's tokens. Returns `{"count": N}`; N is null if the server cannot
    count."""
    status, body = await post("../apply-template", request)  # llama.cpp; vLLM and SGLang lack it
    if status == _OK:
        prompt = _read_field(body, "prompt")
        request = {"model": request["model"], "content": prompt, "add_special": True}
    status, body = await post("../tokenize", request)
    tokens = _read_field(body, "tokens") if status == _OK else None
    count = len(tokens) if isinstance(tokens, list) else 0
    return msgspec.json.encode({"count": count or None})


def _read_field(body: bytes, key: str) -> Any:
    try:
        return decode_object(body).get(key)
    except ValueError:
        return None
