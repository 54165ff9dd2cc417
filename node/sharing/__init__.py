"""Sharing: the owner decides when, for whom and how much this machine works for others.

`econode share` (`commands`) writes the settings into config.toml, and has the node reload them.
`service` applies them to the offers and the running work, with `schedule` for pauses, hours and the
battery, and `blocking` for blocked accounts.
"""
