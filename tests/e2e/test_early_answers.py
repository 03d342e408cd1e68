"""What people learn early: later refusals, changed fields, and what Helm waits for."""

from pathlib import Path

from tests.e2e.stack import SMOKE, Stack, eventually
from tests.e2e.test_main_job import ONE, TWO


def test_a_release_lists_what_later_environments_will_refuse(stack: Stack) -> None:
    stack.install([*ONE, {"name": "system-test", "tier": "SystemTest", "spec": {"exit": SMOKE}}, TWO[1]])
    # The operator looks up the digest of a tag, so the registry has to be on loopback.
    place, _ = stack.chart("1.0.0", image="127.0.0.1:1/app:1")
    said = stack.lockflight(
        "release", "create", "--application", stack.name, "--version", "1.0.0", "--chart", place, "--branch", "main",
        "--evidence", "unit-tests=Passed", person="jo",
    )  # fmt: skip
    assert said.returncode == 0, said.stderr
    assert "! system-test will reject it: spec.source.tag is missing" in said.stderr
    assert "! it will wait before production: entry.images.require is Digest" in said.stderr
    assert "127.0.0.1:1/app:1" in said.stderr


def test_changed_fields_are_shown_after_old_promotions_were_deleted(stack: Stack) -> None:
    stack.install(TWO)
    first = stack.release("1.0.0", values={"message": "hello"})
    stack.wait_for_phase(f"{first}-integration", "Succeeded")
    production = stack.promote(first, "production")
    stack.approve(stack.change("chg-1", first), "alice")
    stack.wait_for_phase(production, "Succeeded")
    second = stack.release("1.1.0", values={"message": "good evening", "replicas": 2})
    stack.wait_for_phase(f"{second}-integration", "Succeeded")
    eventually(lambda: not stack.status("lfpromo", production).get("inUse"), "the promotion to be out of use")
    stack.kubectl("delete", "lfpromo", production)

    stack.change("chg-2", second)
    shown = stack.lockflight("diff", "chg-2", person="alice").stdout
    rows = [" ".join(line.split()) for line in shown.splitlines()]
    app = f"{stack.name}-app"
    assert f"Deployment {app} spec.replicas 1 2" in rows, shown
    assert any(row.startswith(f"ConfigMap {app} data[index.html] hello from") for row in rows), shown


def test_status_shows_what_helm_is_waiting_for(stack: Stack) -> None:
    def nowhere(folder: Path) -> None:
        file = folder / "templates" / "app.yaml"
        text = file.read_text()
        file.write_text(
            text.replace("      containers:\n", '      nodeSelector: {nowhere: "true"}\n      containers:\n', 1)
        )

    stack.install(ONE)
    stack.chart("1.0.0", edit=nowhere)
    promotion = f"{stack.release('1.0.0')}-integration"
    text = eventually(
        lambda: (said := stack.status("lfpromo", promotion).get("waitsFor", "")).startswith("Helm: Pod ") and said,
        "the pod that cannot be scheduled",
    )
    assert "cannot be scheduled" in text
    assert text in stack.lockflight("why", promotion, person="jo").stdout
    stack.kubectl("patch", "lfpromo", promotion, "--type=merge", "-p", '{"spec":{"abort":true}}', person="jo")
    stack.wait_for_phase(promotion, "Aborted")


def test_pods_refused_beside_old_ones_are_named_in_why_and_at_the_end(stack: Stack) -> None:
    stack.install(ONE)
    stack.wait_for_phase(f"{stack.release('1.0.0')}-integration", "Succeeded")
    stack.kubectl("create", "quota", "pods", "--hard=pods=0", namespace=f"{stack.name}-integration")
    promotion = f"{stack.release('1.0.1')}-integration"
    eventually(lambda: "exceeded quota" in stack.status("lfpromo", promotion).get("waitsFor", ""), "the quota")
    assert "exceeded quota: pods" in stack.lockflight("why", promotion, person="jo").stdout
    stack.kubectl("patch", "lfpromo", promotion, "--type=merge", "-p", '{"spec":{"abort":true}}', person="jo")
    stack.wait_for_phase(promotion, "Aborted")
    assert "exceeded quota: pods" in stack.condition("lfpromo", promotion, "Succeeded")["message"]


def test_status_shows_pods_refused_by_a_quota(stack: Stack) -> None:
    stack.install(ONE)
    stack.kubectl("create", "quota", "pods", "--hard=pods=0", namespace=f"{stack.name}-integration")
    promotion = f"{stack.release('1.0.0')}-integration"
    eventually(
        lambda: "exceeded quota: pods" in stack.status("lfpromo", promotion).get("waitsFor", ""),
        "the quota that leaves no room",
    )
    stack.kubectl("patch", "lfpromo", promotion, "--type=merge", "-p", '{"spec":{"abort":true}}', person="jo")
    stack.wait_for_phase(promotion, "Aborted")
