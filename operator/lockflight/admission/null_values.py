"""Warns if ``kubectl apply`` has dropped a null from Helm values, where it removes a default of the chart.

Client-side apply leaves nulls out of what it sends, but keeps them in its annotation.
"""

from collections.abc import Iterator
from typing import Any

from lockflight.admission.manifest import Binding, Check, Match, literal, validating

_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_MAX_SEARCHED = 100_000
"""A longer annotation would exceed the cost limit of an expression."""
_MAX_LEVELS = 10


def _null_in_values() -> str:
    """A regular expression for a null inside of ``values``, in JSON without escapes. CEL cannot parse JSON."""
    atom = '"[^"]*"|[^"{}]'
    member = atom
    for _ in range(_MAX_LEVELS):
        member = f"{atom}|[{{](?:{member})*[}}]"
    return f'"values":[{{](?:{member}|[{{])*:null'


def _without_escapes(text: str) -> str:
    backslash = "\\"
    return f"""{text}.replace({literal(backslash * 2)}, '').replace({literal(backslash + '"')}, '')"""


def policies() -> Iterator[tuple[str, list[dict[str, Any]]]]:
    """The file name and its objects."""
    applied = f"metadata.?annotations[?'{_APPLIED}'].orValue('')"
    variables = {
        "applied": _without_escapes(f"object.{applied}"),
        "wanted": f'size(variables.applied) > {_MAX_SEARCHED} ? variables.applied.matches(\'"values":[{{].*":null\') '
        f": variables.applied.matches({literal(_null_in_values())})",
        "stored": _without_escapes("'%s'.format([object.spec])") + ".matches('\": ?null')",
    }
    message = (
        "kubectl apply has dropped null from the Helm values, so the chart keeps the default that null would remove: "
        "use kubectl apply --server-side, or ServerSideApply=true in Argo CD"
    )
    new_version = "(request.resource.resource == 'releases' ? ', with a new version of the Release' : '')"
    yield (
        "null-values",
        validating(
            "null-values",
            "Warns if client-side apply has dropped a null from Helm values. It refuses nothing.",
            Match(
                ("releases", "environments"),
                ("CREATE", "UPDATE"),
                condition=f"object.{applied}.contains('\":null') && "
                f"(oldObject == null || oldObject.{applied} != object.{applied})",
            ),
            variables,
            [Check("!variables.wanted || variables.stored", f"{literal(message)} + {new_version}")],
            (Binding(actions=("Warn",)),),
        ),
    )
