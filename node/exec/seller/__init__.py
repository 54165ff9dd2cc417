"""The part of `exec` in the seller's node.

`requests` answers the buyer, and `storage` keeps its files. `product` hands an order to the feature
`runs`, and `execution` starts the container when its turn has come.
"""
