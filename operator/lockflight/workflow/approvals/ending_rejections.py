"""Records in the audit trail that a rejected sign-off no longer stands, and updates the release's status.

For example, a tester rejects a release in UAT, and an approver of its change later accepts that rejection by name.
"""

from dataclasses import replace

from lockflight.api.changerequest import ChangeRequest
from lockflight.api.rejections import RejectionEnd, SignOffRejection
from lockflight.api.release import Release
from lockflight.policy.approvals.asked_roles import roles_to_accept_rejections
from lockflight.policy.approvals.decisions import change_approvals_for_target
from lockflight.policy.approvals.rejected_sign_offs import approvals_naming, rejections_entry
from lockflight.policy.common.request import Request
from lockflight.workflow.approvals.recorded_rejections import rejected_tests, with_rejections
from lockflight.workflow.gates import gatherer
from lockflight.workflow.rules.approvals import ask_approver_rights
from lockflight.workflow.runtime.deps import Deps
from lockflight.workflow.runtime.keys import Index
from lockflight.workflow.runtime.status import write_status


async def keep_rejections(deps: Deps, release: Release) -> None:
    """Seal the rejections that have ended, and write ``status.rejections``. Raises PortError.

    Call it after the adverse events of the release are sealed.
    """
    tests = await rejected_tests(deps, release)
    for test in tests:
        ends = [each.end or await _acceptance(deps, release, each) for each in test.rejections]
        rejections = tuple(each.with_fields(end=end) for each, end in zip(test.rejections, ends, strict=True))
        # An event without a time is not on record yet.
        if test.event.at is not None and (entry := rejections_entry(test.release, test.event, rejections)):
            await deps.audit.seal(release.metadata.namespace, entry)
    current = with_rejections(deps, release, await rejected_tests(deps, release) if tests else ())
    if current is not release:
        await write_status(deps, release, current.status, guarded=True)


async def _acceptance(deps: Deps, release: Release, rejection: SignOffRejection) -> RejectionEnd | None:
    """Return the end of the rejection if an approver has accepted it. Once sealed, that outlasts their approval."""
    stack = release.metadata.namespace
    for listed in deps.store.by_index(ChangeRequest, Index.CHANGES_NAMING, stack, release.metadata.name):
        # Read it by name, too: the index alone does not track its status.
        change = deps.store.get(ChangeRequest, stack, listed.metadata.name)
        if change is not None and (person := await _accepted_by(deps, change, rejection)):
            return RejectionEnd(by=person, at=deps.clock.now(), change=change.metadata.name)
    return None


async def _accepted_by(deps: Deps, change: ChangeRequest, rejection: SignOffRejection) -> str | None:
    """Who has named the rejection in an approval that counts under the rules of all environments of the change."""
    naming, roles = approvals_naming(rejection, change), roles_to_accept_rejections(change)
    person, now = None, deps.clock.now()
    for environment in change.spec.environments if naming and roles else ():
        s = await gatherer.input_without_helm(deps, Request.under(change, change.spec.release or "", environment))
        if s.effective is None:
            return None
        ballot = change_approvals_for_target(s, change, (), change.status.plan_digest, now=now)
        others = {index: "does not accept it" for index in range(len(ballot.entries)) if index not in naming}
        ballot = replace(ballot, void={**ballot.void, **others})
        rights = await ask_approver_rights(deps, ballot, [s.effective], fresh=True)
        if (person := ballot.accepted_losses(roles, rights, now).get(rejection.name)) is None:
            return None
    return person
