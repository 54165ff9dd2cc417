"""Actors on this node: the disk, the workers and the driver around `protocols/actors`."""
