"""Reads and writes the files in a node's home (its data directory), except the databases.

`folder` knows the paths, and handles the key, the API token and the lock. `config` defines the
settings; `config_file` loads them from config.toml, the environment and flags, and `config_checks`
validates them. The other modules parse single parts, such as addresses, capabilities, contacts and
nicknames.
"""
