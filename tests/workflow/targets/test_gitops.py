"""How Argo CD and Flux show the health of every object."""

import copy
from typing import Any

import cel
import pytest
from lupa import lua51

from lockflight.api.changerequest import ChangePhase
from lockflight.api.common import CREATOR_ANNOTATION
from lockflight.api.kinds import LIVING
from lockflight.api.promotion import Phase
from lockflight.policy.audit.retention.prune_guard import ARGO_CD
from tests.gitops import ARGO_STATUSES, GITOPS, LuaHealth, argo, expressions, flux, kstatus
from tests.workflow.gallery import SITUATIONS, Situation
from tests.workflow.world import PRODUCTION, UAT, FakeWorld


def album(fake: FakeWorld) -> list[dict[str, Any]]:
    """Fills with every object as each write of the operator leaves it."""
    pictures: list[dict[str, Any]] = []
    patch = fake.cluster.patch_status

    async def photographed(kind: str, namespace: str, name: str, *given: Any, **more: Any) -> Any:
        written = await patch(kind, namespace, name, *given, **more)
        pictures.append(fake.cluster.raw(kind, namespace, name))
        return written

    fake.cluster.patch_status = photographed  # type: ignore[method-assign]
    return pictures


@pytest.mark.parametrize("situation", SITUATIONS, ids=str)
async def test_every_situation_has_the_expected_health(fake: FakeWorld, situation: Situation) -> None:
    pictures = album(fake)
    name = await situation.make(fake)
    await fake.settle()
    mine = [p for p in pictures if (p["kind"], p["metadata"]["name"]) == (situation.kind, name)]
    found = next(p for p in reversed(mine) if situation.phase in (None, p["status"].get("phase")))
    assert (argo().of(found)[0], kstatus(found), flux(found)) == (situation.argo, situation.kstatus, situation.flux)
    assert argo().of(found)[1] != ""
    for picture in pictures:
        status, message = argo().of(picture)
        assert (status in ARGO_STATUSES, len(message) > 0) == (True, True), picture
        flux(picture)
        if waits(picture):
            assert status in ("Suspended", "Progressing"), message
            assert kstatus(picture) == flux(picture) == "InProgress", message


def waits(obj: dict[str, Any]) -> bool:
    """A person or the clock is next."""
    waiting = {
        "Promotion": ("Waiting", "OnHold", "AwaitingVerification", "AwaitingSignOff"),
        "ChangeRequest": ("New", "Assess", "Authorize"),
    }
    return obj.get("status", {}).get("phase") in waiting.get(obj["kind"], ())


async def test_every_phase_is_covered(fake: FakeWorld) -> None:
    """A phase that is new has to be shown somehow."""
    seen: set[tuple[str, str]] = set()
    for situation in SITUATIONS:
        world = FakeWorld()
        pictures = album(world)
        await situation.make(world)
        await world.settle()
        seen |= {(p["kind"], p["status"].get("phase", "")) for p in pictures}
    assert {("Promotion", phase.value) for phase in Phase} - seen == set()
    assert {("ChangeRequest", phase.value) for phase in ChangePhase} - seen == set()
    assert {kind for kind, _ in seen} == {kind.name for kind in LIVING}


@pytest.mark.parametrize("kind", LIVING, ids=lambda kind: kind.name)
def test_an_object_without_status_is_progressing(kind: Any) -> None:
    obj = {"kind": kind.name, "metadata": {"name": "x", "generation": 1}}
    assert argo().of(obj)[0] == "Progressing"
    # The API server fills in the generation that was looked at: none.
    obj["status"] = {"observedGeneration": 0}
    assert (argo().of(obj)[0], kstatus(obj), flux(obj)) == ("Progressing", "InProgress", "InProgress")
    before = {"observedGeneration": 1, "conditions": [{"type": "Ready", "status": "True"}]}
    edited = {**obj, "metadata": {"name": "x", "generation": 2}, "status": before}
    assert (argo().of(edited)[0], kstatus(edited), flux(edited)) == ("Progressing", "InProgress", "InProgress")
    going = {**obj, "metadata": {"generation": 1, "deletionTimestamp": "2026-12-01T00:00:00Z"}, "status": before}
    assert (argo().of(going)[0], kstatus(going)) == ("Progressing", "Terminating")


def test_every_kind_with_a_status_has_a_health_script() -> None:
    assert set(argo().scripts) == {kind.name for kind in LIVING}
    files = {path.stem for path in (GITOPS / "argocd/component/health").glob("*.lua")}
    assert files == set(argo().scripts)


def test_all_scripts_begin_with_the_same_lines() -> None:
    """Argo CD's health scripts cannot share code, so all of them have the same first lines."""
    beginnings = {text[: text.index("as it is now")] for text in argo().scripts.values()}
    assert len(beginnings) == 1


@pytest.mark.parametrize(
    "script", ["return os.time()", "return io.open('/')", "return ('x'):upper()", "return require('x')", "x("]
)
def test_scripts_are_run_in_the_sandbox_of_argo_cd(script: str) -> None:
    with pytest.raises(lua51.LuaError):
        LuaHealth({"Promotion": script}).of({"kind": "Promotion", "metadata": {"generation": 1}})


@pytest.mark.parametrize("script", ["return 'Healthy'", "return {status = 'Fine', message = ''}", "return nil"])
def test_invalid_results_are_detected(script: str) -> None:
    with pytest.raises(ValueError, match="no health"):
        LuaHealth({"Promotion": script}).of({"kind": "Promotion", "metadata": {"generation": 1}})


@pytest.mark.parametrize("kind", expressions())
def test_flux_health_expressions_compile_and_only_use_status(kind: str) -> None:
    row = expressions()[kind]
    assert row.keys() == {"apiVersion", "kind", "current", "failed"}
    for key in ("current", "failed"):
        assert cel.evaluate(row[key], {"status": {}}) is False


async def test_an_ended_change_never_becomes_current_again(fake: FakeWorld) -> None:
    """A Flux Kustomization that depends on a change must not go on once the change is over."""
    ended = [s for s in SITUATIONS if s.kind == "ChangeRequest" and s.flux == "Failed"]
    assert {s.about for s in ended} == {"is closed", "was rejected", "expired", "was canceled"}
    name = await next(s for s in ended if s.about == "is closed").make(fake)
    await fake.settle()
    old = copy.deepcopy(await fake.raw("ChangeRequest", name))
    await fake.advance(days=30)
    assert flux(await fake.raw("ChangeRequest", name)) == flux(old) == "Failed"


TRACKED = {
    "labels": {"app.kubernetes.io/instance": "shop", "kustomize.toolkit.fluxcd.io/name": "shop"},
    "annotations": {"argocd.argoproj.io/tracking-id": "shop:lockflight.dev/Release:payments/payments-1.0.0"},
}


async def synced(fake: FakeWorld, kind: str, name: str) -> None:
    """A tool marks an object as its own."""
    raw = await fake.raw(kind, name)
    raw["metadata"] |= {"labels": TRACKED["labels"]}
    raw["metadata"]["annotations"] |= TRACKED["annotations"]
    await fake.write(raw)


async def test_automatic_promotions_are_not_pruned(fake: FakeWorld) -> None:
    """Promotions, drafts, and records of unauthorized changes do not have the labels of the tool that synced the
    release.
    """
    control = {**PRODUCTION["changeControl"], "draft": True}
    await fake.environment("integration", {"tier": "Integration"})
    await fake.environment("uat", {**UAT, "promotesFrom": ["integration"]})
    await fake.environment("production", {**PRODUCTION, "promotesFrom": ["uat"], "changeControl": control})
    release = await fake.release("1.0.0")
    await synced(fake, "Release", release)
    await fake.settle()
    promotion = await fake.promote(release, "uat")
    await fake.settle()
    await fake.sign_off(promotion, "bea")
    await fake.settle()
    for kind, name in (("Promotion", f"{release}-integration"), ("ChangeRequest", f"{release}-production")):
        made = (await fake.raw(kind, name))["metadata"]
        assert (made.get("labels", {}), list(made["annotations"])) == ({}, [CREATOR_ANNOTATION])


async def test_a_synced_promotion_replaces_the_automatic_one(fake: FakeWorld) -> None:
    await fake.environment("integration", {"tier": "Integration"})
    release = await fake.release("1.0.0")
    name = await fake.promote(release, "integration")
    await synced(fake, "Promotion", name)
    await fake.settle()
    found = await fake.raw("Promotion", name)
    assert found["metadata"]["annotations"].items() >= TRACKED["annotations"].items()
    assert [o.metadata.name for o in fake.cluster.everything() if o.kind == "Promotion"] == [name]
    assert await fake.phase(name) == "Succeeded"


async def test_releases_needed_for_a_rollback_are_not_pruned(fake: FakeWorld) -> None:
    async def guarded() -> list[str]:
        await fake.settle()
        return [
            name
            for name in made
            if ARGO_CD.items() <= (await fake.raw("Release", name))["metadata"]["annotations"].items()
        ]

    await fake.environment("integration", {"tier": "Integration"})
    made: list[str] = []
    for version, expected in (("1.0.0", 1), ("1.1.0", 2), ("1.2.0", 2), ("1.3.0", 2)):
        made.append(await fake.release(version))
        await synced(fake, "Release", made[-1])
        assert await guarded() == made[-expected:]
        # Later: what runs, and what ran before it, are told apart by time.
        await fake.advance(hours=1)
    written = len(fake.cluster.writes)
    await fake.settle()
    assert len(fake.cluster.writes) == written
