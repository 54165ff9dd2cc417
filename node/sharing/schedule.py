"""Decides from the owner's settings, the clock and the battery whether the machine may work now."""

from contextlib import suppress
from datetime import datetime
from pathlib import Path

from node.home.config_sharing import SharingConfig
from node.machine.local_time import tell_clock

SUPPLIES = Path("/sys/class/power_supply")


def find_absence(settings: SharingConfig, now: datetime, is_on_battery: bool) -> str:
    """Return the reason why this machine sells no work at the local time `now`, such as "paused",
    or an empty string if it may sell.
    """
    if is_paused(settings, now):
        if not settings.resume_at:
            return "paused"
        return f"paused until {tell_clock(1_000 * settings.resume_at)}"
    if settings.hours and not _is_within(settings.hours, now.strftime("%H:%M")):
        return f"outside the hours {settings.hours}"
    return "on battery" if is_on_battery and not settings.on_battery else ""


def is_paused(settings: SharingConfig, now: datetime) -> bool:
    return settings.paused and (not settings.resume_at or now.timestamp() < settings.resume_at)


def _is_within(hours: str, clock: str) -> bool:
    start, end = hours.split("-")
    if start < end:
        return start <= clock < end
    return clock >= start or clock < end  # the hours include midnight


def read_on_battery() -> bool | None:
    """Whether the machine runs on its battery; None if it has none. This reads files, and
    blocks.
    """
    supplies = list(SUPPLIES.glob("*"))
    # Skip the batteries of peripherals such as a mouse, which have the scope "Device".
    batteries = [
        supply
        for supply in supplies
        if _read(supply / "type") == "Battery" and _read(supply / "scope") != "Device"
    ]
    if not batteries:
        return None
    chargers = (supply for supply in supplies if _read(supply / "type") != "Battery")
    is_plugged = any(_read(supply / "online") == "1" for supply in chargers)
    return not is_plugged and any(_read(supply / "status") == "Discharging" for supply in batteries)


def _read(path: Path) -> str:
    with suppress(OSError):
        return path.read_text().strip()
    return ""
