"""What the gates get before a start is read again, and what cannot be read closes them."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.common import CANARY, StatedReason
from lockflight.api.delegation import Delegation
from lockflight.api.promotion import Phase, SignOff
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.common.request import Request
from lockflight.policy.history.running_revisions import revisions_from_status
from lockflight.policy.plans.model import DataUse, Plan, Ref
from lockflight.policy.releases.lasting_record import rejection_entry
from lockflight.policy.releases.past_labels import PAST_LABEL, PAST_OF_LABEL
from lockflight.policy.supply_chain.scans.keeping import image_subject
from lockflight.policy.targets.drift.manifest_comparison import Drift
from lockflight.ports.errors import GoneError, RefusedError, UnreachableError
from lockflight.workflow.gates import gatherer
from lockflight.workflow.gates.stored_input import effective_environment
from lockflight.workflow.runtime.keys import key_of
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import (
    OLD,
    PRODUCTION,
    TARGET,
    Installation,
    cases,
    deployed,
    failing,
    row,
    showing,
    standard_change,
    target_cluster,
    with_meta,
    with_status,
)

DOWN, WAITING, UAT = UnreachableError("no answer"), b.promotion(), b.FIVE[3]
STANDARD = b.change(type="Standard", standardChangeRef={"name": "patches"})
ARGO_CD = {"type": "ArgoCD", "namespace": "argocd", "repository": "oci://registry.example/deployments"}


class Stack(Installation):
    """Release 2.4.0 has passed UAT, and waits for production."""

    def __init__(self, *objects: Any, promotion: Any = WAITING, **spec: Any) -> None:
        super().__init__(UAT, b.environment(**spec), OLD)
        self.new, self.promotion = self.release(), self.put(promotion)
        self.namespace()
        for each in objects:
            self.put(each)

    async def fresh(self, cluster: str | None = None) -> Any:
        return (await gatherer.gather_fresh(self.deps, self.promotion, cluster)).gate_input

    async def cached(self) -> Any:
        return (await gatherer.gather_cached(self.deps, Request.of(self.promotion))).gate_input

    async def objects(self) -> Any:
        return await gatherer.fresh_input_without_helm(self.deps, self.promotion)


def names(objects: Any) -> list[str]:
    return sorted(each.metadata.name for each in objects)


async def test_a_promotion_that_was_deleted_or_created_again_does_not_start() -> None:
    stack = Stack()
    stack.cluster.delete("Promotion", b.STACK, WAITING.metadata.name)
    for _ in ("deleted", "created again"):
        with pytest.raises(GoneError):
            await stack.objects()
        stack.cluster.put(with_meta(WAITING, uid="uid-another"))


async def test_freezes_are_as_the_api_server_has_them_whatever_the_watch_has_delivered() -> None:
    stack = Stack(b.freeze("deleted"), b.freeze("same", b.STACK))
    stack.cluster.put(b.freeze("new"))
    stack.cluster.delete("FreezeWindow", b.ROOT, "deleted")
    assert names((await stack.objects()).objects.freezes) == ["new", "same"]
    assert stack.store.find(key_of(b.freeze("new")))


async def test_a_change_a_route_or_a_release_that_was_just_deleted_no_longer_counts() -> None:
    stack = Stack(b.emergency(), b.emergency("deleted"), *(b.emergency(n, environments=["uat"]) for n in ("a", "b")))
    for name in ("deleted", "b"):
        stack.cluster.delete("ChangeRequest", b.STACK, name)
    s = await stack.objects()
    assert (names(s.objects.changes), names(s.objects.route_changes)) == (["chg-77"], ["a", "chg-77"])
    stack.cluster.delete("Release", b.STACK, stack.new.metadata.name)
    assert (await stack.objects()).release is None


async def test_the_rules_of_a_start_are_read_again_and_returned_for_the_record() -> None:
    control = {"normal": {"approvals": [{"role": "cab"}]}, "changeSystemRef": {"name": "desk"}}
    stack = Stack(STANDARD, standard_change(b.ROOT), calendarRef={"name": "four-weekly"}, changeControl=control)
    stack.cluster.delete("StandardChange", b.ROOT, "patches")
    spec = {"type": "ServiceNow", "url": "https://desk.example", "secretRef": {"name": "desk"}}
    system = {"kind": "ChangeSystem", "metadata": {"name": "desk", "namespace": b.ROOT}, "spec": spec}
    for each in (standard_change(), b.calendar(), b.freeze(), system):
        stack.cluster.put(each)
    gathered: Any = await gatherer.gather_fresh(stack.deps, stack.promotion)
    assert names(gathered.rules) == ["desk", "four-weekly", "patches", "production", "uat", "year-end"]
    assert gathered.gate_input.objects.standard_change.metadata.namespace == b.STACK


async def test_the_calendar_of_the_platform_replaces_one_that_was_just_deleted() -> None:
    stack = Stack(b.calendar(), calendarRef={"name": "four-weekly"})
    stack.cluster.delete("ReleaseCalendar", b.STACK, "four-weekly")
    central = stack.cluster.put(b.calendar(namespace=b.ROOT))
    assert (await stack.objects()).objects.calendar == central


@cases("on_behalf_of, count", {"for somebody else": ("dora@example", 1), "for themselves": (None, 0)})
async def test_delegations_are_read_again_if_somebody_approved(on_behalf_of: str | None, count: int) -> None:
    stack = Stack(b.change(approvals=[b.approval("al@example"), b.approval("bo@example", on_behalf_of=on_behalf_of)]))
    stack.put(b.change("other", approvals=()))
    spec = {"from": "dora@example", "to": "bo@example", "roles": ["cab"], "start": b.NOW, "end": b.NOW, "reason": "x"}
    stack.cluster.put(Delegation.model_validate({"metadata": b.meta("away"), "spec": spec}))
    assert len((await stack.objects()).objects.delegations) == count


async def test_a_role_that_was_just_taken_does_not_count_for_a_start() -> None:
    stack = Stack(b.change())

    async def denied(read: Any) -> bool:
        answers = (await read).observed.rights.answers
        return any(
            not may
            for question, may in answers.items()
            if question.user == "bob@example"
            and CANARY not in (question.verb, question.resource)
            and question.name == "cab"
        )

    assert not await denied(stack.cached())
    stack.cluster.leavers.add("bob@example")
    assert not await denied(stack.cached())
    assert not await denied(gatherer.input_without_helm(stack.deps, Request.of(stack.promotion)))
    assert await denied(stack.objects())
    stack.cluster.leavers.clear()
    assert not await denied(stack.fresh())


async def test_only_objects_that_have_changed_are_read_again() -> None:
    stack = Stack(*(b.promotion(name, to="uat") for name in ("same", "withdrawn")), b.change())
    stack.cluster.put(b.promotion("withdrawn", to="uat", sign_offs=[SignOff(role="owner", decision="Rejected")]))
    s = await stack.objects()
    assert [each.metadata.name for each in s.objects.upstream_promotions if each.status.sign_offs] == ["withdrawn"]
    read = [name for verb, _, _, name in stack.cluster.requests if verb == "get"]
    assert sorted(read) == [WAITING.metadata.name, "withdrawn"]


@cases("own, is_read", {"it is brought back": (True, True), "another build is promoted": (False, False)})
async def test_past_builds_are_confirmed_only_if(own: bool, is_read: bool) -> None:
    stack, labels = Stack(), {PAST_LABEL: "Ordinary", PAST_OF_LABEL: "payments"}
    past = stack.put(with_meta(stack.new if own else OLD, labels=labels))
    stack.cluster.put(past.with_fields(spec=past.spec.with_fields(hold=StatedReason(reason="It leaks data"))))
    assert bool((await stack.objects()).objects.releases_by_name[past.metadata.name].hold) == is_read


async def test_a_release_that_was_just_replaced_upstream_no_longer_soaks() -> None:
    stack = Stack()
    stack.put(deployed(stack.new, to="uat", at=b.NOW - b.hours(48)))
    stack.put(deployed(OLD, 2, to="uat", action="Rollback"))
    assert (await stack.objects()).release.status.environments[0].running_since is None


@cases(
    "kind, target, is_known",
    {
        "a hotfix": ("Hotfix", {"clusters": ["eu", "us"]}, True),
        "one cluster": ("Hotfix", None, False),
        "new values": ("Config", {"clusters": ["eu", "us"]}, False),
        "a regular release": (None, {"clusters": ["eu", "us"]}, False),
    },
)
async def test_what_just_arrived_in_a_cluster_proves_the_base(kind: Any, target: Any, is_known: bool) -> None:
    stack = Stack(deployed(namespace=f"eu/{TARGET}" if target else TARGET), target=target)
    stack.release(type=kind, basedOn={"name": OLD.metadata.name} if kind else None)
    assert bool((await stack.objects()).environment.status.targets) == is_known


@cases(
    "change, deployed_at, rejected",
    {
        "a standard change": (STANDARD, None, ("chg-1",)),
        "it was deployed before": (STANDARD, b.ONE_HOUR_AGO, ("chg-1",)),
        "it was deployed since": (STANDARD, b.NOW + b.hours(1), ()),
        "people decide again": (b.change(), None, ()),
    },
)
async def test_a_recorded_rejection_stands_against(change: Any, deployed_at: Any, rejected: Any) -> None:
    stack = Stack(change, standard_change())
    release = stack.release(passed=[b.deployment_record("production", deployed_at=deployed_at)] if deployed_at else [])
    assert (await stack.cached()).observed.rejected_changes == ()
    await stack.deps.audit.seal(b.STACK, rejection_entry(release, "production", b.change("chg-1")))
    assert (await stack.cached()).observed.rejected_changes == rejected


@cases("missing", {"release": ("Release",), "environment": ("Environment",)})
async def test_there_is_no_plan_without(missing: str) -> None:
    stack = Stack(b.change())
    stack.delete(stack.new if missing == "Release" else PRODUCTION)
    assert ((await stack.fresh()).observed.plan, (await stack.cached()).observed.plan) == (None, None)


@cases(
    "labels, is_read",
    {"its own": ({}, True), "of another stack": ({"stack": "x"}, False), "terminating": ({"terminating": True}, False)},
)
async def test_only_a_namespace_of_the_stack_is_read(labels: dict[str, Any], is_read: bool) -> None:
    stack = Stack()
    stack.cluster.put_namespace(TARGET, **{"stack": b.STACK, **labels})
    assert (isinstance((await stack.fresh()).observed.plan, Plan), bool(stack.helm.reads)) == (is_read, is_read)
    assert isinstance((await stack.cached()).observed.plan, Plan), "until the watch delivers that"


async def test_a_removal_needs_no_namespace() -> None:
    stack = Stack(showing(row()), promotion=b.promotion(release_name=OLD.metadata.name, action="Remove"))
    del stack.cluster.namespaces[TARGET]
    s = await stack.fresh()
    assert (s.observed.plan.is_gone, s.observed.drift, stack.helm.reads) == (True, None, 0)


@cases(
    "cluster, port, method, error, reason",
    {
        "Helm's storage": ("", "helm", "revisions", DOWN, "HelmStorageUnreadable"),
        "that of a lost cluster": ("eu", "helm", "revisions", DOWN, "ClusterNotReady"),
        "that of a cluster that refuses": ("eu", "helm", "revisions", RefusedError("no"), "HelmStorageUnreadable"),
        "the namespace in a lost cluster": ("eu", "cluster", "namespace", DOWN, "ClusterNotReady"),
        "the APIs of the cluster": ("", "helm", "read_capabilities", DOWN, "CannotEvaluate"),
    },
)
async def test_what_cannot_be_read_leaves_no_plan(
    cluster: str, port: str, method: str, error: Any, reason: str
) -> None:
    stack = Stack(target_cluster(), target={"cluster": cluster} if cluster else None)
    stack.namespace(f"eu/{TARGET}")
    setattr(getattr(stack, port), method, failing(error))
    gathered: Any = await gatherer.gather_fresh(stack.deps, stack.promotion)
    assert (gathered.gate_input.observed.plan.reason, gathered.planned) == (reason, None)


async def test_an_error_of_the_hub_is_no_outage_of_a_cluster() -> None:
    stack = Stack()
    stack.cluster.refused["review", "SubjectAccessReview"] = DOWN
    assert (await stack.fresh()).observed.deployer_has_access is None
    stack.cluster.refused["get", "Namespace"] = DOWN
    with pytest.raises(UnreachableError):
        await stack.fresh()


async def test_a_rollback_waits_while_the_revision_that_it_restores_cannot_be_read() -> None:
    stack = Stack(promotion=b.promotion("back", action="Rollback"))
    stack.put(deployed(stack.new))
    stack.helm.put(TARGET, revisions_from_status(row(stack.new))[0])
    stack.helm.recorded = failing(DOWN)
    assert (await stack.fresh()).observed.plan.reason == "CannotEvaluate"


@cases("started, is_planned_again", {"before its start": (None, True), "after it": (b.NOW, False)})
async def test_a_rollback_keeps_the_digest_that_an_earlier_version_has_begun_it_with(
    started: Any, is_planned_again: bool
) -> None:
    stack, digest = Stack(), "sha256:" + "7" * 64
    rollback = b.promotion("back", action="Rollback", started=started)
    stack.promotion = stack.put(with_status(rollback, plan=b.plan_status(plan=digest)))
    stack.put(deployed(stack.new))
    stack.install(revisions_from_status(row(stack.new))[0])
    assert ((await stack.fresh()).observed.plan.digest != digest) is is_planned_again


@cases(
    "mode, promotion, is_compared",
    {
        "waiting": ("Detect", WAITING, True),
        "not seen yet": ("Detect", b.promotion(phase=None), True),
        "it is changing the target itself": ("Detect", b.promotion(phase=Phase.DEPLOYING, started=b.NOW), False),
        "turned off": ("Off", WAITING, False),
    },
)
async def test_drift_is_looked_for_right_before_a_start(mode: str, promotion: Any, is_compared: bool) -> None:
    stack = Stack(deployed(), promotion=promotion, tier="Integration", drift={"mode": mode})
    assert (await stack.cached()).observed.revisions == ()
    stack.install(b.revision())
    stack.helm.mutate = lambda obj: {**obj, "spec": {**obj["spec"], "replicas": 7}}
    assert (await stack.cached()).observed.revisions == ()
    s = await stack.fresh()
    assert (s.observed.drift and len(s.observed.drift.differences), s.observed.admission) == (
        1 if is_compared else None,
        None,
    )
    assert not ((await stack.cached()).observed.drift or Drift()).differences


async def test_what_runs_is_compared_with_the_plan_only_for_a_change() -> None:
    for objects, spec, count in (([b.change()], {}, 1), ([], {}, 0), ([b.change()], {"tier": "Integration"}, 0)):
        stack = Stack(deployed(), *objects, **spec)
        stack.install(b.revision())
        assert len((await stack.cached()).observed.running_footprints or ()) == count


async def test_policies_are_tested_again_right_before_a_start() -> None:
    stack = Stack()
    assert not (await stack.cached()).observed.admission.problems
    stack.admission.let_through = {"lockflight-guard"}
    assert not (await stack.cached()).observed.admission.problems
    assert (await stack.fresh()).observed.admission.problems


async def test_a_cluster_whose_policies_were_not_tested_has_not_passed() -> None:
    stack = Stack(target_cluster(), target={"cluster": "eu"})
    stack.namespace(f"eu/{TARGET}")
    assert ((await stack.cached()).observed.admission, bool((await stack.fresh()).observed.admission.unknown)) == (
        None,
        True,
    )


async def test_data_classes_are_read_again_after_30_seconds_and_before_a_start() -> None:
    site, refs = Installation(), [Ref("v1", "Secret", name) for name in ("live", "plain")]
    plan = replace(b.planned(), data=tuple(DataUse("app", ref, "env") for ref in refs))

    async def classes(*, fresh: bool = False, known: Any = None) -> Any:
        return await gatherer.read_data_classes(site.deps, TARGET, plan, fresh=fresh, known=known)

    assert await classes() == {}
    site.cluster.labeled = {(TARGET, refs[0]): {gatherer.DATA_CLASS_LABEL: "Live"}, (TARGET, refs[1]): {}}
    assert [await classes(), await classes(fresh=True)] == [{}, {refs[0]: "Live"}]
    known = {refs[0]: {gatherer.DATA_CLASS_LABEL: "Masked"}}
    assert await classes(fresh=True, known=known) == {refs[0]: "Masked"}
    for error, words in ((RefusedError("forbidden"), "get and list on Secrets"), (DOWN, "no answer")):
        site.cluster.refused["labels", "Secret"] = error
        site.clock.advance(timedelta(seconds=31))
        assert words in (await classes()).message


@cases(
    "kind, passed, is_allowed",
    {
        "it has passed UAT": ("Secret", None, True),
        "it has not": ("Secret", (), False),
        "no Secret": ("ConfigMap", (), True),
    },
)
async def test_secrets_are_read_only_for_a_release_that_may_enter(kind: str, passed: Any, is_allowed: bool) -> None:
    stack = Stack(valuesFrom=[{"kind": "ConfigMap", "name": "a"}, {"kind": kind, "name": "b"}])
    for each, name in (("ConfigMap", "a"), (kind, "b")):
        stack.cluster.configs[each, b.STACK, name, "values.yaml"] = b"{}"
    release, environment = stack.release(passed=passed), stack.store.find(key_of(PRODUCTION))
    arguments: Any = release, environment, effective_environment(stack.deps, environment)
    assert await gatherer.secrets_allowed(stack.deps, *arguments) == is_allowed
    await stack.cached()
    assert any(each[1::2] == (kind, "b") for each in stack.cluster.requests) == is_allowed


@cases(
    "scans, entry, tier, result",
    {
        "a recorded scan": (True, {"scan": {"failOn": "High", "maxAge": "24h"}}, "Production", (1, False)),
        "an unreadable record": (False, {"scan": {"failOn": "High", "maxAge": "24h"}}, "Production", (0, True)),
        "no rule": (False, {}, "Production", (0, False)),
        "no gate": (False, {"scan": {"failOn": "High", "maxAge": "24h"}}, "Local", (0, False)),
    },
)
async def test_scans_outlast_their_release(scans: bool, entry: Any, tier: str, result: tuple[int, bool]) -> None:
    stack, image = Stack(entry=entry, tier=tier), "sha256:" + "a" * 64
    assert (await stack.fresh()).release.status.scans is None
    facts = {"scans": [{"image": image, "scanner": "trivy", "scannedAt": "2026-12-01T10:00:00Z"}] if scans else "?"}
    await stack.deps.audit.seal(b.STACK, AuditEntry(AuditAction.SCANNED, image_subject(b.STACK, image), facts=facts))
    s = await stack.fresh()
    assert (len(s.release.status.scans or ()), "AuditRecord" in s.objects.unreadable) == result


def regions(**spec: Any) -> Stack:
    stack = Stack(target_cluster("eu"), target_cluster("us"), target={"clusters": ["eu", "us"]}, **spec)
    for name in ("eu", "us"):
        stack.namespace(f"{name}/{TARGET}")
    return stack


async def after_the_first_cluster(**spec: Any) -> tuple[Stack, str]:
    stack = regions(**spec)
    s = await stack.cached()
    waves = [s.observed.waves[0].with_fields(state="Deployed"), s.observed.waves[1]]
    stack.promotion = stack.put(with_status(b.promotion(started=b.NOW), waves=waves))
    return stack, s.observed.plan.digest


async def test_all_clusters_are_planned_before_the_first_and_have_one_digest() -> None:
    stack = regions()
    s = await stack.cached()
    assert [each.observed.plan.namespace for each in (s, *s.other_clusters)] == [f"eu/{TARGET}", f"us/{TARGET}"]
    assert s.observed.plan.digest == s.other_clusters[0].observed.plan.digest
    stack.put(target_cluster("us", is_ready=False))
    s = await stack.cached()
    assert [each.observed.plan.reason for each in (s, *s.other_clusters)] == ["ClusterNotReady"] * 2


async def test_afterwards_only_the_next_cluster_is_read_or_the_one_that_is_asked_for() -> None:
    stack, digest = await after_the_first_cluster()
    for cluster, name in ((None, "us"), ("eu", "eu")):
        s = await stack.fresh(cluster)
        assert (s.observed.plan.namespace, s.observed.plan.digest, s.other_clusters) == (f"{name}/{TARGET}", digest, ())


@cases(
    "edit, reason",
    {
        "other values": (b.environment(target={"clusters": ["eu", "us"]}, values={"replicaCount": 2}), "PlanChanged"),
        "the cluster is no longer listed": (b.environment(target={"clusters": ["eu", "ap"]}), "ClusterNotListed"),
        "none is": (PRODUCTION, "ClusterNotListed"),
        "it is lost": (target_cluster("us", is_ready=False), "ClusterNotReady"),
    },
)
async def test_the_next_cluster_gets_only_what_the_first_got(edit: Any, reason: str) -> None:
    stack, _ = await after_the_first_cluster()
    stack.put(edit)
    assert (await stack.fresh()).observed.plan.reason == reason


async def test_a_promotion_that_began_before_clusters_were_listed_keeps_its_own_digest() -> None:
    stack = regions()
    own = (await stack.cached()).observed.waves[0].plan_digest
    plan = b.plan_status().with_fields(namespace=f"eu/{TARGET}")
    stack.promotion = stack.put(with_status(b.promotion(started=b.NOW, phase=Phase.DEPLOYING), plan=plan))
    assert (await stack.fresh()).observed.plan.digest == own


async def test_the_tool_is_checked_before_each_cluster_and_not_while_it_deploys() -> None:
    stack, _ = await after_the_first_cluster(deployer=ARGO_CD)
    for promotion, is_checked in (
        (stack.promotion, True),
        (with_status(stack.promotion, phase=Phase.DEPLOYING), False),
        (WAITING, True),
    ):
        stack.promotion = stack.put(promotion)
        s = await stack.cached()
        assert (s.observed.tool_problem is not None, s.observed.tool_settings is not None) == (is_checked, is_checked)


@cases(
    "phase, reason",
    {
        "new": (None, "AdoptionMismatch"),
        "waiting": (Phase.WAITING, "AdoptionMismatch"),
        "begun": (Phase.DEPLOYING, None),
    },
)
async def test_an_adoption_is_compared_with_what_runs_until_it_begins(phase: Any, reason: str | None) -> None:
    stack = Stack(promotion=b.promotion(phase=phase))
    stack.release(adopts="production", passed=())
    assert getattr((await stack.fresh()).observed.plan, "reason", None) == reason
