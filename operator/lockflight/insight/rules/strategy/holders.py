"""Lists who holds which role and access according to RBAC, for the process document.

Auditors judge the segregation of duties from that, such as whether somebody may both create releases and approve them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from lockflight.api import reasons
from lockflight.api.common import GROUP, MAX_TARGETS, Manifest, find, grouped
from lockflight.api.environment_rules import AccessLevel
from lockflight.insight.common.document import Block, Heading, Listed, clean, facts, table, text
from lockflight.insight.rules.process.rules import Stage
from lockflight.insight.rules.strategy import always
from lockflight.insight.rules.strategy.stages import variants
from lockflight.insight.rules.strategy.words import series
from lockflight.policy.approvals.rights import APPROVAL_ROLES, ATTEST, EVIDENCE_TYPES, ON_CALL_DUTIES, RESPOND
from lockflight.policy.targets.access.grants import rbac_subject
from lockflight.policy.targets.access.ladder import is_cluster_component
from lockflight.policy.targets.access.rbac import RbacObjects, RbacSubject, binding_subjects, role_rules

_Duty = tuple[str, str]
"""What somebody may do, and in which role or for which test, if that matters."""
_BUILD: Final = "create releases"
_RAISE: Final = "raise changes"
_PROMOTE: Final = "promote"
_GOVERN: Final = "edit rules"
_REPORT: Final = "report the tests"
_APPROVE: Final = "approve as"
_SIGN_OFF: Final = "sign off as"
_OPEN: Final = "open emergency access"
_AUDIT: Final = "read the audit trail"
_BIND: Final = "change the guard"
_GENERAL: Final = {
    _BUILD: ("create", "releases"),
    _RAISE: ("create", "changerequests"),
    _PROMOTE: ("create", "promotions"),
    ON_CALL_DUTIES: RESPOND,
    "move trains": ("move", "releasecalendars"),
    _GOVERN: ("govern", "environments"),
    "lift freezes": ("lift", "freezewindows"),
    _OPEN: ("break-glass", "targetnamespaces"),
    _BIND: ("bind", "targetnamespaces"),
    _AUDIT: ("list", "auditrecords"),
}
"""The verb and the resource of the duties that a wildcard gives, too."""
_NAMED: Final = {
    _APPROVE: ("approve", APPROVAL_ROLES),
    _SIGN_OFF: ("sign-off", APPROVAL_ROLES),
    "review changes as": ("review", APPROVAL_ROLES),
    "waive as": ("waive", APPROVAL_ROLES),
    "stand in for members of": ("deputize", APPROVAL_ROLES),
    "relay the decisions of": ("relay", APPROVAL_ROLES),
    _REPORT: (ATTEST, EVIDENCE_TYPES),
}
"""The same for those that no wildcard gives."""
_CONFLICTS: Final = (
    (_BUILD, _APPROVE),
    (_BUILD, _SIGN_OFF),
    (_BUILD, _GOVERN),
    (_BUILD, _REPORT),
    (_BUILD, _OPEN),
    (_RAISE, _APPROVE),
    (_GOVERN, _APPROVE),
)
_ANY: Final = "any role"
_CLUSTER: Final = ""


class Holders:
    """The duties of each user, group, and service account, according to roles and their bindings."""

    def __init__(self, rbac: Iterable[Manifest], root: str) -> None:
        """``root`` is the operator's namespace."""
        self._root = root
        objects = grouped(rbac, lambda each: each["metadata"].get("namespace") or _CLUSTER)
        cluster = RbacObjects(objects.get(_CLUSTER, ()))
        self._duties: dict[str, dict[RbacSubject, set[_Duty]]] = {}
        for namespace, own in objects.items():
            rules_of = role_rules(own, cluster)
            for binding in (each for each in own if "roleRef" in each):
                duties = {duty for rule in rules_of(binding) for duty in _duties(rule, namespace, root)}
                if (ON_CALL_DUTIES, "") in duties:
                    # A wildcard is no job, and the job alone promotes and raises only what it names.
                    is_wider = (_BUILD, "") in duties
                    duties -= {(ON_CALL_DUTIES, "")} if is_wider else {(_PROMOTE, ""), (_RAISE, "")}
                for subject in binding_subjects(binding) if duties else ():
                    self._duties.setdefault(namespace, {}).setdefault(subject, set()).update(duties)

    def _in(self, *namespaces: str) -> dict[RbacSubject, set[_Duty]]:
        joined: dict[RbacSubject, set[_Duty]] = {}
        for namespace in namespaces:
            for subject, duties in self._duties.get(namespace, {}).items():
                joined.setdefault(subject, set()).update(duties)
        return dict(sorted(joined.items()))

    def builders_report(self, stack: str, test: str) -> bool:
        """Whether somebody may both create releases and report that test."""
        return any({(_BUILD, ""), (_REPORT, test)} <= duties for duties in self._in(_CLUSTER, stack).values())

    def roles(self, stacks: Sequence[str]) -> Block:
        """A row for each holder, with what stacks have in common said once."""
        rows = [
            (str(subject), scope, _described(duties))
            for namespace, scope in ((_CLUSTER, "all stacks"), (self._root, "what all stacks share"))
            for subject, duties in self._in(namespace).items()
            # Several controllers of Kubernetes read all kinds.
            if duties != {(_AUDIT, "")} or not is_cluster_component(subject, frozenset())
        ]
        own = {stack: [(str(each), _described(duties)) for each, duties in self._in(stack).items()] for stack in stacks}
        rows += [(holder, where, duties) for where, (holder, duties) in _shared(own)]
        return table(("Holder", "In", "May"), rows, "Nobody holds a role.")

    def conflicts(self, stacks: Sequence[str]) -> list[str]:
        """A sentence for each holder of duties that are usually kept apart."""
        by_stack = {stack: list(self._conflicts_in(stack)) for stack in stacks}
        return [f"In {where}: {sentence}" if len(stacks) > 1 else sentence for where, (sentence,) in _shared(by_stack)]

    def _conflicts_in(self, stack: str) -> Iterator[tuple[str]]:
        for subject, duties in self._in(_CLUSTER, self._root, stack).items():
            held = {name for name, _ in duties}
            if combined := {name for pair in _CONFLICTS if held.issuperset(pair) for name in pair}:
                yield (f"{subject} may {_described(each for each in duties if each[0] in combined)}.",)


def _duties(rule: Manifest, namespace: str, root: str) -> Iterator[_Duty]:
    groups, resources, verbs = (set(rule.get(key) or ()) for key in ("apiGroups", "resources", "verbs"))
    if groups.isdisjoint((GROUP, "*")):
        return
    scopes = {_OPEN: [_CLUSTER], _BIND: [_CLUSTER], _AUDIT: [_CLUSTER, root]}
    for name, (verb, resource) in _GENERAL.items():
        is_in_scope = name not in scopes or namespace in scopes[name]
        if is_in_scope and verbs & {verb, "*"} and resources & {resource, "*"}:
            yield name, ""
    for name, (verb, resource) in _NAMED.items():
        if verb in verbs and resource in resources:
            unnamed = [_ANY] if resource == APPROVAL_ROLES else []
            yield from ((name, each) for each in rule.get("resourceNames") or unnamed)


def _described(duties: Iterable[_Duty]) -> str:
    names: dict[str, list[str]] = {}
    for duty, name in sorted(duties):
        names.setdefault(duty, []).extend(filter(None, [name]))
    return "; ".join(f"{duty} {series(names[duty])}".rstrip() for duty in (*_GENERAL, *_NAMED) if duty in names)


def _shared(by_stack: Mapping[str, Sequence[Sequence[str]]]) -> Iterator[tuple[str, list[str]]]:
    """Each row with the stacks that have it."""
    joined = ((stack, "\t".join(map(clean, row))) for stack, rows in by_stack.items() for row in rows)
    for row, stacks in variants(joined).items():
        yield "each stack" if len(stacks) == len(by_stack) > 1 else series(stacks), row.split("\t")


def describe_holders(
    stacks: Mapping[str, Sequence[Stage]], holders: Holders | None, *, is_draft: bool
) -> Iterator[Block]:
    """Roles, duties that are combined, and access to what runs."""
    yield Heading(text="Roles")
    if holders is None:
        yield text("It is unknown who holds the roles, because roles and their bindings were not read.")
    else:
        source = "these files give" if is_draft else "the cluster's access control (RBAC) gives"
        yield text(
            f"These are the rights that {source}. Only the identity provider knows the members of a group, so ask it "
            "whether somebody is in several. Rights from elsewhere, such as those of a cloud account, are not seen."
        )
        yield holders.roles(list(stacks))
        yield Heading(text="Duties that are combined")
        conflicts = holders.conflicts(list(stacks))
        yield text(
            "Those who create releases should not also test, sign off, approve, edit rules, or open emergency access. "
            f"Approvers should not also raise changes, or edit rules. {'These do:' if conflicts else 'Nobody does.'}"
        )
        yield Listed(tuple(map(clean, conflicts)))
    yield Heading(text="Access to what runs")
    yield facts(*always.ACCESS_LEVELS, ("Admin", "Also grant rights, and act as others."))
    yield from _access(stacks, is_draft=is_draft)


def _access(stacks: Mapping[str, Sequence[Stage]], *, is_draft: bool) -> Iterator[Block]:
    stages = sorted((each for own in stacks.values() for each in own), key=lambda each: each.effective.spec.tier.rank)
    names = list(dict.fromkeys(each.effective.name for each in stages))
    by_stack = {}
    for stack, own in stacks.items():
        levels = {each.effective.name: _levels(each, is_draft=is_draft) for each in own}
        holders = sorted({holder for known in levels.values() for holder in known or ()})
        columns = [levels.get(name, {}) for name in names]
        by_stack[stack] = [
            (holder, *("unknown" if known is None else known.get(holder, "") for known in columns))
            for holder in holders
        ]
    yield text(
        "The table shows what the rules grant."
        if is_draft
        else "The table shows the highest level that the operator has found in any namespace of an environment, "
        "whoever granted it. It leaves out the cluster's own programs and its built-in administrators. Where the "
        "guard is in force, it limits what a level can write."
    )
    rows = ((holder, where, *cells) for where, (holder, *cells) in _shared(by_stack))
    yield table(("Holder", "In", *map(clean, names)), rows, "No access is known.")
    if full := [each for each in stages if len(each.environment.status.access) >= MAX_TARGETS]:
        places = series(f"{each.effective.name} of {each.stack}" for each in full)
        yield text(f"Others may have access to {places}: the operator lists only {MAX_TARGETS} grants for each.")


def _levels(stage: Stage, *, is_draft: bool) -> dict[str, AccessLevel] | None:
    """Return each holder's level of access to an environment; None if the operator has not checked it."""
    status = stage.environment.status
    if is_draft:
        entries = stage.effective.spec.access or ()
        grants = [(str(rbac_subject(who)), AccessLevel(entry.level)) for entry in entries for who in entry.subjects]
    elif find(status.conditions, reasons.ACCESS_MATCHES_SPEC) is not None:
        grants = [(row.subject, row.level) for row in status.access]
    else:
        return None
    return dict(sorted(grants, key=lambda grant: grant[1].rank))
