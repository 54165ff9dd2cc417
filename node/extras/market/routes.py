"""Declares the HTTP endpoints for task prices, trading halts, unusual behaviour and variables
(shared settings whose control is auctioned)."""

from crdt.facts.market import VariableTerms
from node.extras.market import schemas
from node.extras.market.anomaly_schemas import Anomalies
from node.routes.route import Route

PRICES = Route(
    "GET", "/v1/market/prices", schemas.MarketPrices, right="read", problems=(409,), light="market"
)
EARNINGS = Route("GET", "/v1/market/earnings", schemas.Earnings, right="read", light="own")
HISTORY = Route("GET", "/v1/market/prices/history", schemas.PriceHistory, right="read")
HALTS = Route("GET", "/v1/market/halts", schemas.MarketHalts, right="read")
SCREENS = Route("GET", "/v1/market/screens", schemas.Screened, right="read", problems=(409,))
ANOMALIES = Route("GET", "/v1/anomalies", Anomalies, right="read")
VARIABLES = Route("GET", "/v1/variables", schemas.Variables, right="read", problems=(409,))
OPEN = Route(
    "POST", "/v1/variables", schemas.VariableDone, right="trade", repeat="adds", body=VariableTerms
)
VARIABLE = Route("GET", "/v1/variables/show", schemas.Variable, right="read")
VARIABLE_HISTORY = Route("GET", "/v1/variables/history", schemas.VariableHistory, right="read")
SET = Route(
    "POST",
    "/v1/variables/value",
    schemas.VariableDone,
    right="trade",
    repeat="adds",
    body=schemas.VariableValue,
)
REPORT = Route(
    "POST",
    "/v1/variables/report",
    schemas.VariableDone,
    right="operate",
    repeat="harmless",
    body=schemas.VariableReport,
)
