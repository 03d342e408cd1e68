"""A promotion that makes what already runs the starting point."""

from unittest.mock import AsyncMock

import pytest

from lockflight.api.auditrecord import AuditAction
from lockflight.api.promotion import Phase
from lockflight.policy.plans.model import HelmStatus, short_digest
from lockflight.ports.errors import NotLeaderError, RefusedError
from lockflight.workflow.gates.gatherer import Gathered
from lockflight.workflow.promotions import adopt
from tests.unit.workflow.promotions.site import API, NOW, TARGET, WEB, Site, waves
from tests.workflow.world import INTEGRATION

_BEGUN: list[Site] = []


@pytest.fixture
async def site():
    """The operator has died before it recorded the first of two components."""
    if not _BEGUN:
        site = Site()
        site.clock.move_to(NOW)
        await site.environment("integration", INTEGRATION)
        parts = [{"name": name, "releaseName": f"payments-{name}", "chart": site.chart()} for name in ("api", "web")]
        for each in parts:
            await site.install_by_hand(TARGET, each["releaseName"], {})
        spec = {"application": "payments", "version": "1.0.0", "adopts": "integration", "components": parts}
        await site.create("Release", "found", spec)
        await site.settle()
        await site.promote("found", "integration", name="new")
        await site.crash(f"record {API}")
        _BEGUN.append(site)
    return _BEGUN[0].copy()


def history(site, name):
    return [each.revision.status for each in site.helm.history(TARGET, name)]


@pytest.mark.parametrize("is_interrupted_again", [False, True])
async def test_each_helm_release_gets_one_revision_and_nothing_is_applied(site, is_interrupted_again):
    if is_interrupted_again:
        await site.crash(f"record {WEB}")
    await site.step()
    assert site.has_ended(Phase.SUCCEEDED, "adopted as the starting point")
    assert history(site, API) == history(site, WEB) == [HelmStatus.SUPERSEDED, HelmStatus.DEPLOYED]
    assert [(each.state, each.revision, bool(each.contents)) for each in site.state.components] == [
        ("Deployed", 2, True)
    ] * 2
    assert site.state.verified_at == site.state.deployed_at == site.clock.now()
    assert (site.helm.calls, len(site.sealed(AuditAction.APPLIED))) == ([], 1)


@pytest.mark.parametrize(
    ("case", "phase", "phrase", "remediation"),
    [
        ("aborted", Phase.ABORTED, "aborted", "Hold"),
        ("frozen", Phase.FAILED, "before the adoption", "None"),
        ("no release", Phase.FAILED, "changed while it was interrupted", "None"),
        ("no release", Phase.FAILED, "changed while it was interrupted", "Hold"),
        ("no environment", Phase.FAILED, "changed while it was interrupted", "Hold"),
        ("deployed by hand", Phase.FAILED, "somebody else has deployed", "None"),
    ],
)
async def test_an_adoption_that_cannot_go_on_says_whether_it_has_left_a_revision(
    site, case, phase, phrase, remediation
):
    if remediation == "Hold":
        await site.crash(f"record {WEB}")
    if case == "aborted":
        site.abort()
    elif case == "frozen":
        await site.freeze_all()
    elif case == "no release":
        await site.delete("Release", "found")
    elif case == "no environment":
        await site.delete("Environment", "integration")
    else:
        site.helm.upgrade_by_hand(TARGET, API)
    await site.step()
    assert site.has_ended(phase, phrase)
    assert (site.state.execution.remediation, site.state.verified_at) == (remediation, None)


@pytest.mark.parametrize("has_revision", [False, True])
async def test_if_helms_history_cannot_be_read_it_does_not_claim_to_have_left_nothing(site, monkeypatch, has_revision):
    async def refuse(*_arguments, **_options):
        raise RefusedError("forbidden")

    if has_revision:
        await site.crash(f"record {WEB}")
    await site.delete("Release", "found")
    monkeypatch.setattr(site.helm, "revisions", refuse)
    await site.step()
    assert (site.state.phase, site.state.execution.remediation) == (Phase.FAILED, "Hold")


async def test_a_refusal_after_the_first_component_leaves_its_revision(site):
    def refuse():
        raise RefusedError("forbidden")

    site.before(f"record {WEB}", refuse)
    await site.step()
    assert site.has_ended(Phase.FAILED, "forbidden")
    assert site.state.execution.remediation == "Hold"


async def test_what_has_changed_since_the_gates_is_not_adopted(site):
    run = await site.run()
    site.helm.mutate = lambda obj: {**obj, "spec": {**obj["spec"], "replicas": 9}}
    assert (await adopt._record_components(run)).summary == "It is not what runs"
    assert history(site, API) == [HelmStatus.DEPLOYED]


async def test_only_the_leader_adds_a_revision(site):
    run = await site.run()
    site.lose_lease()
    with pytest.raises(NotLeaderError):
        await adopt._record_components(run)


async def test_it_is_not_done_before_the_last_cluster(site):
    run = await site.run()
    run.status = run.status.with_fields(waves=waves(eu="Deploying", us="Pending"))
    assert await adopt.adopt(run, Gathered(run.gate_input), resumed=False) is not None
    assert (site.state.phase, site.state.verified_at) == (Phase.WAITING, None)


@pytest.mark.parametrize("ignores_fields", [False, True])
async def test_the_live_objects_are_marked_and_the_revision_names_the_release(monkeypatch, site, ignores_fields):
    monkeypatch.setattr(adopt, "edit_metadata", edit := AsyncMock())
    monkeypatch.setattr(adopt, "drift_ignored_fields", lambda _: ("/spec/replicas",) * ignores_fields)
    run = await site.run()
    await adopt._record_components(run)
    marked = [([ref.name for ref in call.args[2]], call.kwargs["whole"]) for call in edit.call_args_list]
    assert marked == [([API], ignores_fields), ([WEB], ignores_fields)]
    assert site.helm.history(TARGET, API)[-1].revision.release_digest == short_digest(run.release.status.digest)
