"""Declares the core routes of the local API. Each feature declares its own in its folder."""

from econode.client.blobs import BATCH_BYTES_MAX
from identity.envelope import STATEMENT_OVERHEAD_BYTES
from node.routes.route import EVENTS, JSON_BYTES_MAX, Route
from node.schemas.blobs import Blobs, BlobsStored, BlobStored
from node.schemas.capabilities import Capabilities
from node.schemas.committees import Committees, ConsentRequest, FormRequest
from node.schemas.connections import Peers
from node.schemas.credits import Bond, Payments, Stake, Transfer
from node.schemas.log import LogEntry, LogPage
from node.schemas.members import Join, Members, Vote
from node.schemas.operations import Accepted, Executed
from node.schemas.proofs import ProofChecked
from node.schemas.status import Health, Ready, Status
from node.schemas.tokens import Token, TokenMade, TokenOrder, Tokens
from node.schemas.upgrades import UpgradeRequest, Upgrades
from node.schemas.views import Card, Cards, Explanation, Reputation, StakeFacts, ViewsUpdate
from protocols.ledger.operations.operation import BLOB_BYTES_MAX, OPERATION_BYTES_MAX
from protocols.ledger.proofs.light import BUNDLE_BYTES_MAX

DASHBOARD = Route("GET", "/", bytes, right="anyone", media="text/html; charset=utf-8")
DASHBOARD_FILE = Route("GET", "/dashboard/{name}", bytes, right="anyone")
PROVE_TASK = Route("GET", "/v1/tasks/{prefix}/proof", bytes, right="read", problems=(409,))
CHECK_PROOF = Route(
    "POST",
    "/v1/proofs/verify",
    ProofChecked,
    right="read",
    repeat="harmless",
    replay="never",
    body=bytes,
    body_bytes_max=BUNDLE_BYTES_MAX,
)

FACTS = Route("GET", "/v1/facts", LogPage, right="read")
WATCH_LOG = Route("GET", "/v1/events", LogEntry, right="read", media=EVENTS)
VIEWS = Route("GET", "/v1/views", bytes, right="read", light="refused")

HEALTH = Route("GET", "/health", Health, right="anyone")
STATUS = Route("GET", "/v1/status", Status, right="read")
PEERS = Route("GET", "/v1/peers", Peers, right="read", problems=(409,))
PUT_BLOB = Route(
    "PUT",
    "/v1/blobs",
    BlobStored,
    right="trade",
    repeat="harmless",
    replay="never",
    body=bytes,
    body_bytes_max=BLOB_BYTES_MAX,
    is_frequent=True,
)
PUT_BLOBS = Route(
    "PUT",
    "/v1/blobs/several",
    BlobsStored,
    right="trade",
    repeat="harmless",
    replay="never",
    body=Blobs,
    body_bytes_max=BATCH_BYTES_MAX * 4 // 3 + JSON_BYTES_MAX,  # in base64
    is_frequent=True,
)
CAPABILITIES = Route(
    "GET", "/v1/capabilities", Capabilities, right="read", problems=(409,), light="market"
)
COMMITTEES = Route("GET", "/v1/committees", Committees, right="read", problems=(409,))
FORM_COMMITTEE = Route(
    "POST",
    "/v1/committees",
    Executed,
    right="operate",
    repeat="adds",
    body=FormRequest,
    light="refused",
)
CONSENT_COMMITTEE = Route(
    "POST",
    "/v1/committees/consents",
    Executed,
    right="operate",
    repeat="harmless",
    body=ConsentRequest,
    light="refused",
)
# `trade` is enough: the operation is already signed with its account's key.
SUBMIT_OPERATION = Route(
    "POST",
    "/v1/operations",
    Accepted,
    right="trade",
    repeat="harmless",
    body=bytes,
    body_bytes_max=OPERATION_BYTES_MAX + STATEMENT_OVERHEAD_BYTES,
    light="refused",
)
SHUTDOWN = Route("POST", "/v1/shutdown", Health, right="owner", repeat="harmless")

STAKE = Route("GET", "/v1/stake", Stake, right="read", problems=(409,))
STAKE_FACTS = Route("GET", "/v1/stake/facts", StakeFacts, right="read", light="refused")
TRANSFER = Route("POST", "/v1/transfers", Executed, right="trade", repeat="adds", body=Transfer)
PAY_ALL = Route("POST", "/v1/payments", Executed, right="trade", repeat="adds", body=Payments)
BOND = Route("POST", "/v1/bonds", Executed, right="operate", repeat="adds", body=Bond)
UNBOND = Route("POST", "/v1/unbondings", Executed, right="operate", repeat="adds", body=Bond)
MEMBERS = Route("GET", "/v1/members", Members, right="read", problems=(409,), light="market")
JOIN = Route(
    "POST",
    "/v1/members/join",
    Executed,
    right="operate",
    repeat="harmless",
    body=Join,
    light="refused",
)
LEAVE = Route(
    "POST",
    "/v1/members/leave",
    Executed,
    right="operate",
    repeat="harmless",
    light="refused",
)
VOTE = Route(
    "POST",
    "/v1/members/votes",
    Executed,
    right="operate",
    repeat="harmless",
    body=Vote,
    light="refused",
)

METRICS = Route(
    "GET", "/metrics", bytes, right="read", media="text/plain; version=1.0.0; charset=utf-8"
)
READY = Route("GET", "/ready", Ready, right="anyone", others=(503,))

MAKE_TOKEN = Route(
    "POST", "/v1/tokens", TokenMade, right="owner", repeat="adds", replay="secret", body=TokenOrder
)
TOKENS = Route("GET", "/v1/tokens", Tokens, right="owner", problems=(409,))
REVOKE_TOKEN = Route("DELETE", "/v1/tokens/{name}", Token, right="owner", repeat="harmless")

UPGRADES = Route("GET", "/v1/upgrades", Upgrades, right="read", light="refused")
CONSENT_UPGRADE = Route(
    "POST",
    "/v1/upgrades/consents",
    Executed,
    right="operate",
    repeat="harmless",
    body=UpgradeRequest,
    light="refused",
)

REPUTATION = Route(
    "GET", "/v1/reputation", Reputation, right="read", problems=(409,), light="refused"
)
EXPLAIN_REPUTATION = Route(
    "GET",
    "/v1/reputation/explanation",
    Explanation,
    right="read",
    problems=(409, 422),
    light="refused",
)
FIND_CARDS = Route("GET", "/v1/directory", Cards, right="read", problems=(409,), light="market")
CARD = Route("GET", "/v1/directory/card", Card, right="read", light="market")
WATCH_VIEWS = Route(
    "GET", "/v1/views/events", ViewsUpdate, right="read", media=EVENTS, light="refused"
)

# These two have no handlers of ours: FastAPI and the MCP SDK answer them.
OPENAPI = Route("GET", "/openapi.json", bytes, right="read")
# `read` is enough: MCP's tools call the other routes with the same token.
MCP = Route(
    "POST", "/mcp", bytes, right="read", repeat="harmless", replay="never", body_bytes_max=1 << 20
)
