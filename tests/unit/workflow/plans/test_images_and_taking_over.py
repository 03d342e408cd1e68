"""Which digests the images of a release get, and which objects it may take over from another application."""

from dataclasses import replace
from typing import Any

import pytest

from lockflight.api.common import MOST_IMAGES
from lockflight.api.promotion import ComponentStatus, Phase
from lockflight.api.release import ResolvedImage
from lockflight.policy.plans.model import HelmStatus
from lockflight.ports.errors import ConflictError, RefusedError, UnreachableError
from lockflight.workflow.plans.images import resolve_images
from lockflight.workflow.plans.taking_over import find_claimed_objects, find_claims
from tests.unit.policy.builders import STACK, promotion
from tests.unit.workflow.target import KEEP, NAMESPACE, Object, Target, manifest, with_status

APP, JOB = "registry.example/app:1", "registry.example/job:1"


def frozen(target: Target, name: str = "payments-2.4.0") -> dict[str, str]:
    return {row["name"]: row["reference"] for row in target.cluster.raw("Release", STACK, name)["status"]["images"]}


async def test_a_tag_keeps_its_first_digest_even_for_somebody_with_an_outdated_release() -> None:
    target = Target()
    outdated, first = target.release(), target.images.push(APP)
    await resolve_images(target.deps, outdated, [APP], kept_images=())
    target.images.push(APP, "moved")
    expected = {APP: first, JOB: target.images.push(JOB)}
    resolved = await resolve_images(target.deps, outdated, [APP, JOB, first], kept_images=())
    assert (resolved.references, resolved.ask_again_at, frozen(target)) == (expected, None, expected)


@pytest.mark.parametrize("is_created_again", [False, True])
async def test_digests_are_not_written_to_another_release_of_the_same_name(is_created_again: bool) -> None:
    target = Target()
    deleted = target.release()
    target.images.push(APP)
    target.cluster.delete("Release", STACK, deleted.metadata.name)
    if is_created_again:
        target.cluster.put(deleted.with_fields(metadata=deleted.metadata.with_fields(uid="another")))
    else:
        target.cluster.problems.append(ConflictError("modified"))
    with pytest.raises(ConflictError):
        await resolve_images(target.deps, deleted, [APP], kept_images=())


async def test_a_missing_image_is_asked_for_again_in_a_minute_and_writes_nothing() -> None:
    target = Target()
    resolved = await resolve_images(target.deps, target.release(), [APP], kept_images=())
    assert "does not exist" in resolved.unresolved[APP]
    assert ((resolved.ask_again_at - target.clock.now()).total_seconds(), target.cluster.writes) == (60, [])


async def test_an_unexpected_error_of_a_registry_is_no_digest(monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(_: str) -> str:
        raise UnreachableError("no answer")

    target = Target()
    monkeypatch.setattr(target.images, "resolve", fail)
    with pytest.raises(UnreachableError):
        await resolve_images(target.deps, target.release(), [APP], kept_images=())


async def test_an_image_that_does_not_fit_into_the_status_stays_unresolved() -> None:
    target = Target()
    pinned = target.images.push(APP)
    full = tuple(ResolvedImage(name=f"other:{number}", reference=pinned) for number in range(MOST_IMAGES))
    resolved = await resolve_images(
        target.deps, target.cluster.put(with_status(target.release(), images=full)), [APP], kept_images=()
    )
    assert "by digest" in resolved.unresolved[APP]


@pytest.mark.parametrize(
    ("spec", "inherits"),
    [({"type": "Config"}, True), ({"type": "Hotfix"}, True), ({"type": "Hotfix", "currentImages": True}, False)],
)
async def test_a_fix_has_the_images_of_its_base_unless_it_asks_for_others(spec: dict[str, Any], inherits: bool) -> None:
    target = Target()
    tested = target.images.push(APP)
    await resolve_images(target.deps, target.release(), [APP], kept_images=())
    moved, added = target.images.push(APP, "moved"), target.images.push(JOB)
    fix = target.release(version="2.4.1", basedOn={"name": "payments-2.4.0"}, **spec)
    await resolve_images(target.deps, fix, [APP, JOB], kept_images=())
    assert frozen(target, "payments-2.4.1") == {APP: tested if inherits else moved, JOB: added}


async def test_a_fix_whose_base_is_missing_does_not_take_current_images() -> None:
    target = Target()
    target.images.push(APP)
    resolved = await resolve_images(
        target.deps, target.release(type="Hotfix", basedOn={"name": "gone"}), [APP], kept_images=()
    )
    assert (resolved.references, "its base gone" in resolved.unresolved[APP]) == ({}, True)


SHARED = manifest("ConfigMap", "shared")
FLUX = {"helm.toolkit.fluxcd.io/name": "ledger"}


def owned(by: str = "ledger-app", annotations: Object | None = None, place: str = NAMESPACE, **metadata: Any) -> Object:
    marks = {"meta.helm.sh/release-name": by, "meta.helm.sh/release-namespace": place, **(annotations or {})}
    return manifest("ConfigMap", "shared", marks, metadata={"namespace": NAMESPACE, **metadata})


async def let_go(target: Target, *live: Object, planned: Object = SHARED, take_over: bool = True) -> list[bool]:
    """For each object that another application has applied, whether it has let it go."""
    target.live, release = list(live), target.release("app", "web", takeOver=take_over)
    own = [each for each in target.revisions if each.helm_release.startswith("payments")]
    claims = await find_claims(target.deps, release, "production", NAMESPACE, "payments-app", [planned], own)
    return [claim.is_let_go for claim in claims]


OWNERS = {
    "its owner still has it": (owned(annotations=KEEP), [SHARED], [False]),
    "its owner has dropped it": (owned(), [], [True]),
    "it was kept when its owner was removed": (owned(annotations=KEEP), None, [True]),
    "the records of its owner are missing": (owned(), None, [False]),
    "its owner is in another namespace": (owned(annotations=KEEP, place="ledger"), None, [False]),
    "Flux may have the records elsewhere": (owned(annotations=KEEP, labels=FLUX), None, [False]),
    "it belongs to another component": (owned("payments-web"), None, []),
    "no Helm release has applied it": (owned(""), None, []),
    "it is in no namespace": (owned(namespace=None), None, []),
}


@pytest.mark.parametrize(("live", "of_owner", "expected"), OWNERS.values(), ids=OWNERS)
async def test_only_what_its_owner_has_let_go_is_taken_over(live: Object, of_owner: Any, expected: list[bool]) -> None:
    target = Target()
    if of_owner is not None:
        target.stores(*of_owner, helm_release="ledger-app")
    assert await let_go(target, live) == expected


async def test_an_owner_whose_record_cannot_be_read_may_have_everything() -> None:
    target = Target()
    target.stores(helm_release="ledger-app", readable=False)
    assert await let_go(target, owned()) == [False]


async def test_an_object_of_a_former_component_is_taken_over() -> None:
    target = Target()
    target.release("former", version="2.0.0")
    assert await let_go(target, owned("payments-former")) == [True]


async def test_an_object_of_a_helm_release_that_the_application_still_has_is_its_own() -> None:
    target = Target()
    target.stores(SHARED, helm_release="payments-former")
    assert await let_go(target, owned("payments-former")) == []


async def test_an_owner_that_is_being_deployed_may_need_the_object_again() -> None:
    target = Target()
    target.stores(helm_release="ledger-app")
    row = ComponentStatus(name="app", helm_release="ledger-app", state="Pending")
    target.deps.store.put(with_status(promotion(phase=Phase.DEPLOYING), components=(row,)))
    assert await let_go(target, owned()) == [False]


async def test_objects_are_taken_over_only_on_request_and_until_the_component_has_been_deployed() -> None:
    target = Target()
    assert await let_go(target, owned(), take_over=False) == []
    assert await let_go(target, owned(), planned=manifest("ConfigMap", "shared", {"helm.sh/hook": "pre-install"})) == []
    target.stores(helm_release="payments-web")
    target.stores(status=HelmStatus.FAILED)
    assert await let_go(target, owned()) == [False]
    target.stores()
    assert await let_go(target, owned()) == []


async def test_a_release_waits_for_objects_that_are_not_let_go_or_cannot_be_read() -> None:
    target = Target(SHARED)
    release = target.release(takeOver=True)
    planned = await target.planned(release)

    async def problem(*live: Object) -> Any:
        target.live = list(live)
        return await find_claimed_objects(target.deps, release, "production", planned, ())

    assert await problem(owned(annotations=KEEP)) is None
    assert "shared (Helm release ledger-app)" in (await problem(owned())).message
    without_charts = replace(planned, approved={})
    assert await find_claimed_objects(target.deps, release, "production", without_charts, ()) is None
    target.helm.reach = lambda _: pytest.fail("without a marked object, Helm's storage is not read")
    assert await problem() is None
    target.cluster.problems.append(RefusedError("forbidden"))
    assert await problem(owned()) is None
    target.goes_down()
    assert (await problem()).reason == "CannotEvaluate"
