"""`python -m node.healthcheck`: exits with code 0 if the local node's API answers.

A container's HEALTHCHECK runs this module every few seconds, so it imports nothing slow. It reads
the API's address from `node.json` in the node's data directory, and requests `/health`.
"""

import http.client
import json
import os
import sys
from pathlib import Path

TIMEOUT_S = 3.0
_LOOPBACK_FOR_WILDCARD = {"0.0.0.0": "127.0.0.1", "::": "::1"}


def check(home: Path) -> str | None:
    """Why the node of `home` is not healthy; None when it is."""
    try:
        info = json.loads((home / "node.json").read_bytes())
        address = str(info["api_address"])
        port = int(info["api_port"])
    except OSError, ValueError, KeyError, TypeError:
        return "no node is running: its node.json cannot be read"
    connection = http.client.HTTPConnection(
        _LOOPBACK_FOR_WILDCARD.get(address, address), port, timeout=TIMEOUT_S
    )
    try:
        connection.request("GET", "/health")
        response = connection.getresponse()
        status = json.loads(response.read()).get("status")
    except (OSError, ValueError, AttributeError, http.client.HTTPException) as error:
        return f"the API does not answer: {error}"
    finally:
        connection.close()
    if response.status == 200 and status == "ok":
        return None
    return f"the API answers {status!r}"


def main() -> int:
    failure = check(Path(os.environ.get("ECONODE_HOME") or Path.home() / ".econode"))
    if failure is not None:
        sys.stderr.write(f"{failure}\n")
    return failure is not None


if __name__ == "__main__":
    sys.exit(main())
