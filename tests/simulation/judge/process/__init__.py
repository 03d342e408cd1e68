"""Judges a history of the generated process, by docs/process.md, docs/routes.md, and the pages of the gates.

``facts`` has what people wrote and what Helm did, ``calendar`` the times, ``reading`` what stands in the way of a
promotion, and ``checks`` compares that with what the operator does.
"""
