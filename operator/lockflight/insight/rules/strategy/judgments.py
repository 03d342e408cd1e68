"""Judges for one environment whether a breach of each control is prevented, detected, or not checked.

A control is a requirement in ``controls.py``, and each public function here judges one. A ``Place`` is the environment
with its stack. A judgment must not claim more than is enforced. It rests on what the reader's own credentials show, so
that an auditor need not take the operator's word. It repeats what the gates do, so loosening a gate needs an edit here.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from lockflight.api.change_records import Bypass
from lockflight.api.common import ChangeType, Tier, counted
from lockflight.api.environment import ImagePolicy, Verification
from lockflight.api.environment_rules import AccessLevel, DriftMode
from lockflight.api.evidence import PULL_REQUEST
from lockflight.api.freezewindow import FreezeWindow, versions_in_force
from lockflight.insight.rules.process.rules import Stage, key_of
from lockflight.insight.rules.strategy import always
from lockflight.insight.rules.strategy.calendars import describe_start
from lockflight.insight.rules.strategy.installation import doubt_about_policies, guarding_of
from lockflight.insight.rules.strategy.places import Place
from lockflight.insight.rules.strategy.stages import has_trains
from lockflight.insight.rules.strategy.words import duration, people, quoted, series
from lockflight.policy.calendar.freezes import is_lifted
from lockflight.policy.calendar.times import InvalidTime
from lockflight.policy.calendar.windows import Target, critical_freezes, freeze_occurrences, freeze_selects
from lockflight.policy.releases.evidence import required_evidence
from lockflight.policy.targets.access.ladder import HIGHEST_LEVEL

_MAIN_BRANCHES: Final = frozenset({"develop", "main", "master"})
_TEST_TIERS: Final = (Tier.INTEGRATION, Tier.SYSTEM_TEST, Tier.UAT)


class Breach(StrEnum):
    """What becomes of a breach of a control."""

    PREVENTED = "Prevented"
    DETECTED = "Detected"
    DECLARED = "Declared"
    NOT_CHECKED = "Not checked"
    UNKNOWN = "Unknown"


@dataclass(frozen=True, slots=True)
class Judgment:
    """The answer for one environment, with its reason and its exceptions."""

    breach: Breach
    how: str


Judge = Callable[[Place], Judgment]
_NO_CHANGES: Final = Judgment(Breach.NOT_CHECKED, "It requires no change.")
_NO_TRAINS: Final = Judgment(Breach.NOT_CHECKED, "It follows no calendar with trains.")


def _names(stages: Sequence[Stage]) -> str:
    return series((each.effective.name for each in stages), "or")


def _decided(place: Place, how: str) -> Judgment:
    """Return Prevented for a control that rests on people's decisions, or Unknown if those could be forged."""
    doubt = None if place.is_draft else doubt_about_policies(place.stack)
    if doubt is None:
        return Judgment(Breach.PREVENTED, how)
    return Judgment(Breach.UNKNOWN, f"{how} But a decision could be forged: {doubt}.")


# Environments


def order(place: Place) -> Judgment:
    """Judge whether a release has to pass all tiers."""
    passed = {tier: _of_tier(place, tier) for tier in _TEST_TIERS}
    if missing := [str(tier) for tier, stages in passed.items() if not stages]:
        return Judgment(Breach.NOT_CHECKED, f"A release need not pass tier {series(missing, 'or')}.")
    exceptions = "".join(place.exceptions(stages, what=_names(stages)) for stages in passed.values())
    path = series(_names(stages) for stages in passed.values())
    return Judgment(Breach.PREVENTED, f"A release must have passed {path}. Tier Local counts for nothing.{exceptions}")


def _of_tier(place: Place, tier: Tier) -> list[Stage]:
    return place.on_the_way(lambda stage: stage.effective.spec.tier is tier)


def configuration_as_code(_: Place) -> Judgment:
    """Judge whether values come from version control, which Lockflight never checks."""
    how = "Values are part of the plan that is approved, but nothing checks that they come from version control."
    return Judgment(Breach.NOT_CHECKED, how)


def no_manual_changes(place: Place) -> Judgment:
    """Judge changes by hand: the guard prevents them, or else the drift check may detect them."""
    drift = place.spec.drift
    if place.spec.tier.rank >= Tier.UAT.rank:
        detection = "A change to a release's objects is recorded as unauthorized, and needs a review."
    elif drift is not None and drift.mode in (DriftMode.DETECT, DriftMode.CORRECT):
        detection = "A change to a release's objects is reported as drift."
    else:
        detection = ""
    unless_guarded = detection or "Nothing reports a write that succeeds."
    if place.is_draft:
        return Judgment(Breach.UNKNOWN, f"A draft cannot tell whether a guard refuses writes. {unless_guarded}")
    guarding = guarding_of(place.stage, place.stack, place.installation)
    if guarding.doubt:
        return Judgment(Breach.UNKNOWN, f"A guard may refuse writes, but {guarding.doubt}. {unless_guarded}")
    if guarding.gap:
        return Judgment(Breach.DETECTED if detection else Breach.NOT_CHECKED, f"{guarding.gap}. {unless_guarded}")
    how = (
        "The guard in the API server refuses writes by hand. Exempt are emergency access, the routine work of on-call "
        "staff, grants of rights by those who may change the guard, and the programs and writers that the installation "
        "names. It also refuses a cluster administrator's writes, but an administrator can remove it."
    )
    return Judgment(Breach.PREVENTED, how)


def stricter_access(_: Place) -> Judgment:
    """Judge whether access narrows toward production. Gate AccessLadder detects a grant, but cannot prevent it."""
    limits = series(f"{level} in {tier}" for tier, level in HIGHEST_LEVEL.items() if level is not AccessLevel.ADMIN)
    how = (
        "Rights can be granted, but releases stop while anybody has more than in the environment before, or more than "
        f"the level of its tier: {limits}. Declared staff and the cluster's own programs are exempt."
    )
    return Judgment(Breach.DETECTED, how)


def no_production_data(_: Place) -> Judgment:
    """Judge the use of production data in tests, by gate DataPolicy, which no rule can loosen."""
    return Judgment(Breach.DECLARED, always.DATA)


# The pipeline


def pull_requests(place: Place) -> Judgment:
    """Judge whether commits need reviewed pull requests, by ``entry.reviews`` or by reported evidence."""
    if stages := place.on_the_way(lambda stage: place.entry_of(stage).reviews):
        rules = [reviews for each in stages if (reviews := place.entry_of(each).reviews)]
        approvals = counted(min(each.count or 1 for each in rules), "approval")
        exempt = sorted({account for each in rules for account in each.exempt or ()})
        how = (
            f"The Git server must confirm a pull request with {approvals} for each commit up to the one that the "
            f"release names.{f' Exempt are {series(exempt)}.' if exempt else ''}"
        )
        return Judgment(Breach.PREVENTED, how + _ways_around(place, stages, PULL_REQUEST))
    if stages := _requiring(place, PULL_REQUEST):
        return Judgment(Breach.DECLARED, _reported(place, stages, PULL_REQUEST) + " No Git server is asked.")
    return Judgment(Breach.NOT_CHECKED, "Reviews of pull requests are off: no rule sets entry.reviews.")


def branches(place: Place) -> Judgment:
    """Judge the branches that a release may come from. Gate Source asks the Git server only with ``entry.reviews``."""

    def limits(stage: Stage) -> bool:
        listed = place.entry_of(stage).branches
        return bool(listed) and _MAIN_BRANCHES.issuperset(listed or ())

    confirming = place.on_the_way(lambda stage: limits(stage) and place.entry_of(stage).reviews)
    stages = confirming or place.on_the_way(limits)
    if not stages:
        return Judgment(Breach.NOT_CHECKED, "A release may come from other branches.")
    entries = [place.entry_of(each) for each in stages]
    allowed = series(sorted({name for each in entries for name in each.branches or ()}), "or")
    fixes = series(sorted({name for each in entries for name in each.fix_branches or ()}), "or")
    rule = f"A release must name the branch {allowed}{f'; a fix may name {fixes}' if fixes else ''}."
    return _source(place, stages, rule, is_confirmed=bool(confirming))


def tagged(place: Place) -> Judgment:
    """Judge whether a release needs a tag. The Git server confirms it only with ``entry.reviews``."""
    entry = place.entry_of(place.stage)
    if not entry.tagged_only:
        return Judgment(Breach.NOT_CHECKED, "A build needs no tag.")
    return _source(place, (), "A release must name the tag of its version.", is_confirmed=entry.reviews is not None)


def _source(place: Place, stages: Sequence[Stage], rule: str, *, is_confirmed: bool) -> Judgment:
    if is_confirmed:
        exceptions = place.exceptions(stages, Bypass.EVIDENCE, "the confirmation")
        return Judgment(Breach.PREVENTED, f"{rule} The Git server must confirm it.{exceptions}")
    return Judgment(Breach.DECLARED, f"{rule} Its creator types that, and no Git server is asked.")


def built_by_pipeline(place: Place) -> Judgment:
    """Judge whether artifacts come from the pipeline. Only signed provenance says so, and it is the signer's word."""
    if place.on_the_way(lambda stage: any(rule.provenance for rule in place.entry_of(stage).artifacts or ())):
        how = (
            "For the charts and images that section 2 names, a trusted signer must state that they were built from "
            "the release's commit. For others, that is the word of the release's creator."
        )
        return Judgment(Breach.DECLARED, how)
    return Judgment(Breach.DECLARED, "The creator of a release says so. No signed provenance is required.")


def pipeline_test(name: str) -> Judge:
    """Return the judge of a test that has to be reported for the release somewhere on its way."""

    def judge(place: Place) -> Judgment:
        if stages := _requiring(place, name):
            return Judgment(Breach.DECLARED, _reported(place, stages, name))
        return Judgment(Breach.NOT_CHECKED, f"No environment on the way requires the test {quoted(name)}.")

    return judge


def _requiring(place: Place, test: str) -> list[Stage]:
    return place.on_the_way(lambda stage: test in required_evidence(stage.effective.spec))


def _reported(place: Place, stages: Sequence[Stage], test: str) -> str:
    is_signed = all(test in (place.entry_of(each).signed or ()) for each in stages)
    result = "a passed result that a trusted signer has signed" if is_signed else "a passed result"
    sentence = f"To enter {_names(stages)}, a release needs {result} of {quoted(test)}."
    return sentence + ("" if is_signed else _by_builders(place, test)) + _ways_around(place, stages, test)


def _by_builders(place: Place, test: str) -> str:
    may_report = place.holders is not None and place.holders.builders_report(place.stage.stack, test)
    return " Those who create releases may report it themselves." if may_report else ""


def _ways_around(place: Place, stages: Sequence[Stage], test: str) -> str:
    is_waivable = any(test in (place.entry_of(each).waivable or ()) for each in stages)
    waiver = " Somebody who is no author may waive it." if is_waivable else ""
    return waiver + place.exceptions(stages, Bypass.EVIDENCE)


def versioned_artifacts(place: Place) -> Judgment:
    """Judge whether charts and images are identified by digest, which gate Artifacts enforces."""
    images = place.entry_of(place.stage).images
    if images is None or images.require is not ImagePolicy.DIGEST:
        return Judgment(Breach.NOT_CHECKED, "Images need not be identified by their checksum.")
    local = f" Exempt from that are {series(images.local)}." if images.local else ""
    how = f"Charts and images are identified by checksum, and must be those that passed the environment before.{local}"
    return Judgment(Breach.PREVENTED, how)


def check_in_environment(*words: str, or_scan: bool = False) -> Judge:
    """Return the judge of a check, found by its name, that follows a deployment or that a later environment needs."""

    def is_meant(name: str) -> bool:
        return any(word in name for word in words)

    def judge(place: Place) -> Judgment:
        checks = place.spec.exit.verification if place.spec.exit else ()
        binding = [each for each in checks if is_meant(each.name) and not each.ignores_failure]
        if tested := [each for each in binding if not _without_tests(place, each)]:
            return _checked(place, min(tested, key=lambda each: (bool(each.external), bool(each.helm_test))))
        for stage in place.later():
            if test := next(filter(is_meant, required_evidence(stage.effective.spec)), None):
                return Judgment(Breach.DECLARED, _reported(place, [stage], test))
            if or_scan and place.entry_of(stage).scan:
                how = f"To enter {stage.effective.name}, its images need a recent scan, which somebody reports."
                return Judgment(Breach.DECLARED, how + place.exceptions([stage], Bypass.EVIDENCE))
        if binding:
            how = f"The check {quoted(binding[0].name)} ran nothing for {series(_without_tests(place, binding[0]))}."
            return Judgment(Breach.NOT_CHECKED, f"{how} It found no tests.")
        return Judgment(Breach.NOT_CHECKED, f"No required test has {series(map(quoted, words), 'or')} in its name.")

    return judge


def _without_tests(place: Place, check: Verification) -> list[str]:
    """The releases that run there, and for which the check had no test to run."""
    return [each.release for each in place.stage.environment.status.targets if check.name in (each.no_tests or ())]


def _checked(place: Place, check: Verification) -> Judgment:
    exceptions = place.exceptions([place.stage], Bypass.METRICS if check.metrics else None)
    if check.helm_test:
        how = f"Lockflight runs the chart's tests as the check {quoted(check.name)}, and they must pass."
        return Judgment(Breach.DETECTED, f"{how} A chart without tests is recorded as that, and moves on.{exceptions}")
    if check.external is None:
        how = f"Lockflight runs the check {quoted(check.name)}, which must pass. It cannot judge what that covers."
        return Judgment(Breach.PREVENTED, how + exceptions)
    how = f"Role {check.external.role} must report the check {quoted(check.name)} as passed."
    return Judgment(Breach.DECLARED, how + _by_builders(place, check.external.role) + exceptions)


# The promotion sequence


def passed_integration(place: Place) -> Judgment:
    """Judge whether a release must have passed tier Integration, which gate Order enforces."""
    if stages := _of_tier(place, Tier.INTEGRATION):
        how = f"The same release, by checksum, must have passed {_names(stages)}."
        return Judgment(Breach.PREVENTED, how + place.exceptions(stages))
    return Judgment(Breach.NOT_CHECKED, "A release need not pass tier Integration.")


def _sign_offs(stage: Stage) -> str:
    exit_rules = stage.effective.spec.exit
    return people(exit_rules.sign_offs, "sign-off") if exit_rules else ""


def signed_off_in(tier: Tier) -> Judge:
    """Return the judge of whether a release needs a sign-off in that tier, which gate Order enforces."""

    def judge(place: Place) -> Judgment:
        stages = place.on_the_way(lambda stage: stage.effective.spec.tier is tier and _sign_offs(stage))
        if not stages:
            return Judgment(Breach.NOT_CHECKED, f"A release needs no sign-off in tier {tier}.")
        needs = series((f"{_sign_offs(each)} in {each.effective.name}" for each in stages), "or")
        return _decided(place, f"A release needs {needs}.{place.exceptions(stages, Bypass.SIGN_OFFS)}")

    return judge


def used_by_business(place: Place) -> Judgment:
    """Judge whether business users try a release. Lockflight sees only their sign-off."""
    if needs := _sign_offs(place.stage):
        return Judgment(Breach.DECLARED, f"It needs {needs}. Lockflight does not see who has tried it.")
    return Judgment(Breach.NOT_CHECKED, "It needs no sign-off.")


def own_stage(_: Place) -> Judgment:
    """Judge whether each environment has its own deployment and namespace, which gate Binding enforces."""
    how = (
        "Each deployment is a promotion with the gates of its environment, into a namespace that belongs to no other. "
        "Section 2 shows what goes in and what comes out."
    )
    return Judgment(Breach.PREVENTED, how)


# The cadence


def on_trains(place: Place) -> Judgment:
    """Judge whether regular releases go only with trains, which gate Cadence enforces."""
    if not has_trains(place.stage):
        return _NO_TRAINS
    how = "A regular release enters only in the time of its train. Sections 3 and 4 say what needs no train."
    return Judgment(Breach.PREVENTED, how)


def faster_only_when_stable(_: Place) -> Judgment:
    """Judge whether trains get more frequent only when stable. ``report cadence`` only advises on that."""
    how = "Whoever decides on the calendar judges that. The report on the cadence gives the figures."
    return Judgment(Breach.NOT_CHECKED, how)


def cut_off(place: Place) -> Judgment:
    """Judge whether a release after the cut-off takes the next train, which gate Cadence enforces."""
    if not has_trains(place.stage):
        return _NO_TRAINS
    needs = place.spec.routes.replacement_approvals if place.spec.routes else None
    late = f" A late fix may replace a candidate with {people(needs)}." if needs else ""
    moves = " Whoever may move a train can move its cut-off, too, which is an edit of the calendar."
    return Judgment(Breach.PREVENTED, f"A release that is created after the cut-off takes the next train.{late}{moves}")


def freezes(place: Place) -> Judgment:
    """Judge whether freezes stop deployments, which gate Freeze enforces."""
    try:
        names = list(dict.fromkeys(each.metadata.name for each in _freezes_ahead(place)))
    except InvalidTime as error:
        return Judgment(Breach.UNKNOWN, f"The dates of a freeze cannot be calculated: {error}.")
    if not names:
        return Judgment(Breach.NOT_CHECKED, "No freeze of all its applications is planned.")
    how = f"No deployment starts in the freeze {series(names, 'or')}. Sections 3 and 4 have dates and exceptions."
    return Judgment(Breach.PREVENTED, how)


def _freezes_ahead(place: Place) -> Iterator[FreezeWindow]:
    stage, now = place.stage, place.process.now
    declared = [rule for rule in place.process.rules_for(stage.stack) if isinstance(rule, FreezeWindow)]
    target = Target(stage.effective.name, place.spec.tier, application="")
    for freeze in (*(critical_freezes(stage.calendar, now) if stage.calendar else ()), *versions_in_force(declared)):
        if freeze_selects(freeze, target) and not is_lifted(freeze) and any(freeze_occurrences(freeze).around(now)):
            yield freeze


def hotfixes(place: Place) -> Judgment:
    """Judge what a hotfix needs, by the calendar's rule for hotfixes."""
    rule = place.stage.calendar.spec.hotfix if place.stage.calendar else None
    if rule is None:
        return Judgment(Breach.NOT_CHECKED, "No calendar has rules for hotfixes.")
    how = f"A hotfix needs {people(rule.approvals)} to go without a train, through the tiers {series(rule.tiers)}."
    return _decided(place, how + " The approvers judge whether it is only a repair.")


# Changes


def approved_by_board(place: Place) -> Judgment:
    """Judge whether a normal change needs approvals, which gate ChangeControl enforces."""
    control = place.spec.change_control
    if control is None:
        return _NO_CHANGES
    if control.normal is None:
        return Judgment(Breach.NOT_CHECKED, "It has no rule for normal changes.")
    how = f"A normal change needs {people(control.normal.approvals)}, for exactly what would be deployed."
    if control.change_system_ref or control.relays:
        how += " For an approval that is relayed from another system, Lockflight believes that system."
    return _decided(place, how)


def approved_in_some_way(place: Place) -> Judgment:
    """Judge whether every type of change needs some approval."""
    control, normal = place.spec.change_control, approved_by_board(place)
    if control is None or normal.breach is not Breach.PREVENTED:
        return normal
    others = [" A standard change needs an approved pattern instead."] if control.standard else []
    others += [f" An emergency needs {people(control.emergency.approvals)}."] if control.emergency else []
    return Judgment(normal.breach, f"{normal.how}{''.join(others)} A change also covers its rollback.")


def with_change(how: str) -> Judge:
    """Return the judge of a requirement that the gates enforce for every change."""
    return lambda place: Judgment(Breach.PREVENTED, how) if place.spec.change_control else _NO_CHANGES


def _not_accepted(place: Place) -> Judgment:
    return Judgment(Breach.PREVENTED, "Such changes are not accepted.") if place.spec.change_control else _NO_CHANGES


def standard_patterns(place: Place) -> Judgment:
    """Judge whether a standard change must fit an approved pattern, which gate StandardPattern enforces."""
    control = place.spec.change_control
    if control is None or control.standard is None:
        return _not_accepted(place)
    catalog = people(control.standard.catalog)
    return _decided(place, f"Lockflight compares what would change with a pattern that has {catalog}.")


def standard_windows(place: Place) -> Judgment:
    """Judge whether standard changes start only in a window, which gate ChangeWindow enforces."""
    control, calendar = place.spec.change_control, place.stage.calendar
    if control is None or control.standard is None:
        return _not_accepted(place)
    windows = calendar.spec.change_windows if calendar else ()
    lead_time = next(describe_start(calendar.spec, ChangeType.STANDARD)) if calendar else ""
    if names := [quoted(each.name) for each in windows if ChangeType.STANDARD in each.types]:
        return Judgment(Breach.PREVENTED, f"It starts only in the window {series(names, 'or')}. {lead_time}")
    if place.entry_of(place.stage).require_window:
        return Judgment(Breach.PREVENTED, "It needs a window, and the calendar has none for it.")
    return Judgment(Breach.NOT_CHECKED, "There is no window for standard changes, so they may start at any time.")


def only_for_incidents(place: Place) -> Judgment:
    """Judge whether emergencies need an incident. The requester names one, but nothing looks it up."""
    control = place.spec.change_control
    if control is None or control.emergency is None:
        return _not_accepted(place)
    how = (
        f"The requester must name an incident of severity {series(control.emergency.severities or (), 'or')}. "
        f"Lockflight does not look it up, but needs {people(control.emergency.approvals)}."
    )
    return Judgment(Breach.DECLARED, how)


def reviewed_afterward(place: Place) -> Judgment:
    """Judge whether emergencies are reviewed afterward, which gate ReviewDebt checks."""
    control = place.spec.change_control
    if control is None or control.emergency is None:
        return _not_accepted(place)
    due = duration(control.emergency.review_within or "0s")
    how = f"The review is due after {due}. While it is overdue, only emergencies can deploy that application there."
    return Judgment(Breach.DETECTED, how)


# The controls themselves


def four_eyes(place: Place) -> Judgment:
    """Judge whether the authors of a change or a release are barred from approving it."""
    if place.spec.change_control is None:
        return _NO_CHANGES
    how = (
        "No approval counts from those who raised or edited the change, or created the release. Authors of the code "
        "are barred as far as the release or the Git server names them."
    )
    return _decided(place, how)


def approved_rules(place: Place) -> Judgment:
    """Judge whether an edit of the rules needs approvals, which gate Rules enforces."""
    if needs := place.process.rule_approvals.get(key_of(place.stage.environment)):
        return _decided(place, f"An edit needs {people(needs)}. Holds, freezes, and revoked access apply at once.")
    return Judgment(Breach.DETECTED, "An edit takes effect at once. The audit trail records it.")


def emergency_access(place: Place) -> Judgment:
    """Judge access in emergencies. The operator records each opening of the guard."""
    if gap := guarding_of(place.stage, place.stack, place.installation).gap:
        return Judgment(Breach.NOT_CHECKED, f"{gap}, so that needs no emergency access.")
    how = (
        "Section 6 says who may open the guard, for a limited time. Without an approved change for the work, that is "
        "recorded as an unauthorized change, which needs a review."
    )
    return Judgment(Breach.DETECTED, how)


def audit_trail(_: Place) -> Judgment:
    """Judge whether tampering with the audit trail is found, which its chain of checksums ensures."""
    how = (
        "Each record has the checksum of the one before, so verifying the trail finds an edit or a gap. That its end "
        "was cut off is found only with an archive or a checkpoint."
    )
    return Judgment(Breach.DETECTED, how)
