"""Decides which of the buyer's files go to a seller.

`consent` finds the folders that a seller may get, and `scanning` lists their files. A `shipment`
is all that one job takes along.
"""
