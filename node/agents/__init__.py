"""The node as a seller and checker: it offers capabilities, bids, runs tasks and checks results.

`offers` holds the capabilities for sale. In each committee an `agent` reads its pending actions
("duties") from the committee's state, runs the work through `runs` and `node/agents/work/`, and submits
bids and results as operations. `findings`, `spot_checks` and `comparisons` do the checking. `fit`
and `supply` read other sellers' offers for this node as a buyer. `pricing/` asks the owner's code
for prices.
"""
