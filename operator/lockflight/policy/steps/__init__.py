"""What has to happen next so that a release goes on. ``walk.next_steps`` is the one answer, for all channels.

It reads the verdicts that the gates have stored. It never decides: no gate may import it.
"""
