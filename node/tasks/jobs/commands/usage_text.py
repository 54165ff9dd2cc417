"""Draws a command's use of CPU and memory as lines of text."""

import sys
from collections.abc import Sequence

from econode.schemas.commands import CommandUsage
from econode.text.quantities import render_duration
from node.schemas.needs import format_memory_size

_BLOCKS = "▁▂▃▄▅▆▇█"
_ASCII_BLOCKS = "_.:-=+*#"


def describe_usage(usage: CommandUsage) -> list[tuple[str, object]]:
    """Labelled lines for `econode job show`."""
    if usage.obstacle:
        return [("CPU, memory", f"unknown: {usage.obstacle}")]
    if not usage.cores:
        return []
    peak_cores = max(usage.cores)
    peak_bytes = max(usage.memory_bytes)
    last_size = format_memory_size(usage.memory_bytes[-1], peak_bytes)
    scale = f"each bar is {render_duration(usage.step_ms)}"
    return [
        ("CPU", f"latest {usage.cores[-1]:.1f} cores, peak {peak_cores:.1f}; {scale}"),
        ("", _draw(usage.cores, peak_cores)),
        ("memory", f"latest {last_size}, peak {format_memory_size(peak_bytes)}"),
        ("", _draw(usage.memory_bytes, peak_bytes)),
    ]


def _draw(values: Sequence[float], peak: float) -> str:
    is_unicode = (sys.stdout.encoding or "").lower().startswith("utf")
    blocks = _BLOCKS if is_unicode else _ASCII_BLOCKS
    top = max(1, peak)  # an idle command's noise must not look like work
    return "".join(blocks[round((len(blocks) - 1) * value / top)] for value in values)
