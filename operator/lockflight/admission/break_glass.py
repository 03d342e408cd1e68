"""Generates the policies for break-glass access, which lets people write in a guarded namespace in an emergency.

They limit who can open the guard and for how long, mark every object that is written meanwhile, and keep each change of
the guard in an annotation until the operator has recorded it.
"""

from collections.abc import Iterator
from dataclasses import replace

from lockflight.admission.accounts import IS_TOOL, USER
from lockflight.admission.guard import EVERYTHING, INSTANT, VARIABLES, annotation_lines, denied, equal_except
from lockflight.admission.manifest import (
    ADD_ANNOTATIONS,
    ANNOTATIONS,
    OPERATOR,
    Check,
    Match,
    Policy,
    has_permission,
    literal,
    literals,
    mutating,
    remove_annotation,
    set_annotation,
    validating,
)
from lockflight.admission.writers import GROUP_TOKEN, LONGEST_TOKEN, Guard
from lockflight.api.common import (
    BREAK_GLASS_ANNOTATION,
    BREAK_GLASS_ANNOTATIONS,
    BREAK_GLASS_CHANGE_ANNOTATION,
    BREAK_GLASS_KEYS_ANNOTATION,
    BREAK_GLASS_REASON_ANNOTATION,
    BREAK_GLASS_UNTIL_ANNOTATION,
    ENVIRONMENT_LABEL,
    GUARD_CHANGED_ANNOTATION,
    GUARD_LABEL,
    STACK_LABEL,
    TIER_LABEL,
)
from lockflight.api.deployer import TOOL_NAMESPACE_ANNOTATION
from lockflight.policy.audit.backup.orders import BACKUP_ANSWER, RESTORE_ANSWER
from lockflight.policy.targets.access.guard import CLOSED_SESSION, MAX_SESSION_VALUE, SESSION_ANNOTATIONS

_NAMESPACES = Match(["namespaces", "namespaces/*"], ["CREATE", "UPDATE"], group="")
_MAX_UNRECORDED_BYTES = 128 * 1024
"""About a thousand openings. Annotations can have twice as much, so the last one can always be closed."""


def _opening_entries(namespace: str) -> str:
    """CEL: the entries of managedFields that have written the end of the session."""
    return (
        f"{namespace}.metadata.?managedFields.orValue([]).filter(m, "
        f"{literal('f:' + BREAK_GLASS_UNTIL_ANNOTATION)} in "
        "m.?fieldsV1[?'f:metadata'][?'f:annotations'].orValue({}))"
    )


def _session_of(namespace: str) -> str:
    """CEL: the break-glass annotations of a Namespace as a list of strings."""
    annotations = f"{namespace}.metadata.?annotations.orValue({{}})"
    return (
        f"{namespace} == null ? [] : variables.sessionAnnotations.filter(k, k in {annotations})"
        f".map(k, k + '=' + {annotations}[k])"
    )


_VARIABLES = {
    "user": USER,
    "name": "object.metadata.name",
    "annotations": "object.metadata.?annotations.orValue({})",
    "before": "oldObject == null ? {} : oldObject.metadata.?annotations.orValue({})",
    "sessionAnnotations": literals(BREAK_GLASS_ANNOTATIONS),
    "was": _session_of("oldObject"),
    "becomes": _session_of("object"),
    "change": f"variables.annotations[?{literal(BREAK_GLASS_CHANGE_ANNOTATION)}].orValue('')",
    "changed": (
        "!sets.equivalent(variables.was, variables.becomes) || "
        f"variables.change != variables.before[?{literal(BREAK_GLASS_CHANGE_ANNOTATION)}].orValue('')"
    ),
    "until": f"variables.annotations[?{literal(BREAK_GLASS_UNTIL_ANNOTATION)}].orValue('')",
    "opens": f"variables.until != variables.before[?{literal(BREAK_GLASS_UNTIL_ANNOTATION)}].orValue('') && "
    "variables.until != ''",
    "reason": f"variables.annotations[?{literal(BREAK_GLASS_REASON_ANNOTATION)}].orValue('')",
    # The writer of a field becomes its only owner, with a timestamp from the server, whatever the client sends.
    "written": _opening_entries("object"),
}

_CHECKS = (
    Check(
        f"variables.user != {literal(OPERATOR)} || oldObject != null && "
        + equal_except("oldObject.metadata", "object.metadata", "annotations", "managedFields", "resourceVersion")
        + " && "
        + equal_except(
            "variables.before",
            "variables.annotations",
            *BREAK_GLASS_ANNOTATIONS,
            GUARD_CHANGED_ANNOTATION,
            BACKUP_ANSWER,
            RESTORE_ANSWER,
        )
        + " && object.?spec == oldObject.?spec && object.?status == oldObject.?status",
        "'the operator can only end break-glass access: all other changes to a namespace are refused'",
    ),
    Check(
        f"!variables.changed || variables.user == {literal(OPERATOR)} && size(variables.becomes) == 0 || "
        + has_permission("break-glass", "targetnamespaces", "variables.name"),
        "'you cannot open or end break-glass access for namespace ' + variables.name + ': ask for the permission "
        "break-glass on targetnamespaces/' + variables.name",
    ),
    Check(
        "!variables.changed || size(variables.becomes) == 0 || variables.opens && size(variables.was) == 0",
        "'break-glass access for namespace ' + variables.name + ' is already open, and its user, reason and end "
        "cannot be changed: end it first with lockflight guard close ' + variables.name",
        "Invalid",
    ),
    Check(
        "!variables.opens || variables.reason.trim() != '' && size(variables.reason) <= 1024",
        f"'break-glass access needs a reason: set annotation {BREAK_GLASS_REASON_ANNOTATION}, at most 1024 characters'",
        "Invalid",
    ),
    Check(
        f"!variables.opens || variables.until.matches({literal(INSTANT)}) && size(variables.written) == 1 && "
        "timestamp(variables.until) > timestamp(variables.written[0].time) && "
        f"timestamp(variables.until) <= timestamp(variables.written[0].time) + duration('{LONGEST_TOKEN}')",
        f"'annotation {BREAK_GLASS_UNTIL_ANNOTATION} must be a time such as 2026-12-24T18:00:00Z, at most "
        f"{LONGEST_TOKEN} from now according to the server, not ' + variables.until",
        "Invalid",
    ),
    Check(
        f"!variables.opens || variables.annotations[?{literal(BREAK_GLASS_ANNOTATION)}].orValue('') == variables.user",
        f"'annotation {BREAK_GLASS_ANNOTATION} must be the user who opens the access: \\'' + variables.user + '\\'. "
        "This sets it: lockflight guard open ' + variables.name + ' --reason WHY'",
    ),
    Check(
        f"!variables.opens || size(bytes(variables.before[?{literal(GUARD_CHANGED_ANNOTATION)}].orValue(''))) <= "
        f"{_MAX_UNRECORDED_BYTES}",
        "'namespace ' + variables.name + ' has no room to note another opening: start the operator, which records "
        "the earlier ones'",
        "Invalid",
    ),
)


_STAMP_OPENING = (
    f"variables.opens ? {set_annotation(BREAK_GLASS_ANNOTATION, 'variables.user')} : "
    # Whoever ends the access removes the two annotations that people write. The third, which is stamped, goes as well.
    f"variables.until == '' && {literal(BREAK_GLASS_ANNOTATION)} in variables.annotations ? "
    f"{remove_annotation(BREAK_GLASS_ANNOTATION)} : []"
)


def _keys_where(condition: str) -> str:
    """CEL: the keys ``k`` of the object's data that fulfill a condition. In it, SAME says that ``k`` is unchanged."""
    lists = []
    for field in ("data", "binaryData"):
        old, new = f"oldObject.?{field}.orValue({{}})", f"object.?{field}.orValue({{}})"
        same = f"(oldObject != null && k in {old} && oldObject.{field}[k] == object.{field}[k])"
        lists.append(f"dyn({new}).filter(k, {condition.replace('SAME', same)})")
    return f"({' + '.join(lists)}).map(k, string(k)).sort().join(',')"


_KEYS = literal(BREAK_GLASS_KEYS_ANNOTATION)
_MARK_VARIABLES = {
    **VARIABLES,
    "hasKeys": "variables.base in ['secrets', 'configmaps']",
    "marksBefore": "oldObject == null ? {} : oldObject.metadata.?annotations.orValue({})",
    "keysBefore": f"variables.marksBefore[?{_KEYS}].orValue('').split(',')",
    # Earlier versions only marked the object, so any of its keys may have been written.
    "keysUnknown": f"{literal(BREAK_GLASS_ANNOTATION)} in variables.marksBefore && !({_KEYS} in variables.marksBefore)",
    "keysWritten": _keys_where("!SAME || variables.keysUnknown || k in variables.keysBefore"),
    "keysLeft": _keys_where("SAME && k in variables.keysBefore"),
}


def _remove(annotation: str) -> str:
    return f"({literal(annotation)} in {ANNOTATIONS} ? {remove_annotation(annotation)} : [])"


_STAMP_OBJECT = (
    f"variables.subresource != '' ? [] : variables.applies ? {_remove(BREAK_GLASS_ANNOTATION)} + "
    f"(!variables.hasKeys || !({_KEYS} in {ANNOTATIONS}) ? [] : variables.keysLeft == '' ? "
    f"{_remove(BREAK_GLASS_KEYS_ANNOTATION)} : {set_annotation(BREAK_GLASS_KEYS_ANNOTATION, 'variables.keysLeft')}) : "
    f"!variables.glassBroken ? [] : {ADD_ANNOTATIONS} + {set_annotation(BREAK_GLASS_ANNOTATION, 'variables.user')} + "
    f"(variables.hasKeys ? {set_annotation(BREAK_GLASS_KEYS_ANNOTATION, 'variables.keysWritten')} : [])"
)


def policies(guard: Guard) -> Iterator[Policy]:
    """The policy for opening access, and the mark on objects written during it."""
    description = "Limits who can open break-glass access to a guarded namespace, and for how long."
    yield mutating("stamp-break-glass-opening", description, _NAMESPACES, _VARIABLES, _STAMP_OPENING)
    yield validating("break-glass", description, _NAMESPACES, _VARIABLES, _CHECKS)
    marked = replace(
        EVERYTHING,
        operations=["CREATE", "UPDATE"],
        condition=(
            f"'{GROUP_TOKEN}' in request.userInfo.?groups.orValue([]) || "
            f"{USER}.startsWith('lockflight:deployer:') || {IS_TOOL}"
        ),
    )
    yield mutating(
        "stamp-break-glass",
        "Marks objects written during break-glass access. The next write by the deployer removes the mark.",
        marked,
        _MARK_VARIABLES,
        _STAMP_OBJECT,
        denied(guard),
    )


# Who changed or opened the guard of a namespace: kept on the Namespace until the operator has recorded it.


GUARD_LABELS = (STACK_LABEL, ENVIRONMENT_LABEL, TIER_LABEL, GUARD_LABEL)
MAX_GUARD_CHANGES = 8192
"""Number of characters after which no more changes are added, so that the first ones are kept."""


def _marks(namespace: str) -> str:
    """CEL: the labels that bind a Namespace and the writers allowed in it, as a list of ``name=value``."""
    object_labels = f"{namespace}.metadata.?labels.orValue({{}})"
    annotations = f"{namespace}.metadata.?annotations.orValue({{}})"
    return (
        f"{literals(GUARD_LABELS)}.filter(k, k in {object_labels}).map(k, k + '=' + {object_labels}[k]) + "
        f"({annotation_lines(annotations)}).map(l, 'writer=' + l) + "
        f"[{literal(TOOL_NAMESPACE_ANNOTATION)}].filter(k, k in {annotations})"
        f".map(k, k + '=' + {annotations}[k].replace('\\n', ' ').replace('\\t', ' '))"
    )


_CLOSED = "'" + CLOSED_SESSION.replace("\t", "\\t") + "'"
_GUARD_CHANGE_VARIABLES = {
    "user": USER,
    "was": _marks("oldObject"),
    "becomes": _marks("object"),
    "guarded": f"oldObject.metadata.?labels[?{literal(TIER_LABEL)}].orValue('') in ['UAT', 'Production']",
    "before": f"oldObject.metadata.?annotations[?{literal(GUARD_CHANGED_ANNOTATION)}].orValue('')",
    "now": f"object.metadata.?annotations[?{literal(GUARD_CHANGED_ANNOTATION)}].orValue('')",
    "change": (
        "[variables.user.replace('\\n', ' ').replace('\\t', ' ')] + "
        "variables.was.filter(m, !(m in variables.becomes)).map(m, '-' + m) + "
        "variables.becomes.filter(m, !(m in variables.was)).map(m, '+' + m)"
    ),
    "withChange": (
        "!variables.guarded || sets.equivalent(variables.was, variables.becomes) || "
        f"size(variables.before.split('\\n').filter(l, !l.startsWith({_CLOSED})).join('\\n')) > "
        f"{MAX_GUARD_CHANGES} ? variables.before : "
        "(variables.before == '' ? '' : variables.before + '\\n') + variables.change.join('\\t')"
    ),
    "closes": (
        f"oldObject.metadata.?annotations[?{literal(BREAK_GLASS_UNTIL_ANNOTATION)}].orValue('') != '' && "
        f"object.metadata.?annotations[?{literal(BREAK_GLASS_UNTIL_ANNOTATION)}].orValue('') == '' && "
        f"[{literal(STACK_LABEL)}, {literal(ENVIRONMENT_LABEL)}].all(k, k in oldObject.metadata.?labels.orValue({{}}))"
    ),
    "since": f"{_opening_entries('dyn(oldObject)')}.map(m, string(m.?time.orValue('')))[?0].orValue('')",
    "session": (
        f"{literals(SESSION_ANNOTATIONS)}"
        ".map(k, string(oldObject.metadata.?annotations[?k].orValue('')))"
        f".map(v, size(v) > {MAX_SESSION_VALUE} ? v.substring(0, {MAX_SESSION_VALUE}) : v)"
        ".map(v, '\\t=' + v.replace('\\n', ' ').replace('\\t', ' ')).join('')"
    ),
    "expected": (
        f"[string(variables.withChange), variables.closes ? {_CLOSED} + variables.since + variables.session : '']"
        ".filter(l, l != '').join('\\n')"
    ),
}

_STAMP = (
    f"variables.now == variables.expected || variables.user == {literal(OPERATOR)} ? [] : variables.expected == '' ? "
    f"{remove_annotation(GUARD_CHANGED_ANNOTATION)} : "
    f"{ADD_ANNOTATIONS} + {set_annotation(GUARD_CHANGED_ANNOTATION, 'variables.expected')}"
)


def guard_change_policies() -> Iterator[Policy]:
    """The stamp and its check. Without the stamp, the operator compares the Namespace with its previous state."""
    match = Match(["namespaces", "namespaces/*"], ["UPDATE"], group="")
    description = "Keeps changes and openings of a namespace's guard in an annotation until they are recorded."
    yield mutating("stamp-guard-changes", description, match, _GUARD_CHANGE_VARIABLES, _STAMP)
    yield validating(
        "guard-changes",
        description,
        match,
        _GUARD_CHANGE_VARIABLES,
        [
            Check(
                "variables.now in [variables.before, variables.expected] || "
                f"variables.user == {literal(OPERATOR)} && variables.now == ''",
                f"'annotation {GUARD_CHANGED_ANNOTATION} contains who changed the guard of this namespace: it "
                "cannot be changed until Lockflight has recorded it'",
            )
        ],
    )
