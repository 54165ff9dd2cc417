"""Runs further commands in the container of a running job or a workspace."""
