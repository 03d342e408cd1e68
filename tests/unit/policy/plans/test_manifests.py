"""A rendered chart becomes the objects that Helm sends to the API server."""

import pytest

from lockflight.policy.plans.manifests import MOST_OBJECTS, ManifestError, read_manifest


def kinds(text: str) -> list[str]:
    return [f"{obj['apiVersion']}/{obj['kind']}" for obj in read_manifest(text)]


def test_empty_documents_are_skipped() -> None:
    assert kinds("---\n# only a comment\n---\napiVersion: v1\nkind: Service\n---\n") == ["v1/Service"]


def test_lists_are_expanded() -> None:
    text = """
apiVersion: v1
kind: ConfigMap
metadata: {name: feature-flags}
items:
- {apiVersion: v1, kind: Service}
- {apiVersion: v1, kind: ConfigMap, items: [{apiVersion: networking.k8s.io/v1, kind: Ingress}]}
"""
    assert kinds(text) == ["v1/Service", "networking.k8s.io/v1/Ingress"]


def test_items_inherit_the_kind_of_their_list() -> None:
    assert kinds("{apiVersion: v1, kind: SecretList, items: [{metadata: {name: a}}]}") == ["v1/Secret"]


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("just text", "not a Kubernetes object"),
        ("{apiVersion: v1}", "it has no kind"),
        ("{kind: Service}", "it has no apiVersion"),
        ("{apiVersion: v1, kind: 5}", "it has no kind"),
        ("{apiVersion: v1, kind: ConfigMap, items: {a: b}}", "items must be a list"),
        ("{apiVersion: v1, kind: ConfigMap, items: null}", "items must be a list"),
        ("{apiVersion: v1, kind: List, items: [text]}", "not a Kubernetes object"),
        ("{apiVersion: v1, kind: Service, metadata: []}", "metadata must be an object"),
        ("{apiVersion: v1, kind: Service, metadata: {name: 5}}", "metadata.name must be a string: put it in quotes"),
        ("{apiVersion: v1, kind: Service, metadata: {labels: []}}", "metadata.labels must be an object"),
        ("kind: [", r"not valid YAML for Kubernetes \(line 2 of the output\)"),
    ],
)
def test_invalid_objects_are_refused(text: str, problem: str) -> None:
    with pytest.raises(ManifestError, match=problem):
        read_manifest(text)


def test_the_number_of_objects_is_limited() -> None:
    with pytest.raises(ManifestError, match="more than 2,000 objects: split the chart"):
        read_manifest("---\n{apiVersion: v1, kind: Service}\n" * (MOST_OBJECTS + 1))


def test_a_list_whose_loop_renders_nothing_is_empty() -> None:
    assert read_manifest("apiVersion: v1\nkind: List\nitems:\n") == ()
