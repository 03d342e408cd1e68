"""What CI builds and signs, where production asks for signatures."""

import hashlib
from typing import Any

from lockflight.api.signatures import SLSA_V1
from tests.simulation.judge.model import Release
from tests.simulation.judge.scans import own_image
from tests.workflow.world import FakeWorld

_KEY = "-----BEGIN PUBLIC KEY-----\nYnVpbGQ=\n-----END PUBLIC KEY-----\n"
ENTRY = {
    "trust": {"keys": [{"name": "build", "pem": _KEY}]},
    "artifacts": [{"match": "registry.example/*", "signers": ["build"], "provenance": True}],
}


def _hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def _image(facts: Release) -> str:
    return f"registry.example/app@{own_image(facts)}"


def build(spec: dict[str, Any], facts: Release) -> None:
    """Give the release a commit, and an image of its own."""
    source = {"repository": "https://git.example/bank/payments", "revision": _hash(facts.version)[:40]}
    spec["source"] = source | spec["source"]
    for component in spec["components"]:
        component["values"] = component["values"] | {"image": _image(facts)}


def sign(world: FakeWorld, spec: dict[str, Any], facts: Release) -> None:
    """All releases have the same chart, which so gets provenance for each of their commits."""
    source, chart = spec["source"], world.chart()
    commits = {f"{chart['oci']}@{world.charts.publish(chart['oci'], chart['version'])}": source["revision"]}
    if facts.is_signed:
        commits[_image(facts)] = "e" * 40 if facts.flaw == "commit" else source["revision"]
    for reference, commit in commits.items():
        origin = {"stated_repository": source["repository"], "stated_commit": commit}
        world.artifact_signatures.sign(reference, pem=_KEY)
        world.artifact_signatures.sign(reference, SLSA_V1, pem=_KEY, **origin)
