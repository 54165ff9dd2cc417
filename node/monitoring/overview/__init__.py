"""The owner's overview: credits over time, what this node sells, and the tasks that failed or wait
for the owner.

`takings` reads the account's ledger events into a `tally` for each committee. `service` joins those
with the current balances, offers and tasks into one response.
"""
