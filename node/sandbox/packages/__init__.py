"""Finds or downloads Pythons, and installs the packages that a buyer's code needs."""
