"""What Lockflight says, in status and in reports. Invariants 3 and 7 to 13."""

import re
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime, timedelta
from typing import NamedTuple

from tests.simulation.judge.model import FINAL, PRODUCTION, Change, Model, Place, Promotion, order
from tests.simulation.judge.starts import is_back_out, objections, required


class Shown(NamedTuple):
    """What the Environment and the board show for one place."""

    version: str
    components: Mapping[str, str]
    """Versions by component, if it is shown as mixed."""
    board: str


class Listed(NamedTuple):
    """A deployment in the population."""

    promotion: str
    place: Place
    approvers: Collection[tuple[str, str]]
    outcome: str
    text: str


class Traced(NamedTuple):
    """A deployment in the chain of custody."""

    promotion: str
    gap: str
    commits: Mapping[str, bool]
    """By version: whether its commit is called reviewed."""


class Figures(NamedTuple):
    deployments: int
    failures: int
    recovery_time: timedelta | None


def check_shown(model: Model, place: Place, shown: Shown | None, *, is_unknown: bool, has_drifted: bool) -> None:
    """Compare while nothing executes there. Only after a restore may it be shown as unknown."""
    target = model.targets[place]
    kind = "a mixed bundle" if len({*target.runs.values()}) > 1 else "what runs"
    if target.last is not None and target.last.is_lost:
        kind = "what was deployed after the backup"
    if target.replaced_by_hand:
        # Lockflight does not believe the labels of a revision that it has not made.
        model.expect(8, "what was put there by hand", has_drifted, f"{place} runs {target.runs}, and shows no drift")
        return
    if is_unknown:
        model.expect(8, kind, model.restored_at, f"{place} is shown as unknown, and runs {target.runs}")
        return
    if shown is None:
        model.expect(8, kind, not target.runs, f"nothing is shown for {place}, which runs {target.runs}")
        return
    possible = {
        name: {target.runs.get(name), target.half_applied.get(name)} for name in target.runs | target.half_applied
    }
    if "partly removed" in shown.board and target.last is not None and target.last.action == "Remove":
        is_true = any(shown.version in each for each in possible.values())
    elif shown.components:
        is_true = all(version in possible.get(name, ()) for name, version in shown.components.items())
        is_true = is_true and target.runs.keys() <= shown.components.keys()
    else:
        # A component that the release has dropped stays until the release is verified.
        is_true = all(shown.version in possible.get(name, ()) for name in model.releases[shown.version].components)
    message = f"{place} is shown with {dict(shown.components) or shown.version}, but runs {target.runs}"
    model.expect(8, kind, is_true, message)
    is_on_board = all(version in shown.board for version in shown.components.values() or [shown.version])
    model.expect(8, "the board", is_on_board, f"the board says {shown.board!r}, but {place} runs {target.runs}")


def check_debts(model: Model, shown: Mapping[str, Collection[str]]) -> None:
    """``shown`` has the debts of each change."""
    for change, gate in model.debts:
        if change.name in shown:
            model.expect(3, "a debt", gate in shown[change.name], f"{change.name} has skipped {gate}, and owes nothing")
    model.debts.clear()


def check_waiting(model: Model, promotion: Promotion, closed_gates: Mapping[str, str], now: datetime) -> None:
    """A promotion waits, with these gates closed for these reasons."""
    verifying = [each.name for each in model.executing(PRODUCTION) if each.phase == "Verifying"]
    if not promotion.is_urgent or not verifying or model.troubles - {"metrics"}:
        return
    # The model knows all that can stop a rollback under the same change, but not all that can stop an emergency.
    first = model.rules.places(PRODUCTION)[0]
    is_free = (
        is_back_out(model, promotion, now)
        and any(first in use.starts for use in promotion.change.uses)
        and not any(objections(model, promotion, first, now))
    )
    if is_free or closed_gates.keys() == {"Concurrency"}:
        model.expect(
            13, "urgent during a verification", False, f"{promotion.name} waits for {verifying[0]}: {closed_gates}"
        )


def check_closed(model: Model, change: Change, stated: str | None) -> None:
    """The change has just been closed. Unless it states an outcome, that is its review's, or else a success."""
    change.is_closed = True
    moment, outcome = change.reviews[-1] if change.reviews else (None, "Successful")
    outcome = stated or outcome
    if not change.uses:
        return
    last = change.uses[-1]
    setback = _setback(model, change)
    if setback:
        kind = "a review after a setback" if change.reviews else "no review after a setback"
        model.expect(10, kind, outcome != "Successful", f"{change.name} is closed as successful, but {setback}")
    elif moment is None:
        model.expect(10, "no review", change.type == "Standard", f"{change.name} is closed without a review")
    if moment is not None and outcome == "Successful":
        model.expect(10, "a review", moment > last.first_start.moment, f"{change.name} was reviewed before {last.name}")


def _setback(model: Model, change: Change) -> str | None:
    """Why the release did not stay, or did not pass its watch period."""
    own = [use for use in change.uses if use.version == change.version]
    if not own or own[-1].phase != "Succeeded":
        return "it never succeeded"
    if own[-1].watch == "Failed" or (own[-1].watch == "Inconclusive" and not change.reviews):
        return f"its watch period is {own[-1].watch}"
    later = [each for each in _started(model) if each.first_start.moment > own[-1].first_start.moment]
    is_replaced = any(each.action == "Remove" or start.verified for each in later for start in each.starts.values())
    if own[-1].watch == "Canceled" and not is_replaced and not change.reviews:
        return "its watch period was canceled, and no other release took its place"
    rollback = _rollback_of(model, own[-1])
    return f"{rollback.name} has rolled it back" if rollback and rollback.phase == "Succeeded" else None


def _rollback_of(model: Model, deployment: Promotion) -> Promotion | None:
    """The next promotion in production, if that is a rollback."""
    later = [
        each
        for each in _started(model)
        if each.first_start.moment > deployment.first_start.moment and any(s.touched for s in each.starts.values())
    ]
    is_back = later and later[0].action == "Rollback" and order(later[0].version) < order(deployment.version)
    return later[0] if is_back else None


def _was_undone(model: Model, deployment: Promotion) -> bool:
    """Whether any later rollback used its change, or went back beyond it, even after something else was deployed."""
    later = (each for each in _started(model) if each.first_start.moment > deployment.first_start.moment)
    rollbacks = (each for each in later if each.action == "Rollback")
    return any(
        each.change is deployment.change or order(each.version) < order(deployment.version) for each in rollbacks
    )


def _started(model: Model) -> list[Promotion]:
    started = [each for each in model.promotions.values() if each.starts and each.environment == PRODUCTION]
    return sorted(started, key=lambda each: each.first_start.moment)


def check_trail(model: Model, findings: Sequence[str], unauthorized: Sequence[str]) -> None:
    """``findings`` are those of audit verify; ``unauthorized`` are the records of changes by hand."""
    if not model.anything_by_hand:
        model.expect(7, "audit verify", not findings, f"nobody has tampered, but audit verify finds {findings[:2]}")
        model.expect(7, "unauthorized changes", not unauthorized, f"nobody has changed {unauthorized[:2]} by hand")


def check_population(model: Model, population: Sequence[Listed]) -> None:
    listed = {(each.promotion, each.place): each for each in population}
    for promotion in _started(model):
        for place, start in promotion.starts.items():
            entry, what = listed.get((promotion.name, place)), f"{promotion.name} in {place}"
            model.expect(9, "the population", entry or not start.touched, f"the population lacks {what}")
            if entry is None or promotion.change is None:
                continue
            if not start.is_back_out:
                role, count = required(start.rules, promotion.change)
                named = {*entry.approvers}
                is_exact = named <= start.approvals and sum(each == role for _, each in named) >= count
                kind = "approvers" if len(promotion.change.decisions) == len(start.approvals) else "void approvals"
                model.expect(9, kind, is_exact, f"{what} lists {sorted(named)}, but {sorted(start.approvals)} stood")
            if len(model.rules.clusters) > 1:
                has_failed = entry.outcome in ("Failed", "RolledBack")
                is_true = place.cluster in entry.text and not (has_failed and start.verified and not promotion.watch)
                model.expect(9, "the outcome in each cluster", is_true, f"{what} is listed as {entry.text}")


def check_custody(model: Model, chain: Sequence[Traced]) -> None:
    """Only a force push is a gap, and what was deployed in an emergency or lost in a restore may not have been read."""
    traced, started = {each.promotion: each for each in chain}, list(_started(model))
    for promotion in (each for each in started if each.action != "Remove" and each.name in traced):
        entry, history = traced[promotion.name], _history(model, promotion.version)
        wrong = [each for each, said in entry.commits.items() if said != model.commits[each].is_reviewed]
        model.expect(9, "reviews in the chain of custody", not wrong, f"{promotion.name} misstates those of {wrong}")
        ran = [each for each in started if each.first_start.moment < promotion.first_start.moment]
        has_diverged = any(
            each.version not in history and promotion.version not in _history(model, each.version) for each in ran
        )
        may_be_unread = any(each.is_lost or (each.is_urgent and each.action == "Deploy") for each in (promotion, *ran))
        is_true = not entry.gap or has_diverged or may_be_unread
        model.expect(9, "gaps in the chain of custody", is_true, f"{promotion.name} has a false gap: {entry.gap}")
        if not entry.gap and promotion.action == "Deploy":
            known = {version for each in ran for version in _history(model, each.version)}
            missing = set(history) - known - entry.commits.keys()
            model.expect(9, "commits in the chain of custody", not missing, f"{promotion.name} lacks {sorted(missing)}")


def _history(model: Model, version: str) -> list[str]:
    """The version, and those whose commits it contains."""
    return [version, *_history(model, model.commits[version].parent)] if version else []


def check_exceptions(model: Model, exceptions: Mapping[str, Sequence[Mapping[str, str]]]) -> None:
    """``exceptions`` has the entries of the overview by heading, each with its cells by column."""
    entries = [
        " ".join(entry.values())
        for title, of_title in exceptions.items()
        for entry in of_title
        if "emergency" not in title and entry.get("Environment", "").startswith(PRODUCTION)
    ]
    started = _started(model)
    for promotion in (each for each in started if each.phase in FINAL):
        is_listed = any(f"version {promotion.version}" in entry for entry in entries)
        if _went_wrong(promotion) and any(start.touched for start in promotion.starts.values()):
            end = f"{promotion.phase}, watch period {promotion.watch}" if promotion.watch else promotion.phase
            model.expect(9, "an exception", is_listed, f"{promotion.name} ({end}) is no exception in the overview")
        elif all(_is_healthy_success(model, each) for each in started if each.version == promotion.version):
            model.expect(9, "no exception", not is_listed, f"{promotion.name} went well, but is an exception")
    for entry in exceptions.get("freeze exceptions", ()):
        change = model.changes.get(entry["Change"].rpartition("/")[2])
        stood = (
            {person for use in change.uses for s in use.starts.values() for person, _ in s.approvals}
            if change
            else None
        )
        if stood:
            named = {*re.findall(r"(?:^|\), )(?:oidc:)?(\S+) \(", entry["Approved by"])}
            model.expect(
                9, "a freeze exception", named and named <= stood, f"{change.name} lists {named}, but {stood} stood"
            )


def _went_wrong(promotion: Promotion) -> bool:
    return promotion.phase != "Succeeded" or promotion.watch in ("Failed", "Inconclusive")


def _is_healthy_success(model: Model, promotion: Promotion) -> bool:
    is_plain = promotion.action == "Deploy" and promotion.change is not None and promotion.change.type != "Emergency"
    has_stayed = promotion.phase == "Succeeded" and not _was_undone(model, promotion)
    return is_plain and has_stayed and promotion.watch in ("", "Passed")


def check_figures(model: Model, figures: Figures) -> None:
    """Ends that may count either way, such as an abort that left the release in place, widen the range."""
    deployments = [each for each in _started(model) if each.action == "Deploy"]
    if any(each.is_lost for each in model.promotions.values()) or not deployments:
        return
    failed = [each for each in deployments if _has_failed(model, each)]
    doubtful = [each for each in deployments if _went_wrong(each) or _was_undone(model, each) or each in failed]
    is_right = figures.deployments == len(deployments) and len(failed) <= figures.failures <= len(doubtful)
    message = f"{len(failed)} of {len(deployments)} deployments have failed, but it has {figures}"
    invariant, kind = (20, "failure rate after deletions") if model.lacks_promotions else (9, "failure rate")
    model.expect(invariant, kind, is_right, message)
    has_incidents = any(each.change and each.change.type == "Emergency" for each in _started(model))
    recovered = [each for each in doubtful if each.phase == "RolledBack" and model.targets[[*each.starts][-1]].runs]
    if doubtful and recovered == doubtful and deployments[0].phase == "Succeeded" and not has_incidents:
        longest = max(each.ended - each.first_start.at for each in recovered) + timedelta(minutes=1)
        message = f"the recovery time is {figures.recovery_time}, but every failure was rolled back within {longest}"
        model.expect(9, "recovery time", (figures.recovery_time or longest) <= longest, message)


def _has_failed(model: Model, deployment: Promotion) -> bool:
    rollback = _rollback_of(model, deployment)
    return (
        deployment.phase in ("Failed", "RolledBack")
        or deployment.watch == "Failed"
        or any(start.was_taken_back for start in deployment.starts.values())
        or (rollback is not None and rollback.change is deployment.change)
    )
