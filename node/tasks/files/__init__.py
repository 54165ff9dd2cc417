"""Large files, of up to many gigabytes, that tasks name in their inputs and results.

A client uploads a file to its node, and refers to it by its Merkle root and size. Before a task
that names the file is submitted, `service.py` copies the file to the committee's members. A file
that a task returns is fetched from its holders to this node, and the client downloads it from
there.
"""
