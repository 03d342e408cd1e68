"""What has happened to a service. Each past is played once, and every cell gets a copy."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

import pytest

from tests.tables.pasts import actions
from tests.tables.pasts.people import AsYaml, RefusedError
from tests.tables.pasts.service import ENVIRONMENTS, Deployed, Service, image_of
from tests.workflow.retention import SHORTEST, archive_records, prune
from tests.workflow.targets.test_clusters import connect
from tests.workflow.twins import with_few_promotions_kept

_NEED_A_DEPLOYMENT = (
    "standard_change",
    "hotfix",
    "emergency",
    "new_values",
    "config_release",
    "rollback",
    "revert_of_drift",
    "removal",
    "removal_before_the_train",
)
_PRODUCTION = {"stack": "payments", "environment": "production", "tier": "Production"}


@dataclass(frozen=True)
class Past:
    play: Callable[[AsYaml], Awaitable[None]]
    after: str | None
    refuses: tuple[str, ...]
    """The actions that the manual rules out."""


PASTS: dict[str, Past] = {}
_PLAYED: dict[str, Service] = {}


def past(after=None, refuses=()):
    def register(play):
        PASTS[play.__name__] = Past(play, after, refuses)
        return play

    return register


async def service_with(name: str, folder: Path) -> Service:
    """On a Monday morning after that past."""
    if name not in _PLAYED:
        after = PASTS[name].after
        service = await service_with(after, folder) if after else await _with_approved_rules(folder)
        await PASTS[name].play(AsYaml(service))
        today = service.clock.now().date()
        await service.until(str(today + timedelta(days=7 - today.weekday())))
        _PLAYED[name] = service
    service = await _PLAYED[name].copy()
    service.folder = folder
    return service


async def _with_approved_rules(folder: Path) -> Service:
    service = Service(folder)
    await service.settle()
    await service.approve_rules()
    return service


@past(refuses=_NEED_A_DEPLOYMENT)
async def new(people):
    """It has only been in the first test environments."""
    await people.build(people.service.next_minor())


@past("new", refuses=("rollback",))
async def installed(people):
    await actions.train(people)


@past(refuses=("new_values", "config_release", "rollback"))
async def adopted(people):
    service = people.service
    service.helm_release, version = "pay", service.next_minor()
    for environment in ENVIRONMENTS:
        values = {"image": image_of(version), **service.values_in(environment)}
        await service.install_by_hand(service.target(environment), "pay", values)
        component = {"name": "app", "releaseName": "pay", "chart": service.chart(), "values": values}
        release = f"payments-{version}-adopted-{environment}"
        spec = {"application": "payments", "version": version, "adopts": environment, "components": [component]}
        await service.create("Release", release, spec)
        await people.promote(release, environment)
    await people.approve(
        await people.raise_change(release, "values", rollbackPlan={"strategy": "Manual", "steps": ["Ask"]})
    )
    await actions.lead_time(service)
    await actions.has_succeeded(people)
    service.runs = Deployed(release, version, service.production())


@past(refuses=PASTS["adopted"].refuses)
async def adopted_with_reused_defaults(people):
    """Its pipeline has kept the replicas of an earlier chart, so the drafted values have them."""
    service = people.service
    service.reused = {"replicaCount": 3}
    for environment in ENVIRONMENTS:
        await service.install_by_hand(service.target(environment), "pay", service.reused)
    await adopted(people)


@past("adopted")
async def adopted_and_hotfixed(people):
    await actions.hotfix(people)


@past("installed")
async def patched(people):
    await actions.standard_change(people)


@past("installed")
async def hotfixed(people):
    await actions.hotfix(people)


@past("patched")
async def rolled_back(people):
    service, earliest = people.service, people.service.ran_before
    done = await actions.train(people)
    await people.back_out(done.change, done.route, "HelmRollback", service.ran_before)
    await actions.has_succeeded(people)
    service.runs, service.ran_before = service.ran_before, earliest


@past("installed", refuses=("rollback",))
async def irreversible(people):
    await actions.train(people, reversible=False)


@past("installed", refuses=_NEED_A_DEPLOYMENT)
async def removed(people):
    await actions.removal(people)


@past("installed")
async def removed_and_returned(people):
    earlier = people.service.runs
    await actions.removal(people)
    await actions.train(people)
    people.service.ran_before = earlier


@past("installed", refuses=_NEED_A_DEPLOYMENT)
async def gone_and_removed(people):
    """Its namespace was deleted first, and is created again afterwards."""
    service, (place,) = people.service, people.service.places
    await service.helm.uninstall(place, service.helm_release, timedelta())
    del service.cluster.namespaces[place]
    await service.restart()
    await actions.removal(people)
    service.cluster.put_namespace(place, **_PRODUCTION)
    await service.restart()
    for record in [raw for raw in service.cluster.all_raw() if raw["spec"].get("unauthorized")]:
        review = "--role cab --outcome Failed --summary 'Deleted by mistake' --security-impact none"
        await service.run("chris", f"change review {record['metadata']['name']} {review}")


@past("patched")
async def removal_failed(people):
    people.service.helm.fail(people.service.helm_release, "pre-delete hooks failed", at="hook")
    with pytest.raises(RefusedError, match="pre-delete"):
        await actions.removal(people)


@past("installed", refuses=("rollback",))
async def renamed(people):
    service = people.service
    for name in ENVIRONMENTS:
        await service.edit_environment(name, target={"namespaces": {"invoices": f"payments-{name}"}})
    pattern = service.cluster.raw("StandardChange", "lockflight-system", "patch-upgrade")["spec"]["pattern"]
    await service.edit_rule("StandardChange", "patch-upgrade", pattern=pattern | {"applications": ["invoices"]})
    await service.approve_rules()
    await _hand_over(people, ENVIRONMENTS[1:])
    service.application = "invoices"
    await actions.train(people)


@past("renamed", refuses=("rollback",))
async def known_by_its_old_name(people):
    people.service.known_as = "payments"


@past("installed")
async def moved(people):
    service = people.service
    service.cluster.put_namespace("payments-live", **_PRODUCTION)
    await service.edit_environment("production", target={"namespaces": {"payments": "payments-live"}})
    service.places = ["payments-live"]
    await actions.train(people)


@past("installed")
async def left_and_returned(people):
    await _hand_over(people, ["production"])
    await actions.train(people)


@past("installed")
async def pruned(people):
    """Its first builds and its first release in production are only in the archive, and so are their audit records."""
    service, first = people.service, people.service.runs.release
    await actions.train(people)
    await actions.train(people)
    for each in service.cluster.everything():
        if each.kind == "ChangeRequest" and each.status.phase == "Review":
            await service.review(each.metadata.name)
    await service.advance(days=2)
    with with_few_promotions_kept():
        await prune(service, SHORTEST)
    await archive_records(service, timedelta(days=1))
    assert {"payments-1.0.0", first}.isdisjoint(each.metadata.name for each in service.cluster.everything())


@past()
async def moving_tag(people):
    """Its releases differ only in what their image's tag named when they were built."""
    people.service.has_moving_tag = True
    await actions.train(people)
    await actions.train(people)


@past("installed")
async def major_chart_upgrade(people):
    """Production has a value for the new chart, which the schema of the earlier one refuses."""
    await people.service.edit_environment("production", values={"queue": "live"})
    people.service.chart_version = "2.0.0"
    digest = people.service.charts.publish("oci://registry.example/app", "2.0.0")
    people.service.helm.chart_versions[digest] = "2.0.0"
    await actions.train(people)


@past("new")
async def in_two_clusters(people):
    service = people.service
    service.places = ["eu/payments-production", "us/payments-production"]
    for place in service.places:
        await connect(service, place.partition("/")[0])
        service.cluster.put_namespace(place, **_PRODUCTION)
    await service.edit_environment("production", target={"clusters": ["eu", "us"], "pauseBetweenClusters": "2h"})
    await actions.train(people)
    await actions.hotfix(people)


@past("new")
async def deployed_by_argo_cd(people):
    await _deployed_by(people, "ArgoCD")


@past("new")
async def deployed_by_flux(people):
    await _deployed_by(people, "Flux")


async def _deployed_by(people, tool):
    people.service.use_tools()
    deployer = {"type": tool, "repository": "oci://registry.example/deployments"}
    await people.service.edit_environment("production", deployer=deployer)
    await actions.train(people)
    await actions.hotfix(people)


async def _hand_over(people, environments):
    for name in environments:
        await people.run(f"remove payments --env {name} --keep-running --reason Leaves --assessment Small")
    await people.approve(people.newest("ChangeRequest"))
    await actions.lead_time(people.service)
    await actions.has_succeeded(people)
