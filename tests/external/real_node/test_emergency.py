"""A whole incident, for a service that was adopted under the rules and rights of ``process init``.

These rules apply to every stack, so it has a node of its own. HELM3 names the Helm 3 that installs the service.
"""

import json
import os
import re
import shlex
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

import pytest

from lockflight.devcluster.cluster import Cluster
from lockflight.devcluster.node.requirements import image, push
from lockflight.devcluster.state import default_state
from tests.adopters import NAMESPACES, REHEARSE, Adopter
from tests.external.real_node.ledger import PATIENCE, client_pod
from tests.newcomer import Newcomer, commands_of
from tests.waiting import eventually

CHART = Path(__file__).parent / "service"
OLD_HELM = os.environ.get("HELM3", "helm")
FIX = """\
lockflight -n payments emergency deploy api-1.4.1 --env production --incident INC-77 --name inc-77 \
  --set image.tag=1.4.1 --branch hotfix/1.4.1 --tag v1.4.1 \
  --evidence unit-tests=Passed --evidence static-analysis=Passed \
  --evidence integration-tests=Passed  # developer
lockflight -n payments approve inc-77 --role ecab --yes  # emergency board
lockflight -n payments wait api-1.4.1-integration --step regression  # CI
lockflight -n payments attest api-1.4.1-integration --step regression --role regression --result Passed  # CI
lockflight -n payments wait api-1.4.1-system-test --step regression  # CI
lockflight -n payments attest api-1.4.1-system-test --step regression --role regression --result Passed  # CI
lockflight -n payments attest api-1.4.1-system-test --step security --role security --result Passed  # CI
lockflight -n payments promote api-1.4.1 --env production --wait  # developer
"""
ROLLBACK = 'lockflight -n payments rollback api --env production --reason "INC-77: more errors" --yes  # developer'
CLOSING = """\
lockflight -n payments why inc-77-2  # developer
lockflight -n payments attest api-1.4.2 --type performance --result Passed  # CI
lockflight -n payments sign-off api-1.4.2-system-test --role qa --yes  # tester
lockflight -n payments promote api-1.4.2 --env uat  # developer
lockflight -n payments sign-off api-1.4.2-uat --role business --yes  # business
lockflight -n payments approve inc-77 --role cab --yes  # two CAB members
lockflight -n payments approve inc-77-2 --role cab --yes  # two CAB members
lockflight -n payments change review inc-77 --role cab --outcome BackedOut --summary "Wrong cause." \
  --security-impact none --yes  # third CAB member
lockflight -n payments change review inc-77-2 --role cab --outcome Successful --summary "Fixed." \
  --security-impact none --accept Soak --yes  # third CAB member
"""
PEOPLE = {
    "developer": ("jo",),
    "CI": ("jo",),
    "tester": ("quinn",),
    "business": ("carol",),
    "emergency board": ("erin",),
    "two CAB members": ("alice", "bob"),
    "third CAB member": ("dora",),
}


@pytest.fixture
def bank(tmp_path: Path) -> Iterator[Adopter]:
    bank = Adopter(Newcomer(f"night-{os.getpid()}"), tmp_path)
    try:
        bank.newcomer.dev("up", "--real-node")
        yield bank
    finally:
        bank.newcomer.dev("down", "--purge")


def install_and_adopt(bank: Adopter) -> None:
    registry = Cluster.attach(default_state(bank.newcomer.cluster)).registry
    for tag in ("1.4.0", "1.4.1", "1.4.2"):
        python = push(registry, image("lockflight"), "api", tag)
    chart = f"{bank.publish(CHART, '1.0.0')} --version 1.0.0 --plain-http"
    for namespace in NAMESPACES:
        values = f"image.repository={registry}/api,image.tag=1.4.0,database={namespace}"
        bank.run(f"{OLD_HELM} install api {chart} -n {namespace} --create-namespace --set {values} --wait")
    client = json.dumps(client_pod("client", python, "http://api.pay-prod/"))
    bank.run(f"echo {shlex.quote(client)} | kubectl -n default apply -f -")
    bank.run(f"kubectl -n default wait --for=condition=Ready pod/client --timeout={PATIENCE}s")

    bank.run("lockflight process init process --team payments=api --time-zone Europe/Berlin --group-prefix ''")
    # An adoption has a lead time, which the rehearsal lifts. The incident has the real rules.
    bank.run(f"kubectl apply -f process\n{REHEARSE}")
    bank.follow(commands_of("docs/adopt.md").replace("\\\n", "").splitlines()[:8])
    bank.run(REHEARSE.replace("as admin process rehearse process | kubectl apply -f -", "kubectl apply -f process"))


def follow(bank: Adopter, block: str) -> None:
    """Run each command as the people that its comment names."""
    for line in block.replace("\\\n", "").splitlines():
        command, _, role = line.rpartition("  # ")
        if signed := re.search(r"sign-off (\S+)", command):
            wait_for(bank, f"lfpromo/{signed[1]}", "AwaitingSignOff")
        for person in PEOPLE[role]:
            print(f"{person}$ {command}\n{bank.run(f'lockflight dev as {person} {command}')}")


def wait_for(bank: Adopter, name: str, phase: str) -> None:
    bank.run(f"kubectl -n payments wait {name} --for=jsonpath={{.status.phase}}={phase} --timeout={PATIENCE}s")


def answers(bank: Adopter) -> list[str]:
    return bank.run("kubectl -n default logs client").split()


def wait_until_only(bank: Adopter, version: str) -> None:
    eventually(lambda: set(answers(bank)[-20:]) == {f"{version}@pay-prod"}, f"{version} to answer", PATIENCE)


def test_it_is_fixed_rolled_back_and_fixed_again_during_a_freeze_without_a_failed_request(bank: Adopter) -> None:
    install_and_adopt(bank)
    bank.run("as alice freeze now --reason Year-end --tier Production --exempt Emergency")
    service = "kubectl -n pay-prod get service api -o jsonpath={.metadata.uid}"
    before = bank.run(service)

    follow(bank, FIX)
    wait_until_only(bank, "1.4.1")
    follow(bank, ROLLBACK)
    wait_for(bank, "lfpromo/api-1.4.0-adopted-production-production-rollback", "Succeeded")
    wait_until_only(bank, "1.4.0")
    follow(bank, re.sub(r"inc-77\b", "inc-77-2", FIX.replace("1.4.1", "1.4.2")))
    wait_until_only(bank, "1.4.2")
    follow(bank, CLOSING)
    wait_for(bank, "lfchg/inc-77 lfchg/inc-77-2", "Closed")

    served = answers(bank)
    print({answer: served.count(answer) for answer, _ in groupby(served)})
    assert set(served) == {"1.4.0@pay-prod", "1.4.1@pay-prod", "1.4.2@pay-prod"}
    assert bank.run(service) == before
    for namespace in NAMESPACES:
        assert (
            bank.run(f"kubectl -n {namespace} get deployment api -o jsonpath={{..env..value}}") == f"1.4.2@{namespace}"
        )
    print(bank.run("as audra audit verify"))
