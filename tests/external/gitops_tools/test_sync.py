"""Releases reach production from Git, and no commit blocks later ones."""

import json
import re

import yaml

from tests.e2e.stack import eventually
from tests.external.gitops_tools.argocd import ArgoCD
from tests.external.gitops_tools.delivery import PATIENCE, Delivery


def close(delivery: Delivery, version: str) -> None:
    """Review a change as the board, which closes it."""
    change = delivery.name(version)
    review = {"role": "cab", "outcome": "Successful", "summary": "as planned"}
    delivery.stack.append(f"{delivery.stack.name}-alice", "lfchg", change, "review", review)


def test_each_release_that_replaces_the_previous_one_in_git_reaches_production(delivery: Delivery) -> None:
    stack = delivery.stack
    delivery.reaches_production("1.0.0")
    freeze = "stack/year-end.yaml"
    always = re.sub(r"  recurrence: .*\n", "", delivery.page.file(freeze).replace("2026-12-18", "2020-01-01"))

    delivery.release("1.1.0", also={freeze: always})
    assert stack.get("lfrel", delivery.name("1.0.0")), "it runs in production and stays"
    stack.wait_for_phase(f"{delivery.name('1.1.0')}-uat", "AwaitingSignOff", PATIENCE)
    stack.wait_for_phase(f"{delivery.name('1.1.0')}-production", "OnHold", PATIENCE)
    delivery.commit({freeze: always + "  lift: {reason: Year end is done}\n"})
    delivery.reaches_production("1.1.0")

    delivery.release("1.2.0")
    delivery.reaches_production("1.2.0")
    assert stack.deployed(f"{stack.name}-production") == {f"{stack.name}-app": "app-1.2.0"}

    for version in ("1.0.0", "1.1.0"):
        close(delivery, version)
    if isinstance(delivery.tool, ArgoCD):
        tool = delivery.tool
        way_back = [f"Release {delivery.name('1.1.0')}"]
        eventually(lambda: tool.out_of_sync(stack.name) == way_back, f"only {way_back} not to be in Git", PATIENCE)
        assert not stack.get("lfrel", delivery.name("1.0.0"))


def test_an_edited_release_is_refused_and_the_next_commit_is_synced(delivery: Delivery) -> None:
    edited = delivery.text("1.0.0").replace("branch: main", "branch: other")
    revision = delivery.commit({delivery.file: edited}, wait=False)
    delivery.refused(revision, "source of a release cannot be changed")
    delivery.release("1.1.0")
    delivery.stack.wait_for_phase(f"{delivery.name('1.1.0')}-integration", "Succeeded", PATIENCE)


def test_deleting_files_deletes_unused_changes_but_no_environment(delivery: Delivery) -> None:
    stack = delivery.stack
    release = delivery.name("1.0.0")
    stack.wait_for_phase(f"{release}-production", "Waiting", PATIENCE)
    kept = [obj for obj in yaml.safe_load_all(delivery.text("1.0.0")) if obj["kind"] == "Release"]
    environments = f"stack/{stack.name}.yaml"
    all_but_uat = [
        obj
        for obj in yaml.safe_load_all((delivery.git.work / environments).read_text())
        if obj and (obj["kind"], obj["metadata"]["name"]) != ("Environment", "uat")
    ]

    delivery.commit({delivery.file: yaml.safe_dump_all(kept), environments: yaml.safe_dump_all(all_but_uat)})

    eventually(lambda: not stack.get("lfchg", release), "the change to be deleted", PATIENCE)
    assert not stack.get("lfpromo", f"{release}-production")
    assert stack.get("lfenv", "uat")


def test_deleting_the_sync_of_releases_keeps_what_runs(delivery: Delivery) -> None:
    stack = delivery.stack
    stack.wait_for_phase(f"{delivery.name('1.0.0')}-integration", "Succeeded", PATIENCE)
    eventually(lambda: json.dumps(stack.get("lfrel", delivery.name("1.0.0"))).count("prune-guard"), "the guard")

    delivery.tool.forget_delivery(stack.name, delivery.git)

    eventually(lambda: delivery.tool.delivery_is_gone(stack.name), "it to be gone", PATIENCE)
    assert stack.get("lfrel", delivery.name("1.0.0"))
    assert stack.deployed(f"{stack.name}-integration") == {f"{stack.name}-app": "app-1.0.0"}
