"""`adopt`."""

import base64
import gzip
import json
from typing import Any

import pytest
import yaml

from lockflight.api.environment import Environment
from lockflight.api.release import WITHHELD, Release
from lockflight.builders.adoption.build import Builder
from lockflight.operations.common.errors import CliError
from lockflight.policy.rules.effective import merge_baseline
from tests.unit.cli.fakes import FakeApi, run

LIST = "secrets?labelSelector=owner%3Dhelm%2Cstatus%3Ddeployed"


@pytest.fixture(autouse=True)
def unreachable_charts(monkeypatch: pytest.MonkeyPatch) -> None:
    def pull(*_: object) -> None:
        raise CliError("no access")

    monkeypatch.setattr(Builder, "pull", pull)


def stored(name: str, version: str = "1.4.0", config: dict[str, Any] | None = None, **labels: str) -> dict[str, Any]:
    """A Secret as Helm keeps it."""
    chart = {"metadata": {"name": f"{name}-chart", "version": version, "appVersion": f"v{version}"}}
    release = {"name": name, "chart": chart, "config": config}
    packed = base64.b64encode(base64.b64encode(gzip.compress(json.dumps(release).encode()))).decode()
    return {"metadata": {"name": f"sh.helm.release.v1.{name}.v3", "labels": labels}, "data": {"release": packed}}


def api(*secrets: dict[str, Any]) -> FakeApi:
    server = FakeApi()
    server.rbac[LIST] = list(secrets)
    return server


BOTH = (stored("billing", "2.3.1", {"replicaCount": 3, "password": "hunter2"}), stored("payments-web"))
ASKED = ("adopt", "pay-prod", "--env", "production", "--application", "payments")


def test_the_drafts_are_valid_objects() -> None:
    result = run(api(*BOTH), *ASKED, "--tier", "Production", "--charts", "oci://registry.example/c", "-n", "payments")
    assert result.exit_code == 0, result.output
    place, release = (doc for doc in yaml.safe_load_all(result.stdout))
    made, environment = Release.model_validate(release), Environment.model_validate(place)
    assert [(c.name, c.release_name) for c in made.spec.components or ()] == [
        ("billing", "billing"),
        ("web", "payments-web"),
    ]
    assert made.spec.version == "2.3.1"
    assert (made.spec.components or ())[0].values == {"replicaCount": 3, "password": WITHHELD}
    assert environment.target_namespace("payments") == "pay-prod"
    assert merge_baseline(environment, None, (environment,)).problems == ()
    assert (made.metadata.name, made.spec.adopts) == ("payments-2.3.1", "production")
    assert "hunter2" not in result.output
    assert "billing is not compared with its chart, so it may be refused: no access" in result.stderr


def test_an_existing_environment_and_release_are_left_alone() -> None:
    server = api(*BOTH)
    environment, release = yaml.safe_load_all(run(server, *ASKED, "--tier", "Production").stdout)
    del release["spec"]["adopts"]
    server.put(environment)
    server.put(release)

    (drafted,) = yaml.safe_load_all(run(server, *ASKED, "--tier", "Production").stdout)

    assert drafted["metadata"]["name"] == "payments-2.3.1-adopted-production"
    elsewhere = run(server, "adopt", "other", *ASKED[2:], "--tier", "Production")
    assert "deploys payments to pay-prod" in elsewhere.stderr


@pytest.mark.parametrize(("options", "expected"), [((), "billing"), (("--release-name", "new"), "new")])
def test_the_next_release_keeps_the_helm_release_and_may_have_the_same_version(options, expected: str) -> None:
    server = api(BOTH[0])
    environment, adopted = yaml.safe_load_all(run(server, *ASKED, "--tier", "Production").stdout)
    adopted["metadata"]["name"] += "-adopted-production"
    server.put(environment)
    server.put(adopted)
    create = ("release", "create", "--application=payments", "--version=2.3.1", "--chart=oci://registry.example/c")

    assert "created" in run(server, *create, *options).stdout
    assert "unchanged" in run(server, *create, *options).stdout

    (component,) = server.objects["Release", "payments", "payments-2.3.1"]["spec"]["components"]
    assert component["releaseName"] == expected


def test_the_drafted_environment_is_valid_in_every_tier() -> None:
    for tier in ("Local", "Integration", "SystemTest", "UAT", "Production"):
        result = run(api(*BOTH), *ASKED, "--tier", tier)
        place = Environment.model_validate(next(yaml.safe_load_all(result.stdout)))
        assert merge_baseline(place, None, (place,)).problems == (), tier


def test_the_source_of_the_charts_is_required() -> None:
    assert "with your registry" in run(api(*BOTH), *ASKED, "--tier", "UAT").stderr
    refused = run(api(*BOTH), *ASKED, "--tier", "UAT", "--charts", "oci://a/b", "--repo", "https://charts.example")
    assert refused.exit_code == 2
    result = run(api(*BOTH), *ASKED, "--tier", "UAT", "--repo", "https://charts.example", "--only", "billing")
    release = list(yaml.safe_load_all(result.stdout))[1]
    assert release["spec"]["components"][0]["chart"] == {
        "repository": "https://charts.example",
        "name": "billing-chart",
        "version": "2.3.1",
    }


def test_helm_releases_made_by_lockflight_are_not_adopted() -> None:
    mine = stored("payments-api", **{"lockflight.dev/promotion": "uid"})
    result = run(api(mine), *ASKED, "--tier", "UAT")
    assert (result.exit_code, "nothing to adopt in pay-prod" in result.stderr) == (1, True)


def test_missing_and_unreadable_helm_releases_are_reported() -> None:
    missing = run(api(*BOTH), *ASKED, "--tier", "UAT", "--only", "ledger")
    assert "no Helm release ledger to adopt" in missing.stderr
    broken = run(api({"metadata": {"name": "x"}, "data": {"release": "AAAA"}}), *ASKED, "--tier", "UAT")
    assert "Secret x is not readable as a Helm release" in broken.stderr
    odd = run(api(stored("billing", "latest")), *ASKED, "--tier", "UAT")
    assert "give --version" in odd.stderr
