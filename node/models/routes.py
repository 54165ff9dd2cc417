"""The routes of OpenAI's and Anthropic's API, and the route by which `econode serve --openai`
offers models."""

from node.models import schemas
from node.routes.route import ANTHROPIC, OPENAI, Route

BASE = f"{OPENAI}v1"
ANTHROPIC_BASE = f"{ANTHROPIC}v1"
REQUEST_BYTES_MAX = 32 << 20


def _declare(path: str, base: str = BASE) -> Route[bytes]:
    # As in the OpenAI API, a repeated request is answered, and billed, anew.
    return Route(
        "POST",
        f"{base}/{path}",
        bytes,
        right="models",
        repeat="adds",
        replay="never",
        body=dict,
        body_bytes_max=REQUEST_BYTES_MAX,
        media="application/json",
        problems=(502, 503),
    )


CHAT, COMPLETE, EMBED = map(_declare, ("chat/completions", "completions", "embeddings"))
RESPOND = _declare("responses")
RANK = _declare("rerank")
MESSAGE = _declare("messages", ANTHROPIC_BASE)
COUNT = _declare("messages/count_tokens", ANTHROPIC_BASE)
ANTHROPIC_LIST = Route(
    "GET", f"{ANTHROPIC_BASE}/models", schemas.AnthropicModels, right="read", light="market"
)
ANTHROPIC_SHOW = Route(
    "GET",
    f"{ANTHROPIC_BASE}/models/{{name:path}}",
    schemas.AnthropicModel,
    right="read",
    light="market",
)
LIST = Route("GET", f"{BASE}/models", schemas.Models, right="read", light="market")
SHOW = Route("GET", f"{BASE}/models/{{name:path}}", schemas.Model, right="read", light="market")
# For the owner only, because the node sends requests to the address in the offer. The offer is
# renewed each second, and repeating it is harmless.
OFFER = Route(
    "POST",
    "/v1/models",
    schemas.ModelOffer,
    right="owner",
    repeat="harmless",
    replay="never",
    body=schemas.ModelOfferRequest,
)
