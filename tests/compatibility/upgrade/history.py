"""What people did with the released commit: one stack for each kind of unfinished or finished work."""

import json
import re
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.request import urlopen

from lockflight.devcluster.operator import NAMESPACE
from lockflight.devcluster.state import CommandFailedError
from tests.compatibility.upgrade.installation import HUB, TARGET, Installation
from tests.e2e.stack import API, EVIDENCE, OTHER_IMAGE, SMOKE, Stack, stack_values
from tests.waiting import eventually

INTEGRATION = {"name": "integration", "tier": "Integration"}
APPROVED = {"role": "cab", "decision": "Approved"}
STANDARD = {
    "type": "Standard",
    "standardChangeRef": {"name": "patch"},
    "rollbackPlan": {"strategy": "HelmRollback"},
}

_RENAMED = {
    "Anonymized": "Anonymised",
    "Canceled": "Cancelled",
    "catalog": "catalogue",
    "unauthorized": "unauthorised",
}


def spelled(site: Installation, word: str) -> str:
    """A word as the released commit spells it."""
    return _RENAMED[word] if site.format == 1 else word


def build_history(site: Installation) -> None:
    """Returns when nothing moves any more, the archive has caught up, and a checkpoint and a pack have all records."""
    stories = [_frozen, _standard, _governed, _by_hand, _routine, *([_remote] if TARGET in site.clusters else [])]
    with ThreadPoolExecutor(len(stories)) as pool:
        for story in [pool.submit(story, site) for story in stories]:
            story.result()
    eventually(lambda: _is_archived(site) and _is_in_checkpoint(site), "the archive and a checkpoint to be complete")
    (site.folder / "checkpoint.json").write_bytes(site.checkpoints[-1])
    pack, key = str(site.folder / "pack.tar.gz"), str(site.folder / "private.pem")
    site.old_lockflight("admin", "audit", "export", "--to", pack, "--sign", key)


def _frozen(site: Installation) -> None:
    """A release with anonymized data runs. The next one is approved and waits for a freeze. A change is canceled."""
    allowed = {"data": {"allowed": ["Synthetic", spelled(site, "Anonymized")]}}
    stack = _install(site, "frozen", [{**INTEGRATION, "spec": allowed}, _production()])
    chart, digest = stack.chart("1.0.0")
    component = {
        "name": "app",
        "chart": {"oci": chart, "version": "1.0.0", "digest": digest},
        "data": [{"name": "customers", "class": spelled(site, "Anonymized")}],
    }
    release = {
        "application": "frozen",
        "version": "1.0.0",
        "source": {"branch": "main", "tag": "v1.0.0"},
        "components": [component],
        "evidence": [{"type": kind, "result": "Passed"} for kind in EVIDENCE],
    }
    stack.create("Release", "frozen-1.0.0", release)
    to_production(stack, "frozen-1.0.0")

    freeze = {"reason": "year end", "timeZone": "UTC", "start": "2020-01-01T00:00:00"}
    stack.create("FreezeWindow", "year-end", freeze | {"environments": {"tiers": ["Production"]}}, person="petra")
    waiting = integrated(stack, "1.1.0")
    stack.change("canceled", waiting)
    reason = ("not needed",) if site.format == 1 else ("--reason", "not needed")
    site.old_lockflight("jo", "-n", "frozen", "change", "cancel", "canceled", *reason)
    wait_for_change(stack, "canceled", spelled(site, "Canceled"))
    # Format 1 did not ask for the impact on security.
    stack.change("waiting", waiting, **({"impact": {}} if site.format == 1 else {}))
    stack.approve("waiting", "alice")
    wait_for_change(stack, "waiting", "Scheduled")
    stack.wait_for_phase(stack.promote(waiting, "production"), "OnHold")


def _standard(site: Installation) -> None:
    """A standard change is in the catalog and was used. A normal change has one of two approvals."""
    catalog = {spelled(site, "catalog"): [{"role": "cab", "count": 1}]}
    control = {"standard": catalog, "normal": {"approvals": [{"role": "cab", "count": 2}]}}
    stack = _install(site, "standard", [INTEGRATION, _production(changeControl=control)])
    stack.page_has_version = False
    to_production(stack, stack.release("1.0.0"), "alice", "bob")
    pattern = {"applications": ["standard"], "environments": ["production"], "kinds": ["Deployment", "ConfigMap"]}
    spec = {"title": "Patch", "pattern": pattern, "validUntil": "2099-12-31"}
    stack.create(
        "StandardChange", "patch", spec | ({"securityImpact": "none"} if site.format > 1 else {}), person="petra"
    )
    eventually(lambda: stack.status("lfstd", "patch").get("planDigest"), "the digest of the standard change")
    stack.append("alice", "lfstd", "patch", "approvals", APPROVED)
    by_standard_change(stack, "1.0.1")
    stack.change("half", integrated(stack, "1.1.0"))
    stack.approve("half", "alice")


def _governed(site: Installation) -> None:
    """The rules of UAT are approved, and a release there waits for its sign-off."""
    baseline = {"tier": "UAT", "governance": {"approvals": [{"role": "cab", "count": 1}]}}
    metadata = {"name": "uat", "namespace": NAMESPACE}
    site.api().create({"apiVersion": API, "kind": "Environment", "metadata": metadata, "spec": baseline})
    stack = _install(site, "governed", [INTEGRATION, {"name": "uat", "tier": "UAT", "spec": {"autoPromote": False}}])
    for owner in (site.stack(NAMESPACE), stack):
        eventually(lambda o=owner: o.status("lfenv", "uat").get("howToApprove"), "the rules to ask for approval")
        site.old_lockflight("alice", "-n", owner.name, "rule", "approve", "environment/uat", "--role", "cab", "--yes")
    stack.wait_for_phase(stack.promote(integrated(stack, "1.0.0"), "uat"), "AwaitingSignOff")


def _by_hand(site: Installation) -> None:
    """A release failed its test and was rolled back. Then somebody changed production with break-glass access."""
    stack = _install(site, "by-hand", [{**INTEGRATION, "spec": {"exit": SMOKE}}, _production()])
    to_production(stack, stack.release("1.0.0"))
    stack.chart("1.0.1", fails=True)
    stack.wait_for_phase(f"{stack.release('1.0.1')}-integration", "RolledBack")

    target = "by-hand-production"
    group = "--group=lockflight-break-glass"
    stack.kubectl("create", "rolebinding", "firefighters", "--clusterrole=edit", group, namespace=target)
    site.old_lockflight("ines", "guard", "open", target, "--reason", "INC-4711")

    def changed() -> bool:
        try:
            stack.kubectl("set", "image", "deployments", "--all", f"*={OTHER_IMAGE}", person="gus", namespace=target)
        except CommandFailedError:
            return False
        return True

    eventually(changed, "break-glass access")
    record = f"{spelled(site, 'unauthorized')}-production-by-hand"
    eventually(lambda: OTHER_IMAGE in json.dumps(stack.status("lfchg", record).get("findings")), "the finding")
    site.old_lockflight("ines", "guard", "close", target)


def _routine(site: Installation) -> None:
    """Nothing special. Its releases show that the operator works, while the other stacks must not change."""
    _install(site, "routine", [INTEGRATION, _production()])


def _remote(site: Installation) -> None:
    """Production is in the target cluster, and a release runs there."""
    stack = _install(site, "remote", [INTEGRATION, _production(target={"cluster": TARGET})])
    site.install_chart("remote", "lockflight-stack", stack.values | {"cluster": TARGET}, TARGET)
    to_production(stack, stack.release("1.0.0"))


def integrated(stack: Stack, version: str) -> str:
    """Create a release, and wait until it has passed integration. Returns its name."""
    release = stack.release(version)
    stack.wait_for_phase(f"{release}-integration", "Succeeded")
    return release


def to_production(stack: Stack, release: str, *approvers: str) -> None:
    """Take a release through integration and, with a normal change, to production."""
    stack.wait_for_phase(f"{release}-integration", "Succeeded")
    stack.approve(stack.change(release, release), *approvers or ("alice",))
    _promote_to_production(stack, release)


def by_standard_change(stack: Stack, version: str) -> None:
    """Take a new release to production without asking anybody."""
    release = integrated(stack, version)
    stack.change(release, release, **STANDARD)
    _promote_to_production(stack, release)


def _promote_to_production(stack: Stack, release: str) -> None:
    """Also waits for the statuses that follow the promotion's, so that a comparison sees no late change."""
    stack.wait_for_phase(stack.promote(release, "production"), "Succeeded")
    wait_for_change(stack, release, "Review")
    eventually(lambda: stack.status("lfenv", "production").get("running") == release, f"{release} to be shown")


def wait_for_change(stack: Stack, name: str, phase: str) -> None:
    stack._wait_for(lambda: stack.status("lfchg", name), lambda status: status.get("phase") == phase, phase)


def _production(**spec: Any) -> dict[str, Any]:
    control = {"normal": {"approvals": [{"role": "cab", "count": 1}]}}
    return {"name": "production", "tier": "Production", "spec": {"changeControl": control, **spec}}


def _install(site: Installation, name: str, environments: list[Mapping[str, Any]]) -> Stack:
    stack = site.stack(name)
    stack.values = stack_values(name, environments, (), {})
    site.install_chart(name, "lockflight-stack", stack.values, HUB)
    return stack


def _is_archived(site: Installation) -> bool:
    """As of the last round. Only the operator can read its volume."""
    with urlopen(f"http://127.0.0.1:{site.process.port}/metrics", timeout=30) as answer:
        done = re.findall(r'(?m)^lockflight_audit_archive_behind\{stack="(.+)"\} 0(?:\.0)?$', answer.read().decode())
    return set(done) == {record["spec"]["stack"] for record in site.api().listed("lfaudit", NAMESPACE)}


def _is_in_checkpoint(site: Installation) -> bool:
    chains = json.loads(site.checkpoints[-1])["checkpoint"]["chains"] if site.checkpoints else []
    return sum(chain["sequence"] for chain in chains) == len(site.api().listed("lfaudit", NAMESPACE))
