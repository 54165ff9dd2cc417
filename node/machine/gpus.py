"""Lists the NVIDIA GPUs that this node may use, and restricts a task's run to those assigned to
it.
"""

import os
from contextvars import ContextVar
from itertools import takewhile
from pathlib import Path

VISIBLE_DEVICES_VARIABLE = "CUDA_VISIBLE_DEVICES"
DEVICES = Path("/dev")
ASSIGNED_GPUS: ContextVar[tuple[str, ...]] = ContextVar("given_gpus", default=())
"""The CUDA names of the GPUs given to the run in the current trio task."""


def list_gpus() -> list[str]:
    """The devices as CUDA names them. The node's own CUDA_VISIBLE_DEVICES narrows them."""
    installed = [str(number) for number, _ in enumerate(DEVICES.glob("nvidia[0-9]*"))]
    if not installed or VISIBLE_DEVICES_VARIABLE not in os.environ:
        return installed
    requested = (name.strip() for name in os.environ[VISIBLE_DEVICES_VARIABLE].split(","))
    # CUDA ignores everything from the first invalid entry on.
    valid = takewhile(
        lambda name: name in installed or name.startswith(("GPU-", "MIG-")), requested
    )
    return list(dict.fromkeys(valid))


def make_gpu_environment() -> dict[str, str]:
    """The environment (CUDA_VISIBLE_DEVICES) that shows the current run only its own GPUs.

    It is empty if the run was given none.
    """
    assigned = ASSIGNED_GPUS.get()
    if not assigned:
        return {}
    # A number means the same card only in the same order.
    order = {name: os.environ[name] for name in {"CUDA_DEVICE_ORDER"} & os.environ.keys()}
    return {VISIBLE_DEVICES_VARIABLE: ",".join(assigned), **order}
