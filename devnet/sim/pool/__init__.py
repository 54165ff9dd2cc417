"""Simulates jobs of an Executor: the real scheduler, with made-up machines and a virtual clock."""
