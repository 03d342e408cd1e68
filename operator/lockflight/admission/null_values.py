"""Refuses a ``kubectl apply`` that drops a null from Helm values, where it removes a default of the chart.

Client-side apply leaves nulls out of what it sends, but keeps them in its annotation. CEL cannot parse JSON, so the
nulls in the annotation and in the object are compared by their keys and their number.
"""

from collections.abc import Iterator

from lockflight.admission.manifest import Check, Match, Policy, literal, literals, validating

_APPLIED = "metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')"
_SEND_WHOLE_OBJECTS = ("kubectl-create", "kubectl-replace", "kubectl-edit", "")
"""Field managers that keep nulls, and may send a copy of an old annotation. Tools that restore backups name none."""
_MAX_SEARCHED = 100_000
"""A longer annotation would exceed the cost limit of an expression."""
_MAX_COMPARED = 500
"""The same goes for the keys of more nulls, which are only counted."""
_MAX_LEVELS = 10


def _values() -> str:
    """A regular expression for ``values`` up to its last null, in JSON without escapes."""
    atom = '"[^"]*"|[^"{}]'
    member = atom
    for _ in range(_MAX_LEVELS):
        member = f"{atom}|[{{](?:{member})*[}}]"
    return f'"values":[{{](?:{member}|[{{])*:null'


def _without_escapes(text: str) -> str:
    backslash = "\\"
    return f"""{text}.replace({literal(backslash * 2)}, '').replace({literal(backslash + '"')}, '')"""


def _nulls(text: str) -> str:
    """Each null with its key."""
    return f"""{text}.replace('": null', '":null').findAll('"[^"]*":null')"""


def _variables(obj: str, prefix: str) -> dict[str, str]:
    """The nulls that were applied to the values of an object, and those that it has."""
    applied = f"variables.{prefix}Applied"
    # Behind the first values of a long annotation, only a null outside of values can be mistaken for one.
    roughly = f"""{applied}.findAll('"values":[{{].*":null')"""
    return {
        f"{prefix}Applied": f"{obj} == null ? '' : " + _without_escapes(f"{obj}.{_APPLIED}"),
        f"{prefix}Values": f"size({applied}) > {_MAX_SEARCHED} ? {roughly} : {applied}.findAll({literal(_values())})",
        f"{prefix}Wanted": _nulls(f"variables.{prefix}Values.join(',')"),
        f"{prefix}Stored": f"{obj} == null ? [] : " + _nulls(_without_escapes(f"'%s'.format([{obj}.spec])")),
    }


def policies() -> Iterator[Policy]:
    """The policy that refuses such an apply."""
    variables = {
        **_variables("object", "new"),
        **_variables("oldObject", "old"),
        # What an earlier apply has lost does not stop other edits.
        "lostBefore": f"size(variables.oldWanted) > {_MAX_COMPARED} ? variables.oldWanted : "
        "variables.oldWanted.filter(each, !(each in variables.oldStored))",
        "excused": "variables.newStored + variables.lostBefore",
    }
    is_kept = (
        "size(variables.newWanted) <= size(variables.excused) && "
        f"(size(variables.excused) > {_MAX_COMPARED} || variables.newWanted.all(each, each in variables.excused))"
    )
    message = (
        "kubectl apply drops null from Helm values, so the chart would keep the default that null removes: "
        "use kubectl apply --server-side, or the sync option ServerSideApply=true in Argo CD"
    )
    yield validating(
        "null-values",
        "Refuses a client-side apply that drops a null from Helm values.",
        Match(
            ("releases", "environments"),
            ("CREATE", "UPDATE"),
            condition=f"object.{_APPLIED}.contains('\":null') && "
            f"(oldObject == null || oldObject.{_APPLIED} != object.{_APPLIED}) && "
            f"!(request.?options.?fieldManager.orValue('') in {literals(_SEND_WHOLE_OBJECTS)})",
        ),
        variables,
        [Check(is_kept, literal(message), "Invalid")],
    )
