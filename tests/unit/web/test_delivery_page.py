"""The page Delivery: figures of a period against those of the one before, for one stack or for all."""

from datetime import timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from lockflight.api.auditrecord import AuditAction, AuditSubject
from lockflight.insight.history import delivery as view
from lockflight.policy.audit.chain import AuditEntry, genesis, head_of, next_record
from lockflight.policy.history.delivery_figures import Delivery
from lockflight.policy.history.deployment import Deployment, Origin
from lockflight.ports.errors import UnreachableError
from lockflight.web.person import Person
from lockflight.workflow.audit.trail import record_manifest
from tests.fakes.kube_api import KubeApi
from tests.unit.web.bank import NOW, ROOT, environment
from tests.unit.web.conftest import Open
from tests.unit.web.histories import deployment
from tests.unit.web.test_pages import text


@pytest.fixture(autouse=True)
def two_stacks(api: KubeApi) -> None:
    """In the last 30 days, the lead times of cards are 1, 2, and 3 days, and that of loans is 20 days."""
    for key in [key for key in api.objects if key[1] != ROOT]:
        api.delete(*key)
    objects = [
        environment("cards", "production", "Production", {}),
        environment("cards", "uat", "UAT", {}),
        environment("loans", "live", "Production", {}),
        *deployment("cards", "1.0.0", 40, 8),
        *(each for days in (1, 2, 3) for each in deployment("cards", f"1.{days}.0", 10 - days, days)),
        *deployment("cards", "1.4.0", 2, 1, to="uat"),
        *deployment("loans", "1.0.0", 9, 20, to="live"),
        *deployment("loans", "1.1.0", 5, 1, fails=True, to="live"),
    ]
    for each in objects:
        api.put(each)


async def test_all_stacks_are_combined_from_their_deployments_and_compared_with_the_period_before(opened: Open) -> None:
    found = await text(await opened("jo"), "/delivery")
    assert (
        "cards 3 0 2 days 0% \N{EN DASH} 0 0 loans 2 1 20 days 50% 36 min 0 0 Together 5 1 2.5 days 20% 36 min" in found
    )
    assert "Deployments 5 About 1.2 a week ↑ Better than 1 in the 30 days before" in found
    assert "Lead time 2.5 days Median; 9 of 10 within 20 days ↓ Better than 8 days" in found
    assert "20% 1 of 5 failed or rolled back ↑ Worse than 0%" in found
    assert "36 min 1 recovery Nothing to compare with" in found


async def test_stack_period_and_environment_are_chosen_and_nonsense_is_the_default(opened: Open) -> None:
    jo = await opened("jo")
    assert "Deployments 4 " in await text(jo, "/delivery?stack=cards&days=90")
    assert "loans Not counted: it has no environment uat Together 1 " in await text(jo, "/delivery?environment=uat")
    assert "Together 5 " in await text(jo, "/delivery?stack=none&environment=%3Cb%3E&days=-1")


async def test_a_stack_that_cannot_be_read_is_named_and_the_others_are_counted(
    opened: Open, monkeypatch: pytest.MonkeyPatch
) -> None:
    list_all = Person.list_all

    async def fail_in_loans(person: Person, model: Any, namespace: str) -> Any:
        if namespace == "loans":
            msg = "no answer"
            raise UnreachableError(msg)
        return await list_all(person, model, namespace)

    monkeypatch.setattr(Person, "list_all", fail_in_loans)
    found = await text(await opened("jo"), "/delivery")
    assert "loans is not counted: its promotions cannot be read: no answer." in found
    assert "Together 3 0 2 days" in found


async def test_figures_that_lack_an_object_say_so(api: KubeApi, opened: Open) -> None:
    broken = api.get("Promotion", "loans", "app-1.1.0-live")
    api.put({**broken, "status": {"phase": "OfANewerVersion"}})
    found = await text(await opened("jo"), "/delivery")
    assert "The figures of loans may be wrong: Promotion app-1.1.0-live cannot be read." in found
    assert "cards 3 0 2 days" in found


@pytest.mark.parametrize("days", view.PERIODS)
@pytest.mark.parametrize("count", [0, 1, 1500])
def test_the_charts_have_each_deployment_of_the_period_once_and_stay_within_their_frame(days: int, count: int) -> None:
    starts = [NOW - timedelta(hours=6 * n) for n in range(count)]
    deployments = [
        Delivery(
            Deployment("cards", at, deployed_at=at, origin=Origin(committed_at=at - timedelta(hours=n - 1))), n % 5 == 1
        )
        for n, at in enumerate(starts)
    ]
    columns = view.columns(view.combine([view.Activity(deployments)]), NOW, days, ZoneInfo("Europe/Berlin"))
    assert sum(len(column.activity.deployments) for column in columns) == min(count, 4 * days + 1)
    assert 2 <= sum(bool(column.label) for column in columns) <= view.MAX_LABELS
    points = [point for chart in view.charts(columns, view.PERIODS[days]) for point in chart.points]
    assert all(0 < point.x < 100 and 0 <= point.y <= 100 for point in points)


def test_one_failure_among_many_is_not_rounded_away() -> None:
    assert [view.describe_ratio(each) for each in (0, 0.001, 0.999, 1)] == ["0%", "< 1%", "> 99%", "100%"]


async def test_without_deployments_there_is_a_sentence_instead_of_empty_charts(api: KubeApi, opened: Open) -> None:
    api.put(environment("new", "production", "Production", {}))
    found = await text(await opened("jo"), "/delivery?stack=new")
    assert "Nothing was deployed to production in the last 30 days. Show a year" in found
    assert "Better" not in found


def recorded_failure(api: KubeApi) -> None:
    """The records of a failed deployment of cards, whose promotion was deleted."""
    subject = AuditSubject(kind="Promotion", namespace="cards", name="gone", uid="uid-gone")
    facts = {"release": "app-0.9.0", "environment": "production", "action": "Deploy", "application": "app"}
    head = genesis("cards")
    for action, more in ((AuditAction.APPLIED, {}), (AuditAction.FINISHED, {"phase": "RolledBack"})):
        spec = next_record("cards", head, AuditEntry(action, subject, facts=facts | more), NOW - timedelta(days=20))
        api.put(record_manifest(spec, ROOT))
        head = head_of(spec)


async def test_an_auditor_sees_a_deleted_failure_and_others_are_told_what_they_lack(api: KubeApi, opened: Open) -> None:
    recorded_failure(api)
    auditor, developer = [await text(await opened(name), "/delivery") for name in ("vera", "jo")]
    assert ("cards 4 1 " in auditor, "are not counted" in auditor) == (True, False)
    assert "cards 3 0 " in developer
    assert "are not counted, because you may not read the audit trail" in developer


async def test_a_record_that_cannot_be_read_is_mentioned(api: KubeApi, opened: Open) -> None:
    recorded_failure(api)
    record = api.get("AuditRecord", ROOT, "cards-0000000002")
    record["spec"]["facts"]["phase"] = "OfANewerVersion"
    api.put(record)
    assert "cards: Deleted objects may not be counted" in await text(await opened("vera"), "/delivery")
