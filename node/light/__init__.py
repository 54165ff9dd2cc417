"""What a light node has in the place of consensus and of the replica of all peers' logs.

`node/features/light/` is the members' side.
"""
