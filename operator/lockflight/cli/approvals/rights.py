"""``rights``: shows who may do what in a stack, and finds problematic combinations of permissions."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

import click

from lockflight.api.common import CANARY, GROUP, Manifest
from lockflight.api.kinds import ENVIRONMENT, FREEZE_WINDOW
from lockflight.api.next_steps import NextStep, StepAction
from lockflight.api.scans import IMAGE_SCAN
from lockflight.cli import output
from lockflight.cli.app import App, command_options, pass_app
from lockflight.cli.commands import Command
from lockflight.cli.options import root_option
from lockflight.insight.approvals.roles import required_roles
from lockflight.operations.common.errors import CliError, UnreachableError
from lockflight.policy.approvals.rights import ON_CALL_DUTIES, RESPOND, is_only_on_call
from lockflight.writers.notes import note

DECIDING = ("approve", "sign-off", "review", "submit", "waive", "relay", "deputize")
"""Verbs on approvalroles/<role>."""
CREATING = ("releases", "promotions", "changerequests")


@dataclass(frozen=True, slots=True, order=True)
class Right:
    """A verb on one of Lockflight's resources. An empty ``name`` means any object."""

    verb: str
    resource: str
    name: str = ""
    namespaced: bool = True
    in_root: bool = False
    """Checked in the operator's namespace."""

    def __str__(self) -> str:
        """The permission as text, such as ``approve as cab`` or ``create releases``."""
        if (self.verb, self.resource) == RESPOND:
            return ON_CALL_DUTIES
        if self.resource == "auditrecords":
            return f"{self.verb} the audit records of {self.name}"
        if self.resource == "approvalroles":
            return f"{self.verb} as {self.name}"
        return f"{self.verb} {self.name or self.resource}"


WILDCARDS = (Right(CANARY, "approvalroles", CANARY), Right("approve", CANARY, CANARY))
"""Permissions that do not exist. Only subjects with a wildcard have them, so they reveal wildcards."""


@dataclass(frozen=True, slots=True, order=True)
class RbacSubject:
    """A user, group, or service account in RBAC."""

    kind: str
    name: str

    @property
    def user(self) -> str:
        """The user for a SubjectAccessReview; empty for a group."""
        return "" if self.kind == "Group" else self.name

    @property
    def groups(self) -> tuple[str, ...]:
        """The groups for a SubjectAccessReview."""
        if self.kind == "Group":
            return (self.name,)
        if self.kind == "ServiceAccount":
            namespace = self.name.split(":")[2]
            return ("system:serviceaccounts", f"system:serviceaccounts:{namespace}", "system:authenticated")
        return ("system:authenticated",)


@dataclass(frozen=True, slots=True)
class SubjectRights:
    """The permissions of a subject, and whether it has them through a wildcard."""

    subject: RbacSubject
    rights: tuple[Right, ...]
    wildcard: bool


def rights(
    roles: Iterable[Manifest], rules: Iterable[Manifest], namespaces: Iterable[str], stack: str
) -> tuple[Right, ...]:
    """All permissions that exist in a stack.

    Names of roles come from RBAC and from the rule objects. ``namespaces`` are the target namespaces. With
    ``stack``, also includes permissions on its audit records, which are checked in the operator's namespace.
    """
    names_by_resource: dict[str, set[str]] = {
        "approvalroles": {role for rule in rules for role in required_roles(rule.get("spec", {}))},
        "evidencetypes": set(required_evidence(rules)),
    }
    for role in roles:
        for rule in role.get("rules") or ():
            for resource in names_by_resource.keys() & set(rule.get("resources") or ()):
                names_by_resource[resource] |= set(rule.get("resourceNames") or ())
    all_rights = [
        Right(verb, "approvalroles", name) for verb in DECIDING for name in sorted(names_by_resource["approvalroles"])
    ]
    all_rights += [Right("attest", "evidencetypes", name) for name in sorted(names_by_resource["evidencetypes"])]
    all_rights += [Right("create", plural) for plural in CREATING] + [Right(*RESPOND)]
    all_rights += [Right("govern", "environments"), Right("govern", "freezewindows"), Right("lift", "freezewindows")]
    all_rights += [
        Right(verb, "targetnamespaces", name, namespaced=False)
        for verb in ("bind", "break-glass")
        for name in sorted(set(namespaces))
    ]
    all_rights += [Right(verb, "auditrecords", stack, in_root=True) for verb in ("hold", "restore") if stack]
    return tuple(all_rights)


def required_evidence(rules: Iterable[Manifest]) -> Iterator[str]:
    """All evidence types that the environments require, and the roles that attest verifications and canaries."""
    for rule in rules:
        entry, exit_rules = rule.get("spec", {}).get("entry") or {}, rule.get("spec", {}).get("exit") or {}
        yield from (*(entry.get("evidence") or ()), *(entry.get("signed") or ()))
        yield from [IMAGE_SCAN] if entry.get("scan") else []
        yield from (row["external"]["role"] for row in exit_rules.get("verification") or () if row.get("external"))
        yield from filter(None, [(rule.get("spec", {}).get("canary") or {}).get("role")])


def subjects(bindings: Iterable[Manifest], roles: Mapping[tuple[str, str], Manifest]) -> tuple[RbacSubject, ...]:
    """Subjects with permissions in Lockflight's API group. ``roles`` are keyed by kind and name."""
    return _bound(bindings, roles, _grants_write_access)


def _bound(
    bindings: Iterable[Manifest], roles: Mapping[tuple[str, str], Manifest], is_wanted: Callable[[Manifest], bool]
) -> tuple[RbacSubject, ...]:
    """The subjects that are bound to a role with a wanted rule."""
    found = set()
    for binding in bindings:
        ref = binding.get("roleRef", {})
        if any(map(is_wanted, roles.get((ref.get("kind", ""), ref.get("name", "")), {}).get("rules") or ())):
            found |= {_subject(binding, subject) for subject in binding.get("subjects") or ()}
    return tuple(sorted(found))


def _grants_write_access(rule: Manifest) -> bool:
    """Whether a rule grants more than read access in Lockflight's API group."""
    writes = set(rule.get("verbs") or ()) - {"get", "list", "watch"}
    return bool(writes and {GROUP, "*"} & set(rule.get("apiGroups") or ()))


def findings(subjects: Sequence[SubjectRights], rules: Sequence[Manifest], stack: str) -> Iterator[str]:
    """Problems with the permissions, each with its solution."""
    for holder in subjects:
        yield from _too_many_rights(holder, stack)
    granted = [right for holder in subjects if not holder.wildcard for right in holder.rights]
    granted_names = {right.name for right in granted if right.verb in DECIDING}
    for role in sorted({role for rule in rules for role in required_roles(rule.get("spec", {}))} - granted_names):
        yield (
            f"rules of {stack} require role {role}, which nobody has: add people to people.approvers.{role} or "
            f"people.signers.{role} of the chart lockflight-stack"
        )
    attested = {right.name for right in granted if right.verb == "attest"}
    for kind in sorted(set(required_evidence(rules)) - attested):
        yield (
            f"environments of {stack} require evidence {kind}, which nobody may attest: add a pipeline to "
            f"people.attesters.{kind} of the chart lockflight-stack"
        )


def _too_many_rights(holder: SubjectRights, stack: str) -> Iterator[str]:
    name = f"{holder.subject.kind} {holder.subject.name}"
    if holder.wildcard:
        yield (
            f"{name} has permissions through a wildcard, which includes everything except approving and "
            "signing off; if this is not intended, list verbs and resources in its roles"
        )
        return
    decides = [right for right in holder.rights if right.verb in ("approve", "sign-off")]
    creates = [right for right in holder.rights if right.verb == "create" and right.resource != "changerequests"]
    governs = [right for right in holder.rights if right.verb == "govern"]
    if decides and creates:
        yield (
            f"{name} may {_listed(creates)} and {_listed(decides)}: separate these duties in "
            f"people.releasers and people.approvers of the chart lockflight-stack for {stack}"
        )
    if decides and holder.subject.kind == "ServiceAccount":
        yield f"{name} may {_listed(decides)}, which a service account must not do: remove it"
    if governs and creates:
        yield (
            f"{name} may {_listed(creates)} and {_listed(governs)}: people who release must not change the "
            "rules: remove it from people.governors"
        )


def _listed(granted: Sequence[Right]) -> str:
    return ", ".join(str(granted_right) for granted_right in granted)


def subjects_with_right(
    bindings: Iterable[Manifest], roles: Mapping[tuple[str, str], Manifest], verb: str, name: str
) -> tuple[RbacSubject, ...]:
    """Subjects with a verb on the approval role or evidence type ``name``, ignoring wildcards."""

    def gives(rule: Manifest) -> bool:
        is_named = name in (rule.get("resourceNames") or ()) and verb in (rule.get("verbs") or ())
        return is_named and bool({"approvalroles", "evidencetypes"} & set(rule.get("resources") or ()))

    return _bound(bindings, roles, gives)


def _subject(binding: Manifest, subject: Manifest) -> RbacSubject:
    name = subject["name"]
    if subject["kind"] == "ServiceAccount":
        namespace = subject.get("namespace") or binding["metadata"].get("namespace", "")
        name = f"system:serviceaccount:{namespace}:{name}"
    return RbacSubject(subject["kind"], name)


RBAC = "/apis/rbac.authorization.k8s.io/v1"
_VERBS = {StepAction.SIGN_OFF: "sign-off", StepAction.REPORT: "attest"}
"""All other decisions take the verb approve."""


@dataclass
class RoleHolders:
    """Finds out who can act next. Reads RBAC once, on first use."""

    app: App

    def holders(self, step: NextStep) -> tuple[str, ...]:
        """Subjects with the role that the step asks for, such as ``Group cab``. Empty if it is no role, or unknown."""
        return self.may(_VERBS.get(step.action, "approve"), step.who) if step.who else ()

    def may(self, verb: str, role: str) -> tuple[str, ...]:
        """Subjects with that verb on a role or a type of evidence. Empty if RBAC cannot be read."""
        return tuple(f"{subject.kind} {subject.name}" for subject in subjects_with_right(*self._rbac, verb, role))

    @cached_property
    def _rbac(self) -> tuple[list[Manifest], dict[tuple[str, str], Manifest]]:
        try:
            return _read_rbac(self.app)
        except UnreachableError:
            raise
        except CliError:
            # Without permission to read RBAC, only the role is shown.
            return [], {}


def _read_rbac(app: App) -> tuple[list[Manifest], dict[tuple[str, str], Manifest]]:
    """The bindings that apply in the stack, and the roles by kind and name. Raises CliError."""
    api, own = app.api, f"{RBAC}/namespaces/{app.namespace}"
    roles: dict[tuple[str, str], Manifest] = {
        **{("ClusterRole", role["metadata"]["name"]): role for role in api.items(f"{RBAC}/clusterroles")},
        **{("Role", role["metadata"]["name"]): role for role in api.items(f"{own}/roles")},
    }
    return [*api.items(f"{RBAC}/clusterrolebindings"), *api.items(f"{own}/rolebindings")], roles


@click.command("rights", cls=Command)
@click.option("--as-group", "groups", metavar="GROUP", multiple=True, help="With --as: a group of USER; repeat.")
@root_option
@command_options
@pass_app
def show_rights(app: App, *, groups: tuple[str, ...], root: str) -> None:
    """Show who may do what in a stack.

    Reads all subjects from RBAC, and asks the API server what each may do. With --as, checks only that user, in the
    groups that you give with --as-group. Problems are listed below the table: wildcards, people who can both create
    and approve, roles that nobody has. You need the permissions of an auditor.
    """
    # In this command, --as is the user to check, not a user to impersonate.
    user, app.impersonate = app.impersonate, None
    if groups and not user:
        msg = "--as-group also needs --as USER"
        raise click.UsageError(msg)
    stack = app.namespace
    bindings, roles = _read_rbac(app)
    held_there = _in_root(app, root) if root != stack else ()
    rules = [*app.api.list(ENVIRONMENT, stack), *app.api.list(FREEZE_WINDOW, stack)]
    bound_subjects = {
        str(target["namespace"]) for rule in rules for target in rule.get("status", {}).get("targets") or () if target
    }
    all_rights = rights(roles.values(), rules, bound_subjects, stack)
    subjects_to_check = (
        (RbacSubject("User", user),) if user else tuple(sorted({*subjects(bindings, roles), *held_there}))
    )
    rights_by_subject = [
        _ask(app, subject, (*subject.groups, *groups), all_rights, root) for subject in subjects_to_check
    ]
    rights_by_subject = [row for row in rights_by_subject if user or row.rights or row.wildcard]
    problems = list(findings(rights_by_subject, rules if not user else [], stack))
    if app.as_data:
        output.show_data(
            app, {"stack": stack, "subjects": [_data(row) for row in rights_by_subject], "findings": problems}
        )
        return
    rows = [(one.subject.kind, one.subject.name, _cell(one)) for one in rights_by_subject]
    output.show_table(output.table(["kind", "name", "may"], rows))
    for text in problems:
        note(f"! {text}")


def _in_root(app: App, root: str) -> tuple[RbacSubject, ...]:
    """Subjects in the operator's namespace, where permissions on audit records are granted."""
    try:
        root_roles, bindings = (
            app.api.items(f"{RBAC}/namespaces/{root}/{plural}") for plural in ("roles", "rolebindings")
        )
    except CliError as error:
        note(f"! cannot check who may put audit records on legal hold: {error}")
        return ()
    roles = {
        ("Role", role["metadata"]["name"]): role
        for role in root_roles
        if any("auditrecords" in (rule.get("resources") or ()) for rule in role.get("rules") or ())
    }
    return subjects(bindings, roles)


def _ask(
    app: App, subject: RbacSubject, groups: tuple[str, ...], all_rights: tuple[Right, ...], root: str
) -> SubjectRights:
    def may(right: Right) -> bool:
        namespace = root if right.in_root else app.namespace if right.namespaced else ""
        return app.api.may(subject.user, groups, right.verb, right.resource, namespace, right.name)

    held = tuple(right for right in all_rights if may(right))
    if Right(*RESPOND) in held and is_only_on_call(lambda *right: may(Right(*right))):
        # The API server lets them create nothing but what that job names.
        held = tuple(right for right in held if right.verb not in ("create", "submit"))
    return SubjectRights(subject, held, any(may(canary) for canary in WILDCARDS))


def _cell(row: SubjectRights) -> str:
    if row.wildcard:
        return "everything except approve and sign off, through a wildcard"
    return ", ".join(str(granted_right) for granted_right in row.rights) or "nothing"


def _data(row: SubjectRights) -> dict[str, object]:
    return {
        "kind": row.subject.kind,
        "name": row.subject.name,
        "wildcard": row.wildcard,
        "rights": [{"verb": r.verb, "resource": r.resource, "name": r.name or None} for r in row.rights],
    }
