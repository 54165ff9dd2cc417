"""Seats: who becomes a member of the committee, and when. A seat is one membership.

An applicant asks for a seat (`application`), and reports to the members while it waits
(`readiness`). `gate` takes an owner's decisions, and `book` stores them. Where the rules require
the members' consent, `steward` turns the decisions into votes; elsewhere the founder of a small
committee admits applicants itself.
"""
