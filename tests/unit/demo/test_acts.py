"""The acts of the demo run side by side, but the reader sees them in order."""

from io import StringIO
from threading import Event

import pytest
from rich.console import Console
from rich.text import Text

from lockflight.demo.acts import Chapter, Transcript, play
from lockflight.demo.narrator import DemoError
from tests.waiting import MAX_WAIT, eventually


def test_an_act_that_ends_early_is_shown_after_the_one_before_it() -> None:
    second_ended, screen = Event(), StringIO()

    def first(transcript: Transcript) -> None:
        assert second_ended.wait(MAX_WAIT)
        transcript.add(Chapter("Install"))
        transcript.add(Text("installed"))

    def second(transcript: Transcript) -> None:
        transcript.add(Chapter("Promote"))
        second_ended.set()

    play([first, second], Console(file=screen, force_terminal=False))
    assert screen.getvalue() == "\n1. Install\ninstalled\n\n2. Promote\n"


def test_a_failed_act_is_shown_up_to_its_error_and_stops_the_others() -> None:
    second_began, screen = Event(), StringIO()

    def failing(transcript: Transcript) -> None:
        assert second_began.wait(MAX_WAIT)
        transcript.add(Text("the last command"))
        msg = "it was refused"
        raise DemoError(msg)

    def waiting(transcript: Transcript) -> None:
        transcript.add(Text("a later command"))
        second_began.set()
        try:
            eventually(transcript.raise_if_cancelled, "the end of the demo")
        except AssertionError:
            screen.write("the second act went on")

    with pytest.raises(DemoError, match="it was refused"):
        play([failing, waiting], Console(file=screen, force_terminal=False))
    assert screen.getvalue() == "the last command\n"
