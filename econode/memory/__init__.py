"""Imports notes from files, wikis and other programs' exports, and exports them as an archive.

The client of the memory itself is `econode/client/memory.py`.
"""
