"""Checks for ``lockflight doctor`` that user names stand for persons, and that the needed rights exist.

Each check takes the ``Survey``, which is all that the command has read from the cluster, and yields findings.
"""

from collections.abc import Collection, Iterator
from typing import Final

from lockflight.api.address import cluster_of
from lockflight.api.common import grouped
from lockflight.api.environment_rules import AccessLevel
from lockflight.insight.approvals.whoami import describe
from lockflight.insight.doctor.platform import advised_guard
from lockflight.insight.doctor.survey import Finding, Level, Survey, first_few
from lockflight.policy.approvals.persons import Kind, Persons, persons_with
from lockflight.policy.approvals.rights import APPROVAL_ROLES
from lockflight.policy.plans.values.merging import ValuesSourceError, parse_values
from lockflight.policy.targets.access.ladder import is_cluster_component, operations_subjects
from lockflight.policy.targets.access.rbac import RbacObjects, RbacSubject, binding_subjects, holdings, role_rules

_MAX_AWS_AUTH: Final = 1_048_576
_SESSION_NAME: Final = "{{SessionName"


def names(survey: Survey) -> Iterator[Finding]:
    """Whether the user names of this cluster stand for persons."""
    persons = persons_with(survey.chart.identities)
    caller = persons.identify(survey.caller)
    if caller.cause is not None and caller.kind is Kind.UNATTRIBUTED:
        message = f"{caller.name} {caller.cause.text}, so nobody can approve or sign off with this login"
        yield Finding("names", Level.WARNING, message, caller.cause.fix)
    else:
        yield Finding("names", Level.OK, describe(caller) if caller.is_person else f"{caller.name} is a program")
    for decider in map(persons.identify, _deciders(survey)):
        if decider.cause is not None and decider.kind is Kind.UNATTRIBUTED:
            message = f"{decider.name} has an approval role, but {decider.cause.text}"
            yield Finding("names", Level.PROBLEM, message, decider.cause.fix)
    yield from _mapped_roles(survey, persons)


def _deciders(survey: Survey) -> list[str]:
    """The users to whom RBAC gives an approval role by name."""
    by_namespace = grouped(survey.rbac, lambda each: each["metadata"].get("namespace", ""))
    objects = {namespace: RbacObjects(each) for namespace, each in by_namespace.items()}
    return sorted(
        {
            subject.name
            for each in objects.values()
            for binding in each
            if "roleRef" in binding
            and any(
                APPROVAL_ROLES in (rule.get("resources") or ())
                for rule in role_rules(each, objects.get("", ()))(binding)
            )
            for subject in binding_subjects(binding)
            if subject.kind == "User"
        }
    )


def _mapped_roles(survey: Survey, persons: Persons) -> Iterator[Finding]:
    """IAM roles that aws-auth gives names that look like persons. Only the full ARN would show what they are."""
    try:
        indented = "".join(f"\n  {line}" for line in survey.aws_auth.splitlines())
        entries = parse_values(f"roles:{indented}", "aws-auth", _MAX_AWS_AUTH, secret=False)["roles"]
    except ValuesSourceError as error:
        yield Finding("names", Level.WARNING, str(error), "kubectl -n kube-system edit configmap aws-auth")
        return
    shared, chosen = [], []
    for entry in entries if isinstance(entries, list) else ():
        role, name = (str(entry.get(key) or "") if isinstance(entry, dict) else "" for key in ("rolearn", "username"))
        if not name or not persons.identify(name.replace("{{", "").replace("}}", "")).is_person:
            continue
        if "{{" not in name:
            shared.append(name)
        elif _SESSION_NAME in name and not persons.identify(_session_of(role)).is_person:
            chosen.append(role)
    if shared:
        yield Finding(
            "names",
            Level.PROBLEM,
            f"aws-auth gives everybody in an IAM role one name, which would count as a person: {first_few(shared)}",
            "add these names to identities.shared",
            {"identities": {"shared": list(dict.fromkeys((*(survey.chart.identities.shared), *shared)))}},
        )
    if chosen:
        yield Finding(
            "names",
            Level.PROBLEM,
            f"aws-auth takes user names from the session names of {first_few(chosen)}, so whoever assumes such a role "
            "can approve under any name",
            "remove username from these entries: kubectl -n kube-system edit configmap aws-auth; or, if an identity "
            "provider sets the session names, add the roles to identities.federatedRoles",
        )


def _session_of(role: str) -> str:
    """The user name that EKS would give a session of ``role`` without a mapping."""
    return f"{role.partition(':role/')[0].replace(':iam:', ':sts:')}:assumed-role/{role.rpartition('/')[2]}/session"


def rights(survey: Survey) -> Iterator[Finding]:
    """Whether Lockflight can be installed or can work, and whose access will close the gate AccessLadder."""
    missing = first_few(survey.missing_rights)
    if missing and survey.is_installed:
        yield Finding(
            "rights", Level.PROBLEM, f"the operator may not {missing}", "upgrade the chart to restore its roles"
        )
    elif missing:
        yield Finding("rights", Level.PROBLEM, f"you may not {missing}", "install as an administrator of the cluster")
    else:
        message = "the operator has its main rights" if survey.is_installed else "you may install the chart"
        yield Finding("rights", Level.OK, message)
    guard = advised_guard(survey)
    known = guard.subjects()
    exempt = {
        RbacSubject("Group", guard.break_glass.group),
        *(subject for each in survey.environments for subject in operations_subjects(each.spec.access or ())),
    }
    people = [
        f"{holding.subject} ({holding.level} through {holding.binding})"
        for holding in RbacObjects(survey.rbac).cluster_wide
        if holding.level is not AccessLevel.VIEW
        and holding.subject.kind != "ServiceAccount"
        and holding.subject not in exempt
        and not is_cluster_component(holding.subject, known)
    ]
    if people:
        yield Finding(
            "rights",
            Level.WARNING,
            f"{first_few(people)} can change every namespace, so the gate AccessLadder will keep production closed",
            "remove the bindings, or list those who operate production in spec.access of its Environment or baseline, "
            "with purpose Operations, or Administration if they have cluster-admin",
        )
    yield from _emergency_access(survey, RbacSubject("Group", guard.break_glass.group), guard.tiers("Deny"))


def _emergency_access(survey: Survey, group: RbacSubject, tiers: Collection[str]) -> Iterator[Finding]:
    """Check that somebody may open the guard in an emergency, and that ``group`` already has rights behind it."""
    by_namespace = grouped(survey.rbac, lambda each: each["metadata"].get("namespace", ""))
    cluster = RbacObjects(by_namespace.get("", ()))
    if not cluster:
        return
    guarded = (each for each in survey.environments if each.spec.tier.value in tiers)
    targets = {row.namespace for each in guarded for row in each.status.targets if not cluster_of(row.namespace)}
    if closed := [name for name in sorted(targets) if not _has_incident_manager(name, cluster)]:
        yield Finding(
            "rights",
            Level.WARNING,
            f"only administrators of the cluster can open the guard of {first_few(closed)} in an emergency",
            "name a group in people.incidentManagers, or bind it to the ClusterRole lockflight-incident-manager",
        )
    read_only = [
        name
        for name in sorted(targets)
        if not any(
            holding.subject == group and holding.level.rank >= AccessLevel.EDIT.rank
            for holding in holdings(by_namespace.get(name, ()), cluster)
        )
    ]
    if read_only:
        yield Finding(
            "rights",
            Level.WARNING,
            f"group {group.name} cannot write in {first_few(read_only)}, so emergency access helps only members who "
            "have other rights there",
            f"add it to spec.access of the Environment or baseline: {{level: Edit, purpose: Operations, subjects: "
            f"[{{kind: Group, name: {group.name}}}]}}",
        )


def _has_incident_manager(namespace: str, cluster: RbacObjects) -> bool:
    """Whether somebody has the verb break-glass for that namespace, other than through a wildcard."""
    rules_of = role_rules(cluster, cluster)
    bindings = (each for each in cluster if each.get("subjects"))
    rules = (rule for binding in bindings for rule in rules_of(binding) if "break-glass" in (rule.get("verbs") or ()))
    return any(namespace in (rule.get("resourceNames") or (namespace,)) for rule in rules)
