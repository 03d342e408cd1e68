"""Judges a history by docs/invariants.md. It imports nothing from Lockflight, so it cannot share its mistakes.

``model`` has what people did and what happened in the clusters. The other modules compare that with what the operator
does (``starts``, ``targets``) and with what it says (``statements``).

Where the docs leave something open, the judge has a lenient and a strict reading. A promotion must not start while the
lenient one has an obstacle, and has to start once the strict one has none.
"""
