"""A Config release brings new values for charts and images that are already known, and nothing else."""

from dataclasses import replace
from typing import Any

import pytest

from lockflight.api import reasons
from lockflight.api.promotion import Outcome
from lockflight.api.release import Release
from lockflight.policy.promotions.gate_input import PartialInput
from lockflight.policy.releases.versions import version_order, without_config
from tests.unit.policy.builders import (
    IMAGE,
    OTHER_IMAGE,
    component,
    deployment_record,
    digest,
    environment,
    planned,
    release,
    revision,
    verdict,
    world,
)

BASE = release("2.4.0", passed=(deployment_record("uat", "payments-2.4.0"),))


def config(version: str = "2.4.0+cfg.1", based_on: str = "payments-2.4.0", **given: Any) -> Release:
    return release(version, passed=(), type="Config", basedOn={"name": based_on}, **given)


def entering(made: Release, *known: Release, **given: Any) -> PartialInput:
    """It enters the first environment, where nothing ran upstream."""
    gate_input = world(release=made, releases_by_name={r.metadata.name: r for r in known}, **given)
    assert gate_input.effective is not None
    return replace(gate_input, effective=replace(gate_input.effective, promotes_from=()))


@pytest.mark.parametrize(
    ("made", "known", "images", "reason"),
    [
        (config(), (BASE,), (IMAGE,), reasons.PASSED),
        (config("2.4.0+cfg.2", "payments-2.4.0"), (BASE,), (IMAGE,), reasons.PASSED),
        (config(), (), (IMAGE,), reasons.BASE_MISSING),
        (config("2.4.1+cfg.1"), (BASE,), (IMAGE,), reasons.CONTENT_DIFFERS_FROM_BASE),
        (config(components=[component("web")]), (BASE,), (IMAGE,), reasons.CONTENT_DIFFERS_FROM_BASE),
        (config(), (release("2.4.0", passed=()),), (IMAGE,), reasons.UPSTREAM_NOT_PASSED),
        (config(), (BASE,), (IMAGE, OTHER_IMAGE), reasons.IMAGE_NOT_TESTED_UPSTREAM),
        (release("2.4.0"), (), (OTHER_IMAGE,), reasons.PASSED),
    ],
)
def test_a_config_release_can_only_change_values(
    made: Release, known: tuple[Release, ...], images: tuple[str, ...], reason: str
) -> None:
    names = [c.name for c in made.status.components]
    assert verdict(reasons.ARTIFACTS, entering(made, *known, plan=planned(*names, images=images))).reason == reason


def test_a_release_without_images_can_get_new_values() -> None:
    ran = deployment_record("uat", "payments-2.4.0").with_fields(images=())
    s = entering(config(), release("2.4.0", passed=(ran,)), plan=planned(images=()))
    assert verdict(reasons.ARTIFACTS, s).open


def test_a_config_release_waits_for_its_base_also_where_local_images_are_allowed() -> None:
    here = environment(entry={"images": {"local": [OTHER_IMAGE]}})
    found = verdict(reasons.ARTIFACTS, entering(config(), release("2.4.0", passed=()), environment=here))
    assert (found.outcome, found.reason) == (Outcome.WAITING, reasons.UPSTREAM_NOT_PASSED)


def test_a_config_release_must_pass_all_environments() -> None:
    s = world(release=config(), releases_by_name={BASE.metadata.name: BASE})
    assert verdict(reasons.ORDER, s).outcome is Outcome.WAITING


@pytest.mark.parametrize(
    ("lower", "higher"),
    [
        ("2.4.0", "2.4.0+cfg.1"),
        ("2.4.0+cfg.2", "2.4.0+cfg.10"),
        ("2.4.0+cfg.9", "2.4.1"),
        ("2.4.0-rc.1+cfg.3", "2.4.0"),
    ],
)
def test_config_releases_are_ordered(lower: str, higher: str) -> None:
    assert version_order(lower) < version_order(higher)
    assert without_config("2.4.0+cfg.1") == "2.4.0"


def test_an_older_configuration_is_a_downgrade() -> None:
    running = revision(version="2.4.0_cfg.2", release_digest=digest("x")[7:47])
    found = verdict(reasons.VERSION, world(release=config(), revisions=(running,)))
    assert (found.outcome, found.reason) == (Outcome.DENIED, reasons.DOWNGRADE)
