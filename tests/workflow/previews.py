"""Runs `diff -f` in a world in memory, whose registry and Helm stand in for those of the person."""

import asyncio
import json
from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import yaml
from click.testing import Result

from lockflight.adapters.helm_program import Capabilities
from tests.unit.charts.helm import HELM
from tests.workflow.terminal import run_as
from tests.workflow.world import FakeWorld


def manifest(fake: FakeWorld, kind: str, name: str, spec: Mapping[str, Any]) -> dict[str, Any]:
    """An object as it is in Git."""
    metadata = {"name": name, "namespace": fake.stack}
    return {"apiVersion": "lockflight.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec}


async def preview(fake: FakeWorld, *documents: Mapping[str, Any], options: str = "", person: str = "jo") -> Result:
    """The result for a file with the documents. It must write nothing."""
    helm = SimpleNamespace(
        charts=fake.charts,
        capabilities=Capabilities("v1.36.0", ()),
        rendered=fake.helm.render,
        looks_up=lambda _chart: False,
        images=lambda _mirrors, _hosts: fake.images,
    )
    before = json.dumps(list(fake.cluster.stored().values()), default=str)
    with TemporaryDirectory() as folder, patch("lockflight.cli.plans.preview.own_helm", return_value=helm):
        await asyncio.to_thread(Path(folder, "delivery.yaml").write_text, yaml.safe_dump_all(documents))
        result = await run_as(fake, person, ["diff", "-f", folder, "--helm", str(HELM), *options.split()], fake.stack)
    assert json.dumps(list(fake.cluster.stored().values()), default=str) == before
    return result
