"""Stores a buyer's folder, checks it out, and collects a command's changes. All functions block.

`econode.exec.folders` has the buyer's side.
"""
