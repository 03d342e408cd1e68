"""Lists what a release needs to enter and leave an environment, and who provides each item, for status and the CLI."""

from collections.abc import Iterator, Sequence
from typing import Final

from lockflight.api import reasons as gate
from lockflight.api.common import RoleCount, Tier, format_duration, parse_duration
from lockflight.api.environment import EnvironmentSpec, Item, Verification
from lockflight.api.scans import IMAGE_SCAN
from lockflight.policy.analysis.measuring import time_to_measure
from lockflight.policy.approvals.evidence import comes_from_git_server
from lockflight.policy.approvals.evidence import required_evidence as asked_for
from lockflight.policy.artifacts.rules import describe_rule
from lockflight.policy.snapshot import EffectiveEnvironment

_MAX_INPUTS: Final = 64
_MAX_TEXT: Final = 256
_OPERATOR: Final = "the operator"
_TEAM: Final = "the delivery team"


def entry_requirements(environment: EffectiveEnvironment) -> tuple[Item, ...]:
    """What a release needs before it can be deployed, in the order of the gates."""
    if environment.spec.retired:
        return ()
    return tuple(_inputs(environment))[:_MAX_INPUTS]


def exit_requirements(environment: EffectiveEnvironment) -> tuple[Item, ...]:
    """What a release needs before it can move on to the next environment."""
    exit_rules = environment.spec.exit
    if exit_rules is None:
        return ()
    checks = [_verification_row(check) for check in exit_rules.verification]
    return (*checks, *_people(exit_rules.sign_offs, "sign-off{s}", "sign-off", None))


def _item(name: str, given_by: str, gate: str | None = None, right: str | None = None) -> Item:
    """A row whose texts are cut to fit, because they quote names."""
    return Item(name=name[:_MAX_TEXT], given_by=given_by[:_MAX_TEXT], gate=gate, right=right)


def _inputs(environment: EffectiveEnvironment) -> Iterator[Item]:
    spec = environment.spec
    yield _item(name="a target namespace bound to this environment", given_by="the platform team", gate=gate.BINDING)
    if spec.governance is not None:
        yield from _people(spec.governance.approvals, "approval{s} of the rules", "approve", gate.RULES)
    else:
        yield _item(name="rules that meet the tier's requirements", given_by="the platform team", gate=gate.RULES)
    if spec.tier is Tier.LOCAL:
        yield _item(name="only data classes allowed here", given_by=_TEAM, gate=gate.DATA_POLICY)
        return
    yield from _upstream(environment)
    yield from _build(spec)
    yield _item(name="no hold on release, environment or change", given_by="whoever set the hold", gate=gate.HOLD)
    yield _item(name="no lower version than the one running", given_by=_TEAM, gate=gate.VERSION)
    yield _item(name="the applications that the release requires", given_by="their teams", gate=gate.REQUIRES)
    if spec.calendar_ref is not None and spec.tier in (Tier.UAT, Tier.PRODUCTION):
        yield _item(name="a place in a release train", given_by=f"calendar {spec.calendar_ref.name}", gate=gate.CADENCE)
    yield _item(name="no freeze", given_by="those who declared it", gate=gate.FREEZE)
    if (spec.entry is not None and spec.entry.require_window) or spec.change_control is not None:
        source = f"calendar {spec.calendar_ref.name}" if spec.calendar_ref else "the change's schedule"
        yield _item(name="an open change window", given_by=source, gate=gate.CHANGE_WINDOW)
    yield from _changes(spec)
    yield _item(name="only data classes allowed here", given_by=_TEAM, gate=gate.DATA_POLICY)
    yield _item(name="access no broader than upstream", given_by="the platform team", gate=gate.ACCESS_LADDER)
    yield _item(name="no other promotion running on the target", given_by=_OPERATOR, gate=gate.CONCURRENCY)
    yield _item(name="no drift", given_by="whoever changed it by hand", gate=gate.DRIFT)
    if spec.tier.rank >= Tier.UAT.rank:
        yield _item(name="admission policies in force", given_by="the platform team", gate=gate.ADMISSION)


def _upstream(environment: EffectiveEnvironment) -> Iterator[Item]:
    spec, names = environment.spec, environment.promotes_from
    any_of = " (any of these)" if len(names) > 1 and spec.require is not None and spec.require.value == "Any" else ""
    for name in names:
        yield _item(name=f"passed {name}{any_of}", given_by=f"outputs of {name}", gate=gate.ORDER)
    if spec.soak and parse_duration(spec.soak) and names:
        yield _item(name=f"{spec.soak} of operation in {' or '.join(names)}", given_by="time", gate=gate.SOAK)
        for check in spec.soak_metrics or ():
            source = f"metrics server {check.server}"
            yield _item(name=f"healthy {check.name} during that time", given_by=source, gate=gate.SOAK)


def _build(spec: EnvironmentSpec) -> Iterator[Item]:
    entry = spec.entry
    if entry is None:
        return
    requirements = [f"merged to {' or '.join(entry.branches)}"] if entry.branches else []
    if entry.branches and entry.fix_branches:
        requirements[0] += f" (a fix also to {' or '.join(entry.fix_branches)})"
    requirements += ["tagged as its version"] if entry.tagged_only else []
    requirements += ["from a listed repository"] if entry.repositories else []
    if requirements:
        yield _item(name=", ".join(requirements), given_by="the build", gate=gate.SOURCE)
    if entry.images is not None and entry.images.require is not None:
        yield _item(name=f"images by {entry.images.require.value.lower()}", given_by="the build", gate=gate.ARTIFACTS)
    for rule in entry.artifacts or ():
        yield _item(name=describe_rule(rule), given_by="the build", gate=gate.PROVENANCE)
    if entry.scan is not None:
        name = f"scans of the last {entry.scan.max_age} without findings of {entry.scan.fail_on} or worse"
        right = f"attest on evidencetypes/{IMAGE_SCAN}"
        yield _item(name=name, given_by=right, gate=gate.EVIDENCE, right=right)
    waivable = entry.waivable or ()
    if entry.reviews is not None:
        name = f"pull requests with {entry.reviews.count or 1} approval(s) for all commits"
        yield _item(name=name, given_by="reviewers on the Git server", gate=gate.EVIDENCE)
    for kind in (each for each in asked_for(spec) if not comes_from_git_server(spec, each)):
        required_right = f"attest on evidencetypes/{kind}"
        provider = f"{required_right}, or a waiver" if kind in waivable else required_right
        evidence = "signed evidence" if kind in (entry.signed or ()) else "evidence"
        yield _item(name=f"{evidence} {kind}", given_by=provider, gate=gate.EVIDENCE, right=required_right)


def _changes(spec: EnvironmentSpec) -> Iterator[Item]:
    control = spec.change_control
    if control is None:
        return
    change, board = gate.CHANGE_CONTROL, "approve"
    if control.normal is not None:
        yield from _people(control.normal.approvals, "approval{s} of a normal change", board, change)
        yield from _people(control.normal.high_risk, "approval{s} of a high-risk change", board, gate.RISK)
        yield _item(name="a risk assessment", given_by="whoever requests the change", gate=gate.RISK)
    if control.change_system_ref is not None:
        yield _item(name="an approved ticket", given_by=control.change_system_ref.name, gate=gate.TICKET)
    if control.emergency is not None:
        yield from _people(control.emergency.approvals, "approval{s} of an emergency change instead", board, change)
    if control.standard is not None:
        yield from _people(
            control.standard.catalog, "approval{s} of a standard change instead", board, gate.STANDARD_PATTERN
        )
    yield _item(name="a rollback plan", given_by="whoever requests the change", gate=gate.ROLLBACK_PLAN)
    yield _item(name="no overdue review for this target", given_by="whoever owes the review", gate=gate.REVIEW_DEBT)


def _people(needs: Sequence[RoleCount], text: str, verb: str, role: str | None) -> Iterator[Item]:
    """A row for each role; ``{s}`` in ``text`` marks where the plural ending goes."""
    for need in needs:
        yield _item(
            name=f"{need.count} {text.format(s='s' if need.count > 1 else '')}",
            given_by=f"role {need.role}",
            gate=role,
            right=f"{verb} on approvalroles/{need.role}",
        )


def _verification_row(check: Verification) -> Item:
    name = f"verification {check.name}"
    if check.external is not None:
        required_right = f"attest on evidencetypes/{check.external.role}"
        return _item(
            name=name, given_by=f"role {check.external.role}, within {check.external.timeout}", right=required_right
        )
    if check.metrics is not None:
        takes = format_duration(time_to_measure(check.metrics, check.metrics.count))
        return _item(name=name, given_by=f"metrics server {check.metrics.server}, measured for {takes}")
    source = "helm test" if check.helm_test else "a Job in the target"
    return _item(name=name, given_by=f"{source}, which may fail" if check.ignores_failure else source)
