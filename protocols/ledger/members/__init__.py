"""Rules for accounts, bonds, fees, committee membership, and transfers between committees.

`dispatch` calls these functions for ordered operations. Changes of the members or of the rules take
effect at the end of their batch, in `membership.end_batch`.
"""
