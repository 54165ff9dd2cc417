"""Executes the operations that a committee has ordered: accounts, tasks, auctions, settlement.

`chain` passes each committed batch to `state`, and `dispatch` passes each operation to a rule in
`task_rules/`, `auctions/`, `members/` and so on. A rule changes the ledger state (`books`) and
emits facts: the records of those changes, which form the committee's log.

Tasks and auctions move through `stages`, which `lifecycle` closes when they are complete or due.
`duties` lists the operations that the stages await from an account.
"""
