"""With the rights from ``process init``, a developer changes a replica count by command and by YAML."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from lockflight.devcluster.access import Person
from lockflight.devcluster.state import CommandFailedError
from tests.e2e.clocked import MovableClock
from tests.e2e.company import CI, Company
from tests.e2e.following import follow
from tests.e2e.operators import Operator
from tests.e2e.stack import EVIDENCE

pytestmark = pytest.mark.own_cluster


def test_nobody_approves_and_no_rule_is_edited(operator: Operator, clock: MovableClock, tmp_path: Path) -> None:
    company = Company(Mock(), operator.cluster, clock, tmp_path)
    stack = company.stacks["shop"]
    company.cluster.add_person(Person("cora", ("cab",)))
    company.install({"shop": ["shop"]})
    company.approve_rules()
    chart, source = f"{stack.chart()[0]}:1.0.0", "--branch main --tag v1.0.0 --author sam"
    create, evidence = "-n shop release create --application shop", " ".join(f"--evidence {e}=Passed" for e in EVIDENCE)
    company.run(CI, f"{create} --version 1.0.0 --chart {chart} {source} {evidence}")
    follow(company, "lfrel", "shop-1.0.0")

    def goes_live(release: str) -> int:
        assert set(follow(company, "lfrel", release)) == {"Report", "SignOff"}
        assert stack.status("lfchg", f"{release}-production")["approvals"] == []
        (deployment,) = stack.objects("deployments", namespace="shop-production")
        return int(deployment["spec"]["replicas"])

    with pytest.raises(CommandFailedError, match="forbidden"):
        stack.kubectl("patch", "lfenv", "production", "--type=merge", "-p", '{"spec":{"values":{"a":1}}}', person="sam")
    company.run("sam", f"{create} --version 1.0.0+cfg.1 --based-on shop-1.0.0 --set production:replicas=3")
    company.run("sam", "-n shop change new --release shop-1.0.0-cfg.1 --env production --standard small-config")
    assert goes_live("shop-1.0.0-cfg.1") == 3

    release = {
        "application": "shop",
        "version": "1.0.0+cfg.2",
        "type": "Config",
        "basedOn": {"name": "shop-1.0.0-cfg.1"},
        "source": {"branch": "main", "tag": "v1.0.0"},
        "chart": {"oci": stack.chart()[0], "version": "1.0.0"},
        "environments": {"production": {"values": {"replicas": 2}}},
    }
    change = {
        "type": "Standard",
        "standardChangeRef": {"name": "small-config"},
        "title": "Two replicas",
        "reason": "SHOP-7",
        "releaseRef": {"name": "shop-1.0.0-cfg.2"},
        "environments": ["production"],
        "rollbackPlan": {"strategy": "HelmRollback"},
    }
    stack.create("Release", "shop-1.0.0-cfg.2", release, person="sam")
    stack.create("ChangeRequest", "shop-1.0.0-cfg.2-production", change, person="sam")
    assert goes_live("shop-1.0.0-cfg.2") == 2

    said = company.run(CI, f"{create} --version 1.1.0 --chart {chart} --set production:replicas=3 --branch main")
    assert "would undo standard patch shop-1.0.0-cfg.2 in production, because it does not keep replicas" in said
