"""Divides one machine among its buyers: the queue for cores, memory and GPUs, and fair shares."""
