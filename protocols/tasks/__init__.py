"""A buyer's decisions about its tasks, as pure functions of a committee's state.

`quotes` chooses a task's terms, `pack_sizes` how many inputs it holds, and `task_plan` estimates a
job. The rules that the committee applies to tasks are in `protocols/ledger/task_rules/`.
"""
