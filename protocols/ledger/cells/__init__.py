"""Cells: small named values that a committee agrees on. A cell that expires serves as a lease.

`rules` executes the writes, and `store` holds the cells.
"""
