"""This node's records of the sellers of each capability, by which it ranks them for its orders.

`book.py` keeps the records and the results that can be rated, and `store.py` is their file.
`publisher.py` tells other buyers, and `hearsay.py` reads what they tell. `words.py` explains a
record and a choice. The ranking itself is `protocols/agents/ranking/`.
"""
