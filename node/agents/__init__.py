"""The node as a seller and checker: it offers capabilities, bids, runs tasks and checks results.

`offers/` takes the owner's offers, and `capabilities` holds them. In each committee an `agent`
reads its pending actions ("duties") from the committee's state, runs the work through `runs` and
`work/`, and submits bids and results as operations. `findings`, `spot_checks` and `comparisons` do
the checking, and `pricing/` asks the owner's code for prices.

For this node as a buyer, `fit` and `supply` read other sellers' offers, and `ranking/` keeps their
records.
"""
