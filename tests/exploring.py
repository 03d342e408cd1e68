"""Hypothesis examples: the same few in every run; new ones, forty times as many, with HYPOTHESIS_PROFILE=night."""

import os

from hypothesis import settings

_AT_NIGHT = os.environ.get("HYPOTHESIS_PROFILE") == "night"
_TIMES = 40 if _AT_NIGHT else 1


def examples(on_a_push: int) -> settings:
    """Set the number of examples for a test. There is no deadline, because a busy machine is slow.

    There is no database either, so that an earlier run does not change the result. A failure prints its example.
    """
    return settings(max_examples=on_a_push * _TIMES, deadline=None, derandomize=not _AT_NIGHT, database=None)


def by_default() -> None:
    """The defaults for tests without their own numbers, and for what their settings leave out."""
    settings.register_profile("lockflight", examples(25))
    settings.load_profile("lockflight")
