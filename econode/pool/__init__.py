"""Runs a program's own functions on the network and on its own machine: see `executor.py`.

    submit -> programs (pickling, reach, sources) -> cache -> calls.Queue -> own_machine or network
           -> econode.runtime, in the worker -> results -> placement -> endings -> the future

`placement` puts a call back into the queue if only the own machine gives the right answer.
"""
