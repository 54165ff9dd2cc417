"""Declares the feature `calls` to the node."""

from node.calls import debts, reserves, suppliers, totals
from node.calls.buyer import Buyer
from node.calls.claims import Claims
from node.calls.handlers import CallHandlers
from node.calls.outlook import Outlook
from node.calls.products import Products
from node.calls.seller import CallSeller
from node.calls.service import CallService
from node.calls.wire import CallWire
from node.feature import Feature, Metric

FEATURE = Feature(
    handlers=CallHandlers,
    per_node=(
        CallWire,
        Products,
        totals.Totals,
        debts.Debts,
        CallSeller,
        Claims,
        Buyer,
        reserves.Reserves,
        Outlook,
        CallService,
    ),
    works_light=True,
    files={
        suppliers.RUNS_FILE: totals.FILE_BYTES_MAX,
        debts.FILE: totals.FILE_BYTES_MAX,
        totals.NAME: totals.FILE_BYTES_MAX,
        reserves.FILE: reserves.FILE_BYTES_MAX,
    },
    on_cut={
        suppliers.RUNS_FILE: "runs go on at their sellers, under any tab",
        debts.FILE: debts.Debts,
        totals.NAME: totals.Totals,
        reserves.FILE: "names only sellers",
    },
    metrics=(
        Metric("econode_calls_total", "counter", ("kind",), "Calls: bought, sold, or failed."),
        Metric(
            "econode_call_credits_total",
            "counter",
            ("kind",),
            "Credits for calls: bought, sold, or left unpaid when a buyer's session ended.",
        ),
    ),
)
