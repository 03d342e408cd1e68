"""One case for every CEL rule: an accepted and a refused object."""

import re
from dataclasses import dataclass, field

from .objects import BOUGHT, DROP, HANDOVER, MEASURED, OLD_COPY, Json

OCI = {"oci": "oci://registry.example/charts/payments", "version": "2.4.0"}
REPOSITORY = {"repository": "https://charts.example", "name": "payments", "version": "2.4.0"}
COMPONENT = {"name": "api", "chart": OCI}
STEP: Json = {"name": "load", "external": {"role": "ops", "description": "Load it.", "timeout": "1h"}}
JOB: Json = {"template": {"spec": {"template": {}}}}
INCIDENT: Json = {"id": "INC-77", "severity": "Sev1", "openedAt": "2026-11-24T12:00:00Z"}
EMERGENCY: Json = {"spec.type": "Emergency", "spec.incident": INCIDENT}
BOX: Json = {
    "environment": "production",
    "level": "Edit",
    "duration": "2h",
    "subjects": [{"kind": "Group", "name": "sre"}],
}
ACTIVITY: Json = {
    "spec.releaseRef": DROP,
    "spec.activity": {"kind": "DRExercise", "description": "Fail over and back.", "duration": "2h"},
    "spec.rollbackPlan.strategy": "Manual",
}
BULK: Json = {"spec.releaseRef": DROP, "spec.releases": [{"stack": "payments", "name": "payments-2.4.1"}]}
ONE_OF = (
    "a change deploys a release, deploys releases of several stacks, or is an activity: set exactly one of "
    "releaseRef, releases and activity"
)
NO_TIME = "must be longer than 0s: use a duration such as 10m"
_HOLD_OF_TRAIN = {
    **{f"spec.{name}": DROP for name in ("end", "environments", "exempt", "override", "onRunning")},
    "spec.train": {"name": "2026.13"},
}
NO_DAY = (
    "this date or time does not exist, or has a zone: use the form 2026-12-18T18:00:00, without Z or an offset, "
    "and name the zone in spec.timeZone"
)
MOVED: Json = {"name": "2026.13", "production": "2027-01-07T09:00:00", "reason": "holidays"}
AFTER = "must not be after"
IN_ORDER = "the order is cutOff, candidate, production (defaults -3bd 17:00, +0bd 09:00, +1bd 09:00)"
ONE_ORIGIN = "a chart needs exactly one source: set oci or repository"
NAME_THERE = "repository and name must be set together, and name is not allowed with oci"
METRIC_RULES = (
    (".interval", "interval must be between 1s and 24h: use h, m and s, such as 1m", "interval", "24h", "0s"),
    (".outageTimeout", NO_TIME, "outageTimeout", "1s", "0s"),
    (".threshold", "min cannot be greater than max", "threshold.min", 0.5, 1),
    (
        ".threshold",
        "a threshold needs min, max or both, even with relative: a first deployment has nothing to compare with",
        "threshold",
        {"min": 1},
        {"relative": {"maxIncreasePercent": 5}},
    ),
    (
        ".threshold.relative",
        "a relative threshold needs maxIncreasePercent, maxDecreasePercent or both",
        "threshold.relative",
        {"maxDecreasePercent": 5},
        {"tolerance": 1},
    ),
    (".threshold.relative.window", NO_TIME, "threshold.relative.window", "1s", "0s"),
)


@dataclass(frozen=True)
class Case:
    """The rule with ``message`` at ``where`` in a kind's schema.

    ``accepted`` and ``refused`` are fields to change in the kind's documented example. With ``before`` the object is
    stored first, with those fields changed, and then edited: the rule is about what may change. ``status`` was
    written by then.
    """

    kind: str
    where: str
    message: str
    accepted: Json
    refused: Json
    before: Json | None = None
    status: Json = field(default_factory=dict)

    def __str__(self) -> str:
        return f"{self.kind} {self.where}: {self.message}"


def _fixed(kind: str, name: str, message: str, *, instead: Json, also: Json, before: Json | None = None) -> Case:
    return Case(kind, "spec", message.format(name), also, instead, before or {})


_RELEASE = "{} of a release cannot be changed: create another version"
_PROMOTION = "{} of a promotion cannot be changed: create another promotion"
_UNHELD: Json = {"spec.hold": DROP}
_ADOPTED: Json = {
    "spec.adopts": "uat",
    "spec.components": [{"name": "app", "chart": {"oci": "oci://registry.example/app", "version": "1.0.0"}}],
    **dict.fromkeys(("spec.source", "spec.evidence", "spec.environments"), DROP),
}

_PAYMENTS: Json = {"application": "payments"}
_FOUND: Json = {**EMERGENCY, "spec.releaseRef": DROP, "spec.unauthorised": _PAYMENTS}
_DRIFT, _OTHER_DRIFT = ({"drift": "sha256:" + digit * 64} for digit in "ab")
_ACCEPTED, _OTHER_ACCEPTED = ([{"environment": name, **_DRIFT}] for name in ("production", "uat"))
_RENAMED: tuple[tuple[str, str, str, str, Json, object, object, object], ...] = (
    (
        "Environment",
        "spec.changeControl.standard",
        "catalogue",
        "catalog",
        {},
        [{"role": "cab"}, {"role": "security", "count": 2}],
        [{"role": "security", "count": 2}, {"role": "cab", "count": 1}],
        [{"role": "cab"}, {"role": "security"}],
    ),
    ("ChangeRequest", "spec", "unauthorised", "unauthorized", _FOUND, _PAYMENTS, _PAYMENTS, {"application": "ledger"}),
    ("ChangeRequest", "spec", "putBack", "revertDrift", _FOUND, _DRIFT, _DRIFT, _OTHER_DRIFT),
    ("ChangeRequest", "spec", "takesOver", "acceptDrift", {}, _ACCEPTED, _ACCEPTED, _OTHER_ACCEPTED),
)
"""Kind, place, former and today's name, other fields, a value, the same value, and another one."""

_REVIEWED: Json = {"type": "pull-request", "result": "Passed", "reviewers": ["rob"], "authors": ["jo"]}
_WAIVED: Json = {"type": "pen-test", "result": "NotApplicable", "role": "test-lead", "reason": "not reachable"}
_FINDINGS: Json = {**_WAIVED, "type": "image-scan", "findings": ["CVE-1"], "until": "2027-01-01T00:00:00Z"}
EVIDENCE: tuple[tuple[str, Json, Json, tuple[str, ...]], ...] = (
    (
        "a passed pull-request needs a review: set reviewers",
        _REVIEWED,
        {"type": "pull-request", "result": "Passed", "reviewers": []},
        ("spec", "status"),
    ),
    (
        "reviewers and authors are only allowed with type pull-request: remove them",
        {"type": "pull-request", "result": "Failed", "authors": ["jo"]},
        {"type": "pen-test", "result": "Failed", "authors": ["jo"]},
        ("spec", "status"),
    ),
    (
        "NotApplicable is a waiver and needs a role and a reason: set both",
        _WAIVED,
        {key: value for key, value in _WAIVED.items() if key != "reason"},
        ("status",),
    ),
    (
        "role is only allowed with NotApplicable or Withdrawn: remove it",
        {"type": "pen-test", "result": "Withdrawn", "role": "test-lead"},
        {"type": "pen-test", "result": "Passed", "role": "test-lead"},
        ("status",),
    ),
    (
        "findings are only allowed in a waiver of type image-scan, or its withdrawal: set type and role",
        _FINDINGS,
        {**_FINDINGS, "type": "pen-test"},
        ("status",),
    ),
    (
        "a waiver of findings needs an end, and no other entry has one: set both findings and until, or neither",
        {"type": "image-scan", "result": "Withdrawn", "role": "test-lead", "findings": ["CVE-1"]},
        {key: value for key, value in _FINDINGS.items() if key != "until"},
        ("status",),
    ),
)

_DELEGATED = "a delegation cannot be edited: revoke it and create another one"


def _deployer_cases(message, valid, invalid):
    """A rule of the environment's deployer, and of each cluster's."""
    choices = [{"repository": "oci://registry.example.com/deployments", **each} for each in (valid, invalid)]
    per_cluster = [{"type": "Helm", "clusters": [{"name": "eu", **each}]} for each in choices]
    for where, deployers in (("spec.deployer", choices), ("spec.deployer.clusters[]", per_cluster)):
        yield Case("Environment", where, message, *({"spec.deployer": each} for each in deployers))


CASES = [
    # Cluster
    Case(
        "Cluster",
        "",
        "the name of a Cluster is limited to a-z, 0-9 and -, and to 40 characters",
        {"metadata.name": "prod-us"},
        {"metadata.name": "prod.us"},
    ),
    Case(
        "Cluster",
        "spec",
        "mode Push needs kubeconfigSecretRef, and mode Pull has none, because the agent brings its own credentials",
        {"spec.mode": "Push"},
        {"spec.mode": "Pull"},
    ),
    # Delegation
    Case(
        "Delegation",
        "spec",
        "end must be after start",
        {"spec.end": "2026-12-01T00:00:01Z"},
        {"spec.end": "2026-12-01T00:00:00Z"},
    ),
    Case(
        "Delegation",
        "spec",
        "a delegation lasts at most 30 days: choose an earlier end and create another one later",
        {"spec.end": "2026-12-31T00:00:00Z"},
        {"spec.end": "2026-12-31T00:00:01Z"},
    ),
    Case(
        "Delegation",
        "spec",
        "the deputy must be another person: set to to the user name of a colleague",
        {"spec.to": "eve"},
        {"spec.to": "alice"},
    ),
    *(
        Case("Delegation", "spec", _DELEGATED, {"spec.revoke": {"reason": "back"}}, {f"spec.{name}": value}, {})
        for name, value in {
            "from": "eve",
            "to": "eve",
            "roles": ["ecab"],
            "start": "2026-12-02T00:00:00Z",
            "end": "2026-12-14T00:00:00Z",
            "reason": "holidays",
        }.items()
    ),
    Case(
        "Delegation",
        "spec",
        "a revoked delegation cannot be reactivated: create another one",
        {"spec.revoke": {"reason": "back early"}},
        {"spec.revoke": DROP},
        {"spec.revoke": {"reason": "back"}},
    ),
    # Environment
    Case(
        "Environment",
        "",
        "the name of an Environment is limited to a-z, 0-9 and -, and to 40 characters",
        {"metadata.name": "production-eu"},
        {"metadata.name": "production.eu"},
    ),
    Case(
        "Environment",
        "",
        "promotesFrom cannot include the environment itself: list the upstream environments, or use [] if there are "
        "none",
        {"spec.promotesFrom": ["uat", "uat-eu"]},
        {"spec.promotesFrom": ["uat", "production"]},
    ),
    Case(
        "Environment",
        "spec.drift.interval",
        "interval must be between 1m and 24h: use h, m and s",
        {"spec.drift.interval": "1h30m"},
        {"spec.drift.interval": "59s"},
    ),
    Case(
        "Environment",
        "spec.drift.ignore[]",
        "a pointer cannot end in /*, because that ignores all fields below it: name the field",
        {"spec.drift.ignore": ["/spec/template/spec/containers/*/image"]},
        {"spec.drift.ignore": ["/spec/template/*"]},
    ),
    Case(
        "Environment",
        "spec",
        "tier cannot be changed: create another Environment",
        {"spec.soak": "48h"},
        {"spec.tier": "UAT", "spec.data": DROP},
        before={},
    ),
    Case(
        "Environment",
        "spec",
        "require is only allowed with promotesFrom: list the upstream environments",
        {"spec.require": "Any"},
        {"spec.promotesFrom": DROP},
    ),
    Case(
        "Environment",
        "spec",
        "soak is time in an upstream environment, and promotesFrom is empty: remove soak",
        {"spec.promotesFrom": [], "spec.require": DROP, "spec.soak": DROP},
        {"spec.promotesFrom": [], "spec.require": DROP},
    ),
    Case(
        "Environment",
        "spec",
        "tiers UAT and Production always require images by digest: remove entry.images.require or set it to Digest",
        {
            "spec.tier": "SystemTest",
            "spec.data": DROP,
            "spec.governance": DROP,
            "spec.entry.images.require": "Versioned",
        },
        {"spec.tier": "UAT", "spec.data": DROP, "spec.entry.images.require": "Versioned"},
    ),
    Case(
        "Environment",
        "spec",
        "production data is only allowed in tier Production: use Synthetic or Anonymized",
        {"spec.tier": "UAT", "spec.data.allowed": ["Synthetic", "Anonymized"]},
        {"spec.tier": "UAT", "spec.data.allowed": ["Synthetic", "Production"]},
    ),
    Case(
        "Environment",
        "spec",
        "routes is only allowed in tier Production, and holds in the environments before it: move it there",
        {"spec.tier": "Production", "spec.routes": {"enabled": ["Standard"]}},
        {"spec.tier": "UAT", "spec.data": DROP, "spec.routes": {"enabled": ["Standard"]}},
    ),
    Case(
        "Environment",
        "spec",
        "governance is only allowed in tiers UAT and Production: remove it",
        {"spec.tier": "UAT", "spec.data": DROP, "spec.governance": {"approvals": [{"role": "cab"}]}},
        {"spec.tier": "SystemTest", "spec.data": DROP, "spec.governance": {"approvals": [{"role": "cab"}]}},
    ),
    Case(
        "Environment",
        "spec.access[]",
        "a purpose is only for groups and service accounts: remove subjects of kind User",
        {"spec.access.1.subjects.0": {"kind": "Group", "name": "jo"}},
        {"spec.access.1.subjects.0": {"kind": "User", "name": "jo"}},
    ),
    Case(
        "Environment",
        "spec.access[]",
        "purpose OnCall needs level Operate: use another entry for more access",
        {"spec.access.1.purpose": "OnCall"},
        {"spec.access.1.purpose": "OnCall", "spec.access.1.level": "Edit"},
    ),
    Case(
        "Environment",
        "spec.access[].subjects[]",
        "namespace is required for a ServiceAccount and not allowed for a Group or User",
        {"spec.access.1.subjects.1": {"kind": "Group", "name": "restarter"}},
        {"spec.access.1.subjects.1": {"kind": "ServiceAccount", "name": "restarter"}},
    ),
    Case(
        "Environment",
        "spec.access[].subjects[]",
        "names that begin with system: or lockflight: are reserved: use a group of your organization",
        {"spec.access.0.subjects.0.name": "systems"},
        {"spec.access.0.subjects.0.name": "system:authenticated"},
    ),
    Case(
        "Environment",
        "spec",
        "the keys of applications must be application names: a-z, 0-9 and -, at most 40 characters",
        {"spec.applications": {"ledger-2": {"values": {}}}},
        {"spec.applications": {"Ledger": {"values": {}}}},
    ),
    Case(
        "Environment",
        "spec.exit.verification[]",
        "a verification needs exactly one of helmTest, job, metrics and external",
        {"spec.exit.verification": [{"name": "smoke", "helmTest": {}}, {"name": "load", "job": JOB}]},
        {"spec.exit.verification": [{"name": "smoke", "helmTest": {}, "job": JOB}]},
    ),
    Case(
        "Environment",
        "spec.exit.verification[]",
        "a verification needs exactly one of helmTest, job, metrics and external",
        {"spec.exit.verification": [{"name": "pen-test", "external": {"role": "security"}}]},
        {"spec.exit.verification": [{"name": "pen-test"}]},
    ),
    *(
        Case(
            "Environment",
            rule.replace(".0", "[]") + where,
            message,
            {**MEASURED, f"{rule}.{name}": accepted},
            {**MEASURED, f"{rule}.{name}": refused},
        )
        for rule in ("spec.exit.verification.0.metrics", "spec.soakMetrics.0", "spec.watch.metrics.0")
        for where, message, name, accepted, refused in METRIC_RULES
    ),
    Case(
        "Environment",
        "spec.exit.verification[].metrics",
        "allowedFailures must be less than count, or the verification could never fail",
        {**MEASURED, "spec.exit.verification.0.metrics.count": 2},
        {**MEASURED, "spec.exit.verification.0.metrics.count": 1},
    ),
    Case(
        "Environment",
        "spec.entry.bought[].scan.maxAge",
        NO_TIME,
        BOUGHT,
        {**BOUGHT, "spec.entry.bought.0.scan.maxAge": "0s"},
    ),
    Case("Environment", "spec.watch.duration", NO_TIME, MEASURED, {**MEASURED, "spec.watch.duration": "0s"}),
    *(
        Case("Environment", re.sub(r"\.\d\.", "[].", where), NO_TIME, {where: "1s"}, {where: "0h0m"})
        for where in (
            "spec.timeout",
            "spec.entry.scan.maxAge",
            "spec.changeControl.normal.validFor",
            "spec.changeControl.emergency.reviewWithin",
            "spec.canary.resumeWithin",
            "spec.changeControl.emergency.ratify.within",
            "spec.exit.verification.0.helmTest.timeout",
            "spec.exit.verification.1.job.timeout",
            "spec.exit.verification.2.external.timeout",
            "spec.exit.verification.2.external.protectedFor",
        )
    ),
    *(
        Case(
            kind,
            f"status.{field}[]",
            "a deferral neither approves nor rejects: set decision to Withdrawn",
            {f"status.{field}": [{"role": "cab", "decision": "Withdrawn", "deferred": True}]},
            {f"status.{field}": [{"role": "cab", "decision": "Approved", "deferred": True}]},
            before={},
        )
        for field, kinds in (
            ("approvals", ("ChangeRequest", "StandardChange", "Environment", "FreezeWindow", "ReleaseCalendar")),
            ("approvals", ("ChangeSystem",)),
            ("signOffs", ("Promotion",)),
        )
        for kind in kinds
    ),
    # Promotion's lists
    Case(
        "Promotion",
        "status.attestations[]",
        "a decision about a canary needs either pause or skip, and nothing else takes them",
        {"status.attestations": [{"role": "ops", "canary": "Rollout/web", "pause": "step-2", "result": "Passed"}]},
        {"status.attestations": [{"role": "ops", "canary": "Rollout/web", "result": "Passed"}]},
        {},
    ),
    Case(
        "Promotion",
        "status.attestations[]",
        "an attestation is for a step or a verification: set exactly one of them, or else canary",
        {"status.attestations": [{"role": "ops", "step": "load", "result": "Passed"}]},
        {"status.attestations": [{"role": "ops", "step": "load", "verification": "load", "result": "Passed"}]},
        {},
    ),
    # Release
    Case(
        "Release",
        "spec",
        "a release needs exactly one of chart (for a single component) and components",
        {"spec.components": DROP, "spec.chart": OCI, "spec.environments": DROP},
        {"spec.chart": OCI},
    ),
    *(
        _fixed("Release", name, _RELEASE, instead={f"spec.{name}": value}, also=_UNHELD)
        for name, value in {
            "application": "ledger",
            "version": "2.4.1",
            "source": DROP,
            "components": [COMPONENT],
            "environments": {"production": {"values": {"logLevel": "debug"}}},
            "evidence": [{"type": "unit-tests", "result": "Failed"}],
            "train": "2027.01",
        }.items()
    ),
    _fixed(
        "Release",
        "chart",
        _RELEASE,
        instead={"spec.chart.version": "2.4.1"},
        also=_UNHELD,
        before={"spec.components": DROP, "spec.chart": OCI, "spec.environments": DROP},
    ),
    _fixed(
        "Release",
        "values",
        _RELEASE,
        instead={"spec.values.pool.size": 3},
        also=_UNHELD,
        before={
            "spec.components": DROP,
            "spec.chart": OCI,
            "spec.environments": DROP,
            "spec.values": {"pool": {"size": 2}},
        },
    ),
    Case(
        "Release",
        "spec",
        "values is only allowed with chart: move them to the components that they are for",
        {"spec.components": DROP, "spec.chart": OCI, "spec.environments": DROP, "spec.values": {"replicas": 2}},
        {"spec.values": {"replicas": 2}},
    ),
    Case(
        "Release",
        "spec",
        "version is also used as a label: it must end with a letter or a digit",
        {"spec.version": "2.4.0-rc.1"},
        {"spec.version": "2.4.0-rc-"},
    ),
    Case(
        "Release",
        "spec",
        "the Helm release name <application>-<component> is limited to 53 characters: shorten one of the names",
        {"spec.application": "a" * 40, "spec.components.1.name": "c" * 12, "spec.environments": DROP},
        {"spec.application": "a" * 40, "spec.components.1.name": "c" * 13, "spec.environments": DROP},
    ),
    Case(
        "Release",
        "spec",
        "the keys of environments must be environment names: a-z, 0-9 and -, at most 40 characters",
        {"spec.environments": {"uat-2": {"values": {}}}},
        {"spec.environments": {"UAT": {"values": {}}}},
    ),
    Case(
        "Release",
        "spec",
        "environments.<name>.components refers to a component that is not in this release: "
        "use a name from components, or app with the short form chart",
        {"spec.environments": {"uat": {"components": {"schema": {"values": {}}}}}},
        {"spec.environments": {"uat": {"components": {"web": {"values": {}}}}}},
    ),
    *(
        Case("Release", where, message, {**base, path: REPOSITORY}, {**base, path: wrong})
        for where, path, base in (
            ("spec.chart", "spec.chart", {"spec.components": DROP, "spec.environments": DROP}),
            ("spec.components[].chart", "spec.components.0.chart", {}),
        )
        for message, wrong in (
            (ONE_ORIGIN, {**OCI, **REPOSITORY}),
            (NAME_THERE, {**OCI, "name": "payments"}),
        )
    ),
    # Removals
    *(
        _fixed(
            "Promotion",
            name,
            _PROMOTION,
            instead={f"spec.{name}": DROP},
            also={},
            before={"spec.action": "Rollback", f"spec.{name}": True},
        )
        for name in ("currentValues", "earlierSecrets", "onCall")
    ),
    Case(
        "Promotion",
        "spec",
        "abortReason can only be set together with abort, and cannot be changed",
        {"spec.abort": True, "spec.abortReason": "It loses orders"},
        {"spec.abortReason": "It loses orders"},
        {},
    ),
    Case(
        "Promotion",
        "spec",
        "earlierSecrets is only allowed with action Rollback, and without currentValues",
        {"spec.action": "Rollback", "spec.earlierSecrets": True},
        {"spec.action": "Rollback", "spec.earlierSecrets": True, "spec.currentValues": True},
    ),
    _fixed(
        "Promotion",
        "follows",
        _PROMOTION,
        instead={"spec.follows": DROP},
        also={"spec.confirmed": True},
        before={"spec.follows": {"change": "chg-1", "raisedBy": ["jo"]}},
    ),
    Case(
        "Promotion",
        "spec",
        "currentValues is only allowed with action Rollback",
        {"spec.action": "Rollback", "spec.currentValues": True},
        {"spec.action": "Deploy", "spec.currentValues": True},
    ),
    *(
        case
        for kind, is_fixed in (
            ("Promotion", _PROMOTION),
            ("ChangeRequest", "{} cannot be changed: create another change"),
        )
        for case in (
            _fixed(kind, "removal", is_fixed, instead={"spec.removal": DROP}, also={}, before=HANDOVER),
            Case(
                kind,
                "spec",
                "removal is only allowed with action Remove",
                HANDOVER,
                {**HANDOVER, "spec.action": "Deploy"},
            ),
            Case(kind, "spec.removal", "set either keepRunning or leftIn", OLD_COPY, {**HANDOVER, "spec.removal": {}}),
            Case(
                kind,
                "spec.removal",
                "writers is only allowed with keepRunning",
                HANDOVER,
                {**OLD_COPY, "spec.removal.writers": ["user:ci update services"]},
            ),
        )
    ),
    # Promotion
    *(
        _fixed("Promotion", name, _PROMOTION, instead={f"spec.{name}": value}, also={"spec.abort": True})
        for name, value in {
            "releaseRef": {"name": "payments-2.5.0"},
            "environmentRef": {"name": "uat"},
            "changeRequestRef": DROP,
            "reason": "Another reason",
            "action": "Rollback",
        }.items()
    ),
    Case(
        "Promotion",
        "spec",
        "an aborted promotion cannot be resumed: create another one",
        {"spec.abort": True},
        {"spec.abort": False},
        before={"spec.abort": True},
    ),
    # ChangeRequest
    Case(
        "Release",
        "spec",
        "basedOn is required with type Config or Hotfix, and not allowed with other types",
        {"spec.type": "Config", "spec.version": "2.4.0+cfg.1", "spec.basedOn": {"name": "payments-2.4.0"}},
        {"spec.basedOn": {"name": "payments-2.3.0"}},
    ),
    Case(
        "Release",
        "spec",
        "the version of a Config release, and of no other, must end with +cfg.N, such as 2.4.0+cfg.1",
        {"spec.version": "2.4.0+build.1"},
        {"spec.version": "2.4.0+cfg.1"},
    ),
    Case(
        "Release",
        "spec",
        "basedOn is required with type Config or Hotfix, and not allowed with other types",
        {"spec.type": "Hotfix", "spec.basedOn": {"name": "payments-2.3.0"}},
        {"spec.type": "Hotfix"},
    ),
    Case(
        "Release",
        "spec",
        "basedOn is required with type Config or Hotfix, and not allowed with other types",
        {"spec.type": "Scheduled"},
        {"spec.type": "Scheduled", "spec.basedOn": {"name": "payments-2.3.0"}},
    ),
    Case(
        "Release",
        "spec",
        "a Config release contains the same hotfixes as basedOn: remove includes",
        {"spec.includes": ["payments-2.3.9"]},
        {
            "spec.type": "Config",
            "spec.version": "2.4.0+cfg.1",
            "spec.basedOn": {"name": "payments-2.4.0"},
            "spec.includes": ["payments-2.3.9"],
        },
    ),
    _fixed(
        "Release",
        "includes",
        _RELEASE,
        instead={"spec.includes": ["payments-2.3.8"]},
        also={"spec.hold": DROP},
        before={"spec.includes": ["payments-2.3.9"]},
    ),
    Case(
        "Environment",
        "spec.applications.*",
        "an entry needs values, valuesFrom or hold: for an empty one, write values: {}",
        {"spec.applications": {"payments": {"hold": {"reason": "triage"}}}},
        {"spec.applications": {"payments": {}}},
    ),
    Case(
        "Release",
        "spec",
        "each releaseName can be used by only one component",
        {"spec.components.0.releaseName": "billing"},
        {"spec.components.0.releaseName": "billing", "spec.components.1.releaseName": "billing"},
    ),
    Case(
        "Release",
        "spec",
        "releaseNames gives two components the same Helm release in one environment",
        {"spec.components.0.releaseNames": {"production": "billing"}},
        {"spec.components.0.releaseNames": {"production": "billing"}, "spec.components.1.releaseName": "billing"},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "Remove needs releaseRef and type Normal or Emergency",
        {"spec.action": "Remove"},
        {
            "spec.action": "Remove",
            "spec.type": "Standard",
            "spec.standardChangeRef": {"name": "patch-upgrade"},
        },
    ),
    Case(
        "ChangeRequest",
        "spec",
        "action cannot be changed: create another change",
        {"spec.title": "Payments goes"},
        {"spec.action": "Deploy"},
        {"spec.action": "Remove"},
    ),
    _fixed(
        "Release",
        "requires",
        _RELEASE,
        instead={"spec.requires": [{"application": "ledger", "version": ">=1"}]},
        also=_UNHELD,
    ),
    _fixed("Release", "replace", _RELEASE, instead={"spec.replace": ["Job/seed"]}, also=_UNHELD),
    _fixed("Release", "deleteData", _RELEASE, instead={"spec.deleteData": ["Secret/keys"]}, also=_UNHELD),
    _fixed("Release", "adopts", _RELEASE, instead={"spec.adopts": "production"}, also=_UNHELD, before=_ADOPTED),
    Case(
        "Release",
        "spec",
        "an adopted release only describes what runs: remove type, basedOn, source, evidence and external steps",
        _ADOPTED,
        {**_ADOPTED, "spec.source": {"branch": "main"}},
    ),
    _fixed("Release", "takeOver", _RELEASE, instead={"spec.takeOver": False}, also=_UNHELD),
    _fixed("Release", "reversible", _RELEASE, instead={"spec.reversible": False}, also=_UNHELD),
    _fixed("Release", "currentImages", _RELEASE, instead={"spec.currentImages": True}, also=_UNHELD),
    Case(
        "Release",
        "spec",
        "a Config release has the images of basedOn: remove currentImages, or create a Hotfix",
        {"spec.type": "Hotfix", "spec.basedOn": {"name": "payments-2.3.0"}, "spec.currentImages": True},
        {
            "spec.type": "Config",
            "spec.version": "2.4.0+cfg.1",
            "spec.basedOn": {"name": "payments-2.4.0"},
            "spec.currentImages": True,
        },
    ),
    Case(
        "Release",
        "spec",
        "volumes, snapshots, namespaces and CRDs are never replaced, because their data would be lost: remove them "
        "from replace",
        {"spec.replace": ["StatefulSet/db"]},
        {"spec.replace": ["PersistentVolumeClaim/data-db-0"]},
    ),
    Case(
        "Release",
        "spec",
        "requires is for other applications: add parts of this application to components",
        {"spec.requires": [{"application": "ledger", "version": ">=1.2 <2"}]},
        {"spec.requires": [{"application": "payments", "version": ">=1.2 <2"}]},
    ),
    Case(
        "ReleaseCalendar",
        "spec.hotfix",
        "a hotfix must pass the last tier before production: include UAT and Production in tiers",
        {"spec.hotfix.tiers": ["UAT", "Production"]},
        {"spec.hotfix.tiers": ["SystemTest", "Production"]},
    ),
    Case(
        "ReleaseCalendar",
        "spec.hotfix.backMergeWithin",
        NO_TIME,
        {"spec.hotfix.backMergeWithin": "1h"},
        {"spec.hotfix.backMergeWithin": "0h"},
    ),
    Case(
        "ReleaseCalendar",
        "spec.hotfix",
        "a Local environment does not count as tested: remove Local from tiers",
        {"spec.hotfix.tiers": ["Integration", "UAT", "Production"]},
        {"spec.hotfix.tiers": ["Local", "UAT", "Production"]},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "replaces is only allowed in a Normal change with releaseRef and without hotfix: remove it",
        {"spec.replaces": {"release": "payments-2.3.0", "train": "2026.12"}},
        {"spec.replaces": {"release": "payments-2.3.0", "train": "2026.12"}, "spec.hotfix": {"defect": "PAY-512"}},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "together is only allowed in a Normal change that deploys a release, without hotfix: remove it",
        {"spec.together": ["ledger-1.9.0"]},
        {"spec.together": ["ledger-1.9.0"], "spec.hotfix": {"defect": "PAY-512"}},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "hotfix is only allowed in a Normal change with releaseRef: remove it",
        {"spec.hotfix": {"defect": "PAY-512"}},
        {"spec.hotfix": {"defect": "PAY-512"}, "spec.type": "Emergency", "spec.incident": INCIDENT},
    ),
    _fixed(
        "Release",
        "scope",
        _RELEASE,
        instead={"spec.scope": [{"id": "PAY-400", "title": "Other work"}]},
        also=_UNHELD,
        before={"spec.scope": [{"id": "PAY-381", "title": "Refund limits"}]},
    ),
    _fixed("Release", "rollbackPlan", _RELEASE, instead={"spec.rollbackPlan": DROP}, also={"spec.hold": DROP}),
    Case(
        "Release",
        "spec.rollbackPlan",
        "RollForward, Restore and Manual are carried out by people: describe what to do in steps",
        {"spec.rollbackPlan.strategy": "Restore"},
        {"spec.rollbackPlan.strategy": "Restore", "spec.rollbackPlan.steps": []},
    ),
    Case(
        "Environment",
        "spec.entry.trust",
        "trust must name whose signatures are accepted: set keys, sigstore or both",
        {"spec.entry.trust.sigstore": DROP},
        {"spec.entry.trust": {"keys": []}},
    ),
    Case(
        "Environment",
        "spec.entry.artifacts[]",
        "without a signature, provenance has to vouch: set provenance to true, or remove signature",
        {"spec.entry.artifacts": [{"match": "*", "signers": ["ci"], "signature": False, "provenance": True}]},
        {"spec.entry.artifacts": [{"match": "*", "signers": ["ci"], "signature": False}]},
    ),
    *(
        Case(
            "Environment",
            "spec.entry.artifacts[].match",
            "match must be REGISTRY/REPOSITORY, REGISTRY/PATH/*, or *, without a tag: such as "
            "docker.io/library/nginx or registry.example/payments/*",
            {"spec.entry.artifacts": [{"match": accepted, "signers": ["ci"]}]},
            {"spec.entry.artifacts": [{"match": refused, "signers": ["ci"]}]},
        )
        for accepted, refused in (
            ("docker.io/bitnami/*", "bitnami/*"),
            ("oci://registry.example:5000/*", "registry.example*"),
            ("registry.example/payments/api", "registry.example/payments/api:1.0"),
        )
    ),
    Case(
        "Environment",
        "spec.entry.trust.sigstore",
        "every identity needs a root: set root to a name in the value trustRoots of the operator's chart",
        {"spec.entry.trust.sigstore": {"identities": [{"issuer": "https://a.example", "subject": "a", "root": "a"}]}},
        {"spec.entry.trust.sigstore.trustedRoot": DROP},
    ),
    *(
        Case(
            "Release",
            f"{where}.evidence[]",
            message,
            {f"{where}.evidence": [accepted]},
            {f"{where}.evidence": [refused]},
            before={} if where == "status" else None,
        )
        for message, accepted, refused, places in EVIDENCE
        for where in places
    ),
    _fixed("Release", "type", _RELEASE, instead={"spec.type": "Scheduled"}, also={"spec.hold": DROP}),
    _fixed(
        "Release",
        "basedOn",
        _RELEASE,
        instead={"spec.basedOn.name": "payments-2.2.0"},
        also={"spec.hold": DROP},
        before={"spec.type": "Config", "spec.version": "2.4.0+cfg.1", "spec.basedOn": {"name": "payments-2.3.0"}},
    ),
    Case(
        "ChangeRequest",
        "",
        "type cannot be changed after a decision or a promotion: create another change",
        {"spec.title": "Payments 2.4.0, second try"},
        {"spec.type": "Emergency", "spec.incident": INCIDENT},
        before={},
        status={"approvals": [{"role": "cab", "decision": "Approved"}]},
    ),
    *(
        Case(
            "ChangeRequest",
            "",
            "rollbackPlan and schedule cannot be changed after a promotion used the change: create another one",
            {"spec.title": "Payments 2.4.0, second try"},
            edit,
            before={},
            status={
                "usedBy": [
                    {
                        "environment": "production",
                        "promotionUID": "6b8f0c1e",
                        "planDigest": f"sha256:{'a' * 64}",
                        "at": "2026-12-01T19:00:00Z",
                    }
                ]
            },
        )
        for edit in (
            {"spec.rollbackPlan.until": "2099-12-31T00:00:00Z"},
            {"spec.rollbackPlan": DROP},
            {"spec.schedule.end": "2099-12-31T00:00:00Z"},
            {"spec.schedule": DROP},
        )
    ),
    Case(
        "ChangeRequest",
        "",
        "this change has ended and cannot be edited: create another one",
        {"metadata.labels": {"team": "a"}},
        {"spec.title": "Payments 2.4.0, second try"},
        before={},
        status={"phase": "Closed"},
    ),
    Case(
        "ChangeRequest",
        "",
        "this change has ended, so it cannot be decided: create another one, or use "
        "lockflight -n STACK change reopen CHANGE",
        {"status.waitsFor": "nothing"},
        {"status.approvals": [{"role": "cab", "decision": "Approved", "by": "alice"}]},
        before={},
        status={"phase": "Closed"},
    ),
    Case(
        "ChangeRequest",
        "",
        "a change that was carried out cannot be canceled: review it with "
        "lockflight -n STACK change review CHANGE --role ROLE --outcome OUTCOME --summary SUMMARY",
        {"spec.title": "Payments 2.4.0, second try"},
        {"spec.cancel": {"reason": "too late"}},
        before={},
        status={"phase": "Review"},
    ),
    *(
        Case(
            "ChangeRequest",
            "",
            message,
            {"status.phase": legal},
            {"status.phase": illegal},
            before={},
            status={"phase": was},
        )
        for message, was, legal, illegal in (
            (
                "the phase of a change that has ended cannot change: create another change",
                "Rejected",
                "Rejected",
                "Scheduled",
            ),
            ("a change in use can only proceed to Implement, Review or Closed", "Review", "Closed", "Canceled"),
        )
    ),
    Case(
        "ChangeRequest",
        "spec",
        ONE_OF,
        {**EMERGENCY, "spec.releaseRef": DROP, "spec.unauthorized": {"application": "payments"}},
        {"spec.releaseRef": DROP},
    ),
    Case(
        "ChangeRequest",
        "spec",
        ONE_OF,
        ACTIVITY,
        {**ACTIVITY, "spec.releaseRef": {"name": "payments-2.4.0"}},
    ),
    Case("ChangeRequest", "spec", ONE_OF, BULK, {**BULK, "spec.releaseRef": {"name": "payments-2.4.0"}}),
    Case(
        "ChangeRequest",
        "spec",
        "a bulk change must be a Normal change: set type to Normal",
        BULK,
        {**BULK, **EMERGENCY},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "releases cannot be changed: create another change for other releases",
        {"spec.title": "CVE day"},
        {"spec.releases": [{"stack": "payments", "name": "payments-2.4.2"}]},
        before=BULK,
    ),
    Case(
        "ChangeRequest",
        "spec",
        "an activity must be a Normal change: set type to Normal",
        ACTIVITY,
        {**ACTIVITY, **EMERGENCY},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "an activity needs a schedule: set schedule.start and schedule.end",
        ACTIVITY,
        {**ACTIVITY, "spec.schedule": DROP},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "Helm cannot roll back an activity: set strategy to RollForward, Restore or Manual",
        ACTIVITY,
        {**ACTIVITY, "spec.rollbackPlan.strategy": "HelmRollback"},
    ),
    Case(
        "ChangeRequest",
        "spec.activity.duration",
        NO_TIME,
        ACTIVITY,
        {**ACTIVITY, "spec.activity": {"kind": "Other", "description": "x", "duration": "0s"}},
    ),
    Case(
        "Release",
        "spec.components[]",
        "a component is a chart or an external step: set exactly one of chart and external",
        {"spec.components.2.name": "rates"},
        {"spec.components.2.chart": OCI},
    ),
    Case(
        "Release",
        "spec.components[]",
        "values are only allowed with chart: remove them from the external step",
        {"spec.components.2.name": "rates"},
        {"spec.components.2.values": {"a": 1}},
    ),
    Case(
        "Release",
        "spec.components[]",
        "releaseName is only allowed with chart: remove it from the external step",
        {"spec.components.2.name": "rates"},
        {"spec.components.2.releaseName": "rates"},
    ),
    Case(
        "Release",
        "spec.components[]",
        "manifests describes a generated chart, which takes no values: set chart, and remove values",
        {"spec.components.0.manifests": {}},
        {"spec.components.1.manifests": {}},
    ),
    Case(
        "Release",
        "spec.components[].external.timeout",
        NO_TIME,
        {"spec.components.2.external.timeout": "1s"},
        {"spec.components.2.external.timeout": "0h0m"},
    ),
    Case(
        "Release",
        "spec",
        "a release needs at least one chart: for external steps only, create a change with an activity",
        {"spec.components": [COMPONENT, STEP], "spec.environments": DROP},
        {"spec.components": [STEP], "spec.environments": DROP},
    ),
    *(
        Case(
            "ChangeRequest",
            "",
            "an activity that may have started cannot be changed: cancel this change and create another one",
            {"spec.cancel": {"reason": "the second site is down"}},
            edit,
            before=ACTIVITY,
            status={"phase": "Implement"},
        )
        for edit in (
            {"spec.activity.description": "Fail over and stay."},
            {"spec.environments": ["production", "uat"]},
            {"spec.schedule.end": "2099-12-31T00:00:00Z"},
        )
    ),
    Case(
        "ChangeRequest",
        "spec",
        "an Emergency needs an incident: set incident.id, incident.severity and incident.openedAt",
        EMERGENCY,
        {"spec.type": "Emergency"},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "access is only allowed with type Emergency: configure permanent access in the Environment",
        {**EMERGENCY, "spec.access": [BOX]},
        {"spec.access": [BOX]},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "access must refer to environments listed in spec.environments",
        {**EMERGENCY, "spec.access": [BOX]},
        {**EMERGENCY, "spec.access": [{**BOX, "environment": "elsewhere"}]},
    ),
    Case(
        "ChangeRequest",
        "spec.access[].duration",
        "temporary access must last between 1s and 24h: use h, m and s, such as 4h",
        {**EMERGENCY, "spec.access": [{**BOX, "duration": "24h"}]},
        {**EMERGENCY, "spec.access": [{**BOX, "duration": "24h1s"}]},
    ),
    *(
        Case(
            "ChangeRequest",
            "spec.access[].subjects[]",
            message,
            {**EMERGENCY, "spec.access": [BOX]},
            {**EMERGENCY, "spec.access": [{**BOX, "subjects": [subject]}]},
        )
        for message, subject in {
            "namespace is required for a ServiceAccount and not allowed for a Group or User": {
                "kind": "ServiceAccount",
                "name": "a",
            },
            "names that begin with system: or lockflight: are reserved: use a group of your organization": {
                "kind": "Group",
                "name": "system:authenticated",
            },
        }.items()
    ),
    Case(
        "ChangeRequest",
        "spec",
        "incident is only allowed with type Emergency: remove it",
        EMERGENCY,
        {"spec.incident": INCIDENT},
    ),
    Case(
        "Environment",
        "spec.changeControl.emergency",
        "orderDownTo is required if bypass includes Order, and not allowed otherwise",
        {"spec.changeControl.emergency.bypass": ["Soak"], "spec.changeControl.emergency.orderDownTo": DROP},
        {"spec.changeControl.emergency.bypass": ["Soak"]},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "only the operator sets unauthorized: it cannot be added, changed or removed",
        {"spec.title": "Found"},
        {"spec.unauthorized": {"application": "ledger"}},
        before={**EMERGENCY, "spec.releaseRef": DROP, "spec.unauthorized": {"application": "payments"}},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "releaseRef cannot be changed: create another change for another release",
        {"spec.title": "Payments 2.4.0, refunds"},
        {"spec.releaseRef.name": "payments-2.5.0"},
        before={},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "standardChangeRef is required with type Standard, and not allowed with other types",
        {"spec.type": "Standard", "spec.standardChangeRef": {"name": "patch-upgrade"}},
        {"spec.type": "Standard"},
    ),
    *(
        Case(
            kind,
            where,
            f"{old} is the former name of {new}, and their values differ: remove {old}",
            {**also, f"{where}.{new}": value, f"{where}.{old}": same},
            {**also, f"{where}.{new}": value, f"{where}.{old}": other},
        )
        for kind, where, old, new, also, value, same, other in _RENAMED
    ),
    Case(
        "Environment",
        "spec.changeControl.standard",
        "catalog is required",
        {"spec.changeControl.standard": {"catalogue": [{"role": "cab"}]}},
        {"spec.changeControl.standard": {}},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "revertDrift is only allowed in records of unauthorized changes: promote the previous release instead",
        {
            "spec.releaseRef": DROP,
            "spec.type": "Emergency",
            "spec.unauthorized": {"application": "payments"},
            "spec.revertDrift": {"drift": "sha256:" + "a" * 64},
        },
        {"spec.revertDrift": {"drift": "sha256:" + "a" * 64}},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "a canceled change cannot be reactivated: create another one",
        {"spec.cancel.reason": "another reason"},
        {"spec.cancel": DROP},
        before={"spec.cancel": {"reason": "not needed"}},
    ),
    Case(
        "ChangeRequest",
        "spec",
        "rollbackPlan.until must be after schedule.start",
        {"spec.rollbackPlan.until": "2026-12-01T19:00:01Z"},
        {"spec.rollbackPlan.until": "2026-12-01T19:00:00Z"},
    ),
    Case(
        "ChangeRequest",
        "spec.rollbackPlan",
        "RollForward, Restore and Manual are carried out by people: describe what to do in steps",
        {"spec.rollbackPlan.strategy": "Restore"},
        {"spec.rollbackPlan.strategy": "Restore", "spec.rollbackPlan.steps": []},
    ),
    Case(
        "ChangeRequest",
        "spec.schedule",
        "schedule.end must be after schedule.start",
        {"spec.schedule.end": "2026-12-01T19:00:01Z"},
        {"spec.schedule.end": "2026-12-01T19:00:00Z"},
    ),
    Case(
        "ChangeRequest",
        "spec.risk",
        "a declared risk needs both impact and likelihood: set both or neither",
        {"spec.risk": {"assessment": "none"}},
        {"spec.risk.likelihood": DROP},
    ),
    # StandardChange
    Case(
        "StandardChange",
        "spec",
        "a standard change cannot have a high risk: set pattern.maxRisk to Low or Medium",
        {"spec.pattern.maxRisk": "Medium"},
        {"spec.pattern.maxRisk": "High"},
    ),
    # FreezeWindow
    Case(
        "FreezeWindow",
        "spec",
        "end must be after start: remove it for a freeze that lasts until it is lifted",
        {"spec.end": DROP},
        {"spec.end": "2026-12-18T18:00:00"},
    ),
    Case(
        "FreezeWindow",
        "spec",
        "end and recurrence cannot be combined: each occurrence ends after recurrence.duration",
        {"spec.end": DROP, "spec.recurrence": {"rrule": "FREQ=DAILY", "duration": "2h"}},
        {"spec.recurrence": {"rrule": "FREQ=DAILY", "duration": "2h"}},
    ),
    *(
        Case(
            "FreezeWindow",
            "spec.recurrence.rrule",
            message,
            {"spec.end": DROP, "spec.recurrence": {"rrule": good, "duration": "2h"}},
            {"spec.end": DROP, "spec.recurrence": {"rrule": bad, "duration": "2h"}},
        )
        for message, good, bad in (
            (
                "FREQ must be HOURLY, DAILY, WEEKLY, MONTHLY or YEARLY",
                "BYDAY=-1FR;FREQ=MONTHLY",
                "FREQ=SECONDLY",
            ),
            (
                "COUNT and UNTIL cannot be combined: remove one of them",
                "FREQ=DAILY;COUNT=2",
                "FREQ=DAILY;COUNT=2;UNTIL=20270101T000000",
            ),
        )
    ),
    Case(
        "FreezeWindow",
        "spec.recurrence.duration",
        NO_TIME,
        {"spec.end": DROP, "spec.recurrence": {"rrule": "FREQ=DAILY", "duration": "2h"}},
        {"spec.end": DROP, "spec.recurrence": {"rrule": "FREQ=DAILY", "duration": "0h"}},
    ),
    Case(
        "FreezeWindow",
        "spec",
        "a lifted freeze cannot be reactivated: create another one",
        {"spec.lift.reason": "another reason"},
        {"spec.lift": DROP},
        before={"spec.lift": {"reason": "books closed"}},
    ),
    Case(
        "FreezeWindow",
        "spec",
        "the hold of a train applies in production until it is lifted: remove end, recurrence, environments, exempt, "
        "override, onRunning",
        _HOLD_OF_TRAIN,
        {**_HOLD_OF_TRAIN, "spec.onRunning": "Abort"},
    ),
    Case(
        "FreezeWindow",
        "spec",
        "a drop needs the applications that stay off the train: set applications",
        {**_HOLD_OF_TRAIN, "spec.train.drop": True, "spec.applications": ["web"]},
        {**_HOLD_OF_TRAIN, "spec.train.drop": True, "spec.applications": []},
    ),
    Case(
        "FreezeWindow",
        "spec",
        "train cannot be added or removed, and with it, only the applications can change: create another one",
        {"spec.train.excluded": ["web"]},
        {"spec.reason": "Another"},
        before=_HOLD_OF_TRAIN,
    ),
    Case(
        "FreezeWindow",
        "",
        "the name and the day of a train can only be corrected while no train has them: create another one",
        {"spec.train.excluded": ["web"]},
        {"spec.train.name": "2027.03"},
        before=_HOLD_OF_TRAIN,
    ),
    *(
        Case("FreezeWindow", f"spec.{name}", NO_DAY, {f"spec.{name}": good}, {f"spec.{name}": bad})
        for name, good, bad in (
            ("start", "2026-12-01T00:00:00", "2026-11-31T00:00:00"),
            ("end", "2028-02-29T23:59:59", "2029-02-29T23:59:59"),
            ("end", "2400-02-29T23:59:59", "2100-02-29T23:59:59"),
        )
    ),
    # AuditRecord
    Case(
        "AuditRecord",
        "",
        "audit records cannot be edited",
        {},
        {"spec.facts.role": "ecab"},
        before={},
    ),
    *(
        Case(
            "AuditRecord",
            "",
            "the name of an audit record must be <stack>-<sequence with ten digits>",
            {"metadata.name": "ledger-0000000007", "spec.stack": "ledger"},
            wrong,
        )
        for wrong in (
            {"metadata.name": "payments-0000000008"},
            {"metadata.name": "payments-7"},
            {"metadata.name": "ledger-0000000007"},
        )
    ),
    # ReleaseCalendar
    Case(
        "ReleaseCalendar",
        "spec.holidays",
        "subdivision needs a country: set country",
        {"spec.holidays.subdivision": DROP},
        {"spec.holidays.country": DROP},
    ),
    Case(
        "ReleaseCalendar",
        "spec.holidays.dates[]",
        "this date does not exist, or has a time: use the form 2026-11-02",
        {"spec.holidays.dates": ["2028-02-29"]},
        {"spec.holidays.dates": ["2026-11-31"]},
    ),
    Case(
        "ReleaseCalendar",
        "spec.cab.meetings[]",
        "submitBy must be before the meeting: use a negative offset, such as -2bd 12:00",
        {"spec.cab.meetings.0.submitBy": "+0d 14:00"},
        {"spec.cab.meetings.0.submitBy": "+0d 14:01"},
    ),
    Case(
        "ReleaseCalendar",
        "spec.cab.meetings[]",
        "the time of day is set in at: remove BYHOUR, BYMINUTE and BYSECOND",
        {"spec.cab.meetings.0.rrule": "FREQ=MONTHLY;BYDAY=-1FR"},
        {"spec.cab.meetings.0.rrule": "FREQ=WEEKLY;BYDAY=TU;BYHOUR=14"},
    ),
    Case(
        "ReleaseCalendar",
        "spec.cab",
        "lead times are only possible for the change types Standard and Normal: remove the others",
        {"spec.cab.minLeadTime": {"Standard": "2h", "Normal": "3bd"}},
        {"spec.cab.minLeadTime": {"Emergency": "1h"}},
    ),
    Case(
        "ReleaseCalendar",
        "spec.criticalDates[].date",
        "this date does not exist: use the form 12-31 or 2027-03-15",
        {"spec.criticalDates.0.date": "02-29"},
        {"spec.criticalDates.0.date": "2027-04-31"},
    ),
    *(
        Case(
            "ReleaseCalendar",
            f"spec.changeWindows[].{name}",
            message,
            {f"spec.changeWindows.0.{name}": good},
            {f"spec.changeWindows.0.{name}": bad},
        )
        for name, message, good, bad in (
            (
                "rrule",
                "FREQ must be HOURLY, DAILY, WEEKLY, MONTHLY or YEARLY",
                "FREQ=HOURLY",
                "FREQ=MINUTELY",
            ),
            (
                "rrule",
                "COUNT and UNTIL cannot be combined: remove one of them",
                "FREQ=DAILY;COUNT=2",
                "FREQ=DAILY;COUNT=2;UNTIL=2",
            ),
            ("duration", NO_TIME, "30m", "0m"),
        )
    ),
    Case(
        "ReleaseCalendar",
        "spec.sprint.start",
        "this date does not exist, or has a time: use the form 2026-11-02",
        {"spec.sprint.start": "2028-02-29"},
        {"spec.sprint.start": "2100-02-29"},
    ),
    Case(
        "ReleaseCalendar",
        "spec",
        "release trains consist of sprints: set sprint, or remove train and movedTrains",
        {"spec.sprint": DROP, "spec.train": DROP, "spec.movedTrains": DROP},
        {"spec.sprint": DROP},
    ),
    *(
        Case(
            "ReleaseCalendar",
            f"spec.movedTrains[].{name}",
            NO_DAY,
            {"spec.movedTrains": [{**MOVED, name: good}]},
            {"spec.movedTrains": [{**MOVED, name: bad}]},
        )
        for name, good, bad in (
            ("cutOff", "2027-01-04T17:00:00", "2026-12-00T17:00:00"),
            ("candidate", "2027-01-05T09:00:00", "2027-01-00T09:00:00"),
            ("production", "2027-01-07T09:00:00", "2027-01-07T24:00:00"),
        )
    ),
    Case(
        "ReleaseCalendar",
        "spec.movedTrains[]",
        "candidate must not be after production",
        {"spec.movedTrains": [{**MOVED, "candidate": "2027-01-07T09:00:00"}]},
        {"spec.movedTrains": [{**MOVED, "candidate": "2027-01-07T09:01:00"}]},
    ),
    Case(
        "ReleaseCalendar",
        "spec.movedTrains[]",
        "cutOff must not be after candidate and production",
        {"spec.movedTrains": [{**MOVED, "cutOff": "2027-01-07T09:00:00"}]},
        {"spec.movedTrains": [{**MOVED, "cutOff": "2027-01-07T09:01:00"}]},
    ),
    Case(
        "ReleaseCalendar",
        "spec",
        "every month or quarter needs the end of a sprint: use sprints of at most 4w with every: Month, or at most "
        "12w with every: Quarter",
        {"spec.train": {"every": "Month"}, "spec.sprint.length": "28d"},
        {"spec.train": {"every": "Month"}, "spec.sprint.length": "5w"},
    ),
    Case(
        "ReleaseCalendar",
        "spec.train",
        "a train is defined by sprints or every: remove one of them",
        {"spec.train": {"every": "Quarter"}},
        {"spec.train.every": "Quarter"},
    ),
    Case(
        "ReleaseCalendar",
        "spec.train",
        f"cutOff {AFTER} candidate: {IN_ORDER}",
        {"spec.train.cutOff": "+0bd 09:00"},
        {"spec.train.cutOff": "+0bd 09:01"},
    ),
    Case(
        "ReleaseCalendar",
        "spec.train",
        f"candidate {AFTER} production: {IN_ORDER}",
        {"spec.train.candidate": "+9d 08:00"},
        {"spec.train.candidate": "+2bd 08:00"},
    ),
    Case(
        "ReleaseCalendar",
        "spec.train",
        "every train needs a unique name: use {year} and {number}, or {month} with every: Month, "
        "or {quarter} with every: Quarter",
        {"spec.train.name": "train-{number}-of-{year}"},
        {"spec.train.name": "{year}-{month}"},
    ),
    Case(
        "Environment",
        "spec.target",
        "charts cannot contain namespaces: the chart lockflight-stack creates those of a stack",
        {"spec.target.clusterResources": ["clusterroles.rbac.authorization.k8s.io"]},
        {"spec.target.clusterResources": ["namespaces"]},
    ),
    Case(
        "Environment",
        "spec.target.furtherNamespaces[]",
        "pods can only run in the target namespace: remove workloads from resources",
        {"spec.target.furtherNamespaces": [{"name": "kube-system", "resources": ["services"]}]},
        {"spec.target.furtherNamespaces": [{"name": "kube-system", "resources": ["services", "daemonsets.apps"]}]},
    ),
    Case(
        "Environment",
        "spec.target",
        "set either cluster or clusters, not both",
        {"spec.target": {"clusters": ["prod-eu", "prod-us"]}},
        {"spec.target": {"clusters": ["prod-eu", "prod-us"], "cluster": "prod-eu"}},
    ),
    Case(
        "Environment",
        "spec",
        "clusters has values for a cluster that target.clusters does not list: correct its name, or remove them",
        {"spec.target": {"clusters": ["prod-eu", "prod-us"]}, "spec.clusters": {"prod-us": {"values": {"a": 1}}}},
        {"spec.target": {"clusters": ["prod-eu", "prod-us"]}, "spec.clusters": {"prod-su": {"values": {"a": 1}}}},
    ),
    Case(
        "Environment",
        "spec.target",
        "pauseBetweenClusters is only allowed with clusters: list the clusters, in order",
        {"spec.target": {"clusters": ["prod-eu", "prod-us"], "pauseBetweenClusters": "2h"}},
        {"spec.target": {"cluster": "prod-eu", "pauseBetweenClusters": "2h"}},
    ),
    Case(
        "Environment",
        "spec.deployer",
        "ArgoCD and Flux need a repository for the artifacts, such as oci://registry.example.com/deployments, and Helm "
        "has none",
        {"spec.deployer": {"type": "Flux", "repository": "oci://registry.example.com:5000/deployments"}},
        {"spec.deployer": {"type": "Flux"}},
    ),
    Case(
        "Environment",
        "spec.deployer.clusters[]",
        "ArgoCD and Flux need a repository for the artifacts, such as oci://registry.example.com/deployments, and Helm "
        "has none",
        {"spec.deployer": {"type": "Helm", "clusters": [{"name": "eu", "type": "Helm"}]}},
        {"spec.deployer": {"type": "Helm", "clusters": [{"name": "eu", "type": "ArgoCD"}]}},
    ),
    *_deployer_cases(
        "runsIn and controlPlaneNamespace are only for ArgoCD: Helm and Flux deploy from within the target cluster",
        {"type": "ArgoCD", "runsIn": "hub"},
        {"type": "Flux", "runsIn": "hub"},
    ),
    *_deployer_cases(
        "destination is only for a central Argo CD: set runsIn to hub, or to the Cluster in which it runs",
        {"type": "ArgoCD", "runsIn": "hub", "destination": "eu"},
        {"type": "ArgoCD", "destination": "eu"},
    ),
    Case(
        "ChangeSystem",
        "spec",
        "credentials are only sent over TLS: use https://",
        {"spec.url": "http://127.0.0.1:8080"},
        {"spec.url": "http://127.0.0.1.example"},
    ),
    Case(
        "ChangeSystem",
        "spec",
        "jira is required with type Jira, and only allowed there",
        {"spec.type": "Jira", "spec.jira": {"serviceDeskId": "1", "requestTypeId": "2"}},
        {"spec.type": "Jira"},
    ),
    Case(
        "ChangeSystem",
        "spec",
        "serviceNow is only allowed with type ServiceNow: remove it",
        {"spec.serviceNow": {}},
        {"spec.type": "Jira", "spec.jira": {"serviceDeskId": "1", "requestTypeId": "2"}, "spec.serviceNow": {}},
    ),
    Case(
        "ChangeSystem",
        "",
        "the name of a ChangeSystem is limited to a-z, 0-9 and -, and to 40 characters",
        {"metadata.name": "service-now"},
        {"metadata.name": "service.now"},
    ),
    Case(
        "Notifier",
        "spec.to",
        "a notifier has one channel: set exactly one of slack, teams, email, webhook and cloudEvents",
        {"spec.to": {"slack": {"secretRef": {"name": "channel"}}}},
        {"spec.to.slack": {"secretRef": {"name": "channel"}}},
    ),
    Case(
        "Notifier",
        "spec",
        "this notifier would never send anything: set asks, news or both",
        {"spec.asks": DROP},
        {"spec.asks": DROP, "spec.news": DROP},
    ),
]
