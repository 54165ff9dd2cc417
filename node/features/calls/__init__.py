"""Direct work: calls that go straight to a seller, and are paid from a tab without a task.

Sellers publish their prices by `listings`, buyers their experience by `ratings`. The feature
`calls` chooses a seller, carries the messages and keeps the tab. Commands, the Executor's functions
and language models are all sold through it.

These features may import the groups `joining` and `tasks`.
"""
