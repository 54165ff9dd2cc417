"""Decides where and when an Executor's calls run, and which results are checked."""
