"""``--wait`` ends at once if the release will not get there by itself, and only then."""

from typing import Any
from unittest.mock import Mock

import pytest
from click.testing import Result

from lockflight.operations.common.errors import NotFoundError
from lockflight.operations.common.manifests import Manifest
from tests.unit.cli.fakes import DIGEST, Clock, FakeApi, change, data, environment, promotion, proof, release, run

CREATE = ("release", "create", "--application", "payments", "--version", "2.4.0", "--branch", "main", "--tag", "v2.4.0")
CHART = ("--chart", "oci://registry.example/charts/payments:2.4.0", "--digest", DIGEST)
FINISHED = {"finishedAt": "2026-11-24T11:59:00Z"}
ORDER = [{"name": "Order", "outcome": "Waiting", "reason": "UpstreamNotPassed", "message": "not passed"}]
SOURCE = {"branch": "main", "tag": "v2.4.0"}
HOLD = {"reason": "maintenance"}


def stack(*objects: Manifest, **integration: Any) -> FakeApi:
    environments = (
        environment("integration", "Integration", **integration),
        environment("side", "Integration", promotesFrom=[]),
        environment("test", "SystemTest", promotesFrom=["integration"]),
        environment("either", "SystemTest", promotesFrom=["integration", "side"], require="Any"),
        environment("uat", "UAT", promotesFrom=["test"]),
    )
    return FakeApi(*environments, release("2.4.0", source=SOURCE), *objects)


def wait(api: FakeApi, to: str, clock: Clock) -> Result:
    return run(api, *CREATE, *CHART, "--wait", to, "--timeout", "2s", clock=clock)


def failed(to: str = "integration", phase: str = "RolledBack") -> Manifest:
    return promotion("2.4.0", to, phase, **FINISHED)


HIGHER = (release("2.5.0"), promotion("2.5.0", "integration", "Succeeded"))


@pytest.mark.parametrize(
    ("api", "to", "cause"),
    [
        (stack(*HIGHER), "integration", "2.4.0 is lower than 2.5.0"),
        (stack(*HIGHER), "test", "2.4.0 is lower than 2.5.0"),
        (stack(*HIGHER, release("2.6.0"), promotion("2.6.0", "integration")), "test", "2.4.0 is lower than 2.5.0"),
        (stack(), "uat", "promote payments-2.4.0 to uat: lockflight -n payments promote"),
        (stack(autoPromote=False), "test", "integration does not take it by itself"),
        (stack(), "tset", "environment tset does not exist"),
        (stack(retired=True), "integration", "integration is retired"),
        (stack(entry={"branches": ["stable"]}), "test", "only stable may enter"),
        (stack(failed()), "test", "promotion payments-2.4.0-integration ended RolledBack"),
        (stack(failed(phase="Superseded")), "integration", "ended Superseded"),
        (stack(failed(), failed("side")), "either", "ended RolledBack"),
        (stack(release("2.4.0", source=SOURCE, hold=HOLD)), "integration", "unhold payments-2.4.0"),
    ],
)
def test_it_ends_at_once_and_says_why(api: FakeApi, to: str, cause: str) -> None:
    clock = Clock()
    result = wait(api, to, clock)
    assert (result.exit_code, clock.slept) == (1, 0)
    assert cause in result.stderr


@pytest.mark.parametrize(
    ("api", "to"),
    [
        (stack(), "test"),
        (stack(failed("side")), "test"),
        (stack(failed()), "either"),
        (stack(failed(), autoRetries=1), "integration"),
        (stack(hold=HOLD), "integration"),
        (stack(promotion("2.4.0", "uat")), "uat"),
        (stack(*HIGHER, promotion("2.4.0", "integration", "Succeeded")), "integration"),
        (stack(release("2.5.0"), promotion("2.5.0", "integration", "RolledBack")), "integration"),
        (stack(release("2.5.0"), promotion("2.5.0", "integration")), "integration"),
    ],
)
def test_it_waits_while_a_promotion_can_come(api: FakeApi, to: str) -> None:
    assert wait(api, to, Clock()).exit_code == 4


@pytest.mark.parametrize(
    ("others", "code"),
    [
        ([failed()], 1),
        ([], 4),
        ([failed(), release("2.4.0", source=SOURCE, type="Hotfix", basedOn={"name": "payments-2.3.0"})], 4),
    ],
)
def test_promote_does_not_wait_for_an_upstream_that_never_passes(others: list[Manifest], code: int) -> None:
    api = stack(promotion("2.4.0", "uat", gates=ORDER), *others)
    result = run(api, "promote", "payments-2.4.0", "--env", "uat", "--wait", "--timeout", "2s")
    assert (result.exit_code, "ended RolledBack" in result.stderr) == (code, code == 1)


def test_a_hotfix_is_not_sent_where_a_higher_version_was_deployed() -> None:
    fix = {"type": "Hotfix", "basedOn": {"name": "payments-2.3.0"}}
    api = stack(*HIGHER, release("2.4.0", source=SOURCE, **fix))
    first, *_ = data(run(api, "why", "payments-2.4.0", "-o", "json"))["stops"]
    assert first["message"].endswith("see the steps of its route: lockflight -n payments why payments-2.4.0")


def test_it_waits_if_the_operator_and_its_baselines_are_in_another_namespace() -> None:
    api = stack()
    api.leases = Mock(side_effect=NotFoundError("no Lease"))
    assert wait(api, "uat", Clock()).exit_code == 4


def test_why_says_where_a_release_without_promotions_stops() -> None:
    assert "2.4.0 is lower than 2.5.0" in run(stack(*HIGHER), "why", "payments-2.4.0").stdout
    first, *_ = data(run(stack(*HIGHER), "why", "payments-2.4.0", "-o", "json"))["stops"]
    assert (first["environment"], first["reason"]) == ("integration", "LowerVersion")


OWED = {"gate": "Order", "upstream": "uat", "since": "2026-11-24T11:00:00Z", "dueBy": "2026-11-30T11:00:00Z"}
USED = {"usedBy": [{"environment": "production", "promotionUID": "uid-p", "planDigest": DIGEST, "at": OWED["since"]}]}


@pytest.mark.parametrize(
    ("kind", "bypass", "status", "stop"),
    [
        ("Emergency", ["Order"], {}, "production"),
        ("Emergency", ["Order"], {"phase": "Review", "debts": [OWED], **USED}, "uat"),
        ("Emergency", ["Order"], {"phase": "Closed", "debts": [{**OWED, "settledBy": "lapsed"}], **USED}, None),
        ("Emergency", ["Order"], {"phase": "Canceled"}, "uat"),
        ("Emergency", ["Soak"], {}, "uat"),
        ("Normal", ["Order"], {}, "uat"),
    ],
)
def test_why_sends_an_emergency_only_where_it_has_to_go(
    kind: str, bypass: list[str], status: dict[str, Any], stop: str | None
) -> None:
    approvals = {"approvals": [{"role": "cab", "count": 1}]}
    skips = {"bypass": bypass, **({"orderDownTo": "SystemTest"} if "Order" in bypass else {})}
    control = {"normal": approvals, "emergency": {**approvals, **skips}}
    raised = change(**status)
    raised["spec"] |= {"type": kind, "incident": {"id": "INC-1", "severity": "Sev1", "openedAt": OWED["since"]}}
    api = stack(environment("production", "Production", promotesFrom=["uat"], changeControl=control), raised)
    if "usedBy" in status:
        api.put(release("2.4.0", proof("2.4.0", signedOffAt=OWED["since"])["status"], source=SOURCE))
    stops = data(run(api, "why", "payments-2.4.0", "-o", "json")).get("stops", ())
    assert {each["environment"] for each in stops} & {"uat", "production"} == {stop} - {None}
