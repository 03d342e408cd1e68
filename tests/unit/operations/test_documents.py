"""Which objects of the cluster and of the archive a document is made from."""

from datetime import datetime

import pytest

from lockflight.operations.audit.documents import Sources, _first_created
from lockflight.operations.common.errors import CliError, ForbiddenError, NotFoundError, UnreachableError
from lockflight.ports.errors import PortError
from tests.unit.cli.fakes import NOW, STACK
from tests.unit.operations.desk import (
    BY_HAND,
    ROOT,
    Desk,
    Refused,
    ago,
    cases,
    change,
    deployment_record,
    edited,
    environment,
    expect,
    in_root,
    promotion,
    release,
    says,
    use,
)
from tests.unit.operations.records import Past, damaged, in_stack
from tests.unit.policy import builders

NO_RECORDS = {"hidden": ["AuditRecord"]}


def sources(past, *objects, with_archive=True, **session):
    return Sources(
        Desk(environment(), *past.records, *objects, **session), ROOT, past.archive if with_archive else None
    )


def of_production(reader):
    return reader.of_environment("production", None, NOW)[1]


def names(objects):
    """Without what most of them have in common."""
    return " ".join(each.metadata.name.removeprefix("payments-").removesuffix("-production") for each in objects)


def built(version, hours, *deployment_records, **spec):
    return edited(release(version, *deployment_records, **spec), metadata={"creationTimestamp": ago(hours)})


def cards(version="7.0.0"):
    return edited(
        release(version, application="cards"), metadata={"name": f"cards-{version}", "uid": f"uid-cards-{version}"}
    )


def test_a_release_comes_with_the_changes_of_its_application():
    of_cards = change("cards", spec={"releaseRef": {"name": "cards-7.0.0"}})
    objects = (release("1.0.0"), release("2.0.0"), change(), change("by-hand", spec=BY_HAND), of_cards)
    found, m = sources(Past(), *objects).of_release("payments-2.0.0")
    assert (names([found]), names(m.changes)) == ("2.0.0", "by-hand chg")


def neighbors():
    """Releases that were active at different times, and have all left the cluster."""
    past = Past()
    for version, since, until in (("0.5.0", 900, 800), ("0.9.0", 400, 280), ("1.1.0", 210, 150), ("1.2.0", 100, 50)):
        past.prune(f"payments-{version}", built(version, since), since=since, until=until)
    return past.prune("cards-7.0.0", cards()).prune("", change("by-hand", spec=BY_HAND))


LEFT = deployment_record("1.0.0", 290, replacedAt=ago(200))


@cases(
    "own expected",
    {
        "until it was replaced": ([built("1.0.0", 300, LEFT)], "0.9.0 1.0.0 1.1.0"),
        "in its last environment": (
            [built("1.0.0", 300, LEFT, deployment_record("1.0.0", 290, "uat", replacedAt=ago(60)))],
            "0.9.0 1.0.0 1.1.0 1.2.0",
        ),
        "until now, if it still runs somewhere": (
            [built("1.0.0", 300, LEFT, deployment_record("1.0.0", 290, "uat"))],
            "0.9.0 1.0.0 1.1.0 1.2.0",
        ),
        "or has failed somewhere": (
            [built("1.0.0", 300, LEFT), promotion("1.0.0", 290, "Failed", place="uat")],
            "0.9.0 1.0.0 1.1.0 1.2.0",
        ),
        "not for a promotion that never began": (
            [built("1.0.0", 300, LEFT), promotion("1.0.0", place="uat")],
            "0.9.0 1.0.0 1.1.0",
        ),
        "it was never deployed": ([built("1.0.0", 300)], "0.9.0 1.0.0"),
        "since its first promotion": (
            [built("1.0.0", 250, LEFT), edited(promotion("1.0.0", 290), metadata={"creationTimestamp": ago(300)})],
            "0.9.0 1.0.0 1.1.0",
        ),
    },
)
def test_an_archived_release_comes_with_those_that_were_active_at_its_time(own, expected):
    past = neighbors().prune("payments-1.0.0", *own)
    found, m = sources(past).of_release("payments-1.0.0")
    assert (names([found]), names(m.releases), names(m.changes)) == ("1.0.0", expected, "")


def test_only_the_promotions_of_its_application_join_a_release_in_the_cluster():
    past = Past().prune("payments-1.1.0", promotion("1.1.0", 250)).prune("cards-7.0.0", promotion("7.0.0", 250))
    objects = (built("1.0.0", 300, LEFT), release("1.1.0"), cards(), promotion("2.0.0", 1, place="uat"))
    assert names(sources(past, *objects).of_release("payments-1.0.0")[1].promotions) == "1.1.0 2.0.0-uat"


def test_a_release_that_was_brought_back_has_its_past():
    past = Past().prune("payments-1.0.0", edited(built("1.0.0", 300, LEFT), metadata={"uid": "earlier"}))
    found, _ = sources(past, release("1.0.0")).of_release("payments-1.0.0")
    assert [each.name for each in found.status.environments] == ["production"]


def test_a_failure_of_another_release_does_not_extend_its_time():
    objects = (built("1.0.0", 300, LEFT), promotion("2.0.0", 1, "Failed", place="uat"))
    assert names(sources(neighbors(), *objects).of_release("payments-1.0.0")[1].releases) == "0.9.0 1.0.0 1.1.0"


def test_other_content_under_the_same_name_is_another_release():
    earlier = edited(release("1.0.0"), metadata={"uid": "earlier"}, status={"digest": "sha256:" + "e" * 64})
    past = Past().prune("payments-1.0.0", earlier, promotion("1.0.0", 250))
    assert (
        not sources(past, built("1.0.0", 300, deployment_record("1.0.0", 290)))
        .of_release("payments-1.0.0")[1]
        .promotions
    )


PRUNED = environment(status={"pruned": {"promotionsUntil": ago(200)}})


@cases(
    "name objects options phrase",
    {
        "it is in the archive": ("payments-1.0.0", [], {"with_archive": False}, "has moved to the archive"),
        "the records know that it is not": ("typo", [PRUNED], {"with_archive": False}, "not found"),
        "without them, it may be": (
            "typo",
            [PRUNED, environment("uat")],
            {"with_archive": False, **NO_RECORDS},
            "--archive",
        ),
        "unless nothing was ever pruned": ("typo", [], {"with_archive": False, **NO_RECORDS}, "not found"),
        "or the archive was read": ("typo", [PRUNED], NO_RECORDS, "not found"),
    },
)
def test_why_there_is_no_document(name, objects, options, phrase):
    past = Past().prune("payments-1.0.0", release("1.0.0")).prune("cards-7.0.0", cards()).archive_records()
    with pytest.raises(NotFoundError) as error:
        sources(past, *objects, **options).of_release(name)
    assert says(str(error.value), phrase)
    assert ("not found" in str(error.value)) is (phrase == "not found")


def test_a_deleted_change_is_not_taken_for_a_release_with_its_name():
    deleted = change()
    found, name = sources(Past().seal("Submitted", deleted, 9)), deleted["metadata"]["name"]
    expect(Refused("was deleted"), lambda: found.of_change(name))
    expect(Refused("not found"), lambda: found.of_release(name))


def test_all_records_are_needed_if_one_of_the_objects_is_unknown():
    known = builders.promotion()
    assert (_first_created([known]), _first_created([known, None])) == (known.metadata.creation_timestamp, None)


def test_records_that_have_left_the_cluster_may_name_it():
    past = Past().seal("Submitted", change(), 9).seal("Archived", environment(), 1)
    del past.records[0]
    expect(Refused("--archive"), lambda: sources(past, PRUNED, with_archive=False).of_change("typo"))


def test_an_archived_change_comes_with_all_objects_of_its_release():
    deployment = promotion("1.0.0", 250)
    past = (
        Past()
        .start(deployment, 250, changeName="old")
        .prune("payments-0.1.0", built("0.1.0", 900), since=900, until=800)
    )
    past.prune("payments-1.0.0", change("another", "1.0.0"), change("old", "1.0.0")).prune("payments-1.0.0", deployment)
    past.prune("", change("by-hand", spec=BY_HAND)).prune("", change("other", spec=BY_HAND))
    found, m = sources(past).of_change("old")
    assert (names([found]), names(m.promotions), names(m.changes), names(m.releases)) == (
        "old",
        "1.0.0",
        "another old",
        "",
    )
    found, m = sources(past).of_change("by-hand")
    assert (names([found]), names(m.promotions), names(m.changes)) == ("by-hand", "", "by-hand")


def test_the_records_of_a_change_lead_to_a_rollback_to_another_release():
    back = promotion("1.0.0", 250)
    past = Past().start(back, 250, changeName="chg").prune("payments-1.0.0", back)
    _, m = sources(past, change(), release("2.0.0", application="pay")).of_change("chg")
    assert (names(m.promotions), names(m.releases)) == ("1.0.0", "2.0.0")


def test_a_change_comes_with_what_was_deployed_to_its_environments_or_under_any_change():
    promotions = [
        promotion("1.0.0", 9),
        promotion("2.0.0", 3, place="uat"),
        promotion("3.0.0", 1, place="uat"),
        promotion("4.0.0", 1, place="uat", change="other"),
    ]
    releases = [
        release("0.8.0", deployment_record("0.8.0", 99, "uat")),
        release("0.9.0", deployment_record("0.9.0", 99, "uat"), deployment_record("0.9.0", 90)),
        *map(release, ("1.0.0", "2.0.0", "3.0.0")),
    ]
    odd = edited(promotion("5.0.0"), spec={"environmentRef": "production", "releaseRef": "payments"})
    _, m = sources(Past(), change(), *promotions, *releases, odd).of_change("chg")
    assert (names(m.promotions), names(m.releases)) == ("1.0.0 2.0.0-uat 4.0.0-uat", "0.9.0 1.0.0 2.0.0")


def test_a_bulk_change_comes_with_the_promotions_of_its_stacks():
    rows = [{"stack": STACK, "name": "payments-2.0.0"}, {"stack": "cards", "name": "payments-0.3.0"}]
    past, under_change = Past(), promotion("1.0.0", 250)
    past.start(under_change, 250, changeName=f"{ROOT}/bulk").seal("Submitted", in_root(change("bulk")), 300)
    past.seal("Finished", promotion("0.4.0"), 250, changeName=f"{ROOT}/bulk").start(
        in_stack("cards", promotion("0.5.0")), 250
    )
    for version in ("0.3.0", "0.4.0", "0.5.0", "1.0.0", "2.0.0"):
        past.prune(f"payments-{version}", promotion(version, 250))
    objects = (
        in_root(change("bulk", spec={"releaseRef": None, "releases": rows})),
        promotion("3.0.0", 1),
        promotion("3.0.0", 2, place="uat"),
    )
    _, m = sources(past, *objects, namespace=ROOT).of_change("bulk")
    assert names(m.promotions) == "1.0.0 2.0.0 3.0.0"


def history(past, start=100, end=50, **options):
    period = (start and datetime.fromisoformat(ago(start))), datetime.fromisoformat(ago(end))
    return sources(past, **options).of_environment("production", *period)[1]


@cases(
    "action hours place is_needed",
    {
        "a promotion that ended in the period": ("Finished", 70, "production", True),
        "at its start": ("Finished", 100, "production", True),
        "before it": ("Finished", 101, "production", False),
        "at its end": ("Finished", 50, "production", False),
        "a start before it that applied nothing": ("Started", 101, "production", False),
        "a deployment before it": ("Applied", 101, "production", True),
        "a deployment after it": ("Applied", 50, "production", True),
        "one elsewhere": ("Applied", 70, "uat", False),
    },
)
def test_which_archived_promotion_is_in_the_history_of_an_environment(action, hours, place, is_needed):
    made = promotion("1.0.0", hours, place=place)
    past = Past().seal(action, made, hours, environment=place).prune("payments-1.0.0", made)
    assert bool(history(past).promotions) is is_needed


def test_of_the_deployments_around_a_period_only_the_nearest_twenty_are_read():
    past, hours = Past(), [*range(200, 179, -1), *range(40, 19, -1)]
    for each in hours:
        past.start(promotion(f"1.0.{each}"), each)
    for each in (200, 199, 21, 20):
        past.prune(f"payments-1.0.{each}", promotion(f"1.0.{each}", each))
    assert names(history(past).promotions) == "1.0.199 1.0.21"


def test_the_history_has_the_changes_of_its_environment_since_the_start():
    past = Past()
    for name, hours, place in (
        ("early", 101, "production"),
        ("own", 70, "production"),
        ("asia", 70, "asia"),
        ("later", 9, "production"),
    ):
        made = change(name, spec=BY_HAND)
        past.seal("Submitted", made, hours, environments=[place]).prune("", made)
    past.seal("Attested", release("1.0.0"), 70, environment="production").prune("payments-1.0.0", release("1.0.0"))
    m = history(past)
    assert (names(m.changes), names(m.releases)) == ("later own", "")
    assert names(history(past, start=None).changes) == "early later own"


def test_an_archived_promotion_brings_its_release_from_the_cluster_or_from_another_file():
    made = promotion("1.0.0", 70)
    past = Past().start(made, 70).prune("payments-1.0.0", made)
    m = sources(past, release("1.0.0"), release("2.0.0")).of_environment("production", None, NOW)[1]
    assert names(m.releases) == "1.0.0"
    assert names(history(past.prune("payments-1.0.0", release("1.0.0"))).releases) == "1.0.0"


@cases(
    "start expected",
    {"since the last event of a file": (200, "1.0.0"), "after it": (199, ""), "always": (None, "1.0.0")},
)
def test_without_the_records_in_the_cluster_the_archived_ones_name_the_files(start, expected):
    past = Past().prune("payments-1.0.0", promotion("1.0.0", 250), until=200).archive_records()
    m = history(past, start, **NO_RECORDS)
    assert (names(m.promotions), m.records) == (expected, None)


def test_a_release_note_has_the_records_of_its_own_objects_and_of_the_operator():
    past = Past().seal("Submitted", change("first"), 9).seal("Submitted", change("other", "1.0.0"), 8)
    past.seal("Attested", release("2.0.0"), 8).start(promotion("2.0.0", place="uat"), 8)
    past.seal("Submitted", change(), 7).start(promotion("2.0.0"), 6).seal(
        "RulesChanged", in_root(environment("baseline")), 5
    )
    _, m = sources(
        past, release("2.0.0"), promotion("2.0.0", place="uat"), change(usedBy=[use()]), with_archive=False
    ).of_release("payments-2.0.0")
    subjects = " ".join(each.spec.subject.name.removeprefix("payments-") for each in m.records)
    assert subjects == "first 2.0.0 2.0.0-uat chg 2.0.0-production baseline"


@cases(
    "stack namespace is_refused",
    {
        "of the stack": (STACK, STACK, True),
        "of the operator": (ROOT, STACK, True),
        "of another stack": ("cards", STACK, False),
        "of any stack, for the bulk changes": ("cards", ROOT, True),
    },
)
def test_a_damaged_record_is_not_passed_over(stack, namespace, is_refused):
    reader = sources(Past(), damaged(stack), in_root(environment()), namespace=namespace, with_archive=False)
    expect(Refused("audit verify") if is_refused else [], lambda: of_production(reader).records)


def test_a_list_of_archived_objects_that_cannot_be_read_is_not_passed_over():
    past = Past().seal("Pruned", environment(), 1, entries="odd")
    expect(Refused("newer version"), lambda: of_production(sources(past, with_archive=False)))


def test_only_what_is_for_all_stacks_may_be_unread():
    assert of_production(sources(Past(), hidden=[f"{ROOT}/FreezeWindow"])).unread == (f"the freezes in {ROOT}",)
    with pytest.raises(ForbiddenError):
        of_production(sources(Past(), hidden=[f"{STACK}/FreezeWindow"]))


def test_a_document_does_not_look_complete_if_a_source_fails():
    past = Past()
    past.archive.problem = PortError("the bucket is gone")
    expect(Refused("the bucket is gone"), lambda: of_production(sources(past)))
    desk = Desk(environment(), **NO_RECORDS)
    desk.api.failure = CliError
    assert of_production(Sources(desk, ROOT, None)).records is None
    expect(Refused("cannot be read"), lambda: of_production(Sources(desk, ROOT, Past().archive)))
    desk.api.failure = UnreachableError
    expect(Refused("cannot be read"), lambda: of_production(Sources(desk, ROOT, None)))
