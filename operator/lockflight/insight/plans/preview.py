"""Holds the results of ``lockflight diff -f``, and formats them as text, as Markdown for a pull request, and as data.

That command previews what the Releases and Environments in files would change, before they are applied.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import partial
from typing import Any, Final

from lockflight.insight.changes.view import whole_lines
from lockflight.insight.common.wording import one_line
from lockflight.policy.changes.risk import Risk
from lockflight.policy.plans.images import parse_image, repository_of
from lockflight.policy.plans.whole_difference import WholeChange, with_lines
from lockflight.workflow.plans.rendering import redact

_MAX_COMMENT: Final = 60_000
"""GitHub takes 65,536 characters."""
_ALWAYS: Final = (
    "freezes, trains, and the tests and approvals that are still to come; the rights of deployers and approvers; "
    "the live objects; and what only the audit trail still has"
)


class Verdict(StrEnum):
    """What a finding means, by its key in the data."""

    REFUSED = "refused"
    """The API server would refuse the file, or the release would not get into an environment as it is."""
    UNKNOWN = "failed"
    """The preview lacks a chart or values, so that it says too little to rely on."""
    WARNING = "warnings"
    NOT_CHECKED = "notChecked"


_HEADINGS: Final = {
    Verdict.REFUSED: "Would be refused",
    Verdict.UNKNOWN: "Could not be previewed",
    Verdict.WARNING: "Warnings",
    Verdict.NOT_CHECKED: "Not checked",
}


@dataclass(frozen=True, slots=True)
class Finding:
    """Something to know about a file, an object, or a stack."""

    verdict: Verdict
    subject: str
    message: str
    environments: tuple[str, ...] = ()
    without_values: str | None = None
    """The message for a comment on a pull request, if ``message`` may quote Helm values."""


@dataclass(frozen=True, slots=True)
class PlanPreview:
    """What a deployment of a release would change in one environment."""

    stack: str
    release: str
    environment: str
    is_new: bool
    """False if the release runs there, and gets new values."""
    summary: str = "what runs there is not known"
    changes: tuple[WholeChange, ...] | None = None
    notes: tuple[str, ...] = ()
    risk: Risk | None = None
    """None if the environment needs no change."""
    pattern: str | None = None
    misfits: tuple[str, ...] = ()
    """Why each standard change for the application does not cover this deployment."""

    @property
    def title(self) -> str:
        """The release and where it goes."""
        return f"{self.release}{'' if self.is_new else ' with new values'} in {self.stack}/{self.environment}"

    @property
    def approval(self) -> str:
        """The kind of change that it needs."""
        if self.risk is None:
            return "unknown" if self.changes is None else "none"
        return f"standard ({self.pattern})" if self.pattern else "normal"


@dataclass(slots=True)
class Preview:
    """All that was found for some files."""

    subjects: list[str] = field(default_factory=list)
    """The objects that are new or edited."""
    plans: list[PlanPreview] = field(default_factory=list)
    images: set[str] = field(default_factory=set)
    """The images in all plans. Helm values make their names, so a comment has them only on request."""
    _findings: dict[Finding, tuple[str, ...]] = field(default_factory=dict)

    def add(self, verdict: Verdict, subject: str, message: str) -> None:
        """Add a finding that is about no particular environment."""
        self.extend([Finding(verdict, subject, message)])

    def extend(self, results: Iterable[Finding | PlanPreview]) -> None:
        """Add results. The same finding in several environments becomes one."""
        for each in results:
            if isinstance(each, PlanPreview):
                self.plans.append(each)
            else:
                key = replace(each, environments=())
                self._findings[key] = tuple(dict.fromkeys((*self._findings.get(key, ()), *each.environments)))

    def findings(self, verdict: Verdict) -> list[Finding]:
        """Return the findings that have this verdict, in the order in which they were found."""
        found = [replace(each, environments=names) for each, names in self._findings.items() if each.verdict is verdict]
        return [*found, Finding(verdict, "always", _ALWAYS)] if verdict is Verdict.NOT_CHECKED and self.plans else found

    @property
    def conclusion(self) -> str:
        """The result in one sentence."""
        if count := len(self.findings(Verdict.REFUSED)):
            return f"Lockflight would refuse this, for {count} reason{'s' if count > 1 else ''}."
        if self.findings(Verdict.UNKNOWN):
            return "The preview is incomplete."
        if self.subjects or self.plans:
            return "Nothing was found that Lockflight would refuse."
        return "The files have no new Release, and change no Environment."

    def dump(self) -> dict[str, Any]:
        plans = [
            {
                **{name: getattr(each, name) for name in ("stack", "release", "environment", "summary")},
                "newRelease": each.is_new,
                "changes": None if each.changes is None else [change.dump() for change in each.changes],
                "notes": list(each.notes),
                "risk": each.risk and {"level": each.risk.level.value, "reasons": list(each.risk.reasons)},
                "standardChange": each.pattern,
                "misfits": list(each.misfits),
            }
            for each in self.plans
        ]
        return {"objects": list(dict.fromkeys(self.subjects)), "plans": plans} | {
            verdict.value: [
                {"subject": each.subject, "environments": list(each.environments), "message": each.message}
                for each in self.findings(verdict)
            ]
            for verdict in Verdict
        }


def sections(preview: Preview, *, values: bool) -> Iterator[tuple[str, list[str]]]:
    """The headings with their lines: the plans, and then the findings, so that a terminal ends with those."""
    hidden = [] if values else [{image: list(_spellings(image)) for image in preview.images}]
    shown = partial(redact, secrets=hidden)
    for number, plan in enumerate(preview.plans):
        yield plan.title, list(_plan_lines(plan, preview.plans[:number], shown, values=values))
    for verdict in reversed(Verdict):
        if lines := [_finding_line(each, shown, values=values) for each in preview.findings(verdict)]:
            yield _HEADINGS[verdict], lines


def _spellings(image: str) -> Iterator[str]:
    """The ways in which a message may name an image: also without its digest or its tag, and in a mirror."""
    yield from (image, image.partition("@")[0], repository_of(image))
    if name := parse_image(image):
        yield from (str(name), f"{name.repository}:{name.tag}")


def _finding_line(finding: Finding, shown: Callable[[str], str], *, values: bool) -> str:
    place = f" in {', '.join(finding.environments)}" if finding.environments else ""
    message = finding.message if values else finding.without_values or finding.message
    return one_line(f"{finding.subject}{place}: {shown(message)}")


def _plan_lines(
    plan: PlanPreview, earlier: Sequence[PlanPreview], shown: Callable[[str], str], *, values: bool
) -> Iterator[str]:
    lines = [(0, text) for text in (plan.summary, *plan.notes)]
    if plan.risk is not None:
        lines += [(0, f"risk: {plan.risk.level}"), *((1, shown(reason)) for reason in plan.risk.reasons)]
        lines += [(0, f"change: {plan.approval}"), *((1, shown(misfit)) for misfit in plan.misfits)]
    same = next((each for each in earlier if (each.release, each.changes) == (plan.release, plan.changes)), None)
    if plan.changes and same is not None:
        lines.append((0, f"The same fields change as in {same.environment}."))
    elif plan.changes:
        lines += whole_lines(with_lines(c) if values else replace(c, old=None, new=None) for c in plan.changes)
    elif plan.changes is not None:
        lines.append((0, "No object changes."))
    return ("  " * depth + one_line(text) for depth, text in lines)


def as_markdown(preview: Preview, *, values: bool) -> str:
    """Return a comment for a pull request. Foreign text is put in code, where it is no link, mention, or command."""
    parts = [f"**{preview.conclusion}**"]
    rows = [
        f"| `{each.title}` | {'unknown' if each.changes is None else len(each.changes)} "
        f"| {each.risk.level if each.risk else '-'} | `{each.approval}` |"
        for each in preview.plans
    ]
    table = "\n".join(["| release | changes | risk | change |", "| --- | --- | --- | --- |", *rows]) if rows else ""
    found = list(sections(preview, values=values))
    plans, findings = found[: len(rows)], found[len(rows) :]
    room = max(_MAX_COMMENT - len(table), 0) // max(len(found), 1)
    parts += [f"#### {heading}\n\n{_code(lines, room)}" for heading, lines in reversed(findings)]
    parts.insert(1, table)
    # A title has only the names of Kubernetes objects.
    parts += [
        f"<details><summary><code>{title}</code></summary>\n\n{_code(lines, room - 2 * len(title))}\n\n</details>"
        for title, lines in plans
    ]
    return "\n\n".join(filter(None, parts))


def _code(lines: Sequence[str], room: int) -> str:
    """A block of about ``room`` characters at most, with a fence that no line can end."""
    text = "\n".join(lines)
    if len(text) > room - 100:
        text = f"{text[: max(room - 200, 0)]}\n… cut here; the output without --markdown has all of it"
    fence = "`" * max(3, *(len(marks) + 1 for marks in re.findall("`*", text)))
    return f"{fence}text\n{text}\n{fence}"
