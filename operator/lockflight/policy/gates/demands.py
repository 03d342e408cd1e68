"""Lists, in words for people, what an environment's rules require of a release and who has to provide it.

An item is, for example, "2 approvals of a normal change", given by the role cab. Entry requirements apply before a
deployment, and exit requirements after it. The Environment's status, ``env show``, its report, and the picture of the
flow all select from this one list. Nothing here decides a gate.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from lockflight.api import reasons as gate
from lockflight.api.common import RiskLevel, RoleCount, Tier, format_duration, parse_duration
from lockflight.api.environment import Entry, EnvironmentSpec, ImagePolicy, Item, Require, Verification
from lockflight.api.releasecalendar import ReleaseCalendar
from lockflight.api.scans import IMAGE_SCAN
from lockflight.policy.gates import GATES
from lockflight.policy.promotions.analysis.measuring import time_to_measure
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.evidence import comes_from_git_server, required_evidence
from lockflight.policy.rules.effective import accepted_change_types, normal_change_approvals
from lockflight.policy.supply_chain.artifacts.rules import describe_rule

_MAX_INPUTS: Final = 64
_MAX_TEXT: Final = 256
_PLATFORM: Final = "the platform team"
_TEAM: Final = "the delivery team"
_REQUESTER: Final = "whoever requests the change"
_NOT_IN_LOCAL: Final = ("promotes_from", "require", "entry", "calendar_ref", "change_control", "drift")


class RuleFact(NamedTuple):
    """One thing that the rules say, with what each summary shows of it."""

    items: Sequence[Item] = ()
    """What somebody has to provide. The status, ``env show``, and the environment's report list these."""
    label: str = ""
    """The name under which the report shows ``value``. It is a key in JSON, so it never changes."""
    value: object = None
    brief: str | None = None
    """Its line in the picture of the flow, in place of the names of its items. An empty one leaves it out."""


def checked_spec(environment: EffectiveEnvironment) -> EnvironmentSpec:
    """The rules of an environment with the hold of its baseline, and without what no gate looks at there."""
    spec = environment.spec.with_fields(promotes_from=environment.promotes_from)
    if environment.baseline is not None and environment.baseline.spec.hold is not None:
        spec = spec.with_fields(hold=environment.baseline.spec.hold)
    if spec.tier is Tier.LOCAL:
        spec = spec.with_fields(**dict.fromkeys(_NOT_IN_LOCAL))
    has_soak = spec.promotes_from and spec.soak and parse_duration(spec.soak)
    return spec if has_soak else spec.with_fields(soak=None, soak_metrics=None)


def entry_facts(environment: EffectiveEnvironment, calendar: ReleaseCalendar | None = None) -> Iterator[RuleFact]:
    """What the rules say about entering, in the order of the gates, and only for those that apply in its tier."""
    spec = checked_spec(environment)
    for name, each in GATES.items():
        facts = [*(_time(spec, calendar) if name == gate.CADENCE else _FACTS[name](spec) if name in _FACTS else ())]
        facts += [_usual(*row, name)] if (row := each.asks_for(spec)) else []
        for fact in facts:
            if all(spec.tier.rank >= GATES[item.gate].lowest_tier.rank for item in fact.items if item.gate):
                yield fact


def exit_facts(environment: EffectiveEnvironment) -> Iterator[RuleFact]:
    """What the rules say about the time after a deployment."""
    spec = environment.spec
    checks, sign_offs = (spec.exit.verification, spec.exit.sign_offs) if spec.exit else ((), ())
    names = [each.name + " (may fail)" * each.ignores_failure for each in checks]
    binding = [each.name for each in checks if not each.ignores_failure]
    yield RuleFact([*map(_verification_row, checks)], "Verification", names, _passed(binding))
    signers = [*_people(sign_offs, "sign-off{s}", "sign-off", None)]
    signed = " and ".join(f"{each.name} from {each.given_by}" for each in signers)
    yield RuleFact(signers, "Sign-offs", _counts(sign_offs), signed)
    watch = spec.watch and f"{spec.watch.duration}: {', '.join(each.name for each in spec.watch.metrics)}"
    yield RuleFact(label="Watch period", value=watch)
    yield RuleFact(label="After a failure", value=spec.on_failure)


def entry_requirements(environment: EffectiveEnvironment, calendar: ReleaseCalendar | None) -> tuple[Item, ...]:
    """What a release needs before it can be deployed. A calendar that is not given is taken to have trains."""
    items = (item for fact in entry_facts(environment, calendar) for item in fact.items)
    return () if environment.spec.retired else tuple(items)[:_MAX_INPUTS]


def exit_requirements(environment: EffectiveEnvironment) -> tuple[Item, ...]:
    """What a release needs before it can move on to the next environment."""
    return tuple(item for fact in exit_facts(environment) for item in fact.items)


def _item(name: str, given_by: str, gate: str | None = None, *, verb: str = "attest", role: str = "") -> Item:
    """Build an item, with its texts cut to fit. With a ``role``, people need the RBAC ``verb`` on that role."""
    item = Item(name=name[:_MAX_TEXT], given_by=given_by[:_MAX_TEXT], gate=gate)
    resource = "evidencetypes" if verb == "attest" else "approvalroles"
    return item.with_fields(right=f"{verb} on {resource}/{role}", verb=verb, role=role) if role else item


def _usual(name: str, given_by: str, gate: str, label: str = "", value: object = None) -> RuleFact:
    """A requirement that a regular release meets without anybody's work, and that the picture therefore leaves out."""
    return RuleFact([_item(name, given_by, gate)], label, value, brief="")


def _rules(spec: EnvironmentSpec) -> Iterator[RuleFact]:
    yield _usual("a target namespace bound to this environment", _PLATFORM, gate.BINDING, "Tier", spec.tier)
    yield _usual("rules that meet the tier's requirements", _PLATFORM, gate.RULES, "Retired", spec.retired)
    needs = spec.governance.approvals if spec.governance else ()
    yield RuleFact([*_people(needs, "approval{s} of the rules", "approve", gate.RULES)], brief="")


def _upstream(spec: EnvironmentSpec) -> Iterator[RuleFact]:
    names = spec.promotes_from or ()
    is_any = len(names) > 1 and spec.require is Require.ANY
    which = " (any of these)" * is_any
    passed = [_item(f"passed {each}{which}", f"tests and sign-offs in {each}", gate.ORDER) for each in names]
    yield RuleFact(passed, "Previous environments", (" or " if is_any else ", ").join(names) or "none", brief="")
    places = (" or " if is_any else " and ").join(names)
    soak = [_item(f"{spec.soak} of operation in {places}", "time", gate.SOAK)] if spec.soak else []
    checks = spec.soak_metrics or ()
    soak += [_item(f"healthy {c.name} during that time", f"metrics server {c.server}", gate.SOAK) for c in checks]
    yield RuleFact(soak, "Minimum time in the previous environment", spec.soak or "0s")


def _build(spec: EnvironmentSpec) -> Iterator[RuleFact]:
    entry = spec.entry or Entry()
    yield from _source(entry)
    naming = entry.images.require if entry.images else None
    if naming in (ImagePolicy.DIGEST, ImagePolicy.VERSIONED):
        name = "images by digest" if naming is ImagePolicy.DIGEST else "images by digest, or by a tag other than latest"
        yield _usual(name, "the build", gate.ARTIFACTS)
    if spec.promotes_from:
        exempt = f", or {', '.join(entry.images.local)}" if entry.images and entry.images.local else ""
        yield _usual(f"the images that passed upstream{exempt}", "the build", gate.ARTIFACTS)
    if rules := [describe_rule(rule) for rule in entry.artifacts or ()]:
        items = [_item(rule, "the build", gate.PROVENANCE) for rule in rules]
        yield RuleFact(items, "Signed charts and images", rules, "signed charts and images")
    if scan := entry.scan:
        findings = f"without findings of {scan.fail_on} or worse"
        name = f"scans of the last {scan.max_age} {findings}"
        item = _item(name, f"whoever may report {IMAGE_SCAN}", gate.EVIDENCE, role=IMAGE_SCAN)
        yield RuleFact([item], "Scans", f"at most {scan.max_age} old, {findings}", "a recent scan of its images")
    if entry.reviews is not None:
        count = entry.reviews.count or 1
        name = f"pull requests with {count} approval{'s' * (count > 1)} for all commits"
        name += f" but those of {', '.join(entry.reviews.exempt)}" if entry.reviews.exempt else ""
        yield _usual(name, "reviewers on the Git server", gate.EVIDENCE, "Approvals of each pull request", count)
    kinds = required_evidence(spec)
    reported = [_evidence_row(entry, kind) for kind in kinds if not comes_from_git_server(spec, kind)]
    yield RuleFact(reported, "Required evidence", kinds, _passed(kinds))
    yield RuleFact(label="Signed evidence", value=entry.signed)
    if entry.bought:
        yield RuleFact(label="Bought software", value=[each.application for each in entry.bought])


def _source(entry: Entry) -> Iterator[RuleFact]:
    fix_branches = entry.fix_branches if entry.branches else None
    fixes = f" (a fix also to {' or '.join(fix_branches)})" if fix_branches else ""
    claims = [f"merged to {' or '.join(entry.branches)}{fixes}"] if entry.branches else []
    claims += ["tagged as its version"] if entry.tagged_only else []
    claims += ["from a listed repository"] if entry.repositories else []
    if name := ", ".join(claims):
        word = "as the Git server confirms" if entry.reviews else "as its creator says"
        yield RuleFact([_item(name, f"the build, {word}", gate.SOURCE)], brief=f"{name}, {word}")
    yield RuleFact(label="Tagged builds only", value=entry.tagged_only)
    yield RuleFact(label="Branches", value=entry.branches)
    yield RuleFact(label="Branches for fixes", value=fix_branches)
    yield RuleFact(label="Repositories", value=entry.repositories)


def _evidence_row(entry: Entry, kind: str) -> Item:
    name = f"signed evidence {kind}" if kind in (entry.signed or ()) else f"evidence {kind}"
    waiver = ", or a waiver" if kind in (entry.waivable or ()) else ""
    return _item(name, f"whoever may report {kind}{waiver}", gate.EVIDENCE, role=kind)


def _holds(spec: EnvironmentSpec) -> Iterator[RuleFact]:
    holds = [spec.hold.reason] if spec.hold else []
    holds += [f"{name}: {each.hold.reason}" for name, each in (spec.applications or {}).items() if each.hold]
    held = "the environment" if spec.tier is Tier.LOCAL else "release, environment or change"
    yield _usual(f"no hold on {held}", "whoever set the hold", gate.HOLD, "On hold", holds)


def _time(spec: EnvironmentSpec, calendar: ReleaseCalendar | None) -> Iterator[RuleFact]:
    name = spec.calendar_ref.name if spec.calendar_ref else None
    yield RuleFact(label="Calendar", value=name)
    if name and spec.tier.rank >= Tier.UAT.rank and (calendar is None or calendar.spec.sprint):
        yield RuleFact([_item("a place in a release train", f"calendar {name}", gate.CADENCE)])
    if spec.change_control and calendar and calendar.spec.cab and calendar.spec.cab.min_lead_time:
        yield _usual("the lead time of its change, if its type has one", f"calendar {name}", gate.CADENCE)
    yield RuleFact([_item("no freeze", "those who declared it", gate.FREEZE)])
    source = f"calendar {name}" if name else "the change's schedule"
    if spec.entry and spec.entry.require_window:
        yield RuleFact([_item("an open change window", source, gate.CHANGE_WINDOW)])
    elif spec.change_control:
        yield _usual("an open change window, if its change has one", source, gate.CHANGE_WINDOW)


def _changes(spec: EnvironmentSpec) -> Iterator[RuleFact]:
    control = spec.change_control
    if control is None:
        yield RuleFact(label="Changes", value="not required")
        return

    def approvals(needs: Sequence[RoleCount], of: str, gate: str, label: str = "", value: str = "") -> RuleFact:
        return RuleFact([*_people(needs, f"approval{{s}} of {of}", "approve", gate)], label, value, brief="")

    types = sorted((each.lower() for each in accepted_change_types(control)), key="normal".__ne__)
    yield RuleFact(brief=f"an approved change ({', '.join(types)})")
    if normal := control.normal:
        needs = normal.approvals
        yield approvals(needs, "a normal change", gate.CHANGE_CONTROL, "Normal changes", _counts(needs))
        if normal.high_risk:
            yield approvals(normal_change_approvals(normal, RiskLevel.HIGH), "a high-risk change", gate.CHANGE_CONTROL)
        yield _usual("a risk assessment", _REQUESTER, gate.RISK)
    if spec.tier is Tier.PRODUCTION:
        yield _usual("a statement of the impact on security", _REQUESTER, gate.RISK)
    if control.change_system_ref is not None:
        yield RuleFact([_item("an approved ticket", control.change_system_ref.name, gate.TICKET)])
    if emergency := control.emergency:
        needs = emergency.approvals
        yield approvals(needs, "an emergency change instead", gate.CHANGE_CONTROL, "Emergency changes", _counts(needs))
        yield RuleFact(label="An emergency may skip", value=emergency.bypass)
    if standard := control.standard:
        pattern, permitted = "the pattern of a standard change instead", "as the catalog permits"
        yield approvals(standard.catalog, pattern, gate.STANDARD_PATTERN, "Standard changes", permitted)


def _data(spec: EnvironmentSpec) -> Iterator[RuleFact]:
    allowed = spec.data.allowed if spec.data else None
    yield _usual("only data classes allowed here", _TEAM, gate.DATA_POLICY, "Data allowed", allowed)


_FACTS: Final[Mapping[str, Callable[[EnvironmentSpec], Iterable[RuleFact]]]] = {
    gate.BINDING: _rules,
    gate.ORDER: _upstream,
    gate.SOURCE: _build,
    gate.HOLD: _holds,
    gate.CHANGE_CONTROL: _changes,
    gate.DATA_POLICY: _data,
    gate.DRIFT: lambda spec: [RuleFact(label="Drift", value=spec.drift.mode if spec.drift else None)],
}
"""The functions for requirements that a gate's ``asks_for`` cannot express, by the first gate that each concerns."""


def _passed(tests: Sequence[str]) -> str:
    return f"passed: {', '.join(tests)}" if tests else ""


def _counts(needs: Sequence[RoleCount]) -> str:
    return ", ".join(f"{need.count} {need.role}" for need in needs)


def _people(needs: Sequence[RoleCount], text: str, verb: str, of_gate: str | None) -> Iterator[Item]:
    """A row for each role; ``{s}`` in ``text`` marks where the plural ending goes."""
    for need in needs:
        yield _item(
            name=f"{need.count} {text.format(s='s' if need.count > 1 else '')}",
            given_by=f"role {need.role}",
            gate=of_gate,
            verb=verb,
            role=need.role,
        )


def _verification_row(check: Verification) -> Item:
    name = f"verification {check.name}"
    if check.external is not None:
        return _item(
            name=name, given_by=f"role {check.external.role}, within {check.external.timeout}", role=check.external.role
        )
    if check.metrics is not None:
        takes = format_duration(time_to_measure(check.metrics, check.metrics.count))
        return _item(name=name, given_by=f"metrics server {check.metrics.server}, measured for {takes}")
    source = "automated test of the chart" if check.helm_test else "automated test in the target"
    return _item(name=name, given_by=f"{source}, which may fail" if check.ignores_failure else source)
