"""Successors: new networks that go on from the last certified state of one without a quorum.

`founding` derives a successor's genesis from a state, and `proof` lets other owners check both.
`debts` carries over the payments for calls that the former committee could not order.
"""
