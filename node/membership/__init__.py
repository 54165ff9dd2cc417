"""Who is in the network: founding it, and inviting, seating and naming its nodes.

A node founds or joins a network by `invitations/`. `seats/` decides who becomes a member of the
committee, and `machines/` which nodes belong to one owner. `names/` publishes the node's name.
"""
