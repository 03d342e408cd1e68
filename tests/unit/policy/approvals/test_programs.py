"""Who can act as the service accounts of a namespace, and which programs an environment allows."""

from typing import Any

import pytest

from lockflight.policy.rules.effective import merge_baseline
from lockflight.policy.targets.access.ladder import rules_allow_account_use
from tests.unit.policy.builders import FIVE, ROOT, environment


def rule(verbs: str, resources: str, group: str = "") -> dict[str, Any]:
    return {"apiGroups": [group], "resources": resources.split(), "verbs": verbs.split()}


@pytest.mark.parametrize(
    ("given", "uses"),
    [
        (rule("create", "serviceaccounts/token"), True),
        (rule("impersonate", "serviceaccounts"), True),
        (rule("create", "pods"), True),
        (rule("get", "pods/exec"), True),
        (rule("patch", "deployments", "apps"), True),
        (rule("create", "cronjobs", "batch"), True),
        (rule("get", "secrets"), True),
        (rule("*", "*", "*"), True),
        (rule("create", "rolebindings", "rbac.authorization.k8s.io"), True),
        (rule("get list watch", "pods configmaps services"), False),
        (rule("create patch", "configmaps"), False),
        (rule("create", "servicemonitors prometheusrules", "monitoring.coreos.com"), False),
        (rule("delete", "pods"), False),
        (rule("create", "pods/portforward"), False),
        (rule("get", "serviceaccounts"), False),
    ],
)
def test_permissions_that_allow_using_a_service_account(given: dict[str, Any], uses: bool) -> None:
    assert rules_allow_account_use([given]) is uses


ARGO, MONITORING = {"namespace": "argocd", "name": "argocd-server"}, {"namespace": "monitoring"}


def test_an_environment_cannot_allow_more_programs_than_its_baseline() -> None:
    base = environment(namespace=ROOT, programs=[ARGO, MONITORING])
    prometheus = {"namespace": "monitoring", "name": "prometheus"}
    fewer = merge_baseline(environment(programs=[prometheus]), base, FIVE)
    assert fewer.problems == ()
    assert [each.dump() for each in fewer.spec.programs or ()] == [prometheus]

    more = merge_baseline(environment(programs=[ARGO, {"namespace": "ci"}]), base, FIVE)
    assert more.problems == ("spec.programs[ci/*] is not in the baseline: must be argocd/argocd-server, monitoring/*",)
    assert [each.dump() for each in more.spec.programs or ()] == [ARGO]


def test_all_programs_are_allowed_by_default() -> None:
    assert merge_baseline(environment(), None, FIVE).spec.programs is None
