"""Defines ``LostValues``, which describes Helm values that people wrote, but that a chart would not get.

``lost.py`` finds them. An example is values that are listed under a misspelled environment.
"""

from dataclasses import dataclass

from lockflight.api.next_steps import NextStep


@dataclass(frozen=True, slots=True, kw_only=True)
class LostValues:
    """One cause, for one release in one environment. It names values and their sources, but shows no value."""

    reason: str
    problem: str
    step: NextStep
    """What removes the cause."""
    waits: bool = True
    """False if people are only told: the release has other effects, or fixes something that already runs that way."""
    name: str = ""
    """For the loss of a fix: the name by which an approver accepts it. Only such a loss stops an emergency."""
    is_slip: bool = False
    """Whether the author of the release can avoid it, and so should hear of it before a version is used up."""
    unless: str = ""
    """The ConfigMaps and Secrets that were not read. They may supply the values, so the loss is not certain."""
    accepted_by: str = ""
    """Who has accepted it, according to the status of a change."""

    @property
    def message(self) -> str:
        """The problem, and what to do about it."""
        return f"{self.problem}: {self.step.what}"

    def stops(self, *, is_emergency: bool) -> bool:
        """Whether the release certainly waits for it, unless an approver accepts it."""
        return self.waits and not self.unless and (bool(self.name) or not is_emergency)
