"""Forms further committees under load, and spreads sellers and tasks over them.

A committee formed this way is "grown"; the founding committee is `main`. As far as `[growth]` in
config.toml allows, `grower.py` proposes and joins grown committees and moves credits. `service.py`
submits a buyer's tasks to the committee that `chooser.py` picks. `grown.py` has the state that they
share.
"""
