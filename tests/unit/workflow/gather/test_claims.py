"""A Helm release belongs to the application that deployed it last, until that hands it over."""

from dataclasses import replace
from typing import Any

from lockflight.api.promotion import Phase
from lockflight.policy.plans.model import HelmStatus
from lockflight.workflow.gates.stored_input import helm_releases_of_others
from lockflight.workflow.targets.claims import other_owners, own_revisions
from tests.unit.policy import builders as b
from tests.unit.workflow.gather.installation import (
    NEW,
    OLD,
    PRODUCTION,
    TARGET,
    Installation,
    cases,
    deployed,
    handover,
    release_of,
    row,
    showing,
    with_status,
)

NAME, CARDS, LEDGER = "payments-db", release_of("cards"), release_of("ledger")
BY_CARDS = b.revision(2, helm_release=NAME, promotion_uid="uid-cards-1.0.0-production")
BY_US, BY_HAND = b.revision(1, helm_release=NAME), b.revision(3, helm_release=NAME, promotion_uid="")


def promoted(release: Any = CARDS, namespace: str = TARGET, **given: Any) -> Any:
    return deployed(release, 2, namespace=namespace, helm_release=NAME, **given)


def shown(release: Any = CARDS, number: int = 2, namespace: str = TARGET, name: str = NAME, **given: Any) -> Any:
    return row(release, namespace, revisions=[{"helm_release": name, "revision": number}], **given)


def handed(application: str = "cards", **given: Any) -> Any:
    return showing(removed_targets=[handover(application, NAME, **given)])


@cases(
    "objects, revisions, owner",
    {
        "the last to deploy": ([PRODUCTION, promoted(), promoted(OLD)], [BY_CARDS, BY_US], "cards"),
        "an upgrade by hand changes nothing": ([PRODUCTION, promoted()], [BY_CARDS, BY_HAND], "cards"),
        "a failed upgrade by hand has superseded it": (
            [PRODUCTION, promoted()],
            [replace(BY_CARDS, status=HelmStatus.SUPERSEDED)],
            "cards",
        ),
        "its own": ([PRODUCTION, promoted(OLD)], [BY_US], None),
        "uninstalled": ([PRODUCTION, promoted()], [replace(BY_CARDS, status=HelmStatus.UNINSTALLED)], None),
        "the environment was deleted": ([promoted()], [BY_CARDS], None),
        "handed over": ([handed(), promoted()], [BY_CARDS], None),
        "handed over in the same second": ([handed(at=b.TWO_HOURS_AGO), promoted()], [BY_CARDS], None),
        "deployed again after the handover": ([handed(), promoted(at=b.NOW)], [BY_CARDS], "cards"),
        "another application was handed over": ([handed("ledger"), promoted()], [BY_CARDS], "cards"),
        "only the environment remembers": ([showing(shown())], [BY_CARDS], "cards"),
        "nobody remembers": ([PRODUCTION], [BY_CARDS], None),
        "shown in another namespace": ([showing(shown(namespace="elsewhere"))], [BY_CARDS], None),
        "shown with another Helm release": ([showing(shown(name="cards-app"))], [BY_CARDS], None),
        "of two, the one that shows the revision": (
            [showing(shown(), shown(LEDGER, 1, deployed_at=b.NOW))],
            [BY_CARDS],
            "cards",
        ),
        "or else the later one": ([showing(shown(number=1, deployed_at=b.NOW), shown(LEDGER, 1))], [BY_CARDS], "cards"),
        "being deployed": ([promoted(phase=Phase.DEPLOYING)], [], "cards"),
        "being deployed elsewhere": ([promoted(namespace="elsewhere", phase=Phase.DEPLOYING)], [], None),
        "executing without a plan": ([with_status(promoted(phase=Phase.DEPLOYING), plan=None)], [], None),
    },
)
def test_the_owner(objects: list[Any], revisions: list[Any], owner: str | None) -> None:
    owners = other_owners(Installation(*objects).deps, NEW, "production", TARGET, revisions)
    assert owners == ({NAME: owner} if owner else {})


@cases(
    "objects, is_own",
    {
        "a component of an earlier release": ([PRODUCTION], True),
        "without the environment": ([], True),
        "deployed by another application": ([PRODUCTION, promoted()], False),
        "handed over by another application": ([handed()], False),
        "handed over by itself": ([handed("payments")], True),
    },
)
def test_a_helm_release_that_only_has_the_name_of_the_application(objects: list[Any], is_own: bool) -> None:
    revisions = own_revisions(Installation(*objects).deps, NEW, "production", TARGET, [b.revision(), BY_CARDS])
    assert revisions == ((b.revision(), BY_CARDS) if is_own else (b.revision(),))


def test_a_planned_helm_release_is_read_whoever_had_it() -> None:
    site = Installation(showing(removed_targets=[handover("cards", "payments-app")]))
    assert b.revision() in own_revisions(site.deps, NEW, "production", TARGET, [b.revision(), BY_US])


def test_without_helms_storage_the_status_says_who_owns_what_in_the_namespace() -> None:
    environment = showing(shown(), row(LEDGER))
    site = Installation(environment, deployed(LEDGER))
    assert helm_releases_of_others(site.deps, NEW, environment, revisions=None) == {NAME: "cards"}
    assert helm_releases_of_others(site.deps, NEW, environment, ()) == {}
