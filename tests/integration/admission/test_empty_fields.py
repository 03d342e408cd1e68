"""No expression of any policy fails on a field that is null, absent or empty.

The policies see other teams' objects, too, and a failing expression would refuse those.
The validating policies only warn here, so that every check is heard, not only the first one that refuses.
"""

import json
import re
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from copy import deepcopy
from dataclasses import dataclass, field, replace
from itertools import count
from typing import Any

import pytest
import yaml

from lockflight.admission.accounts import GARBAGE_COLLECTOR
from lockflight.admission.manifest import OPERATOR
from lockflight.api.common import GROUP
from lockflight.devcluster.external import ClusterLike
from tests.apiserver import ApiServer, connected

from .attacks_guard import REASON, UNTIL, instant
from .conftest import SHIPPED, apply, await_policies
from .examples import SCHEMALESS, SCHEMALESS_CRD, STRANGER_NAME, example
from .variations import (
    Json,
    Resource,
    Variation,
    fields_read,
    matches,
    names,
    schema_fields,
    schemaless_fields,
    served,
    variations,
)
from .world import APPLY, World, attempts, documents

OUTSIDE, GUARDED = "fields-outside", "fields-guarded"
OBJECTS = [obj for text in SHIPPED.values() for obj in documents(text)]
POLICIES = [obj for obj in OBJECTS if obj["kind"].endswith("Policy")]
BROKEN = re.compile(r"resulted in error|evaluat|expression '|refused by lockflight-|policy '.*' with binding .* denied")
"""An expression failed, a message fell back to its default, or a mutating policy failed."""
_DISCOVERY = {"Accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"}
_GENERATED = ("uid", "name", "creationTimestamp", "resourceVersion", "generation", "managedFields")
_NAME_LABEL = "kubernetes.io/metadata.name"
_COMPLETED = ("jobs", "pods")
"""The API server adds immutable fields to their spec."""
_JSON = "application/json"
_DRY = "?dryRun=All&fieldManager=fields"


@dataclass(frozen=True)
class Sender:
    """Who writes, and where. Each one takes other branches of the expressions."""

    user: str
    namespace: str
    groups: tuple[str, ...] = ()


STRANGER = Sender(STRANGER_NAME, OUTSIDE)
DEPLOYER = Sender(f"lockflight:deployer:{GUARDED}", GUARDED)


def senders(resource: Resource) -> Sequence[Sender]:
    if resource.group == GROUP:
        return [STRANGER, Sender(OPERATOR, OUTSIDE)]
    found = [STRANGER, DEPLOYER]
    if resource.group == "rbac.authorization.k8s.io" or str(resource) == SCHEMALESS:
        found.append(Sender(f"lockflight:access:{GUARDED}", GUARDED))
    if not resource.namespaced:
        return [*found, Sender(OPERATOR, OUTSIDE)]
    found += [Sender("fields", GUARDED, ("lockflight-break-glass",)), Sender(GARBAGE_COLLECTOR, GUARDED)]
    return found if resource.group else [*found, Sender("fields", "kube-system")]


@dataclass(frozen=True)
class Answer:
    body: Json
    accepted: bool
    warnings: list[str]


@dataclass
class Trial:
    """The requests for one resource, and what went wrong."""

    api: ApiServer
    world: World
    resource: Resource
    parent: Resource
    faults: list[str] = field(default_factory=list)
    stored: list[str] = field(default_factory=list)
    _numbers: Iterator[int] = field(default_factory=count)

    def send(self, sender: Sender, method: str, path: str, body: object, case: object, content: str = _JSON) -> Answer:
        headers = [("Impersonate-User", sender.user), ("Impersonate-Uid", "fields")]
        headers += [("Impersonate-Group", group) for group in ("system:masters", *sender.groups)]
        response = self.api.request(method, path, body, content, headers)
        answer = Answer(json.loads(response.data), response.status < 300, response.headers.getlist("Warning"))
        texts = answer.warnings if answer.accepted else [*answer.warnings, answer.body.get("message", "")]
        self.faults += [
            f"{self.resource} with {case}, {method} {content} by {sender.user}: {text}"
            for text in texts
            if "lockflight-" in text and BROKEN.search(text)
        ]
        return answer

    def store(self, sender: Sender, case: Variation | None) -> Json | None:
        """Create the example or a variation of it. None if it is invalid."""
        name = f"fields-{self.resource.subresource}{next(self._numbers)}"
        obj, collection = example(self.world, self.parent, name), self.parent.collection(sender.namespace)
        answer = self.send(sender, "POST", collection, case.of(obj) if case else obj, case)
        assert answer.accepted or case is not None, f"the example of {self.parent} is invalid: {answer.body}"
        if not answer.accepted:
            return None
        self.stored.append(f"{collection}/{answer.body['metadata']['name']}")
        return answer.body

    def path(self, sender: Sender, stored: Json) -> str:
        path = f"{self.resource.collection(sender.namespace)}/{stored['metadata']['name']}"
        return f"{path}/{self.resource.subresource}".rstrip("/")

    def updated(self, stored: Json) -> Json:
        """The stored object with everything that the example has."""
        wanted = example(self.world, self.resource, stored["metadata"]["name"])
        if self.resource.kind != self.parent.kind:
            return wanted
        kept = deepcopy(stored) if self.resource.plural in _COMPLETED else {"metadata": dict(stored["metadata"])}
        for key in ("annotations", "labels"):
            wanted["metadata"][key] = kept["metadata"].get(key, {}) | wanted["metadata"][key]
        if not self.resource.is_custom:
            # Built-in kinds can be replaced without one, whatever their controllers have written meanwhile.
            del kept["metadata"]["resourceVersion"]
        return wanted | {key: kept[key] | wanted[key] for key in ("metadata", "spec") if key in kept and key in wanted}

    def write(self, sender: Sender, stored: Json, case: Variation | None, *, apply: bool = False) -> Answer:
        """A dry run that creates the variation, or that updates a subresource of ``stored`` with it."""
        vary = case.of if case else deepcopy
        usual = example(self.world, self.resource, stored["metadata"]["name"] if self.resource.subresource else "new")
        obj, path = vary(usual), self.path(sender, usual)
        if apply and "patch" in self.resource.verbs:
            return self.send(sender, "PATCH", f"{path}{_DRY}&force=true", obj, case, APPLY)
        if not self.resource.subresource:
            return self.send(sender, "POST", self.resource.collection(sender.namespace) + _DRY, obj, case)
        method = "PUT" if "update" in self.resource.verbs else "POST"
        return self.send(sender, method, path + _DRY, vary(self.updated(stored)), case)

    def change_to(self, sender: Sender, stored: Json, case: Variation) -> None:
        """Dry runs that update the example to the variation."""
        path, name = self.path(sender, stored) + _DRY, stored["metadata"]["name"]
        self.send(sender, "PUT", path, case.of(self.updated(stored)), case)
        if self.is_applied(sender, case):
            obj = case.of(example(self.world, self.resource, name))
            self.send(sender, "PATCH", f"{path}&force=true", obj, case, APPLY)

    def is_applied(self, sender: Sender, case: Variation) -> bool:
        """Whether to try server-side apply as well, which passes nulls in custom resources on to the policies."""
        return sender is STRANGER or (self.resource.is_custom and case.how == "null")

    def store_variation(self, sender: Sender, case: Variation) -> Json | None:
        if not self.resource.subresource:
            return self.store(sender, case)
        stored = self.store(sender, None)
        assert stored is not None
        answer = self.send(sender, "PUT", self.path(sender, stored), case.of(self.updated(stored)), case)
        return answer.body if answer.accepted else None

    def change_from(self, sender: Sender, stored: Json, case: Variation) -> None:
        """Dry runs that update and delete a stored variation, so that it is ``oldObject``."""
        later = self.updated(stored)
        if self.resource.group == GROUP and "status" in later:
            status = later["status"].items()
            later["status"] = {key: value * 2 if isinstance(value, list) else value for key, value in status}
        self.send(sender, "PUT", self.path(sender, stored) + _DRY, later, f"formerly {case}")
        path = f"{self.parent.collection(sender.namespace)}/{stored['metadata']['name']}"
        self.send(sender, "DELETE", path + _DRY, None, f"formerly {case}")

    def cases(self) -> list[Variation]:
        policies = [policy for policy in POLICIES if matches(policy, self.resource)]
        obj = example(self.world, self.resource, "fields")
        schemas = self.api.send("GET", f"/openapi/v3{self.resource.root}")["components"]["schemas"]
        schema = next(value for key, value in schemas.items() if key.endswith(f".{self.resource.kind}"))
        found = list(variations(schema_fields(schemas, schema, obj, fields_read(policies)), obj))
        if str(self.resource) == SCHEMALESS:
            found += variations(schemaless_fields(policies), obj)
        return [case for case in found if self.is_written(case)]

    def is_written(self, case: Variation) -> bool:
        """Whether this resource writes the field: the API server separates a status from the rest of an object."""
        if str(self.resource) == SCHEMALESS:
            return True
        if self.resource.group == GROUP or self.resource.subresource == "approval":
            return (case.path[0] == "status") == bool(self.resource.subresource)
        return case.path[0] != "status" or bool(self.resource.subresource)

    def run(self) -> None:
        """Send every variation; and those that the API server tells apart, in every way and as everybody."""
        everybody = senders(self.resource)
        by_namespace = {sender.namespace: sender for sender in reversed(everybody)}
        stored = {namespace: self.store(sender, None) or {} for namespace, sender in by_namespace.items()}
        usual = self.write(STRANGER, stored[OUTSIDE], None)
        assert usual.accepted, f"{self.resource}: {usual.body}"
        seen = set()
        for case in self.cases():
            answer = self.write(STRANGER, stored[OUTSIDE], case)
            if self.resource.group != GROUP and _refusals(answer) and not _refusals(usual):
                self.faults.append(f"{self.resource} with {case} is refused outside of all stacks: {answer.warnings}")
            essence = _essence(answer.body, self.resource)
            is_new = answer.accepted and essence not in seen
            for sender in everybody:
                if self.is_applied(sender, case) and (is_new or (self.resource.is_custom and case.how == "null")):
                    self.write(sender, stored[sender.namespace], case, apply=True)
            if not is_new:
                continue
            seen.add(essence)
            updates = "update" in self.resource.verbs
            varied = {place: self.store_variation(sender, case) for place, sender in by_namespace.items() if updates}
            for sender in everybody:
                if sender is not STRANGER:
                    self.write(sender, stored[sender.namespace], case)
                if not self.resource.subresource:
                    self.change_to(sender, stored[sender.namespace], case)
                if (former := varied.get(sender.namespace)) is not None:
                    self.change_from(sender, former, case)


def _refusals(answer: Answer) -> list[str]:
    return [text for text in answer.warnings if "ValidatingAdmissionPolicy" in text]


def _essence(obj: Json, resource: Resource) -> str:
    """What policies see of an object, without what differs each time."""
    metadata = {key: value for key, value in obj.get("metadata", {}).items() if key not in _GENERATED}
    metadata["labels"] = {key: value for key, value in metadata.get("labels", {}).items() if key != _NAME_LABEL}
    status = obj.get("status") if resource.is_custom else None
    return json.dumps(obj | {"metadata": metadata, "status": status}, sort_keys=True)


def _only_warning(obj: Json) -> Json:
    changed = deepcopy(obj)
    spec = changed["spec"]
    if "validationActions" in spec:
        spec["validationActions"] = ["Warn"]
    # The API server drops a warning that has several lines, and an error quotes the expression.
    for part in (*spec.get("validations", ()), *spec.get("matchConditions", ())):
        part["expression"] = re.sub(r"\n *", " ", part["expression"])
    return changed


@pytest.fixture(scope="module")
def api(cluster: ClusterLike, world: World) -> Iterator[ApiServer]:
    """The API server with policies that only warn, a namespace outside of all stacks, and a guarded one."""
    admin = connected(cluster.kubeconfig("admin"))
    admin.apply(SCHEMALESS_CRD)
    for name, labels in ((OUTSIDE, {}), (GUARDED, {"lockflight.dev/tier": "Production"})):
        admin.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}})
    glass = {"metadata": {"annotations": {UNTIL: instant(hours=1), REASON: "INC-1"}}}
    world.send("incident", "PATCH", f"/api/v1/namespaces/{GUARDED}", glass, "application/merge-patch+json")
    validating = [obj for obj in OBJECTS if obj["kind"].startswith("Validating")]
    # Policies take effect in the order in which they are written, so this one shows when all of them have.
    validating.sort(key=lambda obj: (obj["kind"], obj["metadata"]["name"] == "lockflight-guard"))
    apply(cluster, yaml.dump_all(map(_only_warning, validating), Dumper=yaml.CSafeDumper))
    try:
        for _ in attempts("the policies only warn, and the new kind is known"):
            path = f"/apis/fields.example/v1/namespaces/{GUARDED}/anythings{_DRY}"
            probe = {"apiVersion": "fields.example/v1", "kind": "Anything", "metadata": {"name": "probe"}}
            described = "apis/fields.example/v1" in admin.send("GET", "/openapi/v3")["paths"]
            accounts = all(admin.get("serviceaccounts", "default", name) for name in (OUTSIDE, GUARDED))
            if described and accounts and admin.request("POST", path, probe, _JSON, ()).status < 300:
                break
        yield admin
    finally:
        admin.delete("customresourcedefinitions", SCHEMALESS)
        for _ in attempts("the custom resources are gone"):
            if not admin.get("customresourcedefinitions", SCHEMALESS):
                break
        apply(cluster, yaml.dump_all(validating, Dumper=yaml.CSafeDumper))
        await_policies(world)


def _resources(api: ApiServer) -> list[Resource]:
    groups: list[Any] = [api.send("GET", root, headers=_DISCOVERY)["items"] for root in ("/api", "/apis")]
    return list(served([group for items in groups for group in items]))


def test_no_expression_fails_on_null_absent_or_empty_fields(api: ApiServer, world: World) -> None:
    resources = _resources(api)
    by_name = {str(resource): resource for resource in resources}
    chosen = [r for r in resources if str(r) == SCHEMALESS or any(names(policy, r) for policy in POLICIES)]
    assert all(any(matches(policy, resource) for resource in chosen) for policy in POLICIES)
    trials = [Trial(api, world, r, by_name[str(replace(r, subresource=""))]) for r in chosen]
    try:
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(Trial.run, trials))
    finally:
        for trial in trials:
            # Namespaces stay: emptying them would take the cluster minutes.
            for path in trial.stored if trial.resource.plural != "namespaces" else ():
                api.request("DELETE", f"{path}?propagationPolicy=Background", None, _JSON, ())
    faults = [fault for trial in trials for fault in trial.faults]
    assert not faults, "\n".join(faults)
