"""Who did what under a change: nobody is named for what somebody else may have done."""

from typing import Any

from lockflight.api.auditrecord import AuditAction, AuditRecordSpec
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import CREATOR_ANNOTATION, EDITORS_ANNOTATION
from lockflight.policy.changes.account import account_of
from lockflight.policy.changes.account.course import course_of, edits_of
from tests.unit.cli.fakes import DIGEST, change
from tests.unit.cli.test_audit import entry, manifests


def version(generation: int, title: str) -> Any:
    """The change of jo, which bob has edited."""
    made = change()
    stamps = {CREATOR_ANNOTATION: "jo", EDITORS_ANNOTATION: "bob"}
    made["metadata"] |= {"uid": "uid-chg-1042", "generation": generation, "annotations": stamps}
    return made | {"spec": made["spec"] | {"title": title}}


def test_an_edit_without_a_name_may_also_be_that_of_the_creator() -> None:
    versions = [version(2, "By bob"), version(3, "By jo")]
    entries = [entry(AuditAction.DESCRIBED, "ChangeRequest", "chg-1042", changeRequest=each) for each in versions]
    records = [AuditRecordSpec.model_validate(each["spec"]) for each in manifests(entries)]
    (edit,) = edits_of(ChangeRequest.model_validate(versions[-1]), records)
    assert (edit.what, edit.who) == ("Edited", "one of jo, bob")


def test_rollbacks_that_overlap_in_two_environments_each_name_their_own_person() -> None:
    people = {"eu": "jo", "us": "bob"}
    at = {"at": "2026-11-20T11:00:00Z"}
    uses = [{"promotionUID": n, "environment": n, "planDigest": DIGEST, "rollback": True, **at} for n in people]
    events = [{"type": "RolledBack", "environment": n, "promotion": n, "by": by, **at} for n, by in people.items()]
    account = account_of(ChangeRequest.model_validate(change(usedBy=uses, history={"events": events})))
    acts = {each.what: each.who for each in course_of(account, (), ())}
    assert (acts["Rollback in eu"], acts["Rollback in us"]) == ("jo", "bob")
