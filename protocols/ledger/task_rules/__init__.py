"""The rules of tasks, from their opening to their settlement.

`bidding` opens and auctions a task, and `room` draws its bidders. The winner runs it (`leases`).
`verification`, `spot`, `tolerance`, `panel` or `outputs` decides on the result, and `settlement`
pays. `steps` maps each stage to the function that closes it. All work on the ledger state, `Books`.

In names, `requester` is the buyer, `executor` the seller that runs a task, and `verifiers` are its
checkers. To seal a bid or result is to commit to its hash; to open it is to reveal it.
"""
