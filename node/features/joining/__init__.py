"""Who is in the network: finding peers, inviting and seating them, and what each publishes.

A node founds or joins a network by `invitations`, and stays connected by `peers` and `router`.
`seats` decides who becomes a member, and `machines` which nodes belong to one owner. `names` and
`data` publish values in the node's own signed log.

These features import no other group.
"""
