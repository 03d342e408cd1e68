"""Works out who has to do what next, so that a release goes on. All commands and pages ask ``walk.next_steps``.

It only reads the verdicts that the gates have stored, and never decides anything: no gate may import it.
"""
