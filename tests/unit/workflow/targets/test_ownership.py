"""Which Helm releases belong to an application."""

from lockflight.policy.history.target_status import application_revisions, obsolete_helm_releases
from tests.unit.policy.builders import component, release, revision

NEW = release("2.4.0", components=[component("app")])
OLD = release("2.3.1", components=[component("app"), component("old")])
APP, GONE = revision(), revision(helm_release="payments-old")


def test_an_application_with_a_longer_name_is_separate() -> None:
    theirs = revision(helm_release="payments-web-ui")
    assert application_revisions([APP, theirs], NEW, ["payments", "payments-web"]) == (APP,)
    assert application_revisions([APP, theirs], NEW, ["payments"]) == (APP, theirs)


def test_a_component_named_like_another_application_belongs_to_its_release() -> None:
    made = release("2.4.0", components=[component("web-ui")])
    mine = revision(helm_release="payments-web-ui")
    assert application_revisions([mine], made, ["payments", "payments-web"]) == (mine,)


def test_components_missing_in_the_new_release_are_obsolete() -> None:
    assert obsolete_helm_releases([APP, GONE], NEW, {"old": OLD, "new": NEW}, planned=None) == ("payments-old",)


def test_unknown_helm_releases_are_kept() -> None:
    by_hand = revision(helm_release="payments-cache", release_digest="", promotion_uid="")
    unknown = revision(helm_release="payments-queue", release_digest="0" * 40)
    assert obsolete_helm_releases([APP, by_hand, unknown], NEW, {"old": OLD, "new": NEW}, planned=None) == ()
    assert obsolete_helm_releases([APP, GONE], NEW, {"new": NEW}, planned=None) == ()
