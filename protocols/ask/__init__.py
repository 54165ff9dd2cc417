"""How a request is best done: a table of rules, and what it chooses."""
