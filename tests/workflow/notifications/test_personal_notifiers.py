"""A person gets messages only about what they may still read, and loses none while they may."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.auditrecord import AuditAction, AuditSubject, record_name
from lockflight.api.common import CREATOR_ANNOTATION, CREATOR_GROUPS_ANNOTATION
from lockflight.policy.audit.chain import AuditEntry
from lockflight.policy.notifications.message import Item
from lockflight.ports.errors import UnreachableError
from lockflight.workflow.notifications import delivery, requests
from lockflight.workflow.runtime.deps import Deps
from tests.workflow.test_notifications import Post, changes, mail_channel, notifier, ready
from tests.workflow.world import PRODUCTION, ROOT, FakeWorld

ALICE = "alice@bank.example"
DAILY = {"at": "08:30", "timeZone": "Europe/Berlin"}


def bind(world: FakeWorld, kind: str, name: str, role: str = "", namespace: str = "payments") -> None:
    """Let a user or group read, and decide in ``role``. From now on, only bindings let anybody read changes."""
    cluster, key = world.cluster, f"{kind}-{name}"
    rules = [{"resources": ["approvalroles"], "resourceNames": [role], "verbs": ["approve"]}] if role else []
    cluster.rbacs[namespace, "Role", key] = {"kind": "Role", "metadata": {"name": key}, "rules": rules}
    cluster.rbacs[namespace, "RoleBinding", key] = {
        "kind": "RoleBinding",
        "metadata": {"name": key},
        "roleRef": {"kind": "Role", "name": key},
        "subjects": [{"kind": kind, "name": name}],
    }

    async def may(user: str, groups: Sequence[str], verb: str, *about: str, fresh: bool = True) -> bool:
        otherwise = await type(cluster).may(cluster, user, groups, verb, *about, fresh=fresh)
        _, resource, where, _ = about
        if (verb, resource) != ("get", "changerequests"):
            return otherwise
        keys = (f"User-{user}", *(f"Group-{each}" for each in groups))
        return any((place, "RoleBinding", key) in cluster.rbacs for key in keys for place in (where, ""))

    cluster.may = may  # type: ignore[method-assign,assignment]


def unbind(world: FakeWorld, kind: str, name: str) -> None:
    del world.cluster.rbacs["payments", "RoleBinding", f"{kind}-{name}"]


async def decides(world: FakeWorld, *groups: str, user: str = ALICE) -> None:
    """Leave the trace of a decision in another stack."""
    subject = AuditSubject(kind="ChangeRequest", namespace="shop", name="old", uid="-".join(groups))
    await world.process.deps.audit.seal("shop", AuditEntry(AuditAction.APPROVED, subject, by=user, groups=groups))


async def deploys(world: FakeWorld, name: str, stack: str = "payments") -> None:
    subject = AuditSubject(kind="Promotion", namespace=stack, name=name, uid=name)
    facts = {"phase": "Succeeded", "action": "Deploy", "release": name, "environment": "production"}
    await world.process.deps.audit.seal(stack, AuditEntry(AuditAction.FINISHED, subject, facts=facts))


async def is_told(post: Post) -> bool:
    """Whether new news is sent."""
    world = post.world
    name = f"news-{world.clock.now():%H%M%S}"
    await deploys(world, name)
    await post.later(seconds=61)
    return any(name.encode() in each.body for _, each in world.notify.posts)


async def of_alice(world: FakeWorld, **spec: Any) -> Post:
    return await notifier(world, **{"person": ALICE, "asks": ["cab"], "news": ["Deployed"], **spec})


@pytest.mark.parametrize("how", ["webhook", "mail", "daily mail", "retry"])
async def test_nothing_is_sent_until_the_right_is_back(fake: FakeWorld, how: str) -> None:
    bind(fake, "User", ALICE, "cab")
    # Those who stay do not cover for her.
    bind(fake, "Group", "board", "cab")
    spec = {"mail": {"to": mail_channel(fake)}, "daily mail": {"to": mail_channel(fake), "digest": DAILY}}
    post = await of_alice(fake, **spec.get(how, {}))
    await fake.environment("production", PRODUCTION)
    await changes(fake, 1)
    await post.later(seconds=1)
    if how == "retry":
        fake.notify.problem = UnreachableError("no answer")
        await post.later(seconds=61)
        fake.notify.problem, fake.notify.attempts = None, 0

    unbind(fake, "User", ALICE)
    if how == "mail":
        await post.restart()
    await post.later(hours=25)
    await post.later(minutes=2)
    reason, message = ready(fake)
    assert (fake.notify.attempts, reason) == (0, reasons.PERSON_WITHOUT_RIGHTS)
    assert message.startswith(f"{ALICE} may not read the changes of payments")
    assert message.endswith("kubectl -n payments delete lfntf channel")
    assert [lag for lag, _ in fake.metrics.current["notification_lag_seconds"]] == [0]

    bind(fake, "User", ALICE, "cab")
    await post.later(seconds=61)
    assert (fake.notify.attempts, ready(fake)[0]) == (1, reasons.CHANNEL_READY)


async def test_the_groups_of_the_last_decision_count(fake: FakeWorld) -> None:
    bind(fake, "Group", "board", "cab")
    bind(fake, "Group", "new-board", "cab")
    await decides(fake, "board")
    post = await of_alice(fake)
    assert await is_told(post)
    unbind(fake, "Group", "board")
    assert not await is_told(post)
    await decides(fake, "new-board")
    assert await is_told(post)
    await decides(fake, "staff")
    assert not await is_told(post)


async def test_the_groups_are_remembered_when_the_record_has_left_the_cluster(fake: FakeWorld) -> None:
    bind(fake, "Group", "board", "cab")
    await decides(fake, "contractors")
    post = await of_alice(fake)
    fake.cluster.delete("AuditRecord", ROOT, record_name("shop", 1))
    await post.restart()
    assert not await is_told(post)


@pytest.mark.parametrize(("creator", "is_stopped"), [(ALICE, True), ("admin", False)])
async def test_only_her_own_groups_on_the_notifier_count(fake: FakeWorld, creator: str, is_stopped: bool) -> None:
    bind(fake, "Group", "board", "cab")
    bind(fake, "Group", "contractors", "cab")
    post = await of_alice(fake)
    raw = fake.cluster.raw("Notifier", "payments", "channel")
    raw["metadata"]["annotations"] = {CREATOR_ANNOTATION: creator, CREATOR_GROUPS_ANNOTATION: "contractors"}
    fake.cluster.put(raw)
    assert await is_told(post)
    unbind(fake, "Group", "contractors")
    assert await is_told(post) is not is_stopped


async def test_with_unknown_groups_she_gets_messages_while_a_group_with_her_role_may_read(fake: FakeWorld) -> None:
    """Such is a notifier of an earlier release, or one that an administrator has created."""
    bind(fake, "Group", "board", "cab")
    bind(fake, "Group", "developers")
    post = await of_alice(fake)
    assert await is_told(post)
    unbind(fake, "Group", "board")
    assert not await is_told(post)


@pytest.mark.parametrize(
    ("bindings", "gets_messages"),
    [
        ([("Group", "developers", "")], True),
        ([("Group", "system:authenticated", ""), ("User", "bob", "cab")], True),
        ([("User", f"oidc:{ALICE}", "cab")], True),
        ([("Group", "developers", ""), ("User", "bob", "cab")], False),
        ([("Group", "system:masters", "")], False),
    ],
    ids=["no role in RBAC", "everybody reads", "prefix", "role only by name", "only Kubernetes' groups"],
)
async def test_who_has_never_acted_is_judged_by_the_bindings(
    fake: FakeWorld, bindings: list[tuple[str, str, str]], gets_messages: bool
) -> None:
    for each in bindings:
        bind(fake, *each)
    assert await is_told(await of_alice(fake)) is gets_messages


async def test_a_fault_of_the_api_server_delays_a_message_and_loses_none(fake: FakeWorld) -> None:
    post = await of_alice(fake)
    fake.cluster.refused["review", "SubjectAccessReview"] = UnreachableError("the API server does not answer")
    await post.restart()
    assert not await is_told(post)
    assert ready(fake)[1].startswith(f"the rights of {ALICE} could not be checked")
    fake.cluster.refused.clear()
    await post.later(seconds=61)
    assert (len(fake.notify.posts), ready(fake)[0]) == (1, reasons.CHANNEL_READY)


@pytest.mark.parametrize(("namespace", "told"), [("payments", ["ours"]), ("", ["ours", "theirs"])])
async def test_a_notifier_for_all_stacks_reports_those_that_she_may_read(
    fake: FakeWorld, namespace: str, told: list[str]
) -> None:
    await fake.environment("production", PRODUCTION)
    bind(fake, "User", ALICE, namespace=namespace)
    post = await of_alice(fake, namespace=ROOT)
    await deploys(fake, "ours")
    await deploys(fake, "theirs", "shop")
    await post.later(seconds=61)
    assert sorted(title.split()[0] for titles in fake.notify.titles for title in titles) == told


async def test_requests_that_she_may_not_read_do_not_displace_hers(
    fake: FakeWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    decisions = requests.decisions

    def with_older_ones_of_shop(deps: Deps, stack: str) -> list[Item]:
        own = list(decisions(deps, stack))
        return [*own, *(replace(i, id=f"shop-{i.id}", stack="shop", at=i.at - timedelta(hours=1)) for i in own)]

    monkeypatch.setattr(requests, "decisions", with_older_ones_of_shop)
    monkeypatch.setattr(delivery, "MOST_REQUESTS", 1)
    await fake.environment("production", PRODUCTION)
    bind(fake, "User", ALICE, "cab")
    post = await of_alice(fake, namespace=ROOT)
    await changes(fake, 1)
    await post.later(seconds=1)
    await post.later(seconds=61)
    assert len(fake.notify.posts) == 1
