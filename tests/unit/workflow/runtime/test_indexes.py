"""The indexes of the store."""

from collections.abc import Callable
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from lockflight.api.changerequest import ChangePhase, ChangeRequest
from lockflight.api.environment_rules import Debt
from lockflight.api.models import AnyObject
from lockflight.api.promotion import Action, ComponentStatus, Phase, Promotion
from lockflight.api.release import BackMerge, Release
from lockflight.api.routine import Opening
from lockflight.workflow.runtime.keys import Index, key_of, target_value
from lockflight.workflow.runtime.store import Store
from tests.unit.policy.builders import NOW, change, promotion, release

VERSIONS = ("1.0.0", "1.1.0", "2.0.0")
APPLICATIONS = ("payments", "ledger")
ENVIRONMENTS = ("uat", "production")
CALENDAR = "payments/four-weekly"
SCHEDULE = {"start": "2026-12-01T20:00:00Z", "end": "2026-12-01T22:00:00Z"}
ACCESS = [{"environment": "uat", "level": "View", "subjects": [{"kind": "User", "name": "ann"}], "duration": "1h"}]
EMERGENCY = {"type": "Emergency", "incident": {"id": "INC-1", "severity": "Sev1", "openedAt": NOW}}
TOGETHER = {"together": ["ledger-1.0.0"]}
BULK = {"releaseRef": None, "releases": [{"stack": "payments", "name": "1.0.0"}]}


def _release(version: str, application: str, requires: str | None, calendar: str | None) -> Release:
    made = release(
        version, application=application, requires=[{"application": requires, "version": ">=1"}] * bool(requires)
    )
    merge = BackMerge(since=NOW, calendar=calendar) if calendar else None
    return made.model_copy(
        update={
            "metadata": made.metadata.model_copy(update={"name": version}),
            "status": made.status.model_copy(update={"back_merge": merge}),
        }
    )


def _promotion(name: str, version: str, to: str, phase: Phase, under: str | None, action: Action) -> Promotion:
    made = promotion(name, release_name=version, to=to, phase=phase, action=action)
    components = (
        (ComponentStatus(name="app", helm_release="payments-app", state="Pending"),)
        if phase is not Phase.WAITING
        else ()
    )
    return made.with_fields(status=made.status.with_fields(change=under, components=components, in_use=phase.executing))


def _change(name: str, environments: list[str], owes: str | None, version: str, more: dict[str, Any]) -> ChangeRequest:
    made = change(name, environments=environments, release_name=version, **more)
    rows = [Debt(gate="Soak", environment=owes, since=NOW, due_by=NOW)] if owes else []
    openings = (Opening(namespace=owes, since=NOW, until=NOW),) if owes else None
    status = made.status.model_copy(update={"debts": tuple(rows), "openings": openings})
    return made.model_copy(update={"status": status})


OBJECTS = st.one_of(
    st.builds(
        _release,
        st.sampled_from(VERSIONS),
        st.sampled_from(APPLICATIONS),
        st.sampled_from((None, *APPLICATIONS)),
        st.sampled_from((None, CALENDAR)),
    ),
    st.builds(
        _promotion,
        st.sampled_from(("one", "two", "three", "four")),
        st.sampled_from(VERSIONS),
        st.sampled_from(ENVIRONMENTS),
        st.sampled_from((Phase.WAITING, Phase.ON_HOLD, Phase.DEPLOYING, Phase.SUCCEEDED)),
        st.sampled_from((None, "chg-1")),
        st.sampled_from((Action.DEPLOY, Action.ROLLBACK)),
    ),
    st.builds(
        _change,
        st.sampled_from(("chg-1", "chg-2")),
        st.lists(st.sampled_from(ENVIRONMENTS), min_size=1, unique=True),
        st.sampled_from((None, *ENVIRONMENTS)),
        st.sampled_from(VERSIONS),
        st.sampled_from(
            (
                {},
                {"schedule": SCHEDULE},
                {"replaces": {"release": "payments-1.0.0", "train": "2027.02"}},
                {"standardChangeRef": {"name": "patch"}},
                {"access": ACCESS},
                {"unauthorized": {"application": "payments"}},
                BULK,
                TOGETHER,
                EMERGENCY,
            )
        ),
    ),
)
STEPS = st.lists(st.tuples(st.booleans(), OBJECTS), max_size=25)


def application_of(store: Store, promotion: Promotion) -> str | None:
    found = store.get(Release, promotion.metadata.namespace, promotion.spec.release_ref.name)
    return found.spec.application if found else None


def _filled(steps: list[tuple[bool, AnyObject]]) -> Store:
    store = Store()
    for gone, obj in steps:
        if gone:
            store.remove(key_of(obj))
        else:
            store.put(obj)
    return store


def _names(objects: object) -> set[str]:
    return {obj.metadata.name for obj in objects}  # type: ignore[attr-defined]


@given(STEPS)
def test_an_index_finds_the_same_as_a_full_search(steps: list[tuple[bool, AnyObject]]) -> None:
    store = _filled(steps)
    places = tuple(target_value(name, to) for name in ("", *APPLICATIONS) for to in ENVIRONMENTS)

    def application(promotion: Promotion) -> str:
        return application_of(store, promotion) or ""

    ways: dict[Index, tuple[type, tuple[str, ...], Callable[..., bool]]] = {
        Index.RELEASES_OF_APPLICATION: (Release, APPLICATIONS, lambda r, v: r.spec.application == v),
        Index.VERSIONS_OF_APPLICATION: (Release, APPLICATIONS, lambda r, v: r.spec.application == v),
        Index.RELEASES_REQUIRING: (
            Release,
            APPLICATIONS,
            lambda r, v: any(n.application == v for n in r.spec.requires),
        ),
        Index.OPENINGS_IN: (
            ChangeRequest,
            ENVIRONMENTS,
            lambda c, v: any(each.namespace == v for each in c.status.openings or ()),
        ),
        Index.RELEASES_UNDOING: (
            Release,
            ("",),
            lambda r, _: any(each.gate == "Version" for each in r.status.obstacles),
        ),
        Index.HOTFIXES_OF_CALENDAR: (Release, (CALENDAR,), lambda r, _: r.status.back_merge is not None),
        Index.PROMOTIONS_OF_RELEASE: (Promotion, VERSIONS, lambda p, v: p.spec.release_ref.name == v),
        Index.PROMOTIONS_INTO: (Promotion, ENVIRONMENTS, lambda p, v: p.spec.environment_ref.name == v),
        Index.PROMOTIONS_OF_APPLICATION: (Promotion, ("", *APPLICATIONS), lambda p, v: application(p) == v),
        Index.PROMOTIONS_INTO_TARGET: (
            Promotion,
            places,
            lambda p, v: target_value(application(p), p.spec.environment_ref.name) == v,
        ),
        Index.ROLLBACKS_OF_APPLICATION: (
            Promotion,
            ("", *APPLICATIONS),
            lambda p, v: p.spec.action is Action.ROLLBACK and application(p) == v,
        ),
        Index.PROMOTIONS_REVISING: (
            Promotion,
            tuple(target_value("payments-app", to) for to in ENVIRONMENTS),
            lambda p, v: p.status.components and target_value("payments-app", p.spec.environment_ref.name) == v,
        ),
        Index.PROMOTIONS_ON_HOLD: (Promotion, ("",), lambda p, _: p.status.phase is Phase.ON_HOLD),
        Index.PROMOTIONS_WAITING: (Promotion, ("",), lambda p, _: p.status.phase in (Phase.WAITING, Phase.ON_HOLD)),
        Index.CHANGES_APPROVED: (ChangeRequest, ("",), lambda c, _: c.status.phase is ChangePhase.SCHEDULED),
        Index.PROMOTIONS_IN_USE: (Promotion, ("",), lambda p, _: p.status.in_use),
        Index.PROMOTIONS_UNDER_WAY: (
            Promotion,
            ("",),
            lambda p, _: p.status.phase not in (None, Phase.WAITING, Phase.ON_HOLD) and not p.status.phase.final,
        ),
        Index.CHANGES_TO_DECIDE: (
            ChangeRequest,
            ("",),
            lambda c, _: (
                c.status.phase in (ChangePhase.AUTHORIZE, ChangePhase.ON_HOLD, ChangePhase.REVIEW)
                or any(d.settled_by is None for d in c.status.debts)
            ),
        ),
        Index.EXECUTING_IN: (
            Promotion,
            ENVIRONMENTS,
            lambda p, v: p.spec.environment_ref.name == v and p.status.phase.executing,
        ),
        Index.PROMOTIONS_UNDER: (Promotion, ("chg-1", "chg-2"), lambda p, v: p.status.change == v),
        Index.CHANGES_FOR: (ChangeRequest, ENVIRONMENTS, lambda c, v: v in c.spec.environments),
        Index.CHANGES_OF_RELEASE: (ChangeRequest, VERSIONS, lambda c, v: c.spec.release == v),
        Index.CHANGES_NAMING: (ChangeRequest, VERSIONS, lambda c, v: c.spec.release == v),
        Index.CHANGES_SCHEDULED: (ChangeRequest, ("",), lambda c, _: c.spec.schedule is not None),
        Index.CHANGES_FOLLOWING: (ChangeRequest, ("patch",), lambda c, _: c.spec.standard_change_ref is not None),
        Index.ACCESS_FOR: (ChangeRequest, ENVIRONMENTS, lambda c, v: c.spec.access and v in c.spec.environments),
        Index.CHANGES_TOGETHER: (
            ChangeRequest,
            ENVIRONMENTS,
            lambda c, v: c.spec.together and v in c.spec.environments,
        ),
        Index.BULK_CHANGES_FOR: (
            ChangeRequest,
            ("payments", "payments/1.0.0"),
            lambda c, _: c.spec.releases is not None,
        ),
        Index.CHANGES_REPLACING: (ChangeRequest, ("",), lambda c, _: c.spec.replaces is not None and c.is_open),
        Index.EMERGENCIES_FOR: (
            ChangeRequest,
            ENVIRONMENTS,
            lambda c, v: c.spec.type == "Emergency" and v in c.spec.environments,
        ),
        Index.OPEN_ROLLBACKS_IN: (
            Promotion,
            ENVIRONMENTS,
            lambda p, v: p.rolls_back and not p.status.phase.final and p.spec.environment_ref.name == v,
        ),
        Index.UNAUTHORIZED_IN: (
            ChangeRequest,
            [f"{name}/payments" for name in ENVIRONMENTS],
            lambda c, v: c.spec.unauthorized and v.partition("/")[0] in c.spec.environments,
        ),
        Index.OWING_FOR: (
            ChangeRequest,
            ENVIRONMENTS,
            lambda c, v: any(
                d.environment == v or (c.spec.unauthorized and v in c.spec.environments) for d in c.status.debts
            ),
        ),
    }
    assert set(ways) == set(Index)
    for index, (kind, values, holds) in ways.items():
        for value in values:
            expected = {o.metadata.name for o in store.list(kind, "payments") if holds(o, value)}
            assert _names(store.by_index(kind, index, "payments", value)) == expected
            assert _names(store.by_index(kind, index, None, value)) == expected
    assert store.applications("payments") == {r.spec.application for r in store.list(Release, "payments")}


@given(STEPS, STEPS)
def test_objects_of_the_same_application_are_always_up_to_date(
    before: list[tuple[bool, AnyObject]], after: list[tuple[bool, AnyObject]]
) -> None:
    store = _filled(before)
    known = {a: store.siblings("payments", a) for a in APPLICATIONS}
    assert all(store.siblings("payments", a) is known[a] for a in APPLICATIONS)
    for gone, obj in after:
        if gone:
            store.remove(key_of(obj))
        else:
            store.put(obj)
    for application in APPLICATIONS:
        expected = {r.metadata.name: r for r in store.list(Release, "payments") if r.spec.application == application}
        assert store.siblings("payments", application) == expected


@given(STEPS)
def test_promotions_into_the_same_target_include_those_without_a_release(
    steps: list[tuple[bool, AnyObject]],
) -> None:
    store = _filled(steps)
    for mine in store.list(Promotion, "payments"):
        application = application_of(store, mine)
        expected = {
            p.metadata.name
            for p in store.list(Promotion, "payments")
            if p.metadata.uid != mine.metadata.uid
            and p.spec.environment_ref == mine.spec.environment_ref
            and (
                application_of(store, p) == application
                or (application_of(store, p) is None and p.status.phase is not None and p.status.phase.executing)
            )
        }
        assert _names(store.others_into_target(mine)) == expected


def test_cached_results_are_recomputed_only_after_relevant_changes() -> None:
    store, made = Store(), [0]

    def count() -> int:
        made[0] += 1
        return made[0]

    rests_on = ((Promotion, "payments"),)
    assert [store.cached(("a",), rests_on, count), store.cached(("a",), rests_on, count)] == [1, 1]
    store.put(release("1.0.0"))
    assert store.cached(("a",), rests_on, count) == 1
    store.put(promotion("one"))
    assert store.cached(("a",), rests_on, count) == 2
    store.remove(key_of(promotion("one")))
    assert store.cached(("a",), rests_on, count) == 3
