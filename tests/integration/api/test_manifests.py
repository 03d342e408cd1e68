"""Lockflight reads manifests as the API server does."""

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from lockflight.devcluster.external import ClusterLike
from lockflight.policy.common.yaml import YamlError, read_document
from lockflight.policy.plans.manifests import ManifestError, read_manifest

from .server import NAMESPACE, RefusedError, Server

# A value of free form in an object of ours is stored as it was read.
RELEASE = """apiVersion: lockflight.dev/v1alpha1
kind: Release
metadata: {name: read, namespace: rules}
spec:
  application: read
  version: 1.0.0
  components:
  - name: app
    chart: {oci: oci://registry.example/app, version: 1.0.0}
    values:
"""

ODD = st.sampled_from(
    [
        *("yes", "no", "on", "off", "y", "n", "~", "null", "NULL", "True", "=", "<<", "-", "--", ".."),
        *("0777", "08", "0o17", "0x1F", "0b11", "1_000", "0_1", "1e3", "1E-3", "1e999", "18446744073709551615"),
        *("1.50", ".5", "5.", "-0", "+7", ".inf", "-.INF", ".nan", "12:30", "2026-12-01", "2026-12-01T09:00:00Z"),
        *("'x'", '"yes"', "!!str 5", "!!int '5'", "[a, 1]", "{a: yes}", "&a [b]", "|\n        text"),
    ]
)
PLAIN = st.text("0123456789abefinxoyEN+-._~", min_size=1, max_size=7)
BOUNDED = settings(max_examples=150, deadline=None)


def as_server_reads(server: Server, text: str) -> object:
    """The values that the API server would store; None if it refuses them."""
    try:
        stored = server.try_create_text("releases", text)
    except RefusedError:
        return None
    return _numbers(stored["spec"]["components"][0].get("values"))


def _numbers(value: object) -> object:
    """Python reads large JSON numbers exactly, but the API server as floats."""
    if isinstance(value, dict):
        return {key: _numbers(member) for key, member in value.items()}
    if isinstance(value, list):
        return [_numbers(member) for member in value]
    return float(value) if isinstance(value, int) and abs(value) >= 2**63 else value


def as_lockflight_reads(text: str) -> object:
    try:
        values = read_document(text)["spec"]["components"][0]["values"]
        # Anything but an object is refused by the schema.
        return values if isinstance(values, dict) else None
    except YamlError:
        return None


@BOUNDED
@given(st.lists(ODD | PLAIN, min_size=1, max_size=6))
@example([".0_0", ".1_5e1_0", "._5", ".5_", ".5__0", ".5_e1", ".5e_1", "-._5", "1_._5", "1e1_0", "0_x_1", "_1"])
@example([".5e999", "0b-11", "0b+1", "-0b-1", "0B-1", "0_8", "+_", "1" * 5000, "+18446744073709551615"])
def test_scalars_are_read_as_the_api_server_reads_them(server: Server, scalars: list[str]) -> None:
    text = RELEASE + "".join(f"      k{number}: {scalar}\n" for number, scalar in enumerate(scalars))
    assert as_lockflight_reads(text) == as_server_reads(server, text)


@BOUNDED
@given(st.lists(st.tuples(ODD | PLAIN, st.integers(0, 9)), min_size=1, max_size=4))
@example([(".0_0", 0)])
@example([(".2_5", 0), ("1e0_1", 1), ("0_8", 2), ("._5", 3)])
def test_keys_are_read_as_the_api_server_reads_them_or_refused(server: Server, pairs: list[tuple[str, int]]) -> None:
    text = RELEASE + "".join(f"      {key}: {value}\n" for key, value in pairs)
    found = as_lockflight_reads(text)
    assert found is None or found == as_server_reads(server, text)


MERGES = st.lists(
    st.sampled_from(["<<: *one", "<<: *two", "<<: [*one, *two]", "a: 3", "b: 4", "<<: {a: 5, <<: *two}", "c: *one"]),
    min_size=1,
    max_size=5,
)


@BOUNDED
@given(MERGES)
def test_merged_objects_are_read_as_the_api_server_reads_them(server: Server, members: list[str]) -> None:
    anchors = "      one: &one {a: 1, b: 1}\n      two: &two {a: 2, c: 2}\n"
    text = f"{RELEASE}{anchors}      found: {{{', '.join(members)}}}\n"
    assert as_lockflight_reads(text) == as_server_reads(server, text)


def config(name: str, more: str = "") -> str:
    return f"{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}, namespace: {NAMESPACE}}}{more}}}"


SHAPES = {
    "alone": lambda n: config(f"a{n}"),
    "in a list": lambda n: f"{{apiVersion: v1, kind: List, items: [{config(f'b{n}')}, {config(f'c{n}')}]}}",
    "inheriting": lambda n: (
        f"{{apiVersion: v1, kind: ConfigMapList, items: [{{metadata: {{name: d{n}, namespace: {NAMESPACE}}}}}]}}"
    ),
    "hidden": lambda n: config(f"e{n}", f", items: [{config(f'f{n}')}]"),
    "nothing": lambda _: "# only a comment",
    "two at once": lambda n: f"{config(f'g{n}')}\n{config(f'h{n}')}",
}


@pytest.mark.usefixtures("server")
@settings(max_examples=12, deadline=None)
@given(
    st.lists(st.sampled_from(sorted(SHAPES)), min_size=1, max_size=6), st.sampled_from(["---", "--- # next", "---   "])
)
def test_lockflight_sees_the_same_objects_as_helm(cluster: ClusterLike, shapes: list[str], separator: str) -> None:
    """kubectl parses manifests with the same library as Helm."""
    text = "".join(f"{separator}\n{SHAPES[shape](number)}\n" for number, shape in enumerate(shapes))
    try:
        seen = {obj["metadata"]["name"] for obj in read_manifest(text)}
    except ManifestError:
        # Helm would see the first of the two only.
        assert "two at once" in shapes
        return
    if not seen:
        return
    sent = cluster.kubectl("create", "--dry-run=server", "-o", "name", "-f", "-", stdin=text).split()
    assert {name.removeprefix("configmap/") for name in sent} == seen
