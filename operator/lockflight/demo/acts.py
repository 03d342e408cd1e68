"""Plays the acts of the demo, two at a time, and shows them one after another.

Each act has a stack of its own. A single act would leave one of two processor cores idle.
"""

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import CancelledError, ThreadPoolExecutor
from dataclasses import dataclass
from queue import SimpleQueue

from rich.console import Console
from rich.text import Text

_AT_ONCE = 2


@dataclass(frozen=True, slots=True)
class Chapter:
    """The heading of a step. It gets its number when it is shown."""

    title: str


class Transcript:
    """The output of one act, kept until all earlier acts have been shown."""

    def __init__(self) -> None:
        self._entries: SimpleQueue[Chapter | Text | None] = SimpleQueue()
        self._cancelled = False

    def add(self, entry: Chapter | Text) -> None:
        """Add a heading or some lines. Raises CancelledError if the demo has ended."""
        self.raise_if_cancelled()
        self._entries.put(entry)

    def raise_if_cancelled(self) -> None:
        """Raise CancelledError if another act has failed, or the user has interrupted the demo."""
        if self._cancelled:
            raise CancelledError

    def cancel(self) -> None:
        """Make the act stop at its next step."""
        self._cancelled = True

    def close(self) -> None:
        """Mark the end of the act."""
        self._entries.put(None)

    def __iter__(self) -> Iterator[Chapter | Text]:
        """All entries until the end of the act. Waits for those that are still to come."""
        while (entry := self._entries.get()) is not None:
            yield entry


Act = Callable[[Transcript], None]


def play(acts: Sequence[Act], console: Console) -> None:
    """Play and show all acts. Raises the error of the first one that failed, after its output."""
    transcripts = [Transcript() for _ in acts]
    with ThreadPoolExecutor(_AT_ONCE) as threads:
        try:
            results = [threads.submit(_play_act, act, each) for act, each in zip(acts, transcripts, strict=True)]
            number = 0
            for transcript, result in zip(transcripts, results, strict=True):
                for entry in transcript:
                    if isinstance(entry, Chapter):
                        number += 1
                        console.print(Text(f"\n{number}. {entry.title}", "bold cyan"))
                    else:
                        console.print(entry)
                result.result()
        finally:
            for transcript in transcripts:
                transcript.cancel()


def _play_act(act: Act, transcript: Transcript) -> None:
    try:
        transcript.raise_if_cancelled()
        act(transcript)
    finally:
        transcript.close()
