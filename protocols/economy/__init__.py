"""What ordered operations mean: accounts, tasks, auctions, verification, settlement.

    batch -> chain -> state -> dispatch -> a rule in tasks/, auctions/, ... -> books -> facts

`lifecycle` ends the `stages` that are complete or due. `duties` says who must answer next.
"""
