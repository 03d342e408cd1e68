"""Merges an Environment with its tier's baseline and defaults into the "effective" environment, which gates use.

A baseline holds the company's rules for a tier, such as two approvals in Production. Omitted fields are inherited, and
others may only be stricter. A looser one is reported as a problem, and an environment with problems accepts no
releases.
"""

import json
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Final

from lockflight.api.common import ChangeType, RiskLevel, RoleCount, Tier, parse_duration
from lockflight.api.environment import (
    ApplicationValues,
    ChangeControl,
    Entry,
    Environment,
    EnvironmentSpec,
    Exit,
    ImagePolicy,
    Images,
    Independence,
    NormalChange,
    OnFailure,
    Require,
    StandardControl,
)
from lockflight.api.environment_rules import DataClass, DataRules, DriftMode, DriftRules
from lockflight.api.in_force import as_written
from lockflight.api.routes import RouteRules
from lockflight.policy.approvals.required import merge_governance, merge_needs, merge_role_counts
from lockflight.policy.plans.model import Refuse, merge_data_rules
from lockflight.policy.plans.values.file import merge_values
from lockflight.policy.promotions.analysis.rules import check_metric_rules, merge_checks, merge_watch
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.evidence import merge_trust, required_evidence
from lockflight.policy.rules.baselines import merge_calendar, merge_independence, merge_soak, names_calendar
from lockflight.policy.rules.environment_order import bypassed_environments
from lockflight.policy.rules.long_sections import merged_section
from lockflight.policy.rules.tightening import (
    DEFAULT_SEVERITIES,
    at_most,
    check_branches,
    check_review_rules,
    merge_canary_rules,
    merge_drift_rules,
    merge_emergency_control,
    merge_helm_rules,
    merge_repositories,
    merge_reviews,
)
from lockflight.policy.rules.upstream_environments import declared_upstream, lower_at_approval, upstream_environments
from lockflight.policy.supply_chain.artifacts.rules import merge_artifact_rules
from lockflight.policy.supply_chain.scans.judgment import merge_scan_rules
from lockflight.policy.targets.access.ladder import enforce_highest_level, merge_access, merge_programs

_PROBLEM: Final = "spec.{} is {}: must be {}"
_NO_STANDARD: Final = ("changeControl.standard", "given", "absent, because the baseline accepts no standard changes")
NO_STANDARD_CHANGES: Final = _PROBLEM.format(*_NO_STANDARD)
_BASICS = {"require": Require.ALL, "soak": "0s", "on_failure": OnFailure.ROLLBACK, "timeout": "10m"}
_MASKED = DataRules(allowed=(DataClass.SYNTHETIC, DataClass.ANONYMIZED))
_BUILD = ("static-analysis", "unit-tests")

TIER_DEFAULTS: Final[Mapping[Tier, EnvironmentSpec]] = {
    Tier.LOCAL: EnvironmentSpec(tier=Tier.LOCAL, auto_promote=True, data=_MASKED, **_BASICS),
    Tier.INTEGRATION: EnvironmentSpec(
        tier=Tier.INTEGRATION, auto_promote=True, entry=Entry(evidence=_BUILD), data=_MASKED, **_BASICS
    ),
    Tier.SYSTEM_TEST: EnvironmentSpec(
        tier=Tier.SYSTEM_TEST,
        auto_promote=True,
        entry=Entry(tagged_only=True, evidence=(*_BUILD, "integration-tests"), waivable=("integration-tests",)),
        exit=Exit(sign_offs=(RoleCount(role="qa"),)),
        data=_MASKED,
        **_BASICS,
    ),
    Tier.UAT: EnvironmentSpec(
        tier=Tier.UAT,
        auto_promote=False,
        entry=Entry(images=Images(require=ImagePolicy.DIGEST)),
        exit=Exit(sign_offs=(RoleCount(role="business"),)),
        data=_MASKED,
        **_BASICS,
    ),
    Tier.PRODUCTION: EnvironmentSpec(
        tier=Tier.PRODUCTION,
        auto_promote=False,
        entry=Entry(images=Images(require=ImagePolicy.DIGEST)),
        data=DataRules(allowed=tuple(DataClass)),
        drift=DriftRules(mode=DriftMode.DETECT),
        **_BASICS,
    ),
}
"""The defaults of each tier, which a baseline may replace."""

FLOOR_SIGN_OFFS: Final[Mapping[Tier, tuple[str, ...]]] = {Tier.SYSTEM_TEST: ("qa",), Tier.UAT: ("business",)}
"""Roles that must always sign off in an environment of the tier."""

DEFAULT_ATTEMPTS: Final = 2
"""How many promotions one approved change permits."""


class _Problems(list[str]):
    def refuse(self, name: str, value: object, allowed: str) -> None:
        self.append(_PROBLEM.format(name, value, allowed))


def merge_baseline(
    environment: Environment, baseline: Environment | None, stack: Sequence[Environment]
) -> EffectiveEnvironment:
    """The environment with its baseline and tier defaults applied, and any problems found.

    ``stack`` are all environments of the stack, including this one.
    """
    problems = _Problems()
    tier, spec = environment.spec.tier, environment.spec
    base = TIER_DEFAULTS[tier]
    if baseline:
        base = _over_defaults(tier, baseline.spec.model_dump_json(by_alias=True, exclude_none=True, exclude_unset=True))
    routes = _merge_routes(spec.routes, base.routes, problems.refuse) if baseline else spec.routes
    merged = _merge_spec(spec, base, problems.refuse).with_fields(routes=routes).in_cluster(None)
    # The tier's default is All, too. But Any is only refused if the baseline itself sets require or promotesFrom.
    limits_upstream = baseline is not None and (baseline.spec.require is not None or base.promotes_from is not None)
    if limits_upstream and spec.require is Require.ANY and base.require is Require.ALL:
        problems.refuse("require", spec.require, "All, as the baseline says")
    upstream = upstream_environments(environment, stack)
    _check_tier_minimum(merged, problems.refuse)
    check_metric_rules(merged, problems.refuse)
    check_review_rules(merged.entry, problems.refuse)
    path, new_tiers = _Problems(), _Problems()
    _check_upstream(environment, upstream, stack, path.refuse, new_tiers.refuse)
    path_problems = (*path, *new_tiers)
    return EffectiveEnvironment(
        environment.metadata.name,
        merged,
        upstream,
        (*problems, *path_problems),
        names_calendar(baseline),
        baseline,
        path_problems=path_problems,
        new_tier_problems=tuple(new_tiers),
        environment=environment,
    )


def baseline_problems(spec: EnvironmentSpec) -> tuple[str, ...]:
    """Fields of a baseline that environments do not inherit, so that setting them there has no effect."""
    fields = {"valuesFrom": bool(spec.values_from), "retired": spec.retired, "clusters": bool(spec.clusters)}
    applications = (spec.applications or {}).items()
    fields |= {f"applications.{name}.valuesFrom": bool(own.values_from) for name, own in applications}
    return tuple(
        f"spec.{name} has no effect in the baseline of a tier: set it in the environments of each stack"
        for name, is_set in fields.items()
        if is_set
    )


def allowed_attempts(control: ChangeControl | None) -> int:
    """How many promotions may use one change in an environment."""
    return (control.attempts if control else None) or DEFAULT_ATTEMPTS


def accepted_change_types(control: ChangeControl) -> tuple[ChangeType, ...]:
    """The types of change that the environment accepts."""
    rules = {
        ChangeType.STANDARD: control.standard,
        ChangeType.NORMAL: control.normal,
        ChangeType.EMERGENCY: control.emergency,
    }
    return tuple(kind for kind, rule in rules.items() if rule is not None)


def normal_change_approvals(rule: NormalChange, risk: RiskLevel) -> tuple[RoleCount, ...]:
    """The approvals that a normal change of this risk level needs."""
    return merge_role_counts((rule.approvals, rule.high_risk if risk is RiskLevel.HIGH else ()))


def _bypassed(environment: Environment, stack: Sequence[Environment]) -> tuple[Environment, ...]:
    """Return the lower environments that a release could skip, except new ones that join the path once approved."""
    bypassed = bypassed_environments(environment, stack, lambda e: upstream_environments(e, stack))
    if not bypassed or environment.status.in_force is None or not environment.status.in_force.approvals:
        return bypassed
    after_approval = bypassed_environments(environment, stack, lambda e: declared_upstream(as_written(e), stack))
    names = lower_at_approval(environment, stack) | {each.metadata.name for each in after_approval}
    return tuple(each for each in bypassed if each.metadata.name in names)


@lru_cache(maxsize=16)
def _over_defaults(tier: Tier, baseline_json: str) -> EnvironmentSpec:
    """The tier's defaults, with every field that the baseline sets replaced."""
    return EnvironmentSpec.model_validate(merge_values(TIER_DEFAULTS[tier].dump(), json.loads(baseline_json)))


def _merge_spec(spec: EnvironmentSpec, base: EnvironmentSpec, refuse: Refuse) -> EnvironmentSpec:
    if spec.soak and base.soak and parse_duration(spec.soak) < parse_duration(base.soak):
        refuse("soak", spec.soak, f"at least {base.soak}, the baseline of tier {spec.tier}")
    if spec.calendar_ref and base.calendar_ref and spec.calendar_ref != base.calendar_ref:
        refuse("calendarRef", spec.calendar_ref.name, f"{base.calendar_ref.name}, as the baseline says")
    return base.with_fields(
        promotes_from=spec.promotes_from,
        require=spec.require or base.require,
        soak=merge_soak(spec, base),
        soak_metrics=merge_checks("soakMetrics", spec.soak_metrics, base.soak_metrics, refuse),
        watch=merge_watch(spec.watch, base.watch, refuse),
        target=spec.target or base.target,
        url=spec.url or base.url,
        entry=_merge_entry(spec.entry, base.entry, required_evidence(base), refuse),
        calendar_ref=merge_calendar(spec, base),
        change_control=_merge_change_control(spec.change_control, base.change_control, refuse),
        exit=_merge_exit(spec.exit, base.exit, refuse),
        values=merge_values(base.values or {}, spec.values or {}) or None,
        applications=_merge_applications(spec.applications or {}, base.applications or {}) or None,
        hold=spec.hold,
        retired=spec.retired,
        values_from=spec.values_from,
        clusters=spec.clusters,
        access=enforce_highest_level(merge_access(spec.access or (), base.access or ()), spec.tier, refuse) or None,
        programs=merge_programs(spec.programs, base.programs, refuse),
        data=merge_data_rules(spec.data, base.data, refuse),
        drift=merge_drift_rules(spec.drift, base.drift, refuse),
        on_failure=spec.on_failure or base.on_failure,
        governance=merge_governance(spec.governance, base.governance, refuse),
        auto_promote=base.auto_promote if spec.auto_promote is None else spec.auto_promote,
        auto_retries=base.auto_retries if spec.auto_retries is None else spec.auto_retries,
        timeout=spec.timeout or base.timeout,
        canary=merge_canary_rules(spec.canary, base.canary, refuse),
        helm=merge_helm_rules(spec.helm, base.helm, refuse),
        deployer=spec.deployer or base.deployer,
    )


def _merge_routes(own: RouteRules | None, base: RouteRules | None, refuse: Refuse) -> RouteRules | None:
    """Return the routes that both permit. Extra ones are no error, because ``stack init`` cannot see the baseline."""
    if own is None or base is None:
        return base
    needs = base.replacement_approvals
    return merged_section(
        RouteRules,
        "routes",
        refuse,
        enabled=tuple(kind for kind in base.enabled if kind in own.enabled or not own.enabled),
        replacement_approvals=merge_role_counts([needs, own.replacement_approvals or ()]) if needs else None,
        test_before_approval=False if own.test_before_approval is False else base.test_before_approval,
        automatic=False if own.automatic is False else base.automatic,
    )


def _merge_applications(
    own: Mapping[str, ApplicationValues], base: Mapping[str, ApplicationValues]
) -> dict[str, ApplicationValues]:
    """The settings of each application; the Environment's own values override those of the baseline."""
    # A baseline's valuesFrom is dropped: nobody has checked that its author may read the Secrets of this stack.
    merged = {name: settings.with_fields(values_from=None) for name, settings in base.items()}
    for name, settings in own.items():
        inherited = base.get(name, settings)
        values = merge_values(inherited.values or {}, settings.values or {}) or None
        merged[name] = settings.with_fields(values=values, hold=settings.hold or inherited.hold)
    return merged


def _merge_entry(own: Entry | None, base: Entry | None, required: Sequence[str], refuse: Refuse) -> Entry | None:
    """Merge the rules for entering. ``required`` are the types of evidence that the baseline requires."""
    listed = (base and base.bought) or ()
    if own is not None and (others := [each.application for each in own.bought or () if each not in listed]):
        refuse("entry.bought", ", ".join(others), "absent: only a baseline says what is bought")
        own = own.with_fields(bought=None)
    if own is None or base is None:
        return own or base
    _refuse_laxer_entry(own, base, required, refuse)
    return merged_section(
        Entry,
        "entry",
        refuse,
        signed=_merge_lists(base.signed or (), own.signed or ()) or None,
        trust=merge_trust(own.trust, base.trust, refuse),
        waivable=own.waivable if own.waivable is not None else base.waivable,
        branches=own.branches if own.branches is not None else base.branches,
        fix_branches=own.fix_branches if own.fix_branches is not None else base.fix_branches,
        tagged_only=bool(base.tagged_only or own.tagged_only),
        evidence=_merge_lists(base.evidence or (), own.evidence or ()),
        images=_merge_images(own.images, base.images, refuse),
        artifacts=merge_artifact_rules(own.artifacts, base.artifacts, refuse),
        scan=merge_scan_rules(own.scan, base.scan, refuse),
        require_window=base.require_window or own.require_window,
        repositories=merge_repositories(own, base, refuse),
        reviews=merge_reviews(own.reviews, base.reviews, refuse),
        bought=base.bought,
    )


def _refuse_laxer_entry(own: Entry, base: Entry, required: Sequence[str], refuse: Refuse) -> None:
    check_branches(own, base, refuse)
    if base.tagged_only and own.tagged_only is False:
        refuse("entry.taggedOnly", "false", "true")
    if base.require_window and own.require_window is False:
        refuse("entry.requireWindow", "false", "true")
    waivable = base.waivable or ()
    for kind in own.waivable or ():
        if kind in required and kind not in waivable:
            refuse("entry.waivable", kind, ", ".join(waivable) or "nothing, as the baseline says")


def _merge_images(own: Images | None, base: Images | None, refuse: Refuse) -> Images | None:
    if own is None or base is None:
        return own or base
    order = list(ImagePolicy)
    if own.require and base.require and order.index(own.require) > order.index(base.require):
        refuse("entry.images.require", own.require, f"{base.require} or stricter")
    strictest = min((r for r in (own.require, base.require) if r), key=order.index, default=None)
    registries = _merge_lists(base.registries or (), own.registries or ()) or None
    return merged_section(
        Images,
        "entry.images",
        refuse,
        require=strictest,
        local=_merge_lists(base.local, own.local),
        registries=registries,
    )


def _merge_change_control(
    own: ChangeControl | None, base: ChangeControl | None, refuse: Refuse
) -> ChangeControl | None:
    if own is None or base is None:
        return own or base
    attempts = at_most("changeControl.attempts", own.attempts, base.attempts, refuse)
    standard = _merge_standard(own.standard, base.standard, refuse)
    emergency = merge_emergency_control(own.emergency, base, refuse)
    if own.independence is Independence.PERSON and base.independence is Independence.FUNCTION:
        refuse("changeControl.independence", own.independence, "Function, as the baseline says")
    if base.relays and not set(own.relays) <= set(base.relays):
        refuse("changeControl.relays", list(own.relays), f"a subset of {list(base.relays)}")
    system = base.change_system_ref or own.change_system_ref
    if system is not None and own.change_system_ref not in (None, system):
        refuse("changeControl.changeSystemRef", "another system", f"{system.name}, as the baseline says")
    return ChangeControl(
        normal=_merge_normal(own.normal, base.normal, refuse),
        standard=standard,
        emergency=emergency,
        draft=base.draft if own.draft is None else own.draft,
        attempts=attempts,
        relays=own.relays or base.relays,
        change_system_ref=system,
        independence=merge_independence((own, base)),
    )


def _merge_normal(own: NormalChange | None, base: NormalChange | None, refuse: Refuse) -> NormalChange | None:
    if own is None or base is None:
        return own or base
    valid_for = at_most("changeControl.normal.validFor", own.valid_for, base.valid_for, refuse)
    if own.valid_for_train and not base.valid_for_train:
        refuse("changeControl.normal.validForTrain", "true", "false, as in the baseline")
    # An environment that sets validFor opts out of the baseline's validForTrain, unless it sets that, too.
    allows_train = own.valid_for is None if own.valid_for_train is None else own.valid_for_train
    return merged_section(
        NormalChange,
        "changeControl.normal",
        refuse,
        approvals=merge_needs("changeControl.normal.approvals", own.approvals, base.approvals, refuse),
        high_risk=merge_needs("changeControl.normal.highRisk", own.high_risk, base.high_risk, refuse),
        valid_for=valid_for,
        valid_for_train=(base.valid_for_train and allows_train) or None,
    )


def _merge_standard(
    own: StandardControl | None, base: StandardControl | None, refuse: Refuse
) -> StandardControl | None:
    if own is None:
        return base
    if base is None:
        refuse(*_NO_STANDARD)
        return None
    failures = at_most(
        "changeControl.standard.suspendAfterFailures", own.suspend_after_failures, base.suspend_after_failures, refuse
    )
    return merged_section(
        StandardControl,
        "changeControl.standard",
        refuse,
        catalog=merge_needs("changeControl.standard.catalog", own.catalog, base.catalog, refuse),
        suspend_after_failures=failures,
    )


def _merge_exit(own: Exit | None, base: Exit | None, refuse: Refuse) -> Exit | None:
    if own is None or base is None:
        return own or base
    checks = {check.name: check for check in (*base.verification, *own.verification)}
    for check in base.verification:
        if checks[check.name] != check:
            refuse(
                f"exit.verification[{check.name}]",
                "a different check",
                "identical to the baseline's check of that name",
            )
    return merged_section(
        Exit,
        "exit",
        refuse,
        verification=tuple(checks.values()),
        sign_offs=merge_needs("exit.signOffs", own.sign_offs, base.sign_offs, refuse),
    )


def _check_tier_minimum(spec: EnvironmentSpec, refuse: Refuse) -> None:
    """Report what every environment of the tier must have, whatever its baseline says."""
    _check_minimum_of_exit(spec, refuse)
    if spec.tier is not Tier.PRODUCTION and spec.data and DataClass.PRODUCTION in spec.data.allowed:
        refuse("data.allowed", ", ".join(spec.data.allowed), "Synthetic and Anonymized below tier Production")
    _check_minimum_of_entry(spec.entry, spec.tier, refuse)
    _check_minimum_of_change_control(spec.change_control, spec.tier, refuse)


def _check_minimum_of_exit(spec: EnvironmentSpec, refuse: Refuse) -> None:
    signers = {need.role for need in (spec.exit.sign_offs if spec.exit else ())}
    for role in FLOOR_SIGN_OFFS.get(spec.tier, ()):
        if role not in signers:
            refuse("exit.signOffs", sorted(signers) or "empty", f"a list with role {role} in tier {spec.tier}")
    checks = spec.exit.verification if spec.exit else ()
    if spec.tier is Tier.SYSTEM_TEST and all(check.ignores_failure for check in checks):
        text = "a list of at least one check in tier SystemTest"
        refuse("exit.verification", "empty", f"{text} whose failure is not ignored" if checks else text)
    for check in checks:
        if check.ignores_failure and spec.tier.rank >= Tier.UAT.rank:
            refuse(f"exit.verification[{check.name}].ignoreFailure", "true", f"absent in tier {spec.tier}")


def _check_minimum_of_entry(entry: Entry | None, tier: Tier, refuse: Refuse) -> None:
    if entry and entry.signed and entry.trust is None:
        refuse("entry.trust", "absent", "set, because entry.signed requires signatures")
    images = entry.images.require if entry and entry.images else None
    if tier.rank >= Tier.UAT.rank and images is not ImagePolicy.DIGEST:
        refuse("entry.images.require", images or "absent", f"Digest in tier {tier}")


def _check_minimum_of_change_control(control: ChangeControl | None, tier: Tier, refuse: Refuse) -> None:
    if control is None:
        if tier is Tier.PRODUCTION:
            refuse("changeControl", "absent", "set, with approvals for normal changes, in tier Production")
        return
    if control.normal is None:
        refuse("changeControl.normal", "absent", "set to the approvals that a normal change needs")
    if tier is Tier.PRODUCTION and control.emergency:
        severities = control.emergency.severities or DEFAULT_SEVERITIES
        if set(severities) - set(DEFAULT_SEVERITIES):
            refuse("changeControl.emergency.severities", ", ".join(severities), "Sev1 in tier Production")


def _check_upstream(
    environment: Environment,
    upstream: tuple[str, ...],
    stack: Sequence[Environment],
    refuse: Refuse,
    refuse_new_tier: Refuse,
) -> None:
    """Report faults in the upstream path. A skipped tier that is newer than the approval has its own ``refuse``."""
    by_name = {e.metadata.name: e for e in stack}
    for name in upstream:
        upstream_environment = by_name.get(name)
        if upstream_environment is None:
            refuse("promotesFrom", name, f"an environment of this stack: {', '.join(sorted(by_name)) or 'none yet'}")
        elif upstream_environment.spec.tier.rank > environment.spec.tier.rank:
            refuse(
                "promotesFrom",
                f"{name} of tier {upstream_environment.spec.tier}",
                f"tier {environment.spec.tier} or lower",
            )
    cycle = _find_cycle(environment.metadata.name, by_name, stack)
    if cycle:
        refuse("promotesFrom", f"a cycle, {' → '.join(cycle)}", "free of cycles")
        return
    bypassed = _bypassed(environment, stack)
    if bypassed:
        names = ", ".join(e.metadata.name for e in bypassed)
        tiers = " and ".join(dict.fromkeys(e.spec.tier for e in bypassed))
        is_approved = environment.status.in_force is not None and environment.status.in_force.approvals
        are_new = is_approved and lower_at_approval(environment, stack).isdisjoint(e.metadata.name for e in bypassed)
        (refuse_new_tier if are_new else refuse)(
            "promotesFrom",
            ", ".join(upstream) or "[]",
            f"a path through tier {tiers}, which this stack has: name {names}, or retire it (spec.retired)",
        )


def _find_cycle(start: str, by_name: Mapping[str, Environment], stack: Sequence[Environment]) -> tuple[str, ...]:
    """The upstream path from ``start`` back to itself; empty if there is none."""
    ways: list[tuple[str, ...]] = [(start,)]
    visited: set[str] = set()
    while ways:
        path = ways.pop()
        environment = by_name.get(path[-1])
        for name in upstream_environments(environment, stack) if environment else ():
            if name == start:
                return (*path, name)
            if name not in visited:
                visited.add(name)
                ways.append((*path, name))
    return ()


def _merge_lists(first: Sequence[str], second: Sequence[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys((*first, *second)))
