"""Practical Byzantine fault tolerance (Castro and Liskov, OSDI 1999, the signed version).

    operation -> pool -> core: a slot's proposal and votes -> application -> heads, checkpoint

`view_change` replaces a primary. `catch_up` and `state_transfer` serve a member that is behind.
"""
