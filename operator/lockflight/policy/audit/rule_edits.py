"""Builds the audit entries that say that a rule, or a setting in the operator's chart, was edited or deleted.

Each entry has the new version, and its difference from the version that the audit trail recorded last.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from lockflight.api.auditrecord import AuditAction, AuditRecord, AuditSubject
from lockflight.api.common import Manifest, Schema
from lockflight.api.freezewindow import FreezeWindow, versions_in_force
from lockflight.api.in_force import as_approved, as_written, has_edit
from lockflight.api.models import Living
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.audit.events import Baseline, Difference, RuleInForce, RulesChanged
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.same_objects import once_per_objects
from lockflight.policy.plans.values.secrecy import keyed_mask, mask_secrets
from lockflight.policy.rules.edits import editor_since

RULE_KINDS: Final = frozenset(
    {
        "Cluster",
        "Environment",
        "FreezeWindow",
        "ReleaseCalendar",
        "StandardChange",
        "Delegation",
        "Notifier",
        "ChangeSystem",
    }
)
"""Kinds whose versions are sealed: those with rules, delegations, clusters, notifiers, and change systems."""

_MAX_SAFE_INTEGER: Final = 2**53 - 1


def rule_spec(rule: Living) -> dict[str, Any]:
    """The spec of a rule as its digest covers it. Numbers that RFC 8785 does not support become strings."""
    spec: dict[str, Any] = _plain(as_written(rule).spec.dump())
    return spec


def rule_spec_as_written(rule: Living) -> Manifest:
    """The spec of a rule without defaults, so that new fields in a later version change nothing."""
    return _without_defaults(rule.spec)


@once_per_objects
def _without_defaults(spec: Schema) -> Manifest:
    fields: Manifest = _plain(spec.model_dump(mode="json", by_alias=True, exclude_none=True, exclude_unset=True))
    return fields


def rule_digest(rule: Living) -> str:
    """The digest of a rule's spec."""
    return canonical_digest(rule_spec(rule))


def rules_in_force(rules: Iterable[Living]) -> tuple[RuleInForce, ...]:
    """The versions in force of the given rules, sorted, with their digests."""
    versions = (rule for each in rules if each.kind in RULE_KINDS for rule in _versions_that_apply(each))
    return tuple(
        RuleInForce(
            kind=rule.kind,
            namespace=rule.metadata.namespace,
            name=rule.metadata.name,
            uid=rule.metadata.uid,
            generation=rule.metadata.generation,
            digest=rule_digest(rule),
        )
        for rule in sorted(versions, key=lambda each: (each.kind, each.metadata.namespace, each.metadata.name))
    )


def _versions_that_apply(rule: Living) -> tuple[Living, ...]:
    does_edit_apply = isinstance(rule, FreezeWindow) and len(tuple(versions_in_force([rule]))) > 1
    return (as_approved(rule), as_written(rule)) if does_edit_apply else (as_approved(rule),)


def key_of_rule(rule: Living) -> str:
    """The audit key of the current version of a rule."""
    return f"generation/{rule.metadata.generation}"


DELETED_RULE_KEY: Final = "gone"
"""The audit key of a deleted rule."""


def rule_changed(rule: Living, before: AuditRecord | None, key: bytes) -> AuditEntry:
    """The audit entry for a new or changed rule; ``before`` is its last record, None if the rule is new.

    ``by`` is only set if the stamps name exactly one possible editor. ``facts.editors`` lists all editors.
    Secrets among its values are masked with ``key``, and so are those that an older version has left in ``before``.
    """
    meta, mask = rule.metadata, keyed_mask(key, rule.metadata.uid)
    old = _version_in(before)
    old_spec, spec = mask_secrets([old.spec, rule_spec(rule)], mask)
    edit = RulesChanged(
        generation=meta.generation,
        digest=rule_digest(rule),
        diff=tuple(json_differences(old_spec, spec)) if old.spec else None,
        creator=meta.creator,
        editors=tuple(sorted(meta.editors)),
        stays_in_force=as_approved(rule).metadata.generation if has_edit(rule) else None,
    )
    first_author = meta.creator if meta.generation == 1 else None
    return AuditEntry(
        AuditAction.RULES_CHANGED,
        AuditSubject(kind=rule.kind, namespace=meta.namespace, name=meta.name, uid=meta.uid),
        key=key_of_rule(rule),
        by=first_author if before is None else editor_since(meta, old.generation, old.editors),
        facts=(edit.without_empty() | RulesChanged(spec=spec)).dump(),
    )


def _version_in(record: AuditRecord | None) -> RulesChanged:
    """Return what can be read of a rule's recorded version. Damage must not keep the next one off the record."""
    return RulesChanged.of(record.spec).salvaged() if record is not None else RulesChanged()


def rule_deleted(before: AuditRecord, key: bytes) -> AuditEntry:
    """The audit entry for a deleted rule. Who deleted it is only in the API server's audit log."""
    old, subject = _version_in(before), before.spec.subject
    gone = RulesChanged(digest=old.digest, spec=mask_secrets(old.spec, keyed_mask(key, subject.uid)), deleted=True)
    return AuditEntry(AuditAction.RULES_CHANGED, subject, key=DELETED_RULE_KEY, facts=gone.without_empty().dump())


IDENTITIES_KIND: Final = "Identities"
IDENTITIES_NAME: Final = "identities"
"""The subject of records about the chart's values of this name, which are a rule without an object."""
METRICS_SERVERS_KIND: Final = "MetricsServers"
METRICS_SERVERS_NAME: Final = "metrics-servers"
GIT_SERVERS_KIND: Final = "GitServers"
GIT_SERVERS_NAME: Final = "git-servers"
CHART_VALUES_KINDS: Final = (IDENTITIES_KIND, METRICS_SERVERS_KIND, GIT_SERVERS_KIND)
TRUST_ROOTS_KIND: Final = "TrustRoots"
TRUST_ROOTS_NAME: Final = "trust-roots"
"""Recorded like the others, but no approval covers them: roots are renewed several times a year."""


def chart_values_changed(
    subject: AuditSubject, spec: Mapping[str, Any], before: AuditRecord | None, baselines: Iterable[tuple[Living, str]]
) -> AuditEntry | None:
    """The audit entry for values of the chart that are a rule; None if ``before``, their last record, has the same.

    ``baselines`` come with the digest that their approvals must have from now on.
    """
    old = _version_in(before)
    if spec == old.spec:
        return None
    entry = chart_values_entry(subject, spec, (old.generation or 0) + 1, baselines)
    edit = entry.says(RulesChanged) | RulesChanged(diff=tuple(json_differences(old.spec, spec)))
    return replace(entry, facts=edit.dump())


def chart_values_entry(
    subject: AuditSubject, spec: Mapping[str, Any], generation: int, baselines: Iterable[tuple[Living, str]]
) -> AuditEntry:
    """Return the entry of ``chart_values_changed`` without the difference from the earlier values."""
    digests = tuple(
        Baseline(uid=baseline.metadata.uid, generation=baseline.metadata.generation, plan_digest=digest)
        for baseline, digest in baselines
    )
    values = RulesChanged(generation=generation, digest=canonical_digest(spec), spec=spec, baselines=digests)
    return AuditEntry(AuditAction.RULES_CHANGED, subject, key=f"generation/{generation}", facts=values.dump())


def json_differences(old: Any, new: Any, path: str = "") -> Iterator[Difference]:
    """Every difference as a JSON pointer (RFC 6901) with ``from`` and ``to``, which are absent if the field was."""
    if isinstance(old, Mapping) and isinstance(new, Mapping):
        for key in sorted(old.keys() | new.keys()):
            step = f"{path}/{key.replace('~', '~0').replace('/', '~1')}"
            if key not in old:
                yield {"path": step, "to": new[key]}
            elif key not in new:
                yield {"path": step, "from": old[key]}
            else:
                yield from json_differences(old[key], new[key], step)
    elif old != new:
        yield {"path": path, "from": old, "to": new}


def _plain(value: Any) -> Any:
    if isinstance(value, str):
        return value
    if isinstance(value, Mapping):
        return {str(key): _plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(item) for item in value]
    if isinstance(value, int) and not isinstance(value, bool) and abs(value) > _MAX_SAFE_INTEGER:
        return str(value)
    return value
