"""Generates the policies that record who created an object and who edited its spec, for the four-eyes rule.

A mutating policy "stamps" the names into annotations, and restores them if somebody changes them. A validating policy
then refuses any object whose stamps are missing or wrong.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from lockflight.admission.accounts import USER
from lockflight.admission.manifest import (
    ADD_ANNOTATIONS,
    ANNOTATIONS,
    OPERATOR,
    Check,
    Match,
    Policy,
    literal,
    literals,
    mutating,
    remove_annotation,
    set_annotation,
    validating,
)
from lockflight.api.common import (
    CREATOR_ANNOTATION,
    CREATOR_GROUPS_ANNOTATION,
    EDITORS_ANNOTATION,
    LAST_EDIT_ANNOTATION,
)
from lockflight.api.release import REVISION_EXTRA, STARTED_BY_EXTRA

STAMPED = (
    "changerequests",
    "promotions",
    "releases",
    "standardchanges",
    "delegations",
    "environments",
    "freezewindows",
    "releasecalendars",
    "clusters",
    "notifiers",
    "changesystems",
)
_NAMELESS = ("environments", "freezewindows", "releasecalendars", "clusters", "notifiers", "changesystems")
"""Can be created and edited without stamps where no policy stamps, because Helm and GitOps tools install them.
Nobody can approve them then, because the creator is unknown.
"""
RULES: Final = (*_NAMELESS, "standardchanges")
"""Each of their edits is stamped with its author, because they are edited with kubectl and by GitOps tools."""

NO_WEBHOOK: Final = "the webhook lockflight-stamps, which Kubernetes needs before 1.36, is down or not installed"
"""Why a request reaches the validating policies without its stamps."""

_INSTEAD: Final = (
    f"'. It was not filled in, because {NO_WEBHOOK}. Try again when it is back, or set the annotation yourself, as "
    "the commands of lockflight do'"
)

_MATCH = Match(STAMPED, ["CREATE", "UPDATE"])

_VARIABLES = {
    "user": USER,
    "operator": f"variables.user == {literal(OPERATOR)}",
    "creating": "request.operation == 'CREATE'",
    "annotations": ANNOTATIONS,
    "creator": f"variables.annotations[?{literal(CREATOR_ANNOTATION)}].orValue('')",
    "nameless": f"request.resource.resource in {literals(_NAMELESS)} && variables.creator == ''",
    "editors": f"variables.annotations[?{literal(EDITORS_ANNOTATION)}].orValue('')",
    "known": "variables.creating ? {} : oldObject.metadata.?annotations.orValue({})",
    "firstCreator": (
        f"variables.creating ? variables.user : variables.known[?{literal(CREATOR_ANNOTATION)}].orValue('')"
    ),
    "formerEditors": f"variables.known[?{literal(EDITORS_ANNOTATION)}].orValue('')",
    "edited": "!variables.creating && object.?spec != oldObject.?spec",
    # One user per line, without duplicates.
    "allEditors": (
        "!variables.edited || variables.user == variables.firstCreator || "
        "variables.user in variables.formerEditors.split('\\n') ? variables.formerEditors : "
        "variables.formerEditors == '' ? variables.user : variables.formerEditors + '\\n' + variables.user"
    ),
    "lastEdit": f"variables.annotations[?{literal(LAST_EDIT_ANNOTATION)}].orValue('')",
}

_THIS_EDIT = {
    # The API server counts up the generation after it has stamped.
    "thisEdit": (
        f"variables.edited && request.resource.resource in {literals(RULES)} ? "
        "oldObject.metadata.uid + '/' + string(oldObject.metadata.generation + 1) + ' ' + variables.user : "
        "variables.lastEdit"
    ),
}


def _set(annotation: str, value: str, now: str) -> str:
    remove, add = remove_annotation(annotation), set_annotation(annotation, value)
    return f"({value} == {now} ? [] : {value} == '' ? {remove} : {add})"


_PATCH = (
    f"(variables.firstCreator == '' && variables.allEditors == '' ? [] : {ADD_ANNOTATIONS}) + "
    + _set(CREATOR_ANNOTATION, "variables.firstCreator", "variables.creator")
    + " + "
    + _set(EDITORS_ANNOTATION, "variables.allEditors", "variables.editors")
    + " + "
    + _set(LAST_EDIT_ANNOTATION, "variables.thisEdit", "variables.lastEdit")
)

_LAST_EDIT = {
    "version": "object.metadata.uid + '/' + string(object.metadata.generation) + ' '",
}

_CHECKS = (
    # The operator never approves, so its own name in the annotation has no effect.
    Check(
        "variables.creator == variables.firstCreator || "
        "variables.creating && (variables.operator || variables.nameless) && variables.creator == ''",
        f"'annotation {CREATOR_ANNOTATION} contains the creator of this object and cannot be changed: it must be "
        "\\'' + variables.firstCreator + '\\'' + " + f"(variables.creator == '' ? {_INSTEAD} : '')",
    ),
    Check(
        "variables.editors == variables.allEditors || variables.nameless && variables.editors == ''",
        f"'annotation {EDITORS_ANNOTATION} contains everyone who edited this object, one per line: it must be \\'' + "
        "variables.allEditors.split('\\n').join(', ') + '\\'' + "
        f"(variables.editors in ['', variables.formerEditors] ? {_INSTEAD} : '')",
    ),
    # Nobody knows the UID before the object exists, and a copy gets another one.
    Check(
        "variables.creating || !variables.lastEdit.startsWith(object.metadata.uid + '/') || "
        "variables.edited && variables.lastEdit == variables.version + variables.user || "
        f"variables.lastEdit == variables.known[?{literal(LAST_EDIT_ANNOTATION)}].orValue('') && "
        "!(variables.edited && variables.lastEdit.startsWith(variables.version))",
        f"'annotation {LAST_EDIT_ANNOTATION} can only name you and the version that you write: if somebody else has "
        "just edited this object, look at it and try again'",
    ),
    Check("!variables.operator || !variables.edited", "'the operator cannot change a spec'"),
    Check(
        "variables.creating || object.?spec.?requestedBy == oldObject.?spec.?requestedBy",
        "'requestedBy cannot be changed, because the requester cannot approve: cancel this change and create "
        "another one'",
        "Invalid",
    ),
    Check(
        "object.?restored == (variables.creating ? optional.none() : oldObject.?restored)",
        "'only the operator can write the field restored, during lockflight restore: leave it as it is, and remove it "
        "from a copy'",
    ),
    # The garbage collector may delete objects in use, so nobody may trigger it by setting an owner.
    Check(
        "object.metadata.?ownerReferences.orValue([]) == "
        "(variables.creating ? [] : oldObject.metadata.?ownerReferences.orValue([]))",
        "'Lockflight objects cannot have owners: remove metadata.ownerReferences'",
        "Invalid",
    ),
)


def policies() -> Iterator[Policy]:
    """The stamp, and the policy that verifies it."""
    description = "Records who created an object and who edited its spec."
    yield mutating("stamp-four-eyes", description, _MATCH, _VARIABLES | _THIS_EDIT, _PATCH)
    yield validating("four-eyes", description, _MATCH, _VARIABLES | _LAST_EDIT, _CHECKS)


# The groups of an object's creator: stamped, restored and verified, so that the creator's permissions can be checked
# later.


VARIABLES: Final = {
    "groups": "request.userInfo.?groups.orValue([])",
    "creating": "request.operation == 'CREATE'",
    "deleting": "request.operation == 'DELETE'",
    "known": "variables.creating ? {} : oldObject.metadata.?annotations.orValue({})",
    "firstGroups": (
        "variables.creating ? variables.groups.join('\\n') : "
        f"variables.known[?{literal(CREATOR_GROUPS_ANNOTATION)}].orValue('')"
    ),
    "nowGroups": (
        f"variables.deleting ? variables.firstGroups : {ANNOTATIONS}[?{literal(CREATOR_GROUPS_ANNOTATION)}].orValue('')"
    ),
}

STAMP: Final = (
    "variables.nowGroups == variables.firstGroups ? [] : variables.firstGroups == '' ? "
    f"{remove_annotation(CREATOR_GROUPS_ANNOTATION)} : "
    f"{ADD_ANNOTATIONS} + {set_annotation(CREATOR_GROUPS_ANNOTATION, 'variables.firstGroups')}"
)

CHECK: Final = Check(
    "variables.nowGroups == variables.firstGroups",
    f"'annotation {CREATOR_GROUPS_ANNOTATION} must contain the groups you authenticated with, one per line, and "
    f"cannot be changed' + (variables.nowGroups == '' ? {_INSTEAD} : '')",
)


def _agrees_with_token(field: str, extra: str, meaning: str, fix: str) -> Check:
    """A new release has to say in a field of its source what the token of a CI job says, if it says anything."""
    claimed = f"request.userInfo.?extra[?{literal(extra)}].orValue([])"
    return Check(
        f"!variables.creating || size({claimed}) == 0 || object.?spec.?source.?{field}.orValue('') == {claimed}[0]",
        f"'source.{field} must be ' + {claimed}[0] + ', {meaning}: {fix}'",
    )


_CI_CHECKS: Final = (
    _agrees_with_token(
        "revision",
        REVISION_EXTRA,
        "the commit for which this CI job runs",
        "start a run for the commit to release, and create the release with --from-git",
    ),
    _agrees_with_token(
        "startedBy",
        STARTED_BY_EXTRA,
        "who started this CI job",
        "create the release with --from-git, which fills it in",
    ),
)


def creator_group_policies() -> Iterator[Policy]:
    """The policies for releases and notifiers, whose effect depends on what their creator may still do."""
    description = (
        "Records the groups of a release's creator. Its evidence is valid only while the creator may attest it."
    )
    match = Match(["releases"], ["CREATE", "UPDATE"])
    yield mutating("stamp-releases", description, match, VARIABLES, STAMP)
    yield validating("releases", description, match, VARIABLES, [CHECK, *_CI_CHECKS])
    description = "Records the groups of a notifier's creator. People get messages only while they may read the stack."
    match = Match(["notifiers"], ["CREATE", "UPDATE"])
    # Like the creator, the groups can be left out where no policy stamps.
    check = replace(CHECK, expression=f"{CHECK.expression} || variables.creating && variables.nowGroups == ''")
    yield mutating("stamp-notifiers", description, match, VARIABLES, STAMP)
    yield validating("notifiers", description, match, VARIABLES, [check])
