"""Stores a buyer's folder, checks it out, and collects a command's changes. All functions block.

`econode.folders` has the buyer's side.
"""
