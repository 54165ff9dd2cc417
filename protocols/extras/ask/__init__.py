"""The logic of `econode ask`, which chooses a task's terms and way of checking for the buyer.

`choice` follows the first row of a table (`rules`) that fits the request, the offers and the
buyer's earlier tasks (`past`). `words` explains the choice in one line.
"""
