"""Follows changes to the key-value data that peers publish, across lost connections."""

import json
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import Any

from econode.client.caller import ApiCaller


async def follow_data(
    caller: ApiCaller, params: Mapping[str, Any]
) -> AsyncGenerator[dict[str, Any], None]:
    """Yield the `peer_id`, `key` and `value` of each change. `value` is None if it was removed.

    After a reconnection the stream starts with all current values. Values that were already yielded
    are skipped, and values that the stream lacks are reported as removed.
    """
    last_values: dict[tuple[str, str], Any] = {}
    while True:
        missing = dict.fromkeys(last_values)
        async with aclosing(caller.read_stream("/v1/data/events", params)) as events:
            async for _, _, data in events:
                event = json.loads(data)
                peer_and_key = (event["peer_id"], event.get("key") or params["key"])
                missing.pop(peer_and_key, None)
                # `ready` ends the current values: those still missing were removed meanwhile.
                changes = missing if event["ready"] else {peer_and_key: event["value"]}
                for (peer, key), value in changes.items():
                    if last_values.pop((peer, key), None) != value:
                        yield {"peer_id": peer, "key": key, "value": value}
                    if value is not None:
                        last_values[peer, key] = value
