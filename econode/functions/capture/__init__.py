"""Captures a function at its submission, with its modules, packages and files."""
