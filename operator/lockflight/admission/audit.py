"""Generates the policies that protect audit records, and the "orders" that people give for the audit trail.

Only the operator creates records, nobody edits them, and the operator deletes them once they are archived. An order,
such as a legal hold, is an annotation on the operator's namespace, which needs a permission of its own.
"""

from collections.abc import Iterator

from lockflight.admission.accounts import USER
from lockflight.admission.manifest import OPERATOR, Check, Match, Policy, literal, literals, validating
from lockflight.api.common import CANARY, GROUP
from lockflight.policy.audit.archive import HOLD_ALL, LEGAL_HOLD_PREFIX, RESTORE_PREFIX
from lockflight.policy.audit.backup.orders import BACKUP_ANSWER, BACKUP_PREFIX, RESTORE_ANSWER


def _records() -> Policy:
    """Controllers have no exception, so a namespace with records cannot be deleted."""
    return validating(
        "audit",
        "Only the operator creates audit records, and deletes them after archiving. Nobody edits them.",
        Match(["auditrecords", "auditrecords/*"], ["CREATE", "UPDATE", "DELETE"]),
        {"operator": f"{USER} == {literal(OPERATOR)}"},
        [
            Check("request.operation != 'CREATE' || variables.operator", "'only the operator creates audit records'"),
            Check("request.operation != 'UPDATE'", "'audit records cannot be edited'"),
            Check(
                "request.operation != 'DELETE' || variables.operator",
                "'audit records cannot be deleted: the operator deletes them when they are archived and their "
                "retention period is over'",
            ),
            # Applies to the operator as well.
            Check(
                f"request.operation != 'DELETE' || ![{literal(LEGAL_HOLD_PREFIX)} + oldObject.spec.stack, "
                f"{literal(LEGAL_HOLD_PREFIX + HOLD_ALL)}].exists(k, k in "
                "namespaceObject.metadata.?annotations.orValue({}))",
                "'these audit records are under legal hold: nobody can delete them, not even the operator'",
            ),
        ],
    )


# Orders for the audit trail on the operator's namespace: a legal hold, or continuing a chain from the archive.


def _asks(verb: str, resource: str = "auditrecords") -> str:
    """Whether the requester has the permission ``verb``, a CEL expression, for the records of the order's stack."""
    return (
        f"authorizer.group('{GROUP}').resource('{resource}').namespace(variables.name)"
        f".name(variables.stack).check({verb}).allowed()"
    )


_OURS = f"{literals((LEGAL_HOLD_PREFIX, RESTORE_PREFIX, BACKUP_PREFIX))}.exists(p, k.startsWith(p))"

_VARIABLES = {
    "user": USER,
    "name": "object.metadata.name",
    "annotations": "object.metadata.?annotations.orValue({})",
    "before": "oldObject == null ? {} : oldObject.metadata.?annotations.orValue({})",
    "set": (
        f"variables.annotations.filter(k, {_OURS} && variables.before[?k] != optional.of(variables.annotations[k]))"
    ),
    "touched": f"variables.set + variables.before.filter(k, {_OURS} && !(k in variables.annotations))",
    "one": "size(variables.touched) == 1 ? variables.touched[0] : ''",
    "stack": "variables.one.contains('/') ? variables.one.split('/')[1] : ''",
    "verb": (
        f"variables.one.startsWith({literal(RESTORE_PREFIX)}) ? 'restore' : "
        f"variables.one.startsWith({literal(BACKUP_PREFIX)}) ? 'backup' : 'hold'"
    ),
    "text": "size(variables.set) == 1 ? variables.annotations[variables.set[0]] : ''",
}
_ASK = (
    "ask for the permission ' + variables.verb + ' on auditrecords/' + variables.stack + ' in namespace ' + "
    "variables.name + '"
)
_WILDCARD = (
    "'you have this permission only through a wildcard, as cluster administrators do, but it must be granted by "
    f"name: {_ASK}'"
)


def _orders() -> Policy:
    """The operator carries out orders but cannot give them (policy break-glass)."""
    return validating(
        "audit-orders",
        "Who can put audit records under legal hold, make a backup, and restore from the archive.",
        Match(["namespaces", "namespaces/*"], ["CREATE", "UPDATE"], group=""),
        _VARIABLES,
        [
            Check(
                f"variables.user == {literal(OPERATOR)} || [{literal(BACKUP_ANSWER)}, {literal(RESTORE_ANSWER)}]"
                ".all(k, variables.annotations[?k] == variables.before[?k])",
                "'only the operator answers orders for backups and restores: leave its annotations as they are'",
            ),
            Check(
                "size(variables.touched) <= 1",
                "'only one order per request is allowed: a legal hold or a restore, for one stack'",
                "Invalid",
            ),
            Check(
                f"size(variables.touched) != 1 || {_asks('variables.verb')}",
                f"'you cannot give this order for the audit trail: {_ASK}'",
            ),
            Check(f"size(variables.touched) != 1 || !{_asks(literal(CANARY))}", _WILDCARD),
            Check(f"size(variables.touched) != 1 || !{_asks('variables.verb', CANARY)}", _WILDCARD),
            Check(
                "size(variables.set) != 1 || variables.text.startsWith(variables.user + ': ') && "
                "size(variables.text.trim()) > size(variables.user) + 2 && size(variables.text) <= 1024",
                "'an order must start with your user name and contain a reason: \\'' + variables.user + ': …\\''",
            ),
        ],
    )


def policies() -> Iterator[Policy]:
    """The policies for records and for orders."""
    yield _records()
    yield _orders()
