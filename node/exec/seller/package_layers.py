"""Gives a workspace writable layers over its environments, so that it can install packages."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import trio

from node.exec.environments import script_records
from node.exec.environments.building import Prefix, PreparedEnvironment
from node.sandbox import folders
from node.sandbox.containers.layers import make_layer
from node.sandbox.containers.spec import OverlayLayer, Spec

_VARIABLES = {"UV_LINK_MODE": "copy"}
"""uv's cache is on another mount, so it would warn at each install that it cannot link."""


@asynccontextmanager
async def add_layers(
    spec: Spec, environment: PreparedEnvironment, warn: Callable[[str], None]
) -> AsyncIterator[Spec]:
    """Yield a workspace's container with layers, and remove them afterwards. Others get none.

    An environment whose layer cannot be made stays read-only, and `warn` gets the cause.
    """
    prefixes = [prefix for prefix in environment.prefixes if prefix.mount in spec.mounts]
    if not (spec.is_workspace and prefixes):
        yield spec
        return
    top = spec.scratch.with_name(f"{spec.scratch.name}-layers")
    layers = []
    try:
        for number, prefix in enumerate(prefixes):
            try:
                layers.append(await trio.to_thread.run_sync(_make, prefix, top, str(number)))
            except OSError as error:
                warn(
                    f"{prefix.mount.target} is read-only, since this seller cannot make a writable"
                    f" layer over it ({error.strerror}); install packages into a new virtual"
                    " environment in /tmp, or choose another seller"
                )
        yield replace(spec, layers=layers, variables={**_VARIABLES, **spec.variables})
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(folders.remove, top)


def _make(prefix: Prefix, top: Path, name: str) -> OverlayLayer:
    top.mkdir(0o700, parents=True, exist_ok=True)
    layer = make_layer(prefix.mount, top / name, prefix.is_compiling)
    script_records.add_to_layer(layer)
    return layer
