"""A number that programs on many machines count up together, and a job that one of them does."""

import sys

import econode

OWNER = sys.argv[1] if len(sys.argv) > 1 else None  # the node whose cells they share

with econode.connect() as node:
    print("visit", node.count("visits", owner=OWNER).value)

    with node.lock("report", owner=OWNER) as lease:
        print(f"only I write the report now, as number {lease.fence}")
