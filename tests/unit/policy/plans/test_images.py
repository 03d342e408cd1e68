"""Names of images, and where rendered objects name them."""

from typing import Any

import pytest

from lockflight.policy.plans.images import images_of, parse_image, repository_of, tag_of, with_images, without_tag

DIGEST = "sha256:" + "a" * 64


@pytest.mark.parametrize(
    ("image", "meant"),
    [
        ("nginx", "docker.io/library/nginx:latest"),
        ("nginx:1.27", "docker.io/library/nginx:1.27"),
        ("bitnami/redis:7", "docker.io/bitnami/redis:7"),
        ("index.docker.io/bitnami/redis:7", "docker.io/bitnami/redis:7"),
        (f"quay.io/team/app:1.0@{DIGEST}", "quay.io/team/app:1.0"),
        ("localhost/app", "localhost/app:latest"),
        ("registry:5000/team/app:1", "registry:5000/team/app:1"),
        ("127.0.0.1:5000/app:1", "127.0.0.1:5000/app:1"),
        ("", None),
        ("Nginx:1", None),
        ("nginx:a b", None),
        ("https://example.com/logo.png", None),
        ("registry.example/../app:1", None),
        ("registry.example/app?x:1", None),
    ],
)
def test_image_names_are_parsed_like_in_a_container_runtime(image: str, meant: str | None) -> None:
    found = parse_image(image)
    assert (str(found) if found else None) == meant


def test_the_parts_of_an_image_name() -> None:
    image = f"registry:5000/team/app:1.0@{DIGEST}"
    assert (tag_of(image), repository_of(image)) == ("1.0", "registry:5000/team/app")
    assert without_tag(image) == f"registry:5000/team/app@{DIGEST}"


def custom(group: str, kind: str, spec: dict[str, Any]) -> dict[str, Any]:
    return {"apiVersion": f"{group}/v1", "kind": kind, "spec": spec}


@pytest.mark.parametrize(
    ("obj", "found"),
    [
        (custom("monitoring.coreos.com", "Prometheus", {"image": "a:1", "thanos": {"image": "b:1"}}), {"a:1", "b:1"}),
        (
            custom("monitoring.coreos.com", "Alertmanager", {"image": "a:1", "containers": [{"image": "b:1"}]}),
            {"a:1", "b:1"},
        ),
        (custom("kubevirt.example", "VirtualMachine", {"image": "ubuntu:24.04"}), set()),
        ({"apiVersion": "v1", "kind": "ConfigMap", "data": {"image": "a:1"}}, set()),
    ],
)
def test_known_image_fields_of_custom_resources_count(obj: dict[str, Any], found: set[str]) -> None:
    assert set(images_of(obj)) == found
    replaced = with_images([obj], dict.fromkeys(found, f"new@{DIGEST}"))
    assert set(images_of(replaced[0])) == ({f"new@{DIGEST}"} if found else set())


def test_replacing_images_changes_nothing_else() -> None:
    pod = {"kind": "Pod", "spec": {"containers": [{"name": "a", "image": "a:1"}, {"name": "b", "image": "b:1"}]}}
    (new,) = with_images([pod], {"a:1": "c:1"})
    assert new["spec"]["containers"] == [{"name": "a", "image": "c:1"}, {"name": "b", "image": "b:1"}]
    assert set(images_of(pod)) == {"a:1", "b:1"}
