"""What the web pages say about production, compared with what happened. Invariants 8, 9, and 12."""

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from tests.simulation.judge.model import PRODUCTION, Change, Model, Promotion, order

RATIFIERS = ("dora", "dan")
"""They decide only on emergencies that have begun."""
_ON_REQUEST = re.compile(
    r"Rolled back (by \S+|automatically) (?:on [^;:]+? )?at (\d\d:\d\d)(?: UTC)?( in an emergency)?"
)


@dataclass
class Pages:
    """The words on the pages, as far as they are about production. What was deleted has no page."""

    board: str = ""
    """The cell, without the version that runs."""
    runs: dict[str, Collection[str]] = field(default_factory=dict)
    """By page: the versions that it shows as running."""
    of_version: dict[str, dict[str, str]] = field(default_factory=dict)
    """By page and version."""
    states: dict[str, str] = field(default_factory=dict)
    """By version: its state in the timeline."""
    standings: dict[str, str] = field(default_factory=dict)
    """By version: its state on the train."""
    main_buttons: dict[str, str] = field(default_factory=dict)
    """By version: those of its pipeline."""
    promotions: dict[str, str] = field(default_factory=dict)
    changes: dict[str, str] = field(default_factory=dict)
    reviews: dict[str, str] = field(default_factory=dict)
    """By change: its line among the reviews on the agenda."""
    environment: str = ""
    audit: str = ""
    counts: dict[str, dict[str, int]] = field(default_factory=dict)
    """By page: deployments, failed, rollbacks, and emergencies, as far as it has them."""


@dataclass(frozen=True)
class Undoing:
    """A rollback that has succeeded, and the verified deployment that it has replaced."""

    rollback: Promotion
    deployment: Promotion

    @property
    def words(self) -> tuple[str, bool]:
        """Who, and whether in an emergency. People give their promotions short names, and the operator does not."""
        who = "automatically" if "-rollback-" in self.rollback.name else "by jo"
        return who, _is_emergency_rollback(self.rollback)

    def is_told_in(self, text: str) -> bool:
        start, end = self.rollback.first_start.at, self.rollback.ended
        minutes = {f"{start + timedelta(minutes=n):%H:%M}" for n in range((end - start) // timedelta(minutes=1) + 2)}
        return any((who, bool(urgent)) == self.words and at in minutes for who, at, urgent in _ON_REQUEST.findall(text))


def check_pages(model: Model, pages: Pages) -> None:
    """When the operator is at rest."""
    _check_what_runs(model, pages)
    for undoing in _undoings(model):
        _check_rollback(model, pages, undoing)
    _check_no_false_rollback(model, pages)
    for change in model.changes.values():
        _check_decisions(model, pages, change)
    _check_counts(model, pages)


def form_for(step: dict[str, Any]) -> str | None:
    """A pattern for the address at which people take a next step; None if it takes the command line."""
    action, command = step["action"], step.get("command", "")
    kind, place = step["object"]["kind"], f"{step['object']['namespace']}/{step['object']['name']}"
    if kind == "ChangeRequest":
        return rf"/(changes|edit|answer|cancel)/{place}" + "|/promote/.*" * (action == "Submit")
    if action == "SignOff":
        return f"/sign-off/{place}"
    if action == "Approve":
        return rf"/rules/{place.replace('/', '/[a-z]+/')}"
    if action == "Unhold":
        return {"Release": f"/resume/{place}", "FreezeWindow": rf"/lift/{place}|/trains/unhold\?day=[^&]+"}.get(kind)
    target = re.search(r" (?:promote|change new --release) (\S+) --env (\S+)", command)
    if action in ("Promote", "RaiseChange") and target and "--rollback" not in command:
        return rf"/promote/{step['object']['namespace']}/{target[2]}/{target[1]}(\?replaces=.+)?"
    return None


def _started(model: Model, action: str = "") -> list[Promotion]:
    started = (each for each in model.promotions.values() if each.starts and each.environment == PRODUCTION)
    return sorted((each for each in started if action in ("", each.action)), key=lambda each: each.first_start.moment)


def _has_touched(promotion: Promotion) -> bool:
    return any(start.touched for start in promotion.starts.values())


def _is_emergency_rollback(rollback: Promotion) -> bool:
    change = rollback.change
    return change is not None and change.type == "Emergency" and change.version == rollback.version


def _check_what_runs(model: Model, pages: Pages) -> None:
    targets = [model.targets[place] for place in model.rules.places(PRODUCTION)]
    if model.executing(PRODUCTION) or any(target.last and target.last.is_lost for target in targets):
        return
    possible = {version for target in targets for version in (*target.runs.values(), *target.half_applied.values())}
    whole = [{*target.runs.values()} for target in targets if not target.half_applied]
    certain = {version for versions in whole if len(versions) == 1 for version in versions}
    for page, shown in pages.runs.items():
        is_true = certain <= {*shown} <= possible
        model.expect(8, f"what runs, on page {page}", is_true, f"it shows {sorted(shown)}, but {sorted(possible)} run")
    for version, standing in pages.standings.items():
        if standing == "Live":
            model.expect(8, "live on a train", version in possible, f"{version} is live, but {sorted(possible)} run")
        elif {version} == certain == possible and len(whole) == len(targets):
            is_gone = standing in ("Replaced", "Removed", "Rolled back", "Unknown")
            model.expect(8, "live on a train", not is_gone, f"{version} runs, but is shown as {standing}")


def _undoings(model: Model) -> Iterator[Undoing]:
    for rollback in (each for each in _started(model, "Rollback") if each.phase == "Succeeded" and _has_touched(each)):
        place, start = next(iter(rollback.starts.items()))
        before = [
            each
            for each in _started(model)
            if place in each.starts and each.starts[place].verified and each.starts[place].moment < start.moment
        ]
        if before and order(before[-1].version) > order(rollback.version):
            yield Undoing(rollback, before[-1])


def _check_rollback(model: Model, pages: Pages, undoing: Undoing) -> None:
    rollback, deployment, version = undoing.rollback, undoing.deployment, undoing.deployment.version
    places = {} if rollback.is_lost else {"audit": pages.audit}
    if {rollback.name, deployment.name} <= pages.promotions.keys() and version in pages.states:
        later = [each for each in _started(model) if each.first_start.moment > rollback.first_start.moment]
        places |= {page: texts[version] for page, texts in pages.of_version.items() if version in texts}
        places |= {"promotion": pages.promotions[deployment.name], "environment": pages.environment}
        places |= {} if any(map(_has_touched, later)) else {"board": pages.board}
        if deployment.action == "Deploy" and (change := deployment.change) is not None and not model.restored_at:
            by_change = {"change": pages.changes, "CAB": pages.reviews}
            places |= {page: texts[change.name] for page, texts in by_change.items() if change.name in texts}
        if all(each.version != version for each in later):
            _check_is_no_success(model, pages, version)
    for page, text in places.items():
        message = f"{rollback.name} has rolled back {version} {undoing.words}, but it says: {text[:600]}"
        model.expect(8, f"a rollback, on page {page}", undoing.is_told_in(text), message)


def _check_is_no_success(model: Model, pages: Pages, version: str) -> None:
    state, buttons = pages.states[version], pages.main_buttons[version]
    model.expect(8, "a rollback in the timeline", state != "Passed", f"{version} was rolled back, and is {state}")
    is_offered = f"Promote {version} to {PRODUCTION}" in buttons
    model.expect(8, "the main button after a rollback", not is_offered, f"{version} was rolled back, but: {buttons}")


def _check_no_false_rollback(model: Model, pages: Pages) -> None:
    rollbacks = _started(model, "Rollback")
    for page, texts in pages.of_version.items():
        for version, text in texts.items():
            since = min((each.first_start.moment for each in _started(model) if each.version == version), default=None)
            later = (each for each in rollbacks if since is not None and each.first_start.moment > since)
            if all(each.version == version for each in later):
                message = f"nobody has rolled back {version}, but it says: {text[:600]}"
                model.expect(8, f"no rollback, on page {page}", not _ON_REQUEST.search(text), message)


def _approvers(promotions: Collection[Promotion]) -> set[str]:
    return {person for each in promotions for start in each.starts.values() for person, _ in start.approvals}


def _check_decisions(model: Model, pages: Pages, change: Change) -> None:
    text = pages.changes.get(change.name)
    if text is None or not change.uses or model.restored_at:
        return
    stood = _approvers(change.uses)
    for person in stood - {*RATIFIERS}:
        is_named = re.search(rf"Approved by (oidc:)?{person}\b", text)
        model.expect(9, "approvers, on page change", is_named, f"{person} has approved {change.name}, and is not named")
    for decision in (each for each in change.decisions if each.person in RATIFIERS and each.person not in stood):
        # On the auditor's page, the same person may have approved a second attempt of another emergency.
        audit = {} if decision.person in _approvers(_started(model)) else {"audit": pages.audit}
        for page, words in {"change": text, **audit}.items():
            is_approver = re.search(rf"Approved by((?!Ratifi|[.|]).){{0,60}}\b{decision.person}\b", words)
            message = f"{decision.person} has ratified {change.name}, but: {is_approver and is_approver[0]}"
            model.expect(9, f"ratifiers, on page {page}", not is_approver, message)
        if not decision.in_ticket:
            is_named = re.search(rf"Ratifi[^.|]{{0,30}}\b{decision.person}\b", text)
            model.expect(9, "ratifiers, on page change", is_named, f"{decision.person} has ratified {change.name}")


def _check_counts(model: Model, pages: Pages) -> None:
    if model.lacks_promotions:
        return
    deployments, rollbacks = _started(model, "Deploy"), _started(model, "Rollback")
    failed = {each for each in deployments if each.phase in ("Failed", "RolledBack") or each.watch == "Failed"}
    failed |= {each.deployment for each in _undoings(model) if each.deployment.action == "Deploy"}
    last_rollback = max((each.first_start.moment for each in rollbacks), default=0)
    doubtful = {each for each in deployments if each.phase != "Succeeded" or each.first_start.moment < last_rollback}
    emergencies = sum(each.change is not None and each.change.type == "Emergency" for each in deployments)
    emergencies += sum(map(_is_emergency_rollback, rollbacks))
    expected = {
        "deployments": range(len(deployments), len(deployments) + 1),
        "failed": range(len(failed), len(failed | doubtful) + 1),
        "rollbacks": range(len(rollbacks), len(rollbacks) + 1),
        "emergencies": range(emergencies, emergencies + 1),
    }
    for page, counts in pages.counts.items():
        for name, count in counts.items():
            message = f"it counts {count}, but there were {' or '.join(map(str, expected[name]))}"
            model.expect(9, f"{name}, on page {page}", count in expected[name], message)
    failures = {page: counts["failed"] for page, counts in pages.counts.items() if "failed" in counts}
    model.expect(9, "the same failures on all pages", len({*failures.values()}) <= 1, f"they count {failures}")
