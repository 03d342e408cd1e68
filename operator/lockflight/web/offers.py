"""Works out which buttons ("offers") a page shows to a person, such as Promote or Roll back, from their rights.

Each links to a form. The API server decides again when that is sent.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from itertools import islice
from textwrap import shorten
from typing import Final

from lockflight.api import reasons
from lockflight.api.change_records import REQUESTER
from lockflight.api.changerequest import ChangeRequest
from lockflight.api.common import Tier
from lockflight.api.environment import Environment, TargetStatus
from lockflight.api.freezewindow import FreezePhase, FreezeWindow
from lockflight.api.kinds import CHANGE_REQUEST, FREEZE_WINDOW, PROMOTION, RELEASE
from lockflight.api.next_steps import StepAction
from lockflight.api.promotion import Action, Promotion
from lockflight.api.release import Release
from lockflight.insight.promotions.board import ordered
from lockflight.insight.releases.displaced import find_displaced, has_displaced
from lockflight.insight.steps.wording import current
from lockflight.operations.calendar.freezes import requested_lift
from lockflight.operations.changes.states import (
    why_no_hold_to_end,
    why_not_answerable,
    why_not_cancelable,
    why_not_editable,
)
from lockflight.operations.promotions.promoting import requires_change
from lockflight.policy.approvals.rights import APPROVAL_ROLES, ATTEST, EVIDENCE_TYPES, RESPOND
from lockflight.policy.history.migrations import may_follow
from lockflight.policy.promotions.canaries.progress import paused_canaries
from lockflight.policy.promotions.gate_input import EffectiveEnvironment
from lockflight.policy.releases.routes.automatic import followed_destination
from lockflight.policy.releases.routes.status import is_past_cut_off
from lockflight.policy.releases.versions import highest_running, version_order
from lockflight.policy.rules.effective import merge_baseline
from lockflight.ports.errors import RefusedError
from lockflight.web.buttons import Offer, button_for
from lockflight.web.person import Right
from lockflight.web.readable import ReadableObjects
from lockflight.web.visit import Visit
from lockflight.workflow.steps.objects import place_of_late_fix

_PROMOTE: Final = ("create", PROMOTION.plural)
_ABORT: Final = ("patch", PROMOTION.plural)
_HOLD: Final = ("patch", RELEASE.plural)
_RAISE: Final = ("create", CHANGE_REQUEST.plural)
_RESUME: Final = ("resume", RELEASE.plural)
"""No permission of RBAC: whoever may hold a release may end that, except with the job on call alone."""
_FOR_CHANGE: Final = (StepAction.RAISE_CHANGE, StepAction.EDIT_CHANGE, StepAction.SUBMIT)


class StackOffers:
    """What a person may do in a stack. Once it is built, its methods need no further requests."""

    def __init__(
        self,
        visit: Visit,
        objects: ReadableObjects,
        stack: str,
        rights: Iterable[tuple[str, str]],
        promotes_to: Iterable[str],
        canary_roles: Iterable[str] = (),
    ) -> None:
        """``rights`` are verbs and resources, ``promotes_to`` the environments to which the person may promote.

        ``canary_roles`` are the person's among those that paused canaries wait for.
        """
        self._canary_roles = frozenset(canary_roles)
        self._visit, self._objects, self._stack = visit, objects, stack
        self._rights, self._promotes_to = frozenset(rights), frozenset(promotes_to)

    @classmethod
    async def of(cls, visit: Visit, objects: ReadableObjects, stack: str) -> StackOffers:
        """Ask for the person's rights. Raises PortError."""
        wanted = (_PROMOTE, _ABORT, _HOLD, _RAISE, RESPOND)
        answers = await asyncio.gather(*(_namespaces_with(visit, right, [stack]) for right in wanted))
        rights = [right for right, namespaces in zip(wanted, answers, strict=True) if namespaces]
        if _HOLD in rights and not (RESPOND in rights and await visit.person.is_only_on_call(stack)):
            rights.append(_RESUME)
        names = [e.metadata.name for e in objects.all(Environment, (stack,))]
        promotes_to = await visit.person.may_promote(stack, names) if _PROMOTE in rights else ()
        roles = {canary.role for each in objects.all(Promotion, (stack,)) for canary in paused_canaries(each)}
        attests = await visit.person.may_each(Right(ATTEST, EVIDENCE_TYPES, stack, role) for role in roles)
        return cls(visit, objects, stack, rights, promotes_to, (right.name for right in attests))

    def for_cell(self, application: str, environment: str) -> list[Offer]:
        """For an application in an environment: promote the next release, abort, hold, roll back, and an emergency."""
        target = self._environments.get(environment) if self._rights or self._canary_roles else None
        if target is None:
            return []
        release = self._next_release(target, application, self._releases[application].values())
        offers = self._promote(release, target) if release else []
        if release is not None and target.spec.tier.rank >= Tier.UAT.rank:
            offers += self._replace(release)
        releases = {release.metadata.name: release} if release else {}
        for promotion in self._open[environment]:
            if (promoted := self._releases[application].get(promotion.spec.release_ref.name)) is not None:
                offers += self._resume_canaries(promotion) + self._abort(promotion, promoted)
                releases[promoted.metadata.name] = promoted
        offers += [offer for release in releases.values() for offer in self._hold(release)]
        return offers + self._bring_back(application, environment) + self._on_call(target, application)

    def for_release(self, release: Release) -> list[Offer]:
        """For a release: promote it to the environments that come next, and hold or resume it."""
        application = release.spec.application
        targets = [e for e in self._environments.values() if self._next_release(e, application, [release])]
        promote = (offer for target in targets for offer in self._promote(release, target))
        return [*dict.fromkeys(promote), *self._replace(release), *self._hold(release)]

    def for_promotion(self, promotion: Promotion) -> list[Offer]:
        """For a promotion: raise its change or try again, abort it, hold its release, roll back, and an emergency."""
        release = self._objects.get(Release, self._stack, promotion.spec.release_ref.name)
        target = self._environments.get(promotion.spec.environment_ref.name)
        if release is None or target is None:
            return self._abort(promotion, release)
        application = release.spec.application
        is_ahead = promotion.spec.action is Action.DEPLOY and _is_newer(release, target.targets_of(application))
        return [
            *(self._promote(release, target) if is_ahead else ()),
            *(self._replace(release) if is_ahead else ()),
            *self._resume_canaries(promotion),
            *self._abort(promotion, release),
            *self._hold(release),
            *self._on_call(target, application),
        ]

    def _promote(self, release: Release, target: Environment) -> list[Offer]:
        name, environment, version = release.metadata.name, target.metadata.name, release.spec.version
        link = self._visit.link("promote", self._stack, environment, name)
        existing = next((p for p in self._open[environment] if p.spec.release_ref.name == name), None)
        may_promote = environment in self._promotes_to
        if existing is not None:
            if may_promote and any(gate.reason == reasons.WOULD_DISPLACE for gate in existing.status.gates):
                return [Offer(f"Promote {version} in place of a newer version", link)]
            return self._for_its_change(existing)
        if release.hold is not None or not may_promote:
            return []
        if self._was_taken_back(release, environment):
            return [Offer(f"Promote {version} to {environment} again", link)]
        steps = current(release.status.next_steps, self._visit.now)
        if any(each.action is StepAction.PROMOTE and each.environment == environment for each in steps):
            return [Offer(f"Promote {version} to {environment}", link, "next")]
        # With its change, the operator promotes it from the first environment that follows changes.
        is_followed = followed_destination(environment, self._rules) is not None
        return (self._for_its_change(release) if is_followed else []) or [
            Offer(f"Promote {version} to {environment}", link)
        ]

    def _for_its_change(self, obj: Promotion | Release) -> list[Offer]:
        """The form for the first step that raises or completes its change."""
        if _RAISE not in self._rights or (RESPOND in self._rights and not self._promotes_to):
            return []
        now = self._visit.now
        steps = (each for each in current(self._objects.steps_of(obj, now), now) if each.action in _FOR_CHANGE)
        allowed = (each for each in steps if each.environment is None or each.environment in self._promotes_to)
        buttons = filter(None, (button_for(self._visit, self._objects, each) for each in allowed))
        return [replace(each, tone="next") for each in islice(buttons, 1)]

    def _replace(self, release: Release) -> list[Offer]:
        """Offer to take another release's place on a train that has not left, if this one missed the cut-off."""
        now, others = self._visit.now, self._releases[release.spec.application].values()
        if _RAISE not in self._rights or not any(is_past_cut_off(each, now) for each in others if each is not release):
            return []
        known, offers = self._objects.context(self._stack, now), []
        for name, target in self._environments.items():
            is_allowed = target.spec.tier is Tier.PRODUCTION and name in self._promotes_to
            if is_allowed and (place := place_of_late_fix(known, release, name)) is not None:
                link = self._visit.link("promote", self._stack, name, release.metadata.name, replaces=place.release)
                version = self._releases[release.spec.application][place.release].spec.version
                offers.append(Offer(f"Replace {version} on its train", link, about=name))
        return offers

    def _bring_back(self, application: str, environment: str) -> list[Offer]:
        releases, environments = list(self._releases[application].values()), list(self._environments.values())
        if environment not in self._promotes_to or not has_displaced(releases):
            return []
        baselines = [rules.baseline for rules in map(self._objects.rules_of, environments) if rules.baseline]
        promotions = self._objects.all(Promotion, (self._stack,))
        link = self._visit.link("bring-back", self._stack, application)
        return [
            Offer(f"Bring back {each.release.spec.version}", link, "next", environment)
            for each in find_displaced(releases, environments, baselines, list(promotions), self._visit.now)
            if each.environment == environment and each.is_due
        ]

    def _resume_canaries(self, promotion: Promotion) -> list[Offer]:
        name, link = promotion.metadata.name, self._visit.link
        return [
            Offer(f"Resume {canary.name}", link("canary", self._stack, name, canary=canary.name), "next", name)
            for canary in paused_canaries(promotion)
            if canary.role in self._canary_roles
        ]

    def _abort(self, promotion: Promotion, release: Release | None) -> list[Offer]:
        if not _is_open(promotion) or _ABORT not in self._rights:
            return []
        name, label = promotion.metadata.name, f"Abort {release.spec.version}" if release else "Abort"
        return [Offer(label, self._visit.link("abort", self._stack, name), "danger", name)]

    def _hold(self, release: Release) -> list[Offer]:
        name, verb = release.metadata.name, "hold" if release.hold is None else "resume"
        offer = Offer(f"{verb.capitalize()} {release.spec.version}", self._visit.link(verb, self._stack, name))
        return [offer] if (_HOLD if release.hold is None else _RESUME) in self._rights else []

    def _on_call(self, target: Environment, application: str) -> list[Offer]:
        environment, running = target.metadata.name, target.targets_of(application)
        releases = self._releases[application].values()
        if not running or not (environment in self._promotes_to or RESPOND in self._rights):
            return []
        place, about = (self._stack, environment, application), f"{application} in {environment}"
        link, runs = self._visit.link, set(map(highest_running, running))
        has_earlier = any(version_order(release.spec.version) < max(runs) for release in releases)
        # Under a change, a first deployment and new values have a way back, too.
        has_way_back = has_earlier or (requires_change(target) and any(map(self._was_deployed, running)))
        has_way_back = has_way_back and target.failed_migration(application) is None
        offers = [Offer("Roll back", link("rollback", *place), "danger", about)] if has_way_back else []
        if not requires_change(target) or _RAISE not in self._rights:
            return offers
        if has_way_back:
            offers.append(Offer("Emergency rollback", link("emergency", *place), "danger", about))
        # A fix is usually the next version, not the one that is being developed.
        newer = (release for release in releases if version_order(release.spec.version) > min(runs))
        newer = (release for release in newer if release.hold is None)
        newer = (release for release in newer if not self._was_taken_back(release, environment))
        newer = (release for release in newer if may_follow(target, release, self._releases[application]))
        if (fix := min(newer, key=lambda release: version_order(release.spec.version), default=None)) is not None:
            offers.append(Offer("Emergency fix", link("emergency", *place, deploy=fix.metadata.name), "danger", about))
        else:
            offers.append(Offer("How to build a fix", link("manual", "roles", "on-call.md"), about=about))
        return offers

    def _was_deployed(self, running: TargetStatus) -> bool:
        """Whether what runs came by a deployment, and not by an adoption or a rollback."""
        promotion = self._objects.get(Promotion, self._stack, running.promotion)
        return not running.adopted and not (promotion is not None and promotion.spec.action is Action.ROLLBACK)

    def _next_release(self, target: Environment, application: str, releases: Iterable[Release]) -> Release | None:
        """The highest of the releases that runs upstream, if there is an upstream, and is newer than what runs here."""
        upstream, running = self._upstream[target.metadata.name], target.targets_of(application)
        arrived = {runs.release for environment in upstream for runs in environment.targets_of(application)}
        candidates = (r for r in releases if not upstream or r.metadata.name in arrived)
        highest = max(candidates, key=lambda release: version_order(release.spec.version), default=None)
        return highest if highest and _is_newer(highest, running) and not target.spec.retired else None

    def _was_taken_back(self, release: Release, environment: str) -> bool:
        stack = self._objects.stack(self._stack)
        outcome = stack.outcomes.of_release(self._stack, release.metadata.name, environment) if stack else None
        return outcome is not None and outcome.is_taken_back

    @cached_property
    def _environments(self) -> dict[str, Environment]:
        return {e.metadata.name: e for e in ordered(self._objects.all(Environment, (self._stack,)))}

    @cached_property
    def _rules(self) -> dict[str, EffectiveEnvironment]:
        return {name: self._objects.rules_of(each) for name, each in self._environments.items()}

    @cached_property
    def _upstream(self) -> dict[str, list[Environment]]:
        environments = list(self._environments.values())
        names = {e.metadata.name: merge_baseline(e, None, environments).promotes_from for e in environments}
        return {name: [e for e in environments if e.metadata.name in names[name]] for name in names}

    @cached_property
    def _releases(self) -> dict[str, dict[str, Release]]:
        """The stack's releases, by application and name."""
        releases = defaultdict[str, dict[str, Release]](dict)
        for release in self._objects.all(Release, (self._stack,)):
            releases[release.spec.application][release.metadata.name] = release
        return releases

    @cached_property
    def _open(self) -> dict[str, list[Promotion]]:
        """The stack's open promotions, by environment."""
        promotions = defaultdict[str, list[Promotion]](list)
        for promotion in filter(_is_open, self._objects.all(Promotion, (self._stack,))):
            promotions[promotion.spec.environment_ref.name].append(promotion)
        return promotions


async def for_change(visit: Visit, change: ChangeRequest) -> list[Offer]:
    """For a change: answer its deferral, edit it, and cancel it. Raises PortError."""
    stack, name = change.metadata.namespace, change.metadata.name
    wanted = (Right("patch", CHANGE_REQUEST.plural, stack, name), Right("submit", APPROVAL_ROLES, stack, REQUESTER))
    verbs, offers = {right.verb for right in await visit.person.may_each(wanted)}, list[Offer]()
    if verbs and not change.is_emergency and await visit.person.is_only_on_call(stack):
        return []
    if "submit" in verbs and why_not_answerable(change) is None:
        offers.append(Offer("Answer the deferral", visit.link("answer", stack, name)))
    if "submit" in verbs and why_no_hold_to_end(change) is None:
        offers.append(Offer("End the inherited hold", visit.link("end-hold", stack, name)))
    if "patch" in verbs and why_not_editable(change) is None:
        offers.append(Offer("Edit", visit.link("edit", stack, name)))
    if "patch" in verbs and why_not_cancelable(change) is None and change.spec.unauthorized is None:
        offers.append(Offer("Cancel the change", visit.link("cancel", stack, name)))
    return offers


async def for_obstacles(visit: Visit, change: ChangeRequest) -> list[Offer]:
    """For the freezes that hold an emergency: lift them. Raises PortError."""
    names = dict.fromkeys((f.namespace, f.name) for gate in change.status.obstacles for f in gate.freezes if f.liftable)
    offers: list[Offer] = []
    for namespace, name in names:
        with suppress(RefusedError):
            freeze = await visit.person.get(FreezeWindow, namespace, name)
            offers += await for_freeze(visit, freeze) if freeze is not None else ()
    return [Offer(f"Lift the freeze “{shorten(each.about, 60, placeholder=' …')}”", each.link) for each in offers]


async def for_freeze(visit: Visit, freeze: FreezeWindow) -> list[Offer]:
    """For a freeze that is in force or still to come: lift it. Raises PortError."""
    namespace, name = freeze.metadata.namespace, freeze.metadata.name
    if requested_lift(freeze) is not None or freeze.status.phase in (FreezePhase.ENDED, FreezePhase.LIFTED):
        return []
    offer = Offer("Lift", visit.link("lift", namespace, name), about=freeze.spec.reason)
    return [offer] if await may_lift(visit, freeze) else []


async def about_lifting(visit: Visit, freeze: FreezeWindow) -> list[Offer]:
    """For a list of freezes: lift it or, once somebody has asked for that, see who has to approve. Raises PortError."""
    if freeze.spec.lift is not None or requested_lift(freeze) is None:
        return await for_freeze(visit, freeze)
    page = visit.link("rules", freeze.metadata.namespace, FREEZE_WINDOW.plural, freeze.metadata.name)
    return [Offer("Lifting waits for approval", page, about=freeze.spec.reason)]


async def may_lift(visit: Visit, freeze: FreezeWindow) -> bool:
    """Whether the API server would accept it from the person. Raises PortError."""
    namespace, name = freeze.metadata.namespace, freeze.metadata.name
    rights = [Right(verb, FREEZE_WINDOW.plural, namespace, name) for verb in ("patch", "lift", "govern")]
    verbs = {right.verb for right in await visit.person.may_each(rights)}
    is_free = namespace != visit.site.root or freeze.metadata.creator == visit.person.name
    return "patch" in verbs and (len(verbs) > 1 or (freeze.spec.train is not None and is_free))


async def for_stacks(visit: Visit, stacks: Sequence[str]) -> list[Offer]:
    """For a page about these stacks: declare a freeze. Raises PortError."""
    if not await freezable(visit, stacks):
        return []
    return [Offer("Declare a freeze", visit.link("freeze", stack=stacks if len(stacks) == 1 else None))]


async def freezable(visit: Visit, stacks: Iterable[str]) -> list[str]:
    """The namespaces in which the person may declare a freeze; the operator's comes first. Raises PortError."""
    return await _namespaces_with(visit, ("create", FREEZE_WINDOW.plural), [visit.site.root, *stacks])


async def _namespaces_with(visit: Visit, right: tuple[str, str], namespaces: list[str]) -> list[str]:
    if await visit.person.may(Right(*right)):
        return namespaces
    return [held.namespace for held in await visit.person.may_each(Right(*right, name) for name in namespaces)]


def _is_newer(release: Release, running: Sequence[TargetStatus]) -> bool:
    """Whether a cluster of the environment has a lower version, or none runs."""
    return not running or any(version_order(release.spec.version) > version_order(runs.version) for runs in running)


def _is_open(promotion: Promotion) -> bool:
    return not promotion.spec.abort and not promotion.status.has_ended
