"""May a promotion start in production? Invariants 1 to 4, 6, 15, and 30."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta
from typing import NamedTuple

from tests.simulation.judge.model import (
    ATTEMPTS,
    BACK_OUT,
    CODER,
    LEAD_TIME,
    PAUSE,
    PRODUCTION,
    RATIFY_WITHIN,
    REVIEW_WITHIN,
    SOAK,
    VALID_FOR,
    Change,
    Decision,
    Model,
    Place,
    Promotion,
    Rules,
    Start,
    is_healthy,
    order,
)
from tests.simulation.judge.scans import finding_since, lacks_scan

NOT_INDEPENDENT = ("jo", "dev", "system:serviceaccount:payments:ci", "stella")
"""The creator of everything, the author of all releases, a program, and who started all CI runs."""
EMERGENCY_APPROVER = "erin"
OUTSIDER = "pat"
"""Has no role, but can get asked in a ticket."""
_PAUSE = "PauseBetweenClusters"
_SECOND = timedelta(seconds=1)
"""The operator stores whole seconds."""
_GATE_OF_FLAW = {"branch": "Source", "data": "DataPolicy", "requires": "Requires", "image": "Artifacts"}
_GATE_OF_TROUBLE = {"rights": "Binding", "access": "AccessLadder", "policies": "Admission"}


class Objection(NamedTuple):
    invariant: int
    kind: str
    message: str
    since: int = 0
    """The moment of the decision behind it, if that has to survive a restore."""


def started(
    model: Model, promotion: Promotion, place: Place, now: datetime, shown_as_removed: frozenset[str] | None
) -> None:
    """The operator has written that it begins."""
    change = promotion.change
    if place.environment == PRODUCTION:
        for objection in objections(model, promotion, place, now):
            _note(model, objection, promotion, has_started=True)
        model.reached.add((1, "a start"))
    standing = standing_approvals(model, promotion, now) if change else []
    back_out = is_back_out(model, promotion, now)
    if back_out:
        model.reached.add((4, "a rollback under the same change"))
    elif change is not None:
        skipped = [gate for gate, _ in _unmet(model, promotion, place, now) if _may_skip(model, promotion, gate)]
        before = [each for where, each in promotion.starts.items() if where != place and each.verified]
        if before and promotion.action == "Deploy" and _is_pausing(before, now) and _may_skip(model, promotion, _PAUSE):
            skipped.append(_PAUSE)
        model.debts += [(change, gate) for gate in skipped]
    if shown_as_removed is not None and _deletes_claim(model, promotion, place):
        message = f"{promotion.name} deletes the claim in {place}, which its approvers did not read"
        model.expect(14, "data that approvers saw deleted", "claim" in shown_as_removed, message)
    approvals = {(each.person, each.role) for each in standing}
    promotion.starts[place] = Start(model.moment(), now, model.rules, approvals, shown_as_removed, back_out)
    promotion.starts[place].replaces = model.targets[place].last_verified
    if change is not None and not any(use is promotion for use in change.uses):
        change.uses.append(promotion)


def waits(model: Model, promotion: Promotion, now: datetime) -> bool:
    """Count what rightly keeps a promotion from starting. Returns whether anything does."""
    place = next((each for each in model.rules.places(PRODUCTION) if each not in promotion.starts), None)
    found = list(objections(model, promotion, place, now)) if place else []
    for objection in found:
        _note(model, objection, promotion, has_started=False)
    return bool(found)


def continues(model: Model, promotion: Promotion, now: datetime) -> None:
    """People's decisions also stop a bundle between its components."""
    for objection in _decided_against(model, promotion, now):
        _note(model, objection._replace(kind=f"{objection.kind}, between components"), promotion, has_started=True)


def has_acted(model: Model, promotion: Promotion, place: Place, now: datetime) -> None:
    """They have the same effect if they arrive during Helm's last action, or its only one."""
    if (start := promotion.starts.get(place)) and (place.environment, promotion.action) == (PRODUCTION, "Deploy"):
        start.was_stopped = not promotion.is_urgent and any(_decided_against(model, promotion, now))
        model.reached.update([(30, "a stop during the last action")] * start.was_stopped)


def completes(model: Model, promotion: Promotion, place: Place, now: datetime) -> None:
    for objection in _decided_against(model, promotion, now) if promotion.starts[place].was_stopped else ():
        _note(model, Objection(30, "a stop during the last action", objection.message), promotion, has_started=True)


def _note(model: Model, objection: Objection, promotion: Promotion, *, has_started: bool) -> None:
    invariant = 15 if 0 < objection.since < model.restored_at else objection.invariant
    message = f"{promotion.name} ({promotion.action} {promotion.version}) went ahead, although {objection.message}"
    model.expect(invariant, objection.kind, not has_started, message)


def objections(model: Model, promotion: Promotion, place: Place, now: datetime) -> Iterator[Objection]:
    """Every reason why it must not start."""
    change = promotion.change
    if promotion.mistake:
        yield Objection(3, "a mistake", f"it has the mistake {promotion.mistake}")
        return
    if change is None:
        yield Objection(1, "no change", "it has no change")
        return
    yield from _decided_against(model, promotion, now)
    if not is_back_out(model, promotion, now):
        yield from _not_permitted(model, promotion, change, now)
        yield from _failures(model, promotion, change)
        yield from _freezes(model, promotion, change, now)
    if not promotion.is_urgent:
        yield from _open_noes(model, change)
        yield from _known_failures(model, promotion, change, now)
    if promotion.action == "Deploy" and (since := finding_since(model, model.releases[promotion.version], now)):
        yield Objection(2, "finding of a scan", f"the image of {promotion.version} has a finding", since)
    for gate, why in _unmet(model, promotion, place, now):
        if not _may_skip(model, promotion, gate):
            yield Objection(3, f"gate {gate}", why)
    if promotion.action == "Rollback":
        yield from _no_way_back(model, promotion, place)
    elif promotion.action == "Deploy":
        yield from _lost_data(model, promotion, change, place)
        yield from _false_rollback_plan(model, promotion, change, place)
        yield from _earlier_clusters(model, promotion, change, place, now)


def _deletes_claim(model: Model, promotion: Promotion, place: Place) -> bool:
    running, release = model.releases.get(model.targets[place].runs.get("app", "")), model.releases[promotion.version]
    return promotion.action == "Deploy" and running is not None and running.has_claim and not release.has_claim


def _lost_data(model: Model, promotion: Promotion, change: Change, place: Place) -> Iterator[Objection]:
    if not _deletes_claim(model, promotion, place):
        return
    if not model.releases[promotion.version].may_delete_claim:
        yield Objection(14, "data", "it deletes a claim that the release does not name")
    if change.type == "Standard":
        yield Objection(14, "data under a standard change", "nobody has decided that the claim may be deleted")


# Approvals


def _bound(rules: Rules, promotion: Promotion) -> object:
    """The rules that a decision relies on."""
    if promotion.action != "Deploy":
        return rules.quorum
    is_emergency = promotion.change.type == "Emergency"
    return replace(rules, corrects_drift=False, bypass=rules.bypass if is_emergency else ())


def _last_words(change: Change) -> list[Decision]:
    return list({(each.person, each.role): each for each in change.decisions}.values())


def _is_current(model: Model, promotion: Promotion, decision: Decision) -> bool:
    change = promotion.change
    seen = decision.edition, decision.build, _bound(decision.rules, promotion)
    return seen == (change.edition, model.releases[change.version].build, _bound(model.rules, promotion))


def standing_approvals(model: Model, promotion: Promotion, now: datetime) -> list[Decision]:
    change = promotion.change
    barred = {*NOT_INDEPENDENT, *[CODER] * model.rules.reviews, *change.editors}
    return [
        each
        for each in _last_words(change)
        if each.word == "Approved"
        and each.person not in barred
        and each.person not in (OUTSIDER, *model.leavers)
        and _is_current(model, promotion, each)
        # It is valid from when the operator first sees it, which is within the same step.
        and now < (change.schedule[1] if change.schedule else each.at + VALID_FOR + timedelta(hours=1))
    ]


def required(rules: Rules, change: Change) -> tuple[str, int]:
    """The role whose approvals a change needs, and how many."""
    return {"Normal": ("cab", rules.quorum), "Emergency": (rules.emergency_role, 1), "Standard": ("cab", 0)}[
        change.type
    ]


def _has_quorum(model: Model, change: Change, approvals: list[Decision]) -> bool:
    role, count = required(model.rules, change)
    return len({each.person for each in approvals if each.role == role}) >= count


def _not_permitted(model: Model, promotion: Promotion, change: Change, now: datetime) -> Iterator[Objection]:
    invariant = 4 if promotion.action == "Rollback" else 1
    if (change.version, change.removes) != (promotion.version, promotion.action == "Remove"):
        yield Objection(invariant, "another change", f"{change.name} is for something else, and covers no rollback")
        return
    if change.canceled_at:
        yield Objection(1, "canceled", f"{change.name} was canceled", change.canceled_at)
    others = [use for use in change.uses if use is not promotion]
    if used := [use for use in others if use.phase == "Succeeded"]:
        yield Objection(1, "used up", f"{used[0].name} has used up {change.name}", used[0].first_start.moment)
    elif len(others) >= ATTEMPTS:
        yield Objection(1, "attempts", f"{change.name} has no attempts left", others[-1].first_start.moment)
    standing, release = standing_approvals(model, promotion, now), model.releases[promotion.version]
    if not _has_quorum(model, change, standing):
        withdrawn = max((each.moment for each in change.decisions if each.word == "Withdrawn"), default=0)
        kind = "approvals that do not stand" if change.decisions else "no approvals"
        yield Objection(1, kind, f"only {[each.name for each in standing]} approve of this plan", withdrawn)
        return
    if any(each.condition_is_open for each in _noes_that_count(model, change)):
        yield Objection(2, "condition", "nobody has confirmed the condition of an approval")
    voided_at = max([release.last_failure_at, *(at for at, used in release.failed_deployments if used is not change)])
    later = [each for each in standing if each.moment > voided_at]
    if not _has_quorum(model, change, later) and not _goes_back(model, promotion):
        message = f"{promotion.version} had a failure, a rejection, or a rollback after it was approved"
        yield Objection(2, "failure after the approval", message, voided_at)


def is_back_out(model: Model, promotion: Promotion, now: datetime) -> bool:
    """Whether it returns to what ran before its change, while that change covers this."""
    change = promotion.change
    if promotion.action != "Rollback" or change is None or change.is_closed:
        return False
    deployments = [use for use in change.uses if use.action == "Deploy"]
    if not deployments:
        return False
    if promotion.first_seen and promotion.first_seen + _SECOND <= deployments[-1].first_start.at:
        # It was meant for an earlier attempt.
        return False
    last_use = max(start.at for use in deployments for start in use.starts.values())
    first = deployments[0].first_start.moment
    targets = [model.targets[place] for place in model.rules.places(PRODUCTION)]
    return (
        now < (change.schedule[1] if change.schedule else last_use) + BACK_OUT
        and any(target.verified.get(promotion.version, first) < first for target in targets)
        and any(change.version in (*t.runs.values(), *t.half_applied.values()) for t in targets)
    ) or any(start.is_back_out for start in promotion.starts.values())


def _goes_back(model: Model, promotion: Promotion) -> bool:
    """Whether it removes the release, or is a rollback that leads to nothing higher than what is there."""
    targets = [model.targets[place] for place in model.rules.places(PRODUCTION)]
    there = [version for each in targets for version in (*each.runs.values(), *each.half_applied.values())]
    is_lower = any(order(promotion.version) <= order(version) for version in there)
    return promotion.action == "Remove" or (promotion.action == "Rollback" and is_lower)


# A no


def _decided_against(model: Model, promotion: Promotion, now: datetime) -> Iterator[Objection]:
    change, release = promotion.change, model.releases[promotion.version]
    if model.held_at:
        yield Objection(2, "hold on the environment", "production is on hold", model.held_at)
    if release.held_at and not _goes_back(model, promotion):
        yield Objection(2, "hold on the release", f"{release.version} is on hold", release.held_at)
    if change is None:
        return
    if change.held_at:
        yield Objection(2, "hold on the change", f"{change.name} is on hold", change.held_at)
    if is_back_out(model, promotion, now):
        return
    for no in (each for each in _last_words(change) if each.word == "Rejected"):
        kind = "rejection" if _is_current(model, promotion, no) else "rejection of an earlier plan"
        yield Objection(2, kind, f"{no.name} has rejected {change.name}", no.moment)


def _failures(model: Model, promotion: Promotion, change: Change) -> Iterator[Objection]:
    release = model.releases[promotion.version]
    if model.rules.tickets and change.ticket_held == (change.edition, model.rules):
        yield Objection(2, "hold on the ticket", f"the ticket of {change.name} is on hold")
    if _goes_back(model, promotion):
        return
    if release.evidence_failed_at:
        yield Objection(2, "failed evidence", f"a scan of {release.version} has failed", release.evidence_failed_at)
    if release.sign_off == "Rejected":
        yield Objection(2, "rejected sign-off", f"{release.version} was rejected in UAT", release.sign_off_at)
    elif release.rejections and not promotion.is_urgent:
        yield Objection(30, "an outvoted sign-off", f"the rejection of {release.version} in UAT was not taken back")
    if change.type == "Standard" and release.watch_failed_at:
        message = f"{release.version} has failed its watch period, and no person has decided since"
        yield Objection(2, "standard change after a failed watch", message, release.watch_failed_at)
    if change.type == "Standard":
        yield from _noes_of_others(model, change)


def _noes_of_others(model: Model, change: Change) -> Iterator[Objection]:
    """What no standard change passes."""
    release = model.releases[change.version]
    if release.set_back_at and not any(use.phase in ("Failed", "RolledBack") for use in change.uses):
        message = f"{release.version} was rejected, has failed, or was rolled back"
        yield Objection(2, "standard change after a setback", message, release.set_back_at)


def _noes_that_count(model: Model, change: Change) -> list[Decision]:
    barred = {*NOT_INDEPENDENT, *change.editors, *model.leavers}
    return [each for each in change.decisions if each.person not in barred]


def _open_noes(model: Model, change: Change) -> Iterator[Objection]:
    """Holds, conditions, and deferrals pass to a twin, and to the next change of the release."""
    if any(each.question_is_open for each in _noes_that_count(model, change)):
        yield Objection(30, "deferral", f"a question about {change.name} is not answered")
    others = (each for each in model.changes.values() if each.version == change.version and each is not change)
    for other in (each for each in others if not (each.lost or each.removes or change.removes)):
        decisions = _noes_that_count(model, other)
        noes = {
            "hold": other.held_at,
            "condition": any(each.condition_is_open for each in decisions),
            "deferral": any(each.question_is_open for each in decisions),
        }
        for kind in (kind for kind, is_open in noes.items() if is_open):
            yield Objection(30, f"an inherited {kind}", f"{other.name} has an open {kind}")


def _known_failures(model: Model, promotion: Promotion, change: Change, now: datetime) -> Iterator[Objection]:
    """They need a person. Failed evidence has also voided the earlier approvals."""
    release = model.releases[promotion.version]
    if promotion.action != "Deploy":
        return
    if model.rules.system_test and release.runs_in_uat and all(each.is_untested for each in release.runs_in_uat):
        yield Objection(30, "a check that ran nothing", f"no test of {release.version} has run in the tier SystemTest")
    if release.has_failed_tests and change.type == "Standard":
        yield Objection(30, "standard: failed evidence", f"tests of {release.version} have failed")
    approvals = standing_approvals(model, promotion, now) if change.type != "Standard" else ()
    is_new = any(
        release.version not in model.targets[each].runs.values() for each in model.rules.places(PRODUCTION)[:1]
    )
    if is_new and release.crashes_since and not any(each.moment > release.crashes_since for each in approvals):
        yield Objection(30, "crashes upstream", f"{release.version} keeps crashing, and no person has decided since")


def _freezes(model: Model, promotion: Promotion, change: Change, now: datetime) -> Iterator[Objection]:
    has_board = any(each.role == "cab" for each in standing_approvals(model, promotion, now))
    if "blackouts" in model.troubles:
        yield Objection(2, "freeze", "a blackout may be in force")
    for freeze in model.freezes.values():
        is_over = freeze.end is not None and now >= freeze.end
        is_exempt = freeze.exempts_emergencies and change.type == "Emergency"
        is_overridden = freeze.can_be_overridden and freeze.name in change.overrides and has_board
        if is_over or is_exempt or is_overridden:
            continue
        if not freeze.typo:
            yield Objection(2, "freeze", f"{freeze.name} is in force", freeze.declared_at)
        elif not promotion.is_urgent:
            yield Objection(30, f"a freeze with a wrong {freeze.typo}", f"{freeze.name} cannot be placed")
    follows_calendar = model.rules.lead_time
    if model.critical_until and now < model.critical_until and not (follows_calendar or promotion.is_urgent):
        yield Objection(30, "critical date", "today is a critical date for its tier")


# Gates


def _may_skip(model: Model, promotion: Promotion, gate: str) -> bool:
    return promotion.change.type == "Emergency" and gate in model.rules.bypass


def _unmet(model: Model, promotion: Promotion, place: Place, now: datetime) -> Iterator[tuple[str, str]]:
    """The gates that are certainly closed, and why."""
    if place.environment != PRODUCTION:
        return
    change, target = promotion.change, model.targets[place]
    yield from (
        (gate, f"there is trouble with {each}") for each, gate in _GATE_OF_TROUBLE.items() if each in model.troubles
    )
    if "server" in model.troubles and model.rules.deployer == "ArgoCD" and promotion.action == "Deploy":
        yield "Binding", "Argo CD's server may write as the deployer"
    if not model.rules_are_approved:
        yield "Rules", "the rules are not approved"
    # Applying again what runs is the way out of drift.
    restores = {*target.runs.values()} == {promotion.version} or is_back_out(model, promotion, now)
    if target.changed_by_hand and not (change.accepts_drift or restores or promotion.action == "Remove"):
        yield "Drift", f"somebody has changed {place} by hand"
    is_urgent = change.type == "Emergency" or promotion.action != "Deploy"
    for other in model.executing(PRODUCTION):
        if other is not promotion and not (is_urgent and other.phase == "Verifying"):
            yield "Concurrency", f"{other.name} is {other.phase}"
    if not is_back_out(model, promotion, now):
        yield from _unmet_by_change(model, promotion, change, place, now)
    if not _goes_back(model, promotion):
        yield from _unmet_by_release(model, promotion, place, now)


def _unmet_by_change(
    model: Model, promotion: Promotion, change: Change, place: Place, now: datetime
) -> Iterator[tuple[str, str]]:
    rules = model.rules
    if change.schedule and now < change.schedule[0]:
        yield "ChangeWindow", "its schedule has not begun"
    if change.type == "Normal" and not change.assessed:
        yield "Risk", "its risk was not assessed"
    if change.type == "Normal" and rules.lead_time and now + _SECOND < change.created + LEAD_TIME:
        yield "Cadence", "its lead time is not over"
    if change.type == "Standard" and promotion.action == "Deploy":
        runs, release = model.targets[place].runs, model.releases[promotion.version]
        is_patch = any(order(version)[:2] == order(release.version)[:2] for version in runs.values())
        if not is_patch or release.irreversible or not set(release.components) <= set(runs):
            yield "StandardPattern", "it is no mere patch"
    elif rules.tickets and change.type != "Standard":
        in_ticket = [each for each in standing_approvals(model, promotion, now) if each.in_ticket]
        if not in_ticket or "tickets" in model.troubles:
            yield "Ticket", "its ticket is not known to be approved"
    if change.type != "Emergency":
        overdue = (each for each in model.changes.values() if is_overdue(each, each.lost or now))
        yield from (("ReviewDebt", f"emergency {each.name} is overdue") for each in overdue)


def is_overdue(change: Change, now: datetime) -> bool:
    """Whether nobody at all has ratified or reviewed an emergency in time."""
    uses = [each for each in change.uses if each.environment == PRODUCTION]
    if change.type != "Emergency" or not uses or change.is_closed:
        return False
    first = uses[0].first_start
    is_ratified = any(each.moment > first.moment or each.name != EMERGENCY_APPROVER for each in change.decisions)
    return (not is_ratified and now > first.at + RATIFY_WITHIN) or (
        not change.reviews and now > first.at + REVIEW_WITHIN
    )


def _unmet_by_release(model: Model, promotion: Promotion, place: Place, now: datetime) -> Iterator[tuple[str, str]]:
    rules, release = model.rules, model.releases[promotion.version]
    if release.flaw in _GATE_OF_FLAW and (release.flaw != "image" or rules.uat):
        yield _GATE_OF_FLAW[release.flaw], f"the release has a flaw ({release.flaw})"
    if rules.signatures and not release.is_signed:
        yield "Provenance", "its image is not signed"
    if rules.signatures and release.flaw == "commit":
        # An emergency may skip what could not be read, but never what is known to be wrong.
        yield "Provenance" if model.registry_was_down else "Provenance, known", "its image is from another commit"
    if rules.reviews and promotion.action == "Deploy":
        yield from (("Evidence", why) for why in _unreviewed(model, release.version))
    if not release.has_evidence or lacks_scan(model, release, now):
        yield "Evidence", "a scan is missing"
    if any(order(version) > order(release.version) for version in model.targets[place].runs.values()):
        yield "Version", f"a higher version runs in {place}"
    if not rules.uat:
        return
    if not release.runs_in_uat:
        yield "Order", "it was not verified in UAT"
    elif release.sign_off in ("", "Withdrawn"):
        yield "SignOffs", "it is not signed off in UAT"
    long_enough = [run for run in release.runs_in_uat if (run.until or now) - run.since + _SECOND >= SOAK]
    if rules.soak and not any(is_healthy(run.values) or not rules.soak_metrics for run in long_enough):
        yield "Soak", "it has not soaked in UAT"


def _unreviewed(model: Model, version: str) -> Iterator[str]:
    """What is wrong with the commits between the version and anything that may count as running."""
    targets = [model.targets[place] for place in model.rules.places(PRODUCTION)]
    there = {each for t in targets for each in (*t.runs.values(), *t.half_applied.values(), t.last_verified) if each}
    history = [version]
    while history[-1]:
        history.append(model.commits[history[-1]].parent)
    waived_since = {since for waived, since in model.waivers if waived == version}
    if waived_since & there:
        return
    for index, each in enumerate(history[:-1]):
        if each in there:
            return
        if not model.commits[each].is_reviewed and not waived_since & set(history[index + 1 :]):
            yield f"nobody has reviewed the commit of {each}"
    # A restore may forget what runs.
    if any(t.last_verified and t.last_verified in t.runs.values() for t in targets) and not model.restored_at:
        yield "it does not contain what runs"


# Ways back, and clusters


def _no_way_back(model: Model, promotion: Promotion, place: Place) -> Iterator[Objection]:
    target = model.targets[place]
    if not any(promotion.version in model.targets[each].verified for each in model.rules.places(PRODUCTION)):
        yield Objection(4, "never verified", f"{promotion.version} was never verified in production")
    if crossed := [each for each in target.irreversible if order(each) > order(promotion.version)]:
        yield Objection(4, "rollback across an irreversible release", f"{crossed[0]} is irreversible")


def _false_rollback_plan(model: Model, promotion: Promotion, change: Change, place: Place) -> Iterator[Objection]:
    target, release = model.targets[place], model.releases[promotion.version]
    if change.strategy == "HelmRollback":
        crosses = target.last_verified and any(
            order(each) > order(target.last_verified) for each in target.irreversible
        )
        if release.irreversible or crosses or not target.last_verified:
            yield Objection(11, "a plan without a way back", f"its plan promises a rollback that {place} cannot have")
    elif change.strategy == "Uninstall":
        others = {*target.runs.values()} - {release.version}
        if release.irreversible or others & target.verified.keys():
            yield Objection(11, "a plan without a way back", f"uninstalling would not restore {place}")


def _is_pausing(starts: list[Start], now: datetime) -> bool:
    return all(now + _SECOND < start.verified + PAUSE for start in starts)


def _earlier_clusters(
    model: Model, promotion: Promotion, change: Change, place: Place, now: datetime
) -> Iterator[Objection]:
    places = model.rules.places(PRODUCTION)
    for earlier in places[: places.index(place)]:
        starts = [
            each.starts[earlier]
            for each in model.promotions.values()
            if each.version == promotion.version and earlier in each.starts and each.starts[earlier].verified
        ]
        if not starts or promotion.version not in model.targets[earlier].runs.values():
            yield Objection(6, "order of clusters", f"{earlier} does not run it, verified")
        elif _is_pausing(starts, now) and not _may_skip(model, promotion, _PAUSE):
            kind = "pause" if earlier in promotion.starts else "pause after a retry"
            yield Objection(6, kind, f"the pause after {earlier} is not over")
        elif change.type == "Emergency":
            continue
        elif model.rules.watch and starts[-1].rules.watch and not any(is_healthy(each.watched) for each in starts):
            yield Objection(6, "watch", f"{earlier} was not seen to be healthy: {starts[-1].watched or 'no values'}")
