"""Have strangers count words, and get the checked result."""

import econode

with econode.connect() as node:
    result = node.run("word-count", "to be or not to be")
    print(result.decode(), "for", result.price, "credits")
