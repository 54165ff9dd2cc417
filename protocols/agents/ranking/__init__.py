"""Ranks the sellers of a capability by the expected cost of a good answer, for tasks and for calls.

`records.py` keeps a buyer's ratings of one seller, and estimates how often that seller is right
now. `reports.py` weighs the ratings that other buyers publish. `choice.py` decides who gets an
order. No committee orders any of this. See docs/adr/0141-ranking-sellers.md.
"""
