"""Builds ValidatingAdmissionPolicy and MutatingAdmissionPolicy objects with their bindings.

The validating policies are the same on every server, because a second version would be tested less. The chart fills in
placeholders: parameters (``paramKind``) could be edited, and do not work in static files.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Any, Literal

from lockflight.api.common import CANARY, GROUP

# Splits long CEL expressions into several lines, so that the installed policies are readable.


_WIDTH = 100
_OPERATORS = (" : ", " ? ", " || ", " && ", " + ")
"""Operators at which expressions are split, lowest precedence first."""
_MACRO = re.compile(r"\.(?:all|exists|filter|map)\($")


@cache
def readable(expression: str, indent: int = 0, *, operand: bool = False) -> str:
    """The same expression, with line breaks before operators and inside brackets if it is long.

    ``indent`` is the column where its line begins. Operators inside an ``operand`` are indented further.
    """
    if indent + len(expression) <= _WIDTH:
        return expression
    depths = _depths(expression)
    for operator in _OPERATORS:
        positions = [i for i, depth in enumerate(depths) if depth == 0 and expression.startswith(operator, i)]
        if positions:
            begins, ends = [0, *(position + len(operator) for position in positions)], [*positions, len(expression)]
            column = indent + 2 * operand
            parts = [
                readable(expression[begin:end], column, operand=True) for begin, end in zip(begins, ends, strict=True)
            ]
            lines = _fill_lines(parts, column) if operator == " + " else parts
            return f"\n{' ' * column}{operator.lstrip()}".join(lines)
    return _split_brackets(expression, depths, indent)


def _depths(expression: str) -> list[int]:
    """The bracket depth of each character. Quoted text counts as one level deeper."""
    depths, depth = [], 0
    for part in re.findall(r"'(?:\\.|[^'\\])*'|.", expression, re.DOTALL):
        depth -= part in {")", "]", "}"}
        depths += [depth + (len(part) > 1)] * len(part)
        depth += part in {"(", "[", "{"}
    return depths


def _fill_lines(operands: list[str], column: int) -> list[str]:
    """Puts as many operands of a sum on each line as fit, which keeps messages readable."""
    lines = operands[:1]
    for operand in operands[1:]:
        longer = f"{lines[-1]} + {operand}"
        if "\n" in longer or column + len(longer) > _WIDTH:
            lines.append(operand)
        else:
            lines[-1] = longer
    return lines


def _split_brackets(expression: str, depths: list[int], indent: int) -> str:
    """Puts the content of the longest brackets on lines of its own, if it can be split."""
    mask = "".join("x" if depth else " " for depth in depths)
    contents = [match.span() for match in re.finditer("x+", mask) if expression[match.start() - 1] in "([{"]
    begin, end = max(contents, key=lambda span: span[1] - span[0], default=(0, 0))
    before, content, after = expression[:begin], expression[begin:end], expression[end:]
    if not any(operator in content for operator in _OPERATORS):
        return expression
    if _MACRO.search(before):
        # The variable of a macro stays on the line of the macro.
        variable, content = content.split(", ", 1)
        before += f"{variable},"
    line = "\n" + " " * indent
    return f"{before}{line}  {readable(content, indent + 2)}{line}{after}"


OPERATOR = "system:serviceaccount:lockflight-system:lockflight"
"""The operator's service account. The chart replaces it with the installed one."""

_MAY_ON_BACKUPS = f"authorizer.group('{GROUP}').resource('backups').check('{{}}').allowed()"
RESTORING = (
    f"request.userInfo.?username.orValue('') == '{OPERATOR}' && (object == null || has(object.restored)) && "
    f"{_MAY_ON_BACKUPS.format('restore')} && !{_MAY_ON_BACKUPS.format(CANARY)}"
)
"""CEL: whether the operator restores an object. It has this permission only while its chart says ``restoring``."""

PREFIX = "lockflight-"

ANY = "*"

type Policy = list[dict[str, Any]]
"""A policy, followed by its bindings. It is shipped in a file that has its name, without the prefix."""


@dataclass(frozen=True, slots=True)
class Check:
    """What must be true, and the message if it is not. ``message`` is a CEL expression of type string."""

    expression: str
    message: str
    reason: Literal["Invalid", "Forbidden"] = "Forbidden"


@dataclass(frozen=True, slots=True)
class Match:
    """The requests that a policy evaluates: resources of one API group, with subresources listed explicitly."""

    resources: Sequence[str]
    operations: Sequence[str]
    group: str = GROUP
    namespaced: bool = False
    """Only namespaced resources. A namespace selector never excludes cluster-scoped resources."""
    excluded_resources: Sequence[str] = ()
    """Excluded resources of these API groups, each as ``group/resource``; the core group is empty."""
    condition: str = ""
    """A CEL expression. The policy ignores requests for which it is false."""
    more_groups: Sequence[str] = ()
    """Other API groups in which the same resources match."""
    namespace_label: str = field(default="", kw_only=True)
    """Only namespaces that have this label."""

    def constraints(self) -> dict[str, Any]:
        """The match as ``matchConstraints``. Includes all versions, so that a new one cannot bypass the policy."""
        result: dict[str, Any] = {"matchPolicy": "Equivalent"}
        result["resourceRules"] = [self._rule((self.group, *self.more_groups), self.resources)]
        if self.namespace_label:
            result["namespaceSelector"] = {"matchExpressions": [{"key": self.namespace_label, "operator": "Exists"}]}
        if self.excluded_resources:
            split = [text.split("/", 1) for text in self.excluded_resources]
            result["excludeResourceRules"] = [self._rule([group], [resource]) for group, resource in split]
        return result

    def conditions(self) -> dict[str, Any]:
        """``matchConditions``; empty if the policy evaluates every request.

        Policies for the kinds in a backup ignore what the operator restores: creators, decisions, and rules.
        """
        is_restorable = self.group == GROUP and "auditrecords" not in self.resources
        named = {"only-if": self.condition, "unless-restoring": f"!({RESTORING})" if is_restorable else ""}
        conditions = [{"name": name, "expression": readable(text)} for name, text in named.items() if text]
        return {"matchConditions": conditions} if conditions else {}

    def _rule(self, groups: Sequence[str], resources: Sequence[str]) -> dict[str, Any]:
        scope = {"scope": "Namespaced"} if self.namespaced else {}
        return {
            "apiGroups": list(groups),
            "apiVersions": ["*"],
            "operations": list(self.operations),
            "resources": list(resources),
            **scope,
        }


@dataclass(frozen=True, slots=True)
class Binding:
    """Where a policy applies, and what happens to requests that violate it."""

    namespaces: Mapping[str, Any] = field(default_factory=dict)
    """A label selector. Empty: all namespaces."""
    actions: Sequence[str] = ("Deny",)
    suffix: str = ""

    def spec(self, policy: str, actions: Sequence[str] = ()) -> dict[str, Any]:
        """The binding's ``spec``."""
        spec: dict[str, Any] = {"policyName": policy}
        if actions:
            spec["validationActions"] = list(actions)
        if self.namespaces:
            spec["matchResources"] = {"namespaceSelector": dict(self.namespaces)}
        return spec


EVERYWHERE = (Binding(),)


def literal(text: str) -> str:
    """A CEL string literal."""
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'").replace("\n", "\\n") + "'"


def literals(texts: Iterable[str]) -> str:
    """A CEL list of string literals."""
    return f"[{', '.join(map(literal, texts))}]"


HAS_ANNOTATIONS = "object.metadata.?annotations.orValue(null) != null"
"""CEL. Server-side apply passes on the ``annotations: null`` of a custom resource, for which ``has`` is true."""

ANNOTATIONS = f"({HAS_ANNOTATIONS} ? object.metadata.annotations : {{}})"
"""CEL: the annotations of the new object."""

ADD_ANNOTATIONS = f"({HAS_ANNOTATIONS} ? [] : [JSONPatch{{op: 'add', path: '/metadata/annotations', value: {{}}}}])"
"""CEL: the patch that must come before one that adds an annotation."""


def _annotation_path(name: str) -> str:
    return f"'/metadata/annotations/' + jsonpatch.escapeKey({literal(name)})"


def set_annotation(name: str, value: str) -> str:
    """CEL: the patch that sets an annotation to the expression ``value``."""
    return f"[JSONPatch{{op: 'add', path: {_annotation_path(name)}, value: {value}}}]"


def remove_annotation(name: str) -> str:
    """CEL: the patch that removes an annotation, which must exist."""
    return f"[JSONPatch{{op: 'remove', path: {_annotation_path(name)}}}]"


def _head(kind: str, name: str, description: str) -> dict[str, Any]:
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": kind,
        "metadata": {
            "name": PREFIX + name,
            "labels": {"app.kubernetes.io/part-of": "lockflight"},
            "annotations": {f"{GROUP}/about": description},
        },
    }


def has_permission(verb: str, resource: str, name: str, namespace: str = "") -> str:
    """CEL: whether the requester has the permission ``verb`` on ``resource``; ``name`` and ``namespace`` are
    CEL."""
    scope = f".namespace({namespace})" if namespace else ""
    return f"authorizer.group('{GROUP}').resource('{resource}'){scope}.name({name}).check('{verb}').allowed()"


def _variables(variables: Mapping[str, str], expressions: Sequence[str]) -> list[dict[str, str]]:
    """The variables used by ``expressions``, directly or indirectly, in their original order."""
    used_names: set[str] = set()
    pending = list(expressions)
    while pending:
        names = set(re.findall(r"variables\.([A-Za-z]+)", pending.pop())) - used_names
        used_names |= names
        pending += [variables[name] for name in names]
    return [{"name": name, "expression": readable(text)} for name, text in variables.items() if name in used_names]


def validating(
    name: str,
    description: str,
    match: Match,
    variables: Mapping[str, str],
    checks: Sequence[Check],
    bindings: Sequence[Binding] = EVERYWHERE,
) -> Policy:
    """A validating policy and its bindings. Fails closed and applies everywhere unless the bindings say otherwise."""
    policy = _head("ValidatingAdmissionPolicy", name, description) | {
        "spec": {
            "failurePolicy": "Fail",
            "matchConstraints": match.constraints(),
            **match.conditions(),
            "variables": _variables(
                variables, [text for check in checks for text in (check.expression, check.message)]
            ),
            "validations": [
                {
                    "expression": readable(check.expression),
                    "messageExpression": readable(check.message),
                    "message": f"refused by {PREFIX}{name}",
                    "reason": check.reason,
                }
                for check in checks
            ],
        }
    }
    binding_objects = [
        _head("ValidatingAdmissionPolicyBinding", name + binding.suffix, description)
        | {"spec": binding.spec(PREFIX + name, binding.actions)}
        for binding in bindings
    ]
    return [policy, *binding_objects]


def _with_defaults(resources: Mapping[str, Any]) -> dict[str, Any]:
    """Adds the defaults of the API server. Argo CD does not know them and would report a difference."""
    constraints = {"matchPolicy": "Equivalent", **resources}
    if "resourceRules" in constraints:
        constraints["resourceRules"] = [{"scope": "*", **rule} for rule in constraints["resourceRules"]]
    return {**constraints, **{key: constraints.get(key, {}) for key in ("namespaceSelector", "objectSelector")}}


def mutating(  # noqa: PLR0913
    name: str,
    description: str,
    match: Match,
    variables: Mapping[str, str],
    patch: str,
    bindings: Sequence[Binding] = EVERYWHERE,
    *,
    reinvoked: bool = True,
) -> Policy:
    """A mutating policy with one JSON patch, and its bindings.

    ``reinvoked``: it runs a second time after any policy has changed the object, including this one.
    """
    policy = _head("MutatingAdmissionPolicy", name, description) | {
        "spec": {
            "failurePolicy": "Fail",
            "reinvocationPolicy": "IfNeeded" if reinvoked else "Never",
            "matchConstraints": _with_defaults(match.constraints()),
            **match.conditions(),
            "variables": _variables(variables, [patch]),
            "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": readable(patch)}}],
        }
    }
    binding_objects = [
        _head("MutatingAdmissionPolicyBinding", name + binding.suffix, description)
        | {"spec": binding.spec(PREFIX + name)}
        for binding in bindings
    ]
    for obj in binding_objects:
        if "matchResources" in obj["spec"]:
            obj["spec"]["matchResources"] = _with_defaults(obj["spec"]["matchResources"])
    return [policy, *binding_objects]
