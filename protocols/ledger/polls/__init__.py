"""Polls, in which accounts decide a question by signed ballots.

`rules` executes the operations, and `model` holds a poll's state and counts its ballots.
"""
