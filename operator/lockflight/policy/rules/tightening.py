"""Merges single sections of an Environment with its baseline, the company's rules that a stack can only tighten.

The sections are drift, Helm, canaries, emergencies, holds, branches, and reviews. Each function reports a looser value
through ``refuse(field, value, allowed)``.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Final

from lockflight.api.canaries import CanaryRules
from lockflight.api.change_records import Bypass, IncidentSeverity
from lockflight.api.common import RoleCount, Tier, parse_duration
from lockflight.api.environment import ChangeControl, Entry, EnvironmentSpec
from lockflight.api.environment_rules import DriftMode, DriftRules, EmergencyControl, HelmRules, Ratify
from lockflight.api.profiles import PodAdditions
from lockflight.api.release import Release
from lockflight.api.reviews import DEFAULT_REVIEW_BRANCHES, Reviews
from lockflight.policy.approvals.required import merge_needs, merge_role_counts
from lockflight.policy.plans.model import Refuse
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.rules.long_sections import merged_section
from lockflight.policy.supply_chain.git import is_among_repositories, is_covered, listed_branches
from lockflight.policy.targets.access.profiles import WORKLOAD_IDENTITY

DEFAULT_DRIFT_INTERVAL: Final = "5m"
"""How often to check for drift if the environment does not set it."""


def at_most[T: (int, str)](field: str, own: T | None, limit: T | None, refuse: Refuse) -> T | None:
    """The smaller number, or the shorter duration, of those that are set. Calls ``refuse`` if that is not ``own``."""
    given = [each for each in (own, limit) if each]
    least = min(given, key=lambda each: parse_duration(each) if isinstance(each, str) else each, default=None)
    if own and own != least:
        refuse(field, own, f"at most {limit}")
    return least


def _among(
    field: str, own: tuple[str, ...] | None, base: tuple[str, ...] | None, refuse: Refuse
) -> tuple[str, ...] | None:
    """An environment's list of exceptions, or else its baseline's. Calls ``refuse`` if it adds to that."""
    if own and base is not None and not set(own) <= set(base):
        refuse(field, list(own), f"a subset of {list(base)}" if base else "none, as the baseline says")
    return base if own is None else own


def merge_drift_rules(own: DriftRules | None, base: DriftRules | None, refuse: Refuse) -> DriftRules | None:
    """Merge an environment's drift rules with its baseline's. Calls ``refuse`` for anything less strict."""
    if own is None or base is None:
        return own or base
    order = list(DriftMode)
    if own.mode and base.mode and order.index(own.mode) < order.index(base.mode):
        refuse("drift.mode", own.mode, f"{base.mode} or stricter")
    interval = at_most("drift.interval", own.interval, base.interval, refuse)
    ignore = _among("drift.ignore", own.ignore, base.ignore, refuse)
    _refuse_more_additions(own, base, refuse)
    return DriftRules(
        mode=max(filter(None, (own.mode, base.mode)), key=order.index, default=None),
        interval=interval,
        ignore=ignore,
        additions=base.additions if own.additions is None else own.additions,
    )


def _refuse_more_additions(own: DriftRules, base: DriftRules, refuse: Refuse) -> None:
    # An addition to pods that is accepted is drift that is ignored, so a baseline with ``ignore`` limits additions,
    # too.
    is_limited = base.additions is not None or base.ignore is not None
    if not own.additions or not is_limited:
        return
    limits = base.additions.dump() if base.additions else {}
    for setting, names in own.additions.dump().items():
        limit = limits.get(setting, [])
        if not set(names) <= set(limit):
            allowed = f"a subset of {limit}" if limit else "none, until the baseline names them in drift.additions"
            refuse(f"drift.additions.{setting}", names, allowed)


def drift_mode(spec: EnvironmentSpec) -> DriftMode:
    """The drift mode of an environment."""
    return (spec.drift.mode if spec.drift else None) or DriftMode.OFF


def drift_interval(spec: EnvironmentSpec) -> timedelta:
    """How often the environment is checked for drift."""
    return parse_duration((spec.drift.interval if spec.drift else None) or DEFAULT_DRIFT_INTERVAL)


def drift_ignored_fields(spec: EnvironmentSpec) -> tuple[str, ...]:
    """The fields that are ignored when checking for drift."""
    return (spec.drift.ignore if spec.drift else None) or ()


def accepted_additions(spec: EnvironmentSpec | None, of_profiles: PodAdditions) -> PodAdditions:
    """What may be added to the pods of an environment, given what the active profiles name."""
    own = spec.drift.additions if spec and spec.drift else None
    return WORKLOAD_IDENTITY.combined_with(of_profiles, own or PodAdditions())


def drift_rules_in_plan(spec: EnvironmentSpec) -> Mapping[str, Any]:
    """The drift rules to include in a plan's digest; empty if they are the tier's defaults."""
    usual = DriftMode.DETECT if spec.tier is Tier.PRODUCTION else DriftMode.OFF
    # Correct detects the same drift as Detect, so switching between them keeps approvals valid.
    mode = DriftMode.DETECT if drift_mode(spec) is DriftMode.CORRECT else drift_mode(spec)
    ignore = sorted(drift_ignored_fields(spec)) if mode is not DriftMode.OFF else []
    named = spec.drift.additions.dump() if spec.drift and spec.drift.additions else {}
    if additions := {setting: sorted(names) for setting, names in named.items() if names}:
        return {"drift": {"mode": mode.value, "ignore": ignore, "additions": additions}}
    return {"drift": {"mode": mode.value, "ignore": ignore}} if (mode, ignore) != (usual, []) else {}


def merge_helm_rules(own: HelmRules | None, base: HelmRules | None, refuse: Refuse) -> HelmRules | None:
    """Merge an environment's rules for applying with its baseline's. Calls ``refuse`` for anything less strict."""
    if own is None or base is None:
        return own or base
    if (own.unknown_fields, base.unknown_fields) == ("Ignore", "Refuse"):
        refuse("helm.unknownFields", own.unknown_fields, "Refuse")
    return HelmRules(
        unknown_fields=own.unknown_fields or base.unknown_fields,
        no_wait_for=_among("helm.noWaitFor", own.no_wait_for, base.no_wait_for, refuse),
    )


def merge_canary_rules(own: CanaryRules | None, base: CanaryRules | None, refuse: Refuse) -> CanaryRules | None:
    """Merge an environment's rules for canaries with its baseline's. Calls ``refuse`` for anything less strict."""
    if own is None or base is None:
        return own or base
    if own.role and base.role and own.role != base.role:
        refuse("canary.role", own.role, f"{base.role}, as the baseline says")
    shortest = min(filter(None, (own.resume_within, base.resume_within)), key=parse_duration, default=None)
    if own.resume_within and shortest != own.resume_within:
        refuse("canary.resumeWithin", own.resume_within, f"at most {shortest}, as the baseline says")
    return CanaryRules(role=base.role or own.role, resume_within=shortest)


# Emergencies.

DEFAULT_SEVERITIES: Final = (IncidentSeverity.SEV1,)
"""Incident severities that allow an emergency change by default; tier Production allows no others."""
DEFAULT_RATIFY_WITHIN: Final = "72h"
DEFAULT_REVIEW_WITHIN: Final = "120h"

_EMERGENCY_FIELD: Final = "changeControl.emergency"


@dataclass(frozen=True, slots=True)
class EmergencyTerms:
    """An environment's rules for emergency changes, with defaults applied."""

    approvals: tuple[RoleCount, ...]
    severities: tuple[IncidentSeverity, ...]
    bypass: frozenset[Bypass]
    order_down_to: Tier | None
    ratify: tuple[RoleCount, ...]
    ratify_within: timedelta
    review_within: timedelta


def emergency_terms(control: ChangeControl | None) -> EmergencyTerms | None:
    """The environment's rules for emergency changes; None if it accepts none."""
    rule = control.emergency if control else None
    if control is None or rule is None:
        return None
    ratify = rule.ratify or Ratify()
    return EmergencyTerms(
        approvals=rule.approvals,
        severities=rule.severities or DEFAULT_SEVERITIES,
        bypass=frozenset(rule.bypass or ()),
        order_down_to=rule.order_down_to,
        ratify=ratify.approvals or (control.normal.approvals if control.normal else ()),
        ratify_within=parse_duration(ratify.within or DEFAULT_RATIFY_WITHIN),
        review_within=parse_duration(rule.review_within or DEFAULT_REVIEW_WITHIN),
    )


def merge_emergency_control(
    own: EmergencyControl | None, baseline: ChangeControl, refuse: Refuse
) -> EmergencyControl | None:
    """Merge an environment's emergency rules with its baseline's. Calls ``refuse`` for anything less strict."""
    base = baseline.emergency
    if own is None:
        return base
    if base is None:
        refuse(_EMERGENCY_FIELD, "given", "absent, because the baseline accepts no emergencies")
        return None
    severities = _merge_severities(own.severities or (), base.severities or DEFAULT_SEVERITIES, refuse)
    bypass = _merge_bypass(own.bypass, base.bypass or (), refuse)
    down_to = _merge_lowest_tier(own.order_down_to, base.order_down_to, refuse)
    return merged_section(
        EmergencyControl,
        _EMERGENCY_FIELD,
        refuse,
        approvals=merge_needs(f"{_EMERGENCY_FIELD}.approvals", own.approvals, base.approvals, refuse),
        severities=severities,
        bypass=bypass,
        order_down_to=down_to if Bypass.ORDER in bypass else None,
        ratify=_merge_ratification(
            own.ratify, base.ratify, baseline.normal.approvals if baseline.normal else (), refuse
        ),
        review_within=_merge_period(
            f"{_EMERGENCY_FIELD}.reviewWithin", own.review_within, base.review_within, DEFAULT_REVIEW_WITHIN, refuse
        ),
    )


def _merge_severities(
    own: Sequence[IncidentSeverity], base: Sequence[IncidentSeverity], refuse: Refuse
) -> tuple[IncidentSeverity, ...]:
    if additional := [each for each in own if each not in base]:
        refuse(f"{_EMERGENCY_FIELD}.severities", ", ".join(additional), f"a subset of {', '.join(base)}")
    return tuple(each for each in own if each in base) or tuple(base)


def _merge_bypass(own: Sequence[Bypass] | None, base: Sequence[Bypass], refuse: Refuse) -> tuple[Bypass, ...]:
    if own is None:
        return tuple(base)
    if additional := [each for each in own if each not in base]:
        refuse(f"{_EMERGENCY_FIELD}.bypass", ", ".join(additional), f"a subset of {', '.join(base) or 'nothing'}")
    return tuple(each for each in base if each in own)


def _merge_lowest_tier(own: Tier | None, base: Tier | None, refuse: Refuse) -> Tier | None:
    if own is None or base is None:
        return own or base
    if own.rank < base.rank:
        refuse(f"{_EMERGENCY_FIELD}.orderDownTo", own, f"{base} or higher")
        return base
    return own


def _merge_ratification(own: Ratify | None, base: Ratify | None, board: Sequence[RoleCount], refuse: Refuse) -> Ratify:
    """``board`` approves the baseline's normal changes, and so ratifies if the baseline names nobody else."""
    own, base = own or Ratify(), base or Ratify()
    field = f"{_EMERGENCY_FIELD}.ratify"
    required = base.approvals or (board if own.approvals else ())
    approvals = merge_needs(f"{field}.approvals", own.approvals or (), required, refuse)
    within = _merge_period(f"{field}.within", own.within, base.within, DEFAULT_RATIFY_WITHIN, refuse)
    return merged_section(Ratify, field, refuse, approvals=approvals or None, within=within)


def _merge_period(field: str, own: str | None, base: str | None, default: str, refuse: Refuse) -> str | None:
    """The shorter duration. If the baseline omits it, the default is the limit."""
    return base if own is None else at_most(field, own, base or default, refuse)


def merge_emergency_terms(all_terms: Iterable[EmergencyTerms]) -> EmergencyTerms | None:
    """The strictest combination of several environments' rules; None if there are none."""
    terms = tuple(all_terms)
    if not terms:
        return None
    return EmergencyTerms(
        approvals=merge_role_counts(t.approvals for t in terms),
        severities=tuple(s for s in terms[0].severities if all(s in t.severities for t in terms)),
        bypass=frozenset.intersection(*(t.bypass for t in terms)),
        order_down_to=max((t.order_down_to for t in terms if t.order_down_to), key=lambda t: t.rank, default=None),
        ratify=merge_role_counts(t.ratify for t in terms),
        ratify_within=min(t.ratify_within for t in terms),
        review_within=min(t.review_within for t in terms),
    )


# Holds.


@dataclass(frozen=True, slots=True)
class HoldInForce:
    """A hold on an environment or, if ``application`` is set, on one application in it."""

    reason: str
    application: str = ""
    baseline: bool = False
    """Whether the hold is in the tier's baseline, and so applies to every environment of the tier."""


def image_registries(spec: EnvironmentSpec) -> tuple[str, ...]:
    """The registries in which the digest alone identifies an image."""
    return (spec.entry.images.registries if spec.entry and spec.entry.images else None) or ()


def hold_in_force(effective: EffectiveEnvironment, application: Release | str) -> HoldInForce | None:
    """The hold that applies to a service under any of its names; of several, the one with the widest scope."""
    base = effective.baseline.spec if effective.baseline is not None else None
    if base is not None and base.hold is not None:
        return HoldInForce(base.hold.reason, baseline=True)
    if effective.spec.hold is not None:
        return HoldInForce(effective.spec.hold.reason)
    for spec in (each for each in (base, effective.spec) if each is not None):
        held = {name: settings.hold for name, settings in (spec.applications or {}).items() if settings.hold}
        if held and (name := next((each for each in effective.names_of(application) if each in held), None)):
            return HoldInForce(held[name].reason, name, baseline=spec is base)
    return None


# Branches, ``entry.repositories``, and ``entry.reviews``: a stack can only tighten those of its baseline.


def check_branches(own: Entry, base: Entry, refuse: Refuse) -> None:
    """Refuse branches that the baseline does not allow. Its branches for fixes may only be used for fixes."""
    if not base.branches:
        return
    # An empty list allows every branch.
    is_narrower = bool(own.branches) and all(is_covered(each, base.branches) for each in own.branches or ())
    if own.branches is not None and not is_narrower:
        refuse("entry.branches", list(own.branches), f"a subset of {list(base.branches)}")
    if others := [each for each in own.fix_branches or () if not is_covered(each, listed_branches(base))]:
        refuse("entry.fixBranches", others, f"a subset of {list(listed_branches(base))}")


def merge_repositories(own: Entry, base: Entry, refuse: Refuse) -> tuple[str, ...] | None:
    """The repositories of an environment, which must be among those of its baseline."""
    if own.repositories is None or base.repositories is None:
        return own.repositories or base.repositories
    if others := [each for each in own.repositories if not is_among_repositories(each, base.repositories)]:
        refuse("entry.repositories", ", ".join(others), "repositories of the baseline")
        return base.repositories
    return own.repositories


def merge_reviews(own: Reviews | None, base: Reviews | None, refuse: Refuse) -> Reviews | None:
    """Return the stricter of an environment's and its baseline's rules for reviews.

    Each attempt to loosen the baseline is passed to ``refuse``, and the baseline's value then applies, so the result is
    never weaker than that. A stack can name the starting commits that its baseline does not.
    """
    if own is None or base is None:
        return own or base
    if own.count and base.count and own.count < base.count:
        refuse("entry.reviews.count", own.count, f"at least {base.count}")
    inherited = {name.casefold() for name in base.exempt or ()}
    if others := [name for name in own.exempt or () if name.casefold() not in inherited]:
        refuse("entry.reviews.exempt", ", ".join(others), "accounts that the baseline exempts")
    # A shorter list is not stricter: a direct push to an omitted branch would pass after one later pull request.
    branches = DEFAULT_REVIEW_BRANCHES if base.branches is None else base.branches
    if own.branches is not None and set(own.branches) != set(branches):
        refuse("entry.reviews.branches", list(own.branches), f"{list(branches)}, as the baseline says")
    if own.accept_suggestions and not base.accept_suggestions:
        refuse("entry.reviews.acceptSuggestions", "true", "false, as the baseline says")
    if files := [path for path in own.version_files or () if path not in (base.version_files or ())]:
        refuse("entry.reviews.versionFiles", ", ".join(files), "files that the baseline lists")
    # The baseline's entries come last, so they win where both name an application.
    starts = {each.application: each for each in (*(own.starting_commits or ()), *(base.starting_commits or ()))}
    for each in own.starting_commits or ():
        if each != starts[each.application]:
            name = f"entry.reviews.startingCommits[{each.application}]"
            refuse(name, each.commit, f"{starts[each.application].commit}, as the baseline says")
    return merged_section(
        Reviews,
        "entry.reviews",
        refuse,
        count=max(filter(None, (own.count, base.count)), default=None),
        # A stack's own list only counts if it is a part of the baseline's. The same goes for the version files.
        exempt=base.exempt if own.exempt is None or others else own.exempt,
        branches=base.branches,
        # A stack can turn this off, but not on.
        accept_suggestions=None if own.accept_suggestions is False else base.accept_suggestions,
        version_files=base.version_files if own.version_files is None or files else own.version_files,
        starting_commits=tuple(starts.values()) or None,
    )


def check_review_rules(entry: Entry | None, refuse: Refuse) -> None:
    """Require repositories and branches along with reviews, because anybody can merge into a fork or a branch."""
    if entry is None or entry.reviews is None:
        return
    for name, allowed in (("repositories", entry.repositories), ("branches", entry.branches)):
        if not allowed:
            refuse(f"entry.{name}", "absent", "set, because entry.reviews counts only pull requests into those")
