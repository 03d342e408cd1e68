"""Makes a history as short and plain as it can be while it still has a finding."""

import inspect
from collections.abc import Iterator
from dataclasses import fields, replace

from tests.simulation.history import History, Outcome, Step, actions_for, play
from tests.simulation.judge.model import Finding


def shrink(history: History, outcome: Outcome, finding: Finding, max_plays: int = 150) -> tuple[History, Outcome]:
    """A candidate that has failed is not tried again, even after other simplifications.

    The outcome always has the finding. Leaving out the steps that were not taken can lose it, because the judge looks
    after each step, so then the last history that was seen to have it is returned.
    """
    tried: set[object] = set()
    seen, history = (history, outcome), _as_played(history, outcome, finding)
    for _ in range(max_plays):
        idea, candidate = next(((idea, each) for idea, each in _simpler(history) if idea not in tried), (None, None))
        if candidate is None:
            break
        tried.add(idea)
        result = play(candidate)
        if finding in result.findings:
            seen, history = (candidate, result), _as_played(candidate, result, finding)
    result = play(history)
    return (history, result) if finding in result.findings else seen


def _as_played(history: History, outcome: Outcome, finding: Finding) -> History:
    """Without the steps that were not possible, and those after the finding."""
    end = outcome.found_after.get(finding, len(history.steps))
    # The step that raised an error was not taken.
    is_cut_short = finding.invariant == 11 and finding not in outcome.found_after
    last = max(outcome.taken) if outcome.taken and is_cut_short else len(history.steps)
    steps = (step for n, step in enumerate(history.steps) if n < end and (n in outcome.taken or n > last))
    return replace(history, steps=tuple(steps))


def _simpler(history: History) -> Iterator[tuple[object, History]]:
    """Each with a key for the idea behind it. Those that save the most come first."""
    rules, steps = history.rules, history.steps

    def without(*dropped: Step) -> History:
        return replace(history, steps=tuple(step for step in steps if not any(step is each for each in dropped)))

    for step in reversed(steps):
        if step.action in ("release", "recover", "build", "follow_plan"):
            yield ("without", repr(step)), without(step)
    for each in fields(rules):
        if getattr(rules, each.name) != each.default:
            yield each.name, replace(history, rules=replace(rules, **{each.name: each.default}))
    for position, step in reversed(list(enumerate(steps))):
        # Equal steps, such as waits, are told apart by what follows them.
        yield ("without", repr(steps[position : position + 2])), without(step)
    for position, step in enumerate(steps):
        parameters = inspect.signature(getattr(actions_for(rules), step.action)).parameters
        optional = [
            n for n in step.arguments if n in parameters and parameters[n].default is not inspect.Parameter.empty
        ]
        plainer = [replace(step, arguments={k: v for k, v in step.arguments.items() if k != name}) for name in optional]
        plainer += [replace(step, hurried=False, within="")] if step.hurried or step.within else []
        for each in plainer:
            yield (repr(step), repr(each)), replace(history, steps=(*steps[:position], each, *steps[position + 1 :]))
