"""Objects with null, absent and empty fields, derived from the match rules and expressions of the shipped policies."""

import re
from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from typing import Any, Literal

Json = dict[str, Any]
Path = tuple[str | int, ...]

_FIELD = re.compile(r"\.\??([A-Za-z]\w*)\b(?!\()|\[\?'(\w+)'\]")
_CHAIN = re.compile(r"\b(?:object|oldObject)\)?((?:\.\??[A-Za-z]\w*\b(?!\())+)")
_LITERAL = re.compile(r"'((?:\\.|[^'\\])*)'")
_EMPTY: Mapping[str, object] = {"array": [], "object": {}, "string": "", "integer": 0, "boolean": False}
MAX_DEPTH = 6


@dataclass(frozen=True)
class Resource:
    """A resource or subresource that the API server serves."""

    group: str
    version: str
    plural: str
    subresource: str
    kind: str
    namespaced: bool
    verbs: frozenset[str]

    def __str__(self) -> str:
        """As policies and the guard's writers name it."""
        return "/".join(filter(None, (".".join(filter(None, (self.plural, self.group))), self.subresource)))

    @property
    def is_custom(self) -> bool:
        """Whether a CustomResourceDefinition defines it."""
        return "." in self.group and not self.group.endswith(".k8s.io")

    @property
    def root(self) -> str:
        """The path of its API version."""
        return f"/apis/{self.group}/{self.version}" if self.group else f"/api/{self.version}"

    def collection(self, namespace: str) -> str:
        """The path at which objects are created."""
        return f"{self.root}/namespaces/{namespace}/{self.plural}" if self.namespaced else f"{self.root}/{self.plural}"


def served(discovery: Sequence[Json]) -> Iterator[Resource]:
    """The resources that can be written, from the groups of aggregated discovery."""
    for group in discovery:
        version = group["versions"][0]
        for resource in version.get("resources", ()):
            for part in (resource, *resource.get("subresources", ())):
                kind = part.get("responseKind", {}).get("kind", "")
                # Options are those of CONNECT, which has no object.
                if {"create", "update"} & set(part["verbs"]) and not kind.endswith("Options"):
                    yield Resource(
                        group["metadata"].get("name", ""),
                        version["version"],
                        resource["resource"],
                        part.get("subresource", ""),
                        kind,
                        resource["scope"] == "Namespaced",
                        frozenset(part["verbs"]),
                    )


def expressions(policy: Json) -> list[str]:
    """All CEL of a policy, without its messages."""
    spec = policy["spec"]
    parts = (*spec.get("matchConditions", ()), *spec.get("variables", ()), *spec.get("validations", ()))
    return [part["expression"] for part in (*parts, *(each["jsonPatch"] for each in spec.get("mutations", ())))]


def matches(policy: Json, resource: Resource) -> bool:
    """Whether a match rule of the policy covers the resource."""
    return any(_covers(rule, resource, wildcard=True) for rule in policy["spec"]["matchConstraints"]["resourceRules"])


def names(policy: Json, resource: Resource) -> bool:
    """Whether the policy singles out the resource: in a match rule, or in an expression behind a wildcard."""
    if any(_covers(rule, resource, wildcard=False) for rule in policy["spec"]["matchConstraints"]["resourceRules"]):
        return True
    literals = {text for expression in expressions(policy) for text in _LITERAL.findall(expression)}
    return matches(policy, resource) and str(resource) in literals


def _covers(rule: Json, resource: Resource, *, wildcard: bool) -> bool:
    exact = "/".join(filter(None, (resource.plural, resource.subresource)))
    patterns = {exact, f"{resource.plural}/*", *(["*/*"] if wildcard else [])}
    return bool({"*", resource.group} & set(rule["apiGroups"]) and patterns & set(rule["resources"]))


def fields_read(policies: Sequence[Json]) -> frozenset[str]:
    """The names of all fields that expressions of the policies select."""
    texts = (expression for policy in policies for expression in expressions(policy))
    return frozenset(name for text in texts for match in _FIELD.findall(text) for name in match if name)


def schemaless_fields(policies: Sequence[Json]) -> Iterator[tuple[Path, object]]:
    """The paths that expressions read from an object, for a custom resource that may contain anything there."""
    texts = (expression for policy in policies for expression in expressions(policy))
    chains = {tuple(re.findall(r"\w+", chain)) for text in texts for chain in _CHAIN.findall(text)}
    for path in sorted({chain[:length] for chain in chains for length in range(1, len(chain) + 1)}):
        if path[0] not in ("kind", "metadata"):
            yield path, {}


def schema_fields(
    schemas: Json, schema: Json, example: object, read: frozenset[str], path: Path = ()
) -> Iterator[tuple[Path, object]]:
    """Path and empty value of every field of the OpenAPI schema that expressions can reach.

    Lists and maps are entered where the example has entries.
    """
    while "$ref" in schema or "allOf" in schema:
        schema = schema["allOf"][0] if "allOf" in schema else schemas[schema["$ref"].rpartition("/")[2]]
    if path:
        yield path, _EMPTY.get(schema.get("type", "object"))
    if len(path) == MAX_DEPTH:
        return
    entries = example if isinstance(example, dict) else {}
    if isinstance(example, list) and example:
        yield from schema_fields(schemas, schema["items"], example[0], read, (*path, 0))
    elif isinstance(schema.get("additionalProperties"), dict):
        for key in entries:
            yield (*path, key), ""
    for name, child in schema.get("properties", {}).items():
        if name in read and (*path, name) not in (("kind",), ("metadata", "namespace")):
            yield from schema_fields(schemas, child, entries.get(name), read, (*path, name))


@dataclass(frozen=True)
class Variation:
    """One field of an object, changed."""

    path: Path
    how: Literal["null", "absent", "empty"]
    empty: object = None

    def __str__(self) -> str:
        return f"{'.'.join(map(str, self.path))} {self.how}"

    def of(self, obj: Json) -> Json:
        """A copy of the object with this change. Missing parents are added."""
        changed = deepcopy(obj)
        parent: Any = changed
        for step in self.path[:-1]:
            if isinstance(step, str) and parent.get(step) is None:
                parent[step] = {}
            elif isinstance(step, int) and not parent:
                return deepcopy(obj)
            parent = parent[step]
        last = self.path[-1]
        if isinstance(last, int) and not parent:
            return deepcopy(obj)
        if self.how != "absent":
            parent[last] = None if self.how == "null" else deepcopy(self.empty)
        elif isinstance(last, int) or last in parent:
            del parent[last]
        else:
            return deepcopy(obj)
        if self.path == ("metadata", "name"):
            changed["metadata"]["generateName"] = "generated-"
        return changed


def variations(fields: Iterator[tuple[Path, object]], example: Json) -> Iterator[Variation]:
    """Each field as null, absent and empty, unless the example already is that way."""
    for path, empty in fields:
        for variation in (Variation(path, "null"), Variation(path, "absent"), Variation(path, "empty", empty)):
            if variation.of(example) != example:
                yield variation
