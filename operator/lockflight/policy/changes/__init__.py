"""Decisions about ChangeRequests ("changes"), the objects that permit a release to enter production.

A change is normal (people approve it), standard (it fits a pattern that was approved in advance), or an emergency (it
may skip gates, and owes them afterward as debts). Each promotion that starts under a change is one of its "uses".
"""
