"""The commands for a network's committees, members, rules and deposits: `genesis`, `committee`,
`member`, `upgrade` and `stake`.
"""
