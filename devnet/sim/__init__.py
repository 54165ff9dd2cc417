"""Runs the real protocol cores on a simulated clock, network and disk.

seed -> plan -> world (member, clients, network, faults) -> judge, after every step
"""
