"""Decides from OpenTelemetry's environment variables whether the node sends spans."""

import logging
import os
from typing import TYPE_CHECKING

from node.logger.lines import about
from node.machine.installation import describe_extra

if TYPE_CHECKING:  # needs the extra `otel`
    from node.monitoring.span_sender import SpanSender

logger = logging.getLogger("econode.spans")

ENDPOINTS = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
PROTOCOLS = ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL")
PROTOCOL = "http/protobuf"


def open_sender(peer_id: str) -> SpanSender | None:
    """The span sender; None if tracing is off or cannot be set up.

    A failure is logged, and never keeps the node from starting.
    """
    setting = _read_variable("OTEL_TRACES_EXPORTER").lower() or "otlp"
    exporters = {name.strip() for name in setting.split(",")}
    is_disabled = "none" in exporters or _read_variable("OTEL_SDK_DISABLED").lower() == "true"
    if not _read_variable(*ENDPOINTS) or is_disabled:
        return None
    protocol = _read_variable(*PROTOCOLS).lower() or PROTOCOL
    try:
        if "otlp" not in exporters:
            raise ValueError(f"OTEL_TRACES_EXPORTER is {setting}, but only otlp is supported")
        if protocol != PROTOCOL:
            raise ValueError(f"{PROTOCOLS[1]} is {protocol}, but only {PROTOCOL} is supported")
        from node.monitoring.span_sender import SpanSender

        return SpanSender(peer_id)
    except ModuleNotFoundError:
        reason = "the extra `otel` is not installed"
        remedy = describe_extra("otel")
    except (ImportError, AttributeError, TypeError) as error:  # from an incompatible version
        reason, remedy = f"the extra `otel` does not work: {error}", describe_extra("otel")
    except ValueError as error:
        reason = str(error)
        remedy = "correct the environment variables OTEL_*"
    logger.warning("no spans are sent: %s; %s", reason, remedy, extra=about("spans_off"))
    return None


def _read_variable(*names: str) -> str:
    """The first of these variables that is set."""
    return next(filter(None, map(os.environ.get, names)), "").strip()
