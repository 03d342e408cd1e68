"""Gate Source: the release was built from an allowed repository and branch and, if required, from its version's tag.

The branch and tag are what the release's creator claims. With ``entry.reviews``, the Git server has to confirm them. A
branch that is only for fixes also needs a change request that gives the release the "route" of a fix, such as a hotfix
or an emergency.
"""

from dataclasses import replace
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.change_records import Bypass
from lockflight.api.common import Tier, listed
from lockflight.api.environment import Entry
from lockflight.api.reasons import Awaits, Reason
from lockflight.api.release import Source
from lockflight.api.reviews import branch_ref
from lockflight.policy.common.commands import create_release_command, edit_environment_command
from lockflight.policy.common.gate_steps import (
    new_version,
    platform_repairs,
    team_repairs,
)
from lockflight.policy.common.verdicts import Verdict, denied, not_applicable, passed, waiting
from lockflight.policy.gates.gate import ONLY_DEPLOY, Cause, Gate, Skip, denials
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.promotions.status_text import describe_bought
from lockflight.policy.releases.base_release import has_reached_production
from lockflight.policy.releases.routes.advice import for_lack_of_route
from lockflight.policy.releases.routes.bought import chart_sources
from lockflight.policy.releases.routes.route import route_of
from lockflight.policy.supply_chain.git import is_fix_branch, repository_name
from lockflight.policy.supply_chain.reviews.claims import refs_to_confirm, refuse_claims
from lockflight.policy.supply_chain.reviews.judgment import reading_of
from lockflight.policy.supply_chain.reviews.messages import describe_unread, step_to_read
from lockflight.policy.supply_chain.reviews.origin import claimed_commit, origin_of, source_of

BRANCH_ONLY_FOR_FIXES = Reason("BranchOnlyForFixes", "Not confirmed as a fix")
NOT_BOUGHT = Reason("NotBought", "Not listed as bought", Awaits.PEOPLE)
NOT_ON_BRANCH = Reason("NotOnBranch", "Commit not on its branch", Awaits.PEOPLE)
TAG_NOT_CONFIRMED = Reason("TagNotConfirmed", "Tag not confirmed", Awaits.PEOPLE)
_WIDTH: Final = 600


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/source.md."""
    if inputs.effective.is_bought:
        return passed(f"bought software {describe_bought(chart_sources(inputs.release))}")
    verdict, unlisted = _own_build(inputs, now), inputs.effective.unlisted
    if verdict.open or not unlisted:
        return verdict
    problem = f"it does not count as bought software, because entry.bought lacks {listed(unlisted, _WIDTH)}"
    if (baseline := inputs.effective.baseline) is None or not inputs.is_meant_as_bought:
        return replace(verdict, message=f"{problem}; {verdict.message}")
    # Bought software cannot meet the ordinary rules. It waits instead of being denied, so its version stays usable.
    name = baseline.metadata.name
    what = f"add what is the vendor's to entry.bought of baseline {name}, unless the team can leave it out"
    editing = platform_repairs(inputs.request, what, edit_environment_command(baseline.metadata.namespace, name))
    return waiting(NOT_BOUGHT, f"{problem}; {verdict.message}", editing)


def _own_build(inputs: GateInput, now: datetime) -> Verdict:
    entry, source = inputs.effective.spec.entry, inputs.release.spec.source or Source()
    if entry is None or not (entry.branches or entry.tagged_only or entry.repositories):
        return not_applicable("this environment accepts any branch and tag")
    if refusal := refuse_claims(inputs.request, inputs.release, inputs.objects.releases_by_name, entry):
        return refusal
    # This comes before the Git server's answer, so that an emergency that skips the answer does not skip this.
    if unconfirmed := _unconfirmed_fix(inputs, entry, now):
        return unconfirmed
    if entry.reviews is not None:
        return _confirmed_by_server(inputs, entry)
    return passed(f"branch {source.branch or 'any'}, tag {source.tag or 'any'}")


def _unconfirmed_fix(inputs: GateInput, entry: Entry, now: datetime) -> Verdict | None:
    """From UAT on, a branch for fixes needs a route that a change permits, unless production has had this code."""
    release = inputs.release
    origin = origin_of(release, inputs.objects.releases_by_name) or release
    claimed = (each.spec.source.branch for each in (origin, release) if each.spec.source)
    branch = next((each for each in claimed if is_fix_branch(each, entry)), None)
    if branch is None or inputs.effective.spec.tier.rank < Tier.UAT.rank or has_reached_production(inputs, origin):
        return None
    route = route_of(inputs, now)
    if route.change is not None:
        return None
    problem = f"branch {branch} is only for fixes"
    if route.request is not None:
        closed = waiting(BRANCH_ONLY_FOR_FIXES, f"{problem}: {route.request.problem}")
        return for_lack_of_route(closed, inputs, route.request)
    message = (
        f"{problem}: raise its change as a hotfix, an emergency, a standard change, or the replacement of a candidate "
        f"(docs/routes.md); or merge it into {' or '.join(entry.branches or ())}, then build a new version"
    )
    what = f"give {release.metadata.name} the route of a fix, or merge it and release a new version"
    way_on = team_repairs(inputs.request, what, create_release_command(inputs.stack, release.spec.application))
    return waiting(BRANCH_ONLY_FOR_FIXES, message, way_on.with_fields(instead_of=release.metadata.name))


def _confirmed_by_server(inputs: GateInput, entry: Entry) -> Verdict:
    release, releases = inputs.release, inputs.objects.releases_by_name
    source, commit = source_of(release, releases) or Source(), claimed_commit(release, releases) or ""
    repository, stored = repository_name(source.repository or ""), release.status.source
    if stored is not None and (stored.repository, stored.revision) != (repository, commit):
        return denied(
            reasons.REVISION_MISSING,
            f"commit {stored.revision[:12]} was read for it, but its base was created again with another source",
            new_version(inputs.request, release.spec.application),
        )
    reading = reading_of(release, releases)
    lacking = [ref for ref in refs_to_confirm(source, entry) if reading is None or ref not in reading.refs]
    refuted = [ref for ref in lacking if reading is not None and ref in reading.missing_refs]
    if refuted:
        if branch_ref(source.branch or "") in refuted:
            reason, first = NOT_ON_BRANCH, "merge its commit"
            message = f"branch {source.branch} of {repository} does not contain commit {commit[:12]}"
        else:
            reason, first = TAG_NOT_CONFIRMED, "push its tag"
            message = f"tag {source.tag} of {repository} does not exist, or does not point to commit {commit[:12]}"
        command = create_release_command(inputs.request.stack, release.spec.application)
        return waiting(reason, message, team_repairs(inputs.request, f"{first}, or release a new version", command))
    if lacking:
        message = describe_unread(release, "its branch and tag")
        return waiting(reasons.SOURCE_NOT_READ, message, step_to_read(inputs.request, release))
    tag = f" and tag {source.tag}" if entry.tagged_only else ""
    return passed(f"{repository} confirms branch {source.branch}{tag} for commit {commit[:12]}")


GATE: Final = Gate(
    reasons.SOURCE,
    evaluate,
    kinds=ONLY_DEPLOY,
    guards_adoptions=False,
    refuses_beforehand=Cause.RELEASE,
    skip=Skip(owed_as=Bypass.EVIDENCE, reasons=frozenset({reasons.SOURCE_NOT_READ}), is_settled_once_open=True),
    foresees=denials(evaluate, NOT_BOUGHT),
)
