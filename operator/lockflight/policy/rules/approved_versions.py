"""Says which version of a rule is approved, which one is in force, and how an edit differs from it.

"Rules" are the objects that say what a promotion needs: the Environment, its baseline, and its calendar, for example.
With ``governance``, people approve each version of them by its digest, and the last approved version stays in force
meanwhile.
"""

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from lockflight.api.common import CREATOR_ANNOTATION, Manifest
from lockflight.api.environment import Environment
from lockflight.api.identities import NO_IDENTITIES, Identities
from lockflight.api.in_force import as_approved, as_written, has_edit
from lockflight.api.next_steps import PLATFORM_TEAM, NextStep, StepAction
from lockflight.api.standardchange import StandardChange
from lockflight.formats import spellings
from lockflight.policy.approvals.decisions import rule_approvals
from lockflight.policy.approvals.required import Count, RuleObject, required_rule_approvals, rules_needing_approval
from lockflight.policy.audit.rule_edits import json_differences, rule_spec_as_written
from lockflight.policy.common.digests import canonical_digest
from lockflight.policy.common.kubectl import approve_command, edit_command, how_to_approve
from lockflight.policy.common.steps import step
from lockflight.policy.plans.values.secrecy import mask_secrets, numbered_mask
from lockflight.policy.promotions.gate_input import (
    EffectiveEnvironment,
    GateInput,
    once_per_input,
)
from lockflight.policy.rules.chart_values import approved_chart_values, approved_persons
from lockflight.policy.rules.edits import rejection_of
from lockflight.policy.rules.in_force import count_as_sealed
from lockflight.policy.rules.repairs import Repair


@dataclass(frozen=True, slots=True)
class RuleChange:
    """A changed field of a rule; None: the field did not exist, or was removed."""

    field: str
    """JSON pointer (RFC 6901)."""
    old: str | None
    new: str | None

    def __str__(self) -> str:
        """The change on one line."""
        if self.old is None:
            return f"{self.field} is added: {self.new}"
        return (
            f"{self.field} is removed (was {self.old})"
            if self.new is None
            else f"{self.field}: {self.old} → {self.new}"
        )


@dataclass(frozen=True, slots=True)
class RuleStatus:
    """A rule object and the count of its approvals."""

    rule: RuleObject
    digest: str
    count: Count

    @property
    def name(self) -> str:
        """Kind, namespace, and name, such as ``Environment payments/production``."""
        meta = self.rule.metadata
        return f"{self.rule.kind} {meta.namespace}/{meta.name}"

    @property
    def approved(self) -> bool:
        """Whether the current version is approved."""
        return self.count.complete and self.rule.metadata.creator is not None

    @property
    def rejected_by(self) -> str:
        """Who has rejected this version, or a waiting edit of it. Either way, it has to be edited first."""
        of_edit = rejection_of(self.rule) if has_edit(self.rule) else None
        return self.count.rejected_by or (of_edit.decider if of_edit else "")

    @property
    def missing(self) -> str:
        """What is missing, for messages."""
        meta, count = self.rule.metadata, self.count
        if meta.creator is None:
            return (
                f"{self.name}: its creator is not recorded: create it again, with annotation {CREATOR_ANNOTATION} "
                "if the API server does not set it"
            )
        if self.rejected_by:
            return f"{self.name} was rejected by {self.rejected_by}: edit it and have the new version approved"
        edited_by = f", edited by {', '.join(sorted(meta.editors))}," if meta.editors else ""
        return f"{self.name}{edited_by} {count.shortfall}"

    @property
    def approve_command(self) -> str:
        """The kubectl command that approves the current version."""
        return how_to_approve(self.rule, self._roles_to_ask[0], self._digest_as_written)

    @property
    def steps(self) -> list[NextStep]:
        """The steps that get the current version approved."""
        rule, meta, digest = self.rule, self.rule.metadata, self._digest_as_written
        if meta.creator is None:
            return [step(StepAction.REPAIR, PLATFORM_TEAM, f"create {rule.kind} {meta.name} again", rule)]
        if self.rejected_by:
            command = edit_command(rule)
            what = "edit the rejected rule, so that it can be approved"
            return [step(StepAction.REPAIR, PLATFORM_TEAM, what, rule, command=command, kubectl=command)]
        return [
            step(
                StepAction.APPROVE,
                role,
                f"approve {rule.kind} {meta.name}",
                rule,
                command=approve_command(rule, f"--role {role}", digest),
                kubectl=how_to_approve(rule, role, digest),
            )
            for role in self._roles_to_ask
        ]

    @property
    def _digest_as_written(self) -> str | None:
        return self.rule.status.plan_digest if has_edit(self.rule) else self.digest

    @property
    def _roles_to_ask(self) -> list[str]:
        return [need.role for need in self.count.lacking or self.count.needs[:1]]


def rule_digest(rule: RuleObject, promotes_from: Sequence[str] | None = None) -> str:
    """The digest that approvals of a rule object refer to.

    For a stack's environment it includes the upstream environments, which change when others are added or deleted.
    """
    return _digest_in_use(rule, rule_spec_as_written(rule), promotes_from)


def baseline_digest(baseline: Environment, identities: Identities) -> str:
    """The digest that approvals of a baseline refer to. They also cover ``identities`` and the chart's servers."""
    return _digest_in_use(baseline, _approved_content(baseline, identities))


def last_approved_digest(baseline: Environment) -> str:
    """The digest of the baseline in force with the values of the chart that were approved, instead of today's."""
    approved = as_approved(baseline)
    content = {**rule_spec_as_written(approved), **approved_chart_values(baseline)}
    return _digest_in_use(approved, content)


def _digest_in_use(rule: RuleObject, spec: Manifest, promotes_from: Sequence[str] | None = None) -> str:
    """Return the digest of the spec and the path, or the one with old field names if people have decided on that."""

    def digest_of(fields: Manifest) -> str:
        return canonical_digest(fields if promotes_from is None else {"spec": fields, "promotesFrom": [*promotes_from]})

    current = digest_of(spec)
    decided = [entry.plan_digest for entry in rule.status.approvals if entry.generation == rule.metadata.generation]
    if not decided or decided[0] == current:
        return current
    former = digest_of(spellings.former(f"{rule.kind}.spec", spec))
    return next((digest for digest in decided if digest in (current, former)), None) or current


def _approved_content(rule: RuleObject | StandardChange, identities: Identities) -> dict[str, Any]:
    written = identities.as_written()
    return {**rule_spec_as_written(rule), **({"identities": written} if written else {}), **_changed_servers(rule)}


def _changed_servers(rule: RuleObject | StandardChange) -> dict[str, Any]:
    """Return the chart's servers that an approval covers. The first metrics servers are exempt, for upgrades."""
    if not isinstance(rule, Environment):
        return {}
    servers = list(rule.status.metrics_servers or ())
    are_first = rule.status.first_metrics_servers in (None, canonical_digest(servers))
    git_servers = {"gitServers": list(rule.status.git_servers)} if rule.status.git_servers else {}
    return git_servers if are_first else git_servers | {"metricsServers": servers}


def with_metrics_servers(baseline: Environment, servers: list[str]) -> Environment:
    """The baseline with these metrics servers in its status."""
    first = baseline.status.first_metrics_servers or (canonical_digest(servers) if servers else None)
    status = baseline.status.with_fields(metrics_servers=tuple(servers) or None, first_metrics_servers=first)
    before = baseline.status.metrics_servers
    if before and before != status.metrics_servers and canonical_digest(list(before)) == first:
        status = status.with_fields(original_metrics_servers=before)
    return baseline.with_fields(status=status)


def identities_approved_with(rule: RuleObject | StandardChange, digest: str | None) -> Identities:
    """The values ``identities`` that an approval of ``digest`` covers: those in the status, if it is a baseline."""
    if isinstance(rule, Environment) and (identities := rule.status.identities):
        return identities if digest == baseline_digest(rule, identities) else NO_IDENTITIES
    return NO_IDENTITIES


def last_approved_spec(
    rule: RuleObject | StandardChange, approved_spec: str | None, *, approved: bool, digest: str | None
) -> str | None:
    """The last approved spec as JSON: the current one if it is ``approved``, else ``approved_spec``."""
    if not approved:
        return approved_spec
    rule = as_written(rule)
    # The spec is dumped exactly, because it is what gets deployed while an edit waits. A digest alters large numbers.
    spec = rule.spec.model_dump(mode="json", by_alias=True, exclude_none=True, exclude_unset=True)
    content = _approved_content(rule, identities_approved_with(rule, digest)) | spec
    return json.dumps(content, sort_keys=True, ensure_ascii=False)


def changes_since_approval(rule: RuleObject | StandardChange) -> tuple[RuleChange, ...] | None:
    """What has changed since the last approved version; None if there is none."""
    approved = rule.status.approved_spec
    if approved is None:
        return None
    current = json.loads(last_approved_spec(rule, None, approved=True, digest=rule.status.plan_digest) or "{}")
    differences = json_differences(*mask_secrets([json.loads(approved), current], numbered_mask()))
    return tuple(change for row in differences for change in field_changes(row["path"], row.get("from"), row.get("to")))


def field_changes(field: str, old: object, new: object) -> Iterator[RuleChange]:
    """The change of a field; for a list, the entries that are added and removed."""
    if isinstance(old, list) and isinstance(new, list):
        rows = [RuleChange(f"{field}/{n}", _text(entry), None) for n, entry in enumerate(old) if entry not in new]
        rows += [RuleChange(f"{field}/{n}", None, _text(entry)) for n, entry in enumerate(new) if entry not in old]
        if rows:
            yield from rows
            return
    yield RuleChange(field, _text(old), _text(new))


def _text(value: object) -> str | None:
    return value if value is None or isinstance(value, str) else json.dumps(value, ensure_ascii=False)


@once_per_input
def rule_statuses(gate_input: GateInput, repair: Repair | None = None) -> tuple[RuleStatus, ...]:
    """The rule objects that apply to a promotion, with their approvals; empty if none need approval."""
    effective = gate_input.effective
    return tuple(rule_status(gate_input, effective, rule, repair) for rule in rules_needing_approval(gate_input))


def rule_status(s: GateInput, effective: EffectiveEnvironment, rule: RuleObject, repair: Repair | None) -> RuleStatus:
    """Count the approvals of a rule. For a repair (see ``repairs.py``), those that once put it in force suffice."""
    needs, digest = required_rule_approvals(effective), _digest_for(s, effective, rule, None)
    status = RuleStatus(rule, digest, rule_approvals(rule, needs, digest, s.stack).count(s.observed.rights))
    if status.approved or repair is None:
        return status
    digest = _digest_for(s, effective, rule, repair)
    count = count_as_sealed(rule_approvals(rule, needs, digest, s.stack), effective.baseline, s.observed.rights)
    return RuleStatus(rule, digest, count) if count.complete else status


def _digest_for(s: GateInput, effective: EffectiveEnvironment, rule: RuleObject, repair: Repair | None) -> str:
    """Return the digest to which the rule's approvals must refer.

    A rollback accepts the upstream environments that were approved. Any repair accepts the chart values that were
    approved with a baseline, as long as the approved identities still apply.
    """
    if not isinstance(rule, Environment):
        return rule_digest(as_approved(rule))
    in_force, persons = rule.status.in_force, s.observed.rights.persons
    if rule is s.environment:
        path = in_force.promotes_from if in_force and repair is Repair.ROLLBACK else effective.promotes_from
        return rule_digest(as_approved(rule).in_all_clusters(), path)
    approved = approved_persons(rule) if repair is not None and in_force is not None else None
    judges_as_approved = approved is not None and any(each.settings == approved.settings for each in persons.versions)
    return last_approved_digest(rule) if judges_as_approved else baseline_digest(as_approved(rule), persons.settings)
