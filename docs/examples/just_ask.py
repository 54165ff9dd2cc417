"""Say what you want and what is at stake; the node chooses how, and tells why."""

import econode

with econode.connect() as node:
    result = node.ask_for("word-count", "to be or not to be", stakes="high")
    print(result.decode())
    print(result.why)
