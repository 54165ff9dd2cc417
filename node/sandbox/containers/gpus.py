"""Finds the devices that a container needs for NVIDIA GPUs."""

import re
from collections.abc import Sequence
from pathlib import Path

from econode.agents.calling import RunFailed
from node.machine import gpus

DRIVER = Path("/proc/driver/nvidia/gpus")
SYSTEM_FILES = ("/sys/devices/system/memory", "/sys/module/nvidia", "/sys/module/nvidia_uvm")
_SHARED_DEVICES = ("nvidiactl", "nvidia-uvm", "nvidia-uvm-tools")


def list_devices(uuids: Sequence[str]) -> list[Path]:
    """The device files for these GPUs. Raises RunFailed."""
    if not uuids:
        return []
    shared = [gpus.DEVICES / name for name in _SHARED_DEVICES]
    return [*map(_find_device, uuids), *filter(Path.exists, shared)]


def _find_device(uuid: str) -> Path:
    for file in DRIVER.glob("*/information"):
        # Each line is a field, such as "Device Minor: 0".
        fields = dict(re.findall(r"(?m)^([^:\n]+):[ \t]*(\S+)", file.read_text()))
        device = gpus.DEVICES / f"nvidia{fields.get('Device Minor')}"
        if fields.get("GPU UUID") == uuid and device.exists():
            return device
    raise RunFailed("crashed", f"the driver has no device file for {uuid}")
