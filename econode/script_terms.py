"""Who runs code that travels, and on what terms."""

from econode.errors import Error
from econode.fuel import RATES
from econode.script import CAPABILITY, MODULE_CAPABILITY, MODULE_START
from econode.work import Terms

MODULE_BYTES_PER_KIB = 768
"""Unused since the node chooses budgets; kept for programs that import it."""


def choose_terms(source: str | bytes, fuel: int | None, terms: Terms) -> tuple[str, Terms]:
    """The capability, and `terms` with a lease that buys the fuel. Raises Error."""
    if not isinstance(source, str) and not source.startswith(MODULE_START):
        remedy = "give a script as str, a compiled module as bytes"
        raise Error("no-module", "these bytes are no WebAssembly", "source", remedy)
    name = CAPABILITY if isinstance(source, str) else MODULE_CAPABILITY
    rate = RATES[name]
    if fuel is not None and not 1 <= fuel <= rate.most:
        remedy = f"give 1 to {rate.most}, or split the work"
        raise Error("invalid-fuel", f"{name} cannot have {fuel} of fuel", "fuel", remedy)
    lease_s = rate.compute_lease_s(fuel)
    chosen = Terms(lease_ms=1_000 * lease_s) | terms
    if chosen["lease_ms"] < 1_000 * lease_s:
        detail = f"so much fuel takes a lease of {lease_s} s"
        raise Error("invalid-fuel", detail, "lease_ms", "leave the lease out")
    return name, chosen
