"""Chooses the kind of task (capability) and the time allowed (lease) for running a Python script or
a WASI module on another node."""

from econode.errors import Error
from econode.formats.fuel import RATES
from econode.formats.script import CAPABILITY, MODULE_CAPABILITY, MODULE_START
from econode.work import Terms


def choose_terms(source: str | bytes, fuel: int | None, terms: Terms) -> tuple[str, Terms]:
    """Choose the kind of task (capability) that runs the program `source`. Returns its name, and
    the task's options (`terms`) with enough time for `fuel` execution steps.

    Raises Error if `source` is invalid, or if `fuel` is out of range or does not fit the lease.
    """
    if not isinstance(source, str) and not source.startswith(MODULE_START):
        detail = f"expected a WebAssembly module, got bytes that start with {source[:8]!r}"
        remedy = "pass a script as str, or a compiled module as bytes"
        raise Error("no-module", detail, "source", remedy)
    name = CAPABILITY if isinstance(source, str) else MODULE_CAPABILITY
    rate = RATES[name]
    if fuel is not None and not 1 <= fuel <= rate.most:
        detail = f"expected fuel (execution steps) from 1 to {rate.most} for {name}, got {fuel}"
        raise Error("invalid-fuel", detail, "fuel", "stay in that range, or split the work")
    lease_s = rate.compute_lease_s(fuel)
    chosen = Terms(lease_ms=1_000 * lease_s) | terms
    if chosen["lease_ms"] < 1_000 * lease_s:
        detail = (
            f"this much fuel (execution steps) needs a lease (running time) of {lease_s} s, got"
            f" {chosen['lease_ms']} ms"
        )
        raise Error("invalid-fuel", detail, "lease_ms", "leave the lease out")
    return name, chosen
