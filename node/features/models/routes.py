"""The OpenAI-compatible routes, and the route by which `econode serve --openai` offers models."""

from node.features.models import schemas
from node.routes.route import OPENAI, Route

BASE = f"{OPENAI}v1"
REQUEST_BYTES_MAX = 32 << 20


def _declare(path: str) -> Route[bytes]:
    # As in the OpenAI API, a repeated request is answered, and billed, anew.
    return Route(
        "POST",
        f"{BASE}/{path}",
        bytes,
        right="trade",
        repeat="adds",
        replay="never",
        body=dict,
        body_bytes_max=REQUEST_BYTES_MAX,
        media="application/json",
        problems=(502,),
    )


CHAT, COMPLETE, EMBED = map(_declare, ("chat/completions", "completions", "embeddings"))
RESPOND = _declare("responses")
LIST = Route("GET", f"{BASE}/models", schemas.Models, right="read", light="market")
SHOW = Route("GET", f"{BASE}/models/{{name:path}}", schemas.Model, right="read", light="market")
# The node sends requests to the address in it. Sent each second, and means the same each time.
OFFER = Route(
    "POST",
    "/v1/models",
    schemas.ModelOffer,
    right="owner",
    repeat="harmless",
    replay="never",
    body=schemas.ModelOfferRequest,
)
