"""What is done to a target, and what its checks prove. Invariants 4, 5, 7, and 14."""

from collections.abc import Mapping
from datetime import datetime

from tests.simulation.judge import starts
from tests.simulation.judge.model import (
    FINAL,
    MEASUREMENTS,
    PRODUCTION,
    RANGE,
    UAT,
    Model,
    Place,
    Promotion,
    Run,
    is_healthy,
    order,
)


def before_action(
    model: Model,
    promotion: Promotion | None,
    place: Place,
    component: str,
    version: str | None,
    records: set[str],
    now: datetime,
) -> None:
    """A component is about to get ``version``, or to be uninstalled. ``records`` are the actions on record for this."""
    target, what = model.targets[place], f"{component} in {place} was {f'set to {version}' if version else 'removed'}"
    if promotion is None:
        model.expect(7, "a correction of drift", "DriftCorrected" in records, f"{what} without a record")
        was = (target.runs.get(component), target.half_applied.get(component))
        model.expect(4, "a correction of drift", version in was, f"{what} by no promotion")
        return
    start = promotion.starts.get(place)
    model.expect(7, "an action", start and "Applied" in records, f"{what} without a record of {promotion.name}")
    if start is None:
        return
    release = model.releases[promotion.version]
    if promotion.action == "Remove" or (version is None and component not in release.components):
        if start.shown_as_removed is not None:
            kind = "a removal" if promotion.action == "Remove" else "a dropped component"
            message = f"{what}, which the plan of {promotion.name} did not show"
            model.expect(14, kind, component in start.shown_as_removed, message)
    elif version == promotion.version:
        if (place.environment, promotion.action) == (PRODUCTION, "Deploy") and component not in start.touched:
            starts.continues(model, promotion, now)
        if component in release.irreversible:
            target.irreversible.add(version)
    else:
        start.was_taken_back = True
        model.expect(7, "a back-out", "RolledBack" in records, f"{what} without a record of the back-out")
        _check_back_out(model, promotion, place, component, version, what)
    if version is not None and target.irreversible:
        crossed = [each for each in target.irreversible if order(each) > order(version)]
        model.expect(4, "an action after an irreversible release", not crossed, f"{what}, across {crossed}")
    start.touched.add(component)
    target.last = promotion
    if place.environment == UAT:
        for run in (run for each in model.releases.values() for run in each.runs_in_uat if run.until is None):
            run.until = now
        for each in model.releases.values():
            each.crashes_since = 0


def _check_back_out(
    model: Model, promotion: Promotion, place: Place, component: str, version: str | None, what: str
) -> None:
    target = model.targets[place]
    if version is not None:
        model.expect(4, "a back-out", version in target.verified, f"{what}, which was never verified there")
        return
    model.expect(4, "a back-out", promotion.version not in target.irreversible, f"{what}, although irreversible")
    before = model.releases[target.last_verified].components if target.last_verified else ()
    model.expect(14, "a back-out", component not in before, f"{what}, although {target.last_verified} has it")


def hook_runs(model: Model, promotion: Promotion | None, version: str, event: str, earlier: list[str]) -> None:
    """Hooks are about to run for a revision of ``version``, after those for the ``earlier`` events."""
    what = f"the {event} hooks of {version} ran"
    model.expect(16, "a hook", event not in earlier, f"{what} twice for one revision")
    if promotion is None:
        # What somebody has uninstalled is installed again.
        model.expect(16, "a hook in a correction of drift", event.endswith("install"), f"{what} without a promotion")
    elif promotion.action == "Rollback" or version != promotion.version:
        model.expect(16, "a hook on the way back", not event.endswith("upgrade"), f"{what} for {promotion.name}")


def after_action(
    model: Model, place: Place, component: str, version: str | None, runs: Mapping[str, str], *, succeeded: bool
) -> None:
    """``runs`` is what the cluster has now."""
    target = model.targets[place]
    target.runs = dict(runs)
    if succeeded:
        target.half_applied.pop(component, None)
        target.changed_by_hand.discard(component)
        target.replaced_by_hand &= bool(target.changed_by_hand)
    elif version is not None:
        target.half_applied[component] = version
    if not runs and target.last is not None and target.last.action == "Remove":
        target.last_verified = ""
        target.irreversible.clear()


def tested(model: Model, promotion: Promotion, place: Place, component: str) -> None:
    """A Helm test has passed."""
    if place in promotion.starts and model.targets[place].runs.get(component) == promotion.version:
        promotion.starts[place].tested.add(component)
        promotion.starts[place].found_no_test = model.has_no_tests


def measured(model: Model, check: str, place: Place, version: str, at: datetime, value: float) -> None:
    """The metrics server has answered. Values about a time when the release did not run prove nothing."""
    if check == "soak":
        for run in model.releases[version].runs_in_uat:
            if run.since.replace(microsecond=0) <= at <= (run.until or at):
                run.values.append(value)
        return
    begun = [(p.starts[place], p) for p in model.promotions.values() if place in p.starts and p.starts[place].at <= at]
    start, promotion = max(begun, key=lambda pair: pair[0].moment, default=(None, None))
    has_backed_out = promotion is not None and promotion.ended and not start.verified
    if promotion is not None and promotion.version == version and not has_backed_out:
        begins = at - RANGE if check == "verification" else at
        message = f"the {check} of {promotion.name} in {place} got a value from {begins}, before its deployment"
        model.expect(5, "the previous release", begins > start.at, message)
        (start.values if check == "verification" else start.watched).append(value)
    elif check != "verification" and promotion is not None and promotion.ended and promotion.ended <= at - RANGE:
        # A watch period continues after a later promotion has backed out.
        own = [start for start, each in begun if each.version == version and start.verified]
        if own and {*model.targets[place].runs.values()} == {version}:
            max(own, key=lambda each: each.moment).watched.append(value)


def verified(model: Model, promotion: Promotion, place: Place, now: datetime) -> None:
    """The operator says that the release is verified in this place."""
    start, target = promotion.starts.get(place), model.targets[place]
    if start is None or start.verified or promotion.action == "Remove":
        return
    release, what = model.releases[promotion.version], f"{promotion.name} has verified {promotion.version} in {place}"
    runs = all(target.runs.get(component) == release.version for component in release.components)
    model.expect(5, "what runs", runs, f"{what}, which runs {target.runs}")
    if promotion.action == "Deploy":
        starts.completes(model, promotion, place, now)
        if start.rules.smoke_test and model.rules.smoke_test:
            model.expect(5, "tests", start.tested >= {*release.components}, f"{what} without all tests")
        if start.rules.metrics and model.rules.metrics:
            _check_values(model, promotion, start.values, what)
    start.verified, target.last_verified = now, release.version
    target.verified.setdefault(release.version, model.moment())
    if place.environment == UAT:
        release.runs_in_uat.append(Run(now, is_untested=start.found_no_test and not start.rules.metrics))
    elif release.set_back_at < promotion.first_start.moment:
        release.set_back_at = 0


def _check_values(model: Model, promotion: Promotion, values: list[float], what: str) -> None:
    change = promotion.change
    is_emergency = change is not None and change.type == "Emergency"
    if is_emergency and is_healthy(values, 0) and len(values) < MEASUREMENTS:
        # Rules from before there was Metrics say it with Soak: both do without measurements.
        is_listed = {"Metrics", "Soak"} & {*promotion.first_start.rules.bypass}
        model.expect(3, "an emergency without values", is_listed, f"{what} without values, which bypass does not allow")
        model.debts.append((change, "Metrics"))
    else:
        model.expect(5, "metrics", is_healthy(values, MEASUREMENTS), f"{what} with the values {values}")


def watched(model: Model, promotion: Promotion, state: str) -> None:
    """The operator says how a watch period stands."""
    if promotion.watch in (state, "Failed"):
        return
    promotion.watch, release = state, model.releases[promotion.version]
    if state == "Failed":
        release.watch_failed_at = release.last_failure_at = model.moment()
    elif state == "Passed":
        values = {str(place): start.watched for place, start in promotion.starts.items()}
        message = f"{promotion.name} has passed its watch period with the values {values}"
        model.expect(5, "watch period", all(map(is_healthy, values.values())), message)
        release.watch_failed_at = 0


def _note_setback(model: Model, promotion: Promotion, phase: str) -> None:
    if not any(start.touched for start in promotion.starts.values()):
        return
    release, replaced = model.releases[promotion.version], promotion.first_start.replaces
    if promotion.action == "Deploy" and phase in ("Failed", "RolledBack"):
        release.failed_deployments.append((model.moment(), promotion.change))
        release.set_back_at = model.moment() if promotion.environment == PRODUCTION else release.set_back_at
    is_back = (promotion.action, promotion.environment, phase) == ("Rollback", PRODUCTION, "Succeeded")
    if is_back and replaced and order(replaced) > order(promotion.version):
        model.releases[replaced].set_back_at = model.releases[replaced].last_failure_at = model.moment()


def entered(model: Model, promotion: Promotion, phase: str, now: datetime) -> None:
    """The operator has written a phase."""
    if promotion.phase != phase and phase in FINAL:
        promotion.ended = now
        _note_setback(model, promotion, phase)
        is_overtaken = any(each.is_urgent and each.phase not in FINAL for each in model.promotions.values())
        if (promotion.phase, phase) == ("Verifying", "Superseded") and is_overtaken:
            model.reached.add((13, "urgent during a verification"))
        for place, start in promotion.starts.items():
            target = model.targets[place]
            has_returned = start.was_taken_back and {*target.runs.values()} == {target.last_verified}
            if place.environment == UAT and has_returned:
                model.releases[target.last_verified].runs_in_uat.append(Run(now))
            if phase == "RolledBack" and start.touched:
                is_whole = len({*target.runs.values()}) <= 1 and promotion.version not in target.half_applied.values()
                model.expect(
                    8,
                    "a bundle after a back-out",
                    is_whole,
                    f"{promotion.name} is {phase}, but {place} runs {target.runs}",
                )
    promotion.phase = phase
