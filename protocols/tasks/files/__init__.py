"""Large files that tasks name or return.

`tree` splits a file into chunks under a Merkle root, and picks the members that hold it. `fetching`
downloads and verifies the chunks, by the peer messages in `messages`.
"""
