"""What the admission policies allow people and the operator to do."""

import json
import subprocess
from contextlib import suppress
from typing import Any

import pytest
import yaml

from lockflight.devcluster.external import ClusterLike
from tests.scans import SCAN, SCAN_REPORT

from .conftest import CROWD
from .world import API, MERGE_PATCH, STACK, TARGET, RefusedError, World, attempts, digest, entry, mails_to


def kubectl(cluster: ClusterLike, who: str, *args: str, stdin: str | None = None) -> str:
    done = subprocess.run(
        ["kubectl", "--kubeconfig", str(cluster.kubeconfig(who)), "-n", STACK, *args],
        env=cluster.env,
        input=stdin,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def append_by_kubectl(cluster: ClusterLike, who: str, kind: str, name: str, field: str, **value: str) -> None:
    patch = json.dumps([{"op": "add", "path": f"/status/{field}/-", "value": value}])
    kubectl(cluster, who, "patch", kind, name, "--subresource=status", "--type=json", "-p", patch)


def test_the_board_can_approve_with_one_kubectl_command(cluster: ClusterLike, world: World) -> None:
    change = world.planned(plan="first")
    append_by_kubectl(
        cluster, "alice", "lfchg", change.name, "approvals", role="cab", decision="Approved", comment="ok"
    )

    assert world.entries(change) == [
        {
            "role": "cab",
            "decision": "Approved",
            "comment": "ok",
            "by": "alice",
            "groups": ["cab", "system:authenticated"],
            "generation": 1,
            "planDigest": digest("first"),
        }
    ]


def test_people_can_get_mails_about_their_own_decisions(world: World) -> None:
    mine = world.make("notifiers", "ann@bank.example", **mails_to("ann@bank.example"))
    daily = {"digest": {"at": "08:30", "timeZone": "Europe/Berlin"}}
    world.send("ann@bank.example", "PATCH", mine.path, {"spec": daily}, MERGE_PATCH)
    world.send("ann@bank.example", "DELETE", mine.path)


def test_a_deputy_and_a_relay_account_can_decide_for_others(world: World) -> None:
    change = world.planned()
    world.append_entries("dan", change, entry(onBehalfOf="alice"))
    world.append_entries("relay", change, entry(onBehalfOf="bob", planDigest=digest("the plan")))

    assert [(e["by"], e["onBehalfOf"]) for e in world.entries(change)] == [
        ("dan", "alice"),
        ("system:serviceaccount:default:relay", "bob"),
    ]


def test_people_in_1000_groups_can_fill_a_list_and_withdraw_it_all(world: World) -> None:
    change = world.planned()
    approvers = [person.name for person in CROWD for _ in range(4)][:15]
    for name in approvers:
        world.append_entries(name, change, entry())
    for person in CROWD:
        world.append_entries(person.name, change, entry(decision="Withdrawn"))
    world.append_entries(CROWD[0].name, change, entry(decision="Rejected"))
    world.observe(change, phase="Rejected")

    entries = world.entries(change)
    assert len(entries) == 20
    assert all(set(e["groups"]) >= set(CROWD[0].groups) for e in entries)


def test_a_role_can_be_delegated_and_revoked(world: World) -> None:
    delegation = world.make("delegations", "alice")
    stored = world.send("admin", "GET", delegation.path)
    assert stored["metadata"]["annotations"] == {
        "lockflight.dev/creator": "alice",
        "lockflight.dev/creator-groups": "cab\nsystem:authenticated",
    }

    revoked = world.send("alice", "PATCH", delegation.path, {"spec": {"revoke": {"reason": "back"}}}, MERGE_PATCH)
    assert revoked["spec"]["revoke"] == {"reason": "back"}


def test_a_tester_can_sign_off_with_one_kubectl_command(cluster: ClusterLike, world: World) -> None:
    promotion = world.planned("promotions", plan="second")
    append_by_kubectl(cluster, "quinn", "lfpromo", promotion.name, "signOffs", role="qa", decision="Approved")

    (signed,) = world.entries(promotion)
    assert (signed["by"], signed["planDigest"], signed["generation"]) == ("quinn", digest("second"), 1)


def test_a_tester_can_take_a_rejection_back_after_the_promotion_has_ended(cluster: ClusterLike, world: World) -> None:
    promotion = world.planned("promotions")
    world.append_entries("quinn", promotion, {"role": "qa", "decision": "Rejected"})
    world.send("operator", "PATCH", f"{promotion.path}/status", {"status": {"phase": "Rejected"}}, MERGE_PATCH)
    append_by_kubectl(cluster, "quinn", "lfpromo", promotion.name, "signOffs", role="qa", decision="Withdrawn")

    assert [(each["by"], each["decision"]) for each in world.entries(promotion)][-1] == ("quinn", "Withdrawn")


def test_only_others_sign_off_what_follows_a_testers_change(world: World) -> None:
    following = ({"change": "chg-1", "raisedBy": [by]} for by in ("quinn", "jo"))
    own, other = (world.planned("promotions", who="operator", follows=each) for each in following)
    world.append_entries("quinn", other, {"role": "qa", "decision": "Approved"})
    with pytest.raises(RefusedError, match="you cannot sign off"):
        world.append_entries("quinn", own, {"role": "qa", "decision": "Approved"})


def test_a_pipeline_attests_evidence_and_a_person_waives_it(cluster: ClusterLike, world: World) -> None:
    release = world.planned("releases", plan="the bytes")
    world.append_entries("robot", release, {"type": "unit-tests", "result": "Failed"})
    append_by_kubectl(cluster, "quinn", "lfrel", release.name, "evidence", type="unit-tests", result="Passed")
    waiver = {"type": "pen-test", "result": "NotApplicable", "role": "test-lead", "reason": "not reachable"}
    world.append_entries("tess", release, waiver)
    world.append_entries("tess", release, {"type": "pen-test", "result": "Withdrawn", "role": "test-lead"})

    found = world.entries(release)
    assert [(e["by"], e["result"], e["releaseDigest"]) for e in found] == [
        ("system:serviceaccount:admission:robot", "Failed", digest("the bytes")),
        ("quinn", "Passed", digest("the bytes")),
        ("tess", "NotApplicable", digest("the bytes")),
        ("tess", "Withdrawn", digest("the bytes")),
    ]
    assert found[1]["groups"] == ["qa", "system:authenticated"]


def test_a_pipeline_reports_a_scan_and_the_operator_takes_it(world: World) -> None:
    release = world.planned("releases")
    (report,) = world.append("robot", release, "scanReports", SCAN_REPORT)["status"]["scanReports"]
    assert report["by"] == "system:serviceaccount:admission:robot"
    world.observe(release, scanReports=[], scans=[SCAN])
    assert world.send("admin", "GET", release.path)["status"]["scanReports"] == []


def test_a_failure_is_heard_and_can_be_replaced_after_an_account_reached_its_limit(world: World) -> None:
    release = world.planned("releases")

    def report(result: str, **more: str) -> None:
        world.append_entries("robot", release, {"type": "unit-tests", "result": result, **more})

    report("Failed")
    report("Passed", reason="the database was down")
    for _ in range(14):
        report("Passed")
    with pytest.raises(RefusedError, match="reached the limit"):
        report("Passed", reason="once more")
    report("Failed", reason="a reason for a failure replaces nothing")
    with pytest.raises(RefusedError):
        report("Passed")
    report("Passed", reason="it was down again")
    assert [e["result"] for e in world.entries(release)[-3:]] == ["Passed", "Failed", "Passed"]


def test_evidence_is_accepted_before_the_operator_processed_a_hold(world: World) -> None:
    release = world.planned("releases")
    world.send("jo", "PATCH", release.path, {"spec": {"hold": {"reason": "triage"}}}, MERGE_PATCH)
    world.append_entries("quinn", release, {"type": "unit-tests", "result": "Passed"})
    assert [e["generation"] for e in world.entries(release)] == [2]


def test_the_groups_of_whoever_creates_a_release_are_kept(world: World) -> None:
    release = world.make("releases", "tess")
    forged = {"metadata": {"annotations": {"lockflight.dev/creator-groups": "pipelines"}}}
    world.send("tess", "PATCH", release.path, forged, MERGE_PATCH)
    stored = world.send("admin", "GET", release.path)
    assert stored["metadata"]["annotations"]["lockflight.dev/creator-groups"] == "developers\nqa\nsystem:authenticated"


def test_an_approval_can_name_the_plan_digest(world: World) -> None:
    change = world.planned(plan="seen")
    world.append_entries("alice", change, entry(planDigest=digest("seen"), generation=1))
    assert len(world.entries(change)) == 1


def test_an_approval_can_be_withdrawn(world: World) -> None:
    change = world.planned()
    world.append_entries("alice", change, entry())
    world.append_entries("bob", change, entry())
    world.append_entries("alice", change, entry(decision="Withdrawn", comment="saw the test report"))
    assert [(e["by"], e["decision"]) for e in world.entries(change)] == [
        ("alice", "Approved"),
        ("bob", "Approved"),
        ("alice", "Withdrawn"),
    ]


def test_the_creator_of_a_change_can_reject_it(world: World) -> None:
    change = world.planned(who="joan")
    world.append_entries("joan", change, entry(decision="Rejected"))
    assert [e["decision"] for e in world.entries(change)] == ["Rejected"]


def test_an_edited_change_can_be_approved_again(world: World) -> None:
    change = world.planned()
    world.append_entries("alice", change, entry())
    world.send("jo", "PATCH", change.path, {"spec": {"title": "Payments 2.4.0, again"}}, MERGE_PATCH)
    world.plan(change, "new plan", generation=2)
    world.append_entries("alice", change, entry() | world.version(change))
    assert [(e["generation"], e["planDigest"]) for e in world.entries(change)] == [
        (1, digest("the plan")),
        (2, digest("new plan")),
    ]


def test_server_side_apply_can_add_an_entry(cluster: ClusterLike, world: World) -> None:
    change = world.planned()
    world.append_entries("alice", change, entry())
    head = {"apiVersion": "lockflight.dev/v1alpha1", "kind": "ChangeRequest", "metadata": {"name": change.name}}
    body = yaml.safe_dump({**head, "status": {"approvals": [*world.entries(change), entry(comment="by apply")]}})
    kubectl(
        cluster, "bob", "apply", "--server-side", "--force-conflicts", "--subresource=status", "-f", "-", stdin=body
    )  # fmt: skip
    assert [e["by"] for e in world.entries(change)] == ["alice", "bob"]


def test_the_operator_does_not_write_peoples_lists(world: World) -> None:
    change = world.planned()
    world.append_entries("alice", change, entry())
    world.observe(change, phase="Scheduled", waitsFor="1 of 2 approvals", inUse=True)
    assert [e["by"] for e in world.entries(change)] == ["alice"]


def test_creator_and_editors_are_recorded_without_drift_in_git(cluster: ClusterLike, world: World) -> None:
    manifest = yaml.safe_dump(world.manifest("changerequests", "gitops"))

    def applied() -> dict[str, Any]:
        kubectl(cluster, "jo", "apply", "--server-side", "-f", "-", stdin=manifest)
        metadata: dict[str, Any] = json.loads(kubectl(cluster, "jo", "get", "lfchg", "gitops", "-o", "json"))[
            "metadata"
        ]
        return metadata

    assert applied()["annotations"] == {"lockflight.dev/creator": "jo"}
    # The second write stores the defaults of status; from then on there is nothing to write.
    assert applied()["resourceVersion"] == applied()["resourceVersion"]


def test_every_editor_is_recorded_once(world: World) -> None:
    change = world.make("changerequests")
    for who, title in (("joan", "a"), ("nosy", "b"), ("joan", "c"), ("jo", "d")):
        world.send(who, "PATCH", change.path, {"spec": {"title": title}}, MERGE_PATCH)
    annotations = world.send("admin", "GET", change.path)["metadata"]["annotations"]
    assert annotations == {"lockflight.dev/creator": "jo", "lockflight.dev/editors": "joan\nnosy"}


def test_changing_labels_or_annotations_records_no_editor(world: World) -> None:
    change = world.make("changerequests")
    world.send("joan", "PATCH", change.path, {"metadata": {"labels": {"team": "a"}}}, MERGE_PATCH)
    assert world.send("admin", "GET", change.path)["metadata"]["annotations"] == {"lockflight.dev/creator": "jo"}


@pytest.mark.parametrize("plural", ["changerequests", "promotions", "releases"])
def test_unused_objects_can_be_deleted(world: World, plural: str) -> None:
    thing = world.make(plural)
    world.send("nosy", "DELETE", thing.path)
    with pytest.raises(RefusedError, match="not found"):
        world.send("admin", "GET", thing.path)


def test_the_operator_can_create_promotions(world: World) -> None:
    promotion = world.make("promotions", who="operator")
    annotations = world.send("admin", "GET", promotion.path)["metadata"]["annotations"]
    assert annotations == {"lockflight.dev/creator": "system:serviceaccount:lockflight-system:lockflight"}


def test_the_board_can_declare_and_lift_a_freeze(cluster: ClusterLike, world: World) -> None:
    freeze = world.make("freezewindows", who="alice")
    kubectl(cluster, "bob", "patch", "lffw", freeze.name, "--type=merge", "-p", '{"spec":{"lift":{"reason":"fixed"}}}')
    assert world.send("admin", "GET", freeze.path)["spec"]["lift"] == {"reason": "fixed"}


@pytest.mark.parametrize("who", ["gov", "super", "admin"])
def test_the_permission_govern_allows_changing_rules(world: World, who: str) -> None:
    environment = world.make("environments", who=who)
    world.send(who, "PATCH", environment.path, {"spec": {"soak": "1h"}}, MERGE_PATCH)
    freeze = world.make("freezewindows", who=who)
    world.send(who, "PATCH", freeze.path, {"spec": {"end": "2030-12-20T00:00:00"}}, MERGE_PATCH)
    calendar = world.make("releasecalendars", who=who)
    world.send(who, "PATCH", calendar.path, {"spec": {"train": {"cutOff": "-5bd 12:00"}}}, MERGE_PATCH)
    world.observe(environment, inUse=False)
    for thing in (environment, freeze, calendar):
        world.send(who, "DELETE", thing.path)


def test_approving_high_risk_needs_the_plan_digest(world: World) -> None:
    change = world.planned()
    world.observe(change, planDigestDemanded=True)
    world.append_entries("alice", change, entry(planDigest=digest("the plan")))
    world.append_entries("bob", change, entry(decision="Rejected"))
    assert [e["planDigest"] for e in world.entries(change)] == [digest("the plan")] * 2


def test_the_board_can_approve_a_standard_change(cluster: ClusterLike, world: World) -> None:
    pattern = world.planned("standardchanges", who="gov")
    append_by_kubectl(cluster, "alice", "lfstd", pattern.name, "approvals", role="cab", decision="Approved")
    (given,) = world.entries(pattern)
    assert (given["by"], given["generation"], given["planDigest"]) == ("alice", 1, digest("the plan"))
    world.send("gov", "PATCH", pattern.path, {"spec": {"title": "More"}}, MERGE_PATCH)
    with pytest.raises(RefusedError, match="there is no plan yet for generation 2"):
        world.append_entries("bob", pattern, entry())


@pytest.mark.parametrize(
    ("short", "plural"), [("lfenv", "environments"), ("lffw", "freezewindows"), ("lfcal", "releasecalendars")]
)
def test_an_edited_rule_can_be_approved_again(cluster: ClusterLike, world: World, short: str, plural: str) -> None:
    rule = world.planned(plural, who="gov")
    append_by_kubectl(cluster, "alice", short, rule.name, "approvals", role="cab", decision="Approved")
    edit = {"freezewindows": {"reason": "More"}, "releasecalendars": {"timeZone": "Europe/Berlin"}}
    world.send("maker", "PATCH", rule.path, {"spec": edit.get(plural, {"soak": "1h"})}, MERGE_PATCH)
    with pytest.raises(RefusedError, match="there is no plan yet for generation 2"):
        world.append_entries("bob", rule, entry())
    world.plan(rule, "as it is now", generation=2)
    world.append_entries("bob", rule, entry(generation=2, planDigest=digest("as it is now")))
    assert [(e["by"], e["generation"], e["planDigest"]) for e in world.entries(rule)] == [
        ("alice", 1, digest("the plan")),
        ("bob", 2, digest("as it is now")),
    ]
    found = world.send("admin", "GET", rule.path)["metadata"]["annotations"]
    assert (found["lockflight.dev/creator"], found.get("lockflight.dev/editors")) == ("gov", "maker")


def test_the_approvals_of_a_rule_fit_many_edits(world: World) -> None:
    rule = world.planned("environments", who="gov")
    for number in range(40):
        world.send("gov", "PATCH", rule.path, {"spec": {"soak": f"{number + 1}h"}}, MERGE_PATCH)
        world.plan(rule, generation=number + 2)
        world.append_entries("alice", rule, entry() | world.version(rule))
    assert len(world.entries(rule)) == 40


def test_an_ended_and_approved_freeze_can_be_deleted(world: World) -> None:
    freeze = world.make("freezewindows", who="gov")
    approved = {
        "type": "Approved",
        "status": "True",
        "reason": "EffectiveImmediately",
        "observedGeneration": 1,
        "lastTransitionTime": "2026-11-24T12:00:00Z",
    }
    board = {"approvals": [{"role": "cab", "count": 2}]}
    world.observe(freeze, governance=board, phase="Ended", conditions=[approved])
    world.send("gov", "DELETE", freeze.path)


def test_a_secret_can_be_added_by_people_who_can_read_it(cluster: ClusterLike, world: World) -> None:
    role = ["create", "role", "reads-passwords", "--verb=get", "--resource=secrets", "--resource-name=passwords"]
    cluster.kubectl("-n", STACK, *role)
    cluster.kubectl("-n", STACK, "create", "rolebinding", "reads-passwords", "--role=reads-passwords", "--user=maker")
    sources = [{"kind": "Secret", "name": "passwords"}, {"kind": "ConfigMap", "name": "settings"}]
    for _ in attempts("maker may read it"):
        with suppress(RefusedError):
            environment = world.make("environments", "maker", valuesFrom=sources)
            break
    # What it reads already is nobody's question any more.
    world.send("gov", "PATCH", environment.path, {"spec": {"soak": "2h"}}, MERGE_PATCH)
    cluster.kubectl("-n", STACK, "delete", "role,rolebinding", "reads-passwords")


def test_each_new_use_of_a_secret_needs_the_right_to_read_it(cluster: ClusterLike, world: World) -> None:
    def allow(role: str, *only: str) -> None:
        cluster.kubectl("-n", STACK, "create", "role", role, "--verb=get", "--resource=secrets", *only)
        cluster.kubectl("-n", STACK, "create", "rolebinding", role, f"--role={role}", "--user=maker")

    def edit(who: str, spec: object) -> None:
        world.send(who, "PATCH", environment.path, {"spec": spec}, MERGE_PATCH)

    def edit_once_allowed(spec: object) -> None:
        for _ in attempts("maker may read it"):
            with suppress(RefusedError):
                edit("maker", spec)
                break

    def own(application: str, *sources: object) -> object:
        return {"applications": {application: {"valuesFrom": sources}}}

    environment, name = world.make("environments", "maker"), "n" * 63
    file = {"kind": "Secret", "name": name}
    keys = [{**file, "key": f"{number:0>253}", "targetPath": "p" * 250} for number in range(16)]
    largest = {"applications": {f"a{number}": {"valuesFrom": keys} for number in range(64)}}
    allow("reads-one", f"--resource-name={name}")
    edit_once_allowed(own("a0", *keys))
    for spec in (
        own("a1", keys[0]),
        own("a0", keys[0] | {"key": "other"}),
        own("a0", keys[0] | {"targetPath": "podAnnotations.shown"}),
        {"valuesFrom": [file]},
    ):
        with pytest.raises(RefusedError, match="which you cannot read"):
            edit("gov", spec)

    edit("maker", {"valuesFrom": [file]})
    edit("gov", {"valuesFrom": [file | {"key": "other.yaml"}]})
    with pytest.raises(RefusedError, match="which you cannot read"):
        edit("gov", {"valuesFrom": keys[:1]})

    with pytest.raises(RefusedError, match="add at most 16 at a time"):
        edit("maker", largest)
    allow("reads-all")
    edit_once_allowed(largest)
    edit("gov", own("a0", *reversed(keys[1:])))
    edit(
        "maker",
        {
            "applications": {
                each: {"valuesFrom": [keys[-1] | {"targetPath": "q" * 250}] * 16} for each in largest["applications"]
            }
        },
    )
    cluster.kubectl("-n", STACK, "delete", "role,rolebinding", "reads-one", "reads-all")


def test_a_secret_for_a_cluster_needs_that_right_too_even_if_another_has_it(cluster: ClusterLike, world: World) -> None:
    root, names = "lockflight-system", [f"region-{number}" for number in range(16)]
    rule = {"apiGroups": ["lockflight.dev"], "resources": ["clusters"], "resourceNames": names, "verbs": ["use"]}
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "regions"}}
    cluster.kubectl("-n", root, "create", "-f", "-", stdin=json.dumps(role | {"rules": [rule]}))
    cluster.kubectl("-n", STACK, "create", "role", "regions", "--verb=get", "--resource=secrets")
    for namespace in (root, STACK):
        cluster.kubectl("-n", namespace, "create", "rolebinding", "regions", "--role=regions", "--user=maker")
    source = {"kind": "Secret", "name": "passwords", "key": "password", "targetPath": "password"}
    shared, own = {"valuesFrom": [source]}, {"applications": {"shop": {"valuesFrom": [source]}}}
    large = {"applications": {f"a{number}": {"valuesFrom": [source] * 2} for number in range(63)}}
    clusters = {names[0]: shared, names[1]: own} | dict.fromkeys(names[2:], large)
    for _ in attempts("maker may use them"):
        with suppress(RefusedError):
            environment = world.make("environments", "maker", target={"clusters": names}, clusters=clusters)
            break

    def edit(name: str, values: object) -> None:
        world.send("gov", "PATCH", environment.path, {"spec": {"clusters": {name: values}}}, MERGE_PATCH)

    edit(names[0], {"values": {"replicas": 3}, "applications": {"shop": {"values": {}}}})
    other_path = {"valuesFrom": [source | {"targetPath": "podAnnotations.shown"}]}
    for name, values in ((names[0], own), (names[0], other_path), (names[1], shared), (names[2], own)):
        with pytest.raises(RefusedError, match="Secret passwords, which you cannot read"):
            edit(name, values)
    for namespace in (root, STACK):
        cluster.kubectl("-n", namespace, "delete", "role,rolebinding", "regions")


def test_whoever_may_use_a_cluster_lets_an_environment_deploy_there(cluster: ClusterLike, world: World) -> None:
    root, group = "lockflight-system", "rbac.authorization.k8s.io"
    rule = {"apiGroups": ["lockflight.dev"], "resources": ["clusters"], "resourceNames": ["prod"], "verbs": ["use"]}
    role = {"apiVersion": f"{group}/v1", "kind": "Role", "metadata": {"name": "uses-prod"}, "rules": [rule]}
    cluster.kubectl("-n", root, "create", "-f", "-", stdin=json.dumps(role))
    cluster.kubectl("-n", root, "create", "rolebinding", "uses-prod", "--role=uses-prod", "--user=maker")
    for _ in attempts("maker may use it"):
        with suppress(RefusedError):
            environment = world.make("environments", "maker", target={"cluster": "prod"})
            break
    # The permission is only needed to change the cluster.
    world.send("gov", "PATCH", environment.path, {"spec": {"soak": "2h"}}, MERGE_PATCH)
    cluster.kubectl("-n", root, "delete", "role,rolebinding", "uses-prod")


def test_the_self_test_passes_in_unguarded_namespaces(world: World) -> None:
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "asked"}}
    path = f"/api/v1/namespaces/{STACK}/configmaps"
    world.send("admin", "POST", f"{path}?dryRun=All", body, as_user="lockflight:probe")
    with pytest.raises(RefusedError, match="can only send dry-run requests"):
        world.send("admin", "POST", path, body, as_user="lockflight:probe")


@pytest.mark.parametrize("who", ["super", "admin"])
def test_administrators_can_bind_namespaces(world: World, who: str) -> None:
    body = {
        "apiVersion": "v1",
        "kind": "Namespace",
        "metadata": {"name": f"bound-{who}", "labels": {"lockflight.dev/stack": "x"}},
    }
    world.send(who, "POST", "/api/v1/namespaces", body)
    world.send(who, "DELETE", f"/api/v1/namespaces/bound-{who}")


def test_namespaces_that_are_not_bound_are_not_affected(world: World) -> None:
    body = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "free", "labels": {"a": "b"}}}
    world.send("nosy", "POST", "/api/v1/namespaces", body)
    world.send("nosy", "PATCH", "/api/v1/namespaces/free", {"metadata": {"labels": {"a": "c"}}}, MERGE_PATCH)
    world.send("nosy", "DELETE", "/api/v1/namespaces/free")


def test_other_labels_of_a_bound_namespace_can_be_changed(world: World) -> None:
    world.send("nosy", "PATCH", f"/api/v1/namespaces/{TARGET}", {"metadata": {"labels": {"team": "a"}}}, MERGE_PATCH)


def test_a_namespace_can_be_deleted_with_objects_in_use(cluster: ClusterLike, world: World) -> None:
    other = world.elsewhere("admission-doomed")
    cluster.kubectl("create", "namespace", other.namespace)
    release = other.make("releases", who="admin")
    other.observe(release, inUse=True)
    cluster.kubectl("delete", "namespace", other.namespace, "--timeout=170s", timeout=180)
    with pytest.raises(RefusedError, match="not found"):
        world.send("admin", "GET", f"{API}/namespaces/{other.namespace}/releases/{release.name}")


def test_a_person_can_submit_a_change_created_by_a_program(cluster: ClusterLike, world: World) -> None:
    change = world.planned(who="operator")
    append_by_kubectl(cluster, "jo", "lfchg", change.name, "submissions", role="requester")
    world.append_entries("alice", change, entry())

    (submitted,) = world.send("admin", "GET", change.path)["status"]["submissions"]
    assert (submitted["by"], submitted["generation"]) == ("jo", 1)
    assert [e["by"] for e in world.entries(change)] == ["alice"]


def test_the_board_can_review_with_one_kubectl_command(cluster: ClusterLike, world: World) -> None:
    change = world.planned()
    world.append_entries("alice", change, entry())
    world.observe(change, phase="Review", inUse=True)
    said = {"role": "cab", "outcome": "WithIssues", "summary": "slow at first"}
    append_by_kubectl(cluster, "alice", "lfchg", change.name, "review", **said)

    (given,) = world.send("admin", "GET", change.path)["status"]["review"]
    assert given == {**said, "by": "alice", "groups": ["cab", "system:authenticated"], "generation": 1}


def test_a_review_can_accept_the_debts_of_an_emergency(world: World) -> None:
    incident = {"id": "INC-77", "severity": "Sev1", "openedAt": "2026-11-24T12:00:00Z"}
    change = world.planned(type="Emergency", incident=incident)
    world.append_entries("erin", change, entry("ecab"))
    world.observe(change, phase="Review", inUse=True)
    said = {"role": "cab", "outcome": "Successful", "summary": "tried by hand", "accepts": ["Evidence", "Soak"]}
    world.append("alice", change, "review", said)
    # The board ratifies what is done.
    world.append_entries("alice", change, entry())

    found = world.send("admin", "GET", change.path)["status"]
    assert found["review"][0]["accepts"] == ["Evidence", "Soak"]
    assert [(e["role"], e["by"]) for e in found["approvals"]] == [("ecab", "erin"), ("cab", "alice")]


def test_the_operator_can_record_unauthorized_changes(world: World) -> None:
    incident = {"id": "INC-77", "severity": "Sev1", "openedAt": "2026-11-24T12:00:00Z"}
    mark = {"application": "payments"}
    record = world.make("changerequests", who="operator", type="Emergency", unauthorized=mark, releaseRef=None)
    world.send("jo", "PATCH", record.path, {"spec": {"incident": incident}}, MERGE_PATCH)
    assert world.send("admin", "GET", record.path)["spec"]["unauthorized"] == mark


def test_rejections_and_withdrawals_fit_into_a_full_list(world: World) -> None:
    """Accomplices cannot add so many entries in seven generations that others have no space to decide."""
    change = world.planned()
    for generation in range(1, 9):
        for person in ("alice", "bob"):
            for decision in ("Approved", "Withdrawn") * 2:
                with suppress(RefusedError):
                    world.append_entries(person, change, entry(decision=decision) | world.version(change))
        if generation < 8:
            world.send("jo", "PATCH", change.path, {"spec": {"title": f"Title {generation}"}}, MERGE_PATCH)
            world.plan(change, generation=generation + 1)
    with pytest.raises(RefusedError, match="reserved for rejections and withdrawals"):
        world.append_entries("alice", change, entry())
    world.append_entries("bob", change, entry(decision="Rejected"))


def test_an_author_can_submit_a_change_and_answer_its_deferral(world: World) -> None:
    change = world.planned()
    world.append("jo", change, "submissions", {"role": "requester"})
    world.append_entries("alice", change, entry() | {"decision": "Withdrawn", "deferred": True, "comment": "Why?"})
    world.append("jo", change, "submissions", {"role": "requester", "comment": "Because", "answers": [0]})


def test_an_author_ends_inherited_deferrals_and_holds_but_no_condition_and_no_hold_of_an_open_change(
    world: World,
) -> None:
    change = world.planned()
    source = {"id": "a", "stack": STACK, "environments": ["production"], "change": "old", "earlierApprovals": 0}
    kinds = ({"type": "Deferred"}, {"type": "Held"}, {"type": "Condition"}, {"type": "Held", "openIn": STACK})
    world.observe(change, inheritedPauses=[{"number": n, **source, **each} for n, each in enumerate(kinds, 100)])
    for number in (102, 103, 104):
        with pytest.raises(RefusedError, match="answers can only name deferrals"):
            world.append("jo", change, "submissions", {"role": "requester", "answers": [number]})
    world.append("jo", change, "submissions", {"role": "requester", "answers": [100, 101]})
    world.append_entries("alice", change, entry() | {"confirms": [102]})
    world.append_entries("bob", change, entry(decision="Withdrawn") | {"takesBack": [102]})


def test_an_object_with_a_stored_placeholder_can_still_be_edited(world: World) -> None:
    change = world.make("changerequests", "operator", title="TITLE")
    edited = world.send("jo", "PATCH", change.path, {"spec": {"reason": "WHY is explained in PAY-7"}}, MERGE_PATCH)
    assert edited["spec"]["title"] == "TITLE"
    with pytest.raises(RefusedError, match=r"spec\.reason: TITLE is only a placeholder"):
        world.send("jo", "PATCH", change.path, {"spec": {"reason": "TITLE"}}, MERGE_PATCH)
