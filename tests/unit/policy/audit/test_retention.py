"""Which finished objects may leave the cluster."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.environment_rules import Debt
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import ReleaseSpec
from lockflight.policy.audit.retention.finished import KEPT_PROMOTIONS, FinishedObjects
from tests.unit.policy.builders import NOW, change, promotion, release, use

LONG_AGO = NOW - timedelta(days=200)
BEFORE = NOW - timedelta(days=90)
OLD, NEW = release("1.0.0"), release("2.0.0")


def ended(
    version: str, name: str = "", *, phase: Phase = Phase.SUCCEEDED, at: Any = LONG_AGO, **given: Any
) -> Promotion:
    """A promotion of that version into production that ended."""
    started = None if phase in (Phase.REJECTED, Phase.EXPIRED) else at
    label = name or f"{version}-production"
    under = given.pop("under", None)
    made = promotion(
        label, release_name=f"payments-{version}", phase=phase, started=started, finished=at, created=at, **given
    )
    return made.model_copy(update={"status": made.status.model_copy(update={"change": under})})


def closed(name: str = "chg-1", *, debts: tuple[Debt, ...] = (), **given: Any) -> ChangeRequest:
    """A change of 1.0.0 that was closed long ago."""
    full = {"phase": ChangePhase.CLOSED, "release_name": "payments-1.0.0", "seen": LONG_AGO, **given}
    made = change(name, **full)
    meta = made.metadata.model_copy(update={"creation_timestamp": LONG_AGO, "labels": given.pop("labels", {})})
    return made.model_copy(update={"metadata": meta, "status": made.status.model_copy(update={"debts": debts})})


def later(count: int = KEPT_PROMOTIONS) -> tuple[Promotion, ...]:
    """So many promotions of 2.0.0 that ran there since."""
    return tuple(ended("2.0.0", f"later-{n}", at=NOW - timedelta(hours=n + 1)) for n in range(count))


def record_spool(
    *promotions: Promotion, changes: tuple[ChangeRequest, ...] = (), releases: Any = (OLD, NEW)
) -> FinishedObjects:
    return FinishedObjects(promotions, changes, {r.metadata.name: r for r in releases})


def leaving(found: FinishedObjects) -> set[str]:
    return {obj.metadata.name for obj in found.prunable(BEFORE)}


def test_old_promotions_are_deleted_with_their_change() -> None:
    first = ended("1.0.0", under="chg-1")
    found = record_spool(
        first, *later(), changes=(closed(used_by=[use(first.metadata.uid, at=LONG_AGO, finished=True)]),)
    )
    assert leaving(found) == {"1.0.0-production", "chg-1"}


@pytest.mark.parametrize("phase", [Phase.WAITING, Phase.ON_HOLD, Phase.DEPLOYING, Phase.VERIFYING, None])
def test_open_promotions_are_kept(phase: Phase | None) -> None:
    waiting = promotion("waiting", release_name="payments-1.0.0", phase=phase, created=LONG_AGO)
    assert leaving(record_spool(waiting, *later())) == set()


def test_recent_promotions_are_kept() -> None:
    assert leaving(record_spool(ended("1.0.0", at=BEFORE + timedelta(seconds=1)), *later())) == set()


def test_the_last_promotions_of_an_environment_are_kept() -> None:
    assert leaving(record_spool(ended("1.0.0"), *later(KEPT_PROMOTIONS - 1))) == set()


def test_promotions_that_never_ran_do_not_count() -> None:
    refused = tuple(ended("2.0.0", f"refused-{n}", phase=Phase.REJECTED, at=NOW) for n in range(50))
    assert leaving(record_spool(ended("1.0.0"), *refused, ended("2.0.0", at=NOW))) == set()


@pytest.mark.parametrize("phase", [Phase.REJECTED, Phase.EXPIRED])
def test_the_latest_promotion_is_kept(phase: Phase) -> None:
    refused = ended("2.0.0", phase=phase)
    assert leaving(record_spool(refused)) == set()
    assert leaving(record_spool(refused, releases=(OLD,))) == {"2.0.0-production"}


def test_a_lower_version_does_not_replace_a_higher_one() -> None:
    assert leaving(record_spool(ended("2.0.0", phase=Phase.REJECTED), ended("1.0.0", at=NOW))) == set()


def test_promotions_are_counted_per_application_and_environment() -> None:
    elsewhere = tuple(ended("2.0.0", f"uat-{n}", at=NOW, to="uat") for n in range(KEPT_PROMOTIONS))
    assert leaving(record_spool(ended("1.0.0"), *elsewhere, ended("2.0.0", at=NOW))) == set()


@pytest.mark.parametrize(
    "given",
    [
        {"phase": ChangePhase.IMPLEMENT},
        {"phase": ChangePhase.REVIEW},
        {"type": "Standard", "standardChangeRef": {"name": "patch"}, "approvals": ()},
        {"debts": (Debt(gate="Review", since=LONG_AGO, due_by=LONG_AGO),)},
    ],
    ids=["implemented", "to be reviewed", "a use that is counted", "owing"],
)
def test_a_change_that_is_still_needed_is_kept_with_its_promotions(given: dict[str, Any]) -> None:
    first = ended("1.0.0", under="chg-1")
    named = closed(used_by=[use(first.metadata.uid, at=LONG_AGO, finished=True)], **given)
    assert leaving(record_spool(first, *later(), changes=(named,))) == set()


def test_a_change_is_kept_while_one_of_its_promotions_is() -> None:
    assert leaving(record_spool(ended("1.0.0", under="chg-1"), ended("2.0.0", at=NOW), changes=(closed(),))) == set()


def test_a_rejected_change_is_kept_if_it_would_be_drafted_again() -> None:
    rejected = closed(phase=ChangePhase.REJECTED)
    assert leaving(record_spool(changes=(rejected,))) == set()
    assert leaving(record_spool(ended("2.0.0", at=NOW), changes=(rejected,))) == {"chg-1"}
    assert leaving(record_spool(changes=(rejected,), releases=())) == {"chg-1"}


@pytest.mark.parametrize(
    ("where", "key"),
    [
        ("annotations", "argocd.argoproj.io/tracking-id"),
        ("labels", "argocd.argoproj.io/instance"),
        ("labels", "app.kubernetes.io/instance"),
        ("labels", "kustomize.toolkit.fluxcd.io/name"),
        ("annotations", "meta.helm.sh/release-name"),
    ],
)
def test_objects_synced_by_gitops_are_kept(where: str, key: str) -> None:
    first = ended("1.0.0")
    managed = first.model_copy(update={"metadata": first.metadata.model_copy(update={where: {key: "x"}})})
    assert leaving(record_spool(first, *later())) == {"1.0.0-production"}
    assert leaving(replace(record_spool(managed, *later()))) == set()


def test_twice_the_history_takes_twice_the_work(monkeypatch: pytest.MonkeyPatch) -> None:
    looks: list[str] = []

    def counted(self: Any, name: str) -> Any:
        looks.append(name)
        return object.__getattribute__(self, name)

    def work(count: int) -> int:
        versions = [f"1.0.{number}" for number in range(count)]
        changes = tuple(closed(f"chg-{each}", release_name=f"payments-{each}") for each in versions)
        objects = record_spool(*map(ended, versions), changes=changes, releases=list(map(release, versions)))
        looks.clear()
        assert len(list(objects.prunable(BEFORE))) > count
        return len(looks)

    for model in (Promotion, ReleaseSpec):
        monkeypatch.setattr(model, "__getattribute__", counted)
    assert work(200) < 2.2 * work(100)
