"""Say what you want and what it may cost; the node chooses how, and tells why."""

import econode

with econode.connect() as node:
    result = node.ask_for("word-count", "to be or not to be", budget=100, stakes="high")
    print(result.decode())
    print(result.why)
