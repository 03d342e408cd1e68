"""Gate Artifacts: charts and images are pinned, and are the ones that passed upstream.

"Pinned" means named as precisely as ``entry.images.require`` asks, such as by digest. "Upstream" are the environments
that the release has passed before, and the "plan" is what its charts render to here. So if production's values name an
image that UAT never ran, the gate is closed. A Config release, which only changes values, is compared with its base
release.

The same digest in another registry counts only if ``entry.images.registries`` lists that registry. Otherwise, a release
would decide which host production depends on to start its pods.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from datetime import datetime
from typing import Final

from lockflight.api import reasons
from lockflight.api.environment import ImagePolicy
from lockflight.api.next_steps import NextStep
from lockflight.api.promotion import Outcome
from lockflight.api.reasons import Reason
from lockflight.api.release import ReleaseType
from lockflight.policy.common.commands import plan_command
from lockflight.policy.common.gate_steps import (
    new_version,
    team_repairs,
)
from lockflight.policy.common.steps import name_of
from lockflight.policy.common.verdicts import RECHECK_INTERVAL, Verdict, denied, not_applicable, passed, waiting
from lockflight.policy.gates.gate import UNLESS_REMOVE, Bearing, Foreseen, Gate
from lockflight.policy.gates.unknown import plan_missing
from lockflight.policy.history.helm import target_history
from lockflight.policy.history.passed_environments import passed_environments, upstream_is_satisfied, upstream_path
from lockflight.policy.plans.adoption import verified_or_adopted
from lockflight.policy.plans.images import (
    BY_DIGEST,
    FROM_SECRET,
    digest_of,
    is_copy_of,
    parse_image,
    tag_of,
    without_tag,
)
from lockflight.policy.plans.model import Plan, PlanProblem
from lockflight.policy.promotions.gate_input import GateInput
from lockflight.policy.promotions.urgency import serves_emergency
from lockflight.policy.releases.build_steps import (
    edit_rules,
    pass_first,
    promote_to,
    restore_base,
)
from lockflight.policy.releases.versions import without_config
from lockflight.policy.rules.tightening import image_registries

CHART_NOT_PINNED = Reason("ChartNotPinned", "Chart not pinned")


def evaluate(inputs: GateInput, now: datetime) -> Verdict:
    """See docs/gates/artifacts.md."""
    plan, entry = inputs.observed.plan, inputs.effective.spec.entry
    if inputs.rollback and _is_in_helm_history(inputs):
        return not_applicable(f"rolls back to a revision that was {verified_or_adopted(inputs.release)} here")
    if isinstance(plan, PlanProblem):
        return plan_missing(inputs, f"it is not known what would be applied: {plan.message}")
    if plan is None:
        return plan_missing(inputs)
    rule = (entry.images.require if entry and entry.images else None) or ImagePolicy.ANY
    closed = (
        _changed_charts(inputs, plan)
        or _config_release_problem(inputs, plan)
        or _unpinned_images(inputs, plan, rule, now)
    )
    if closed is not None:
        return closed
    if inputs.rollback:
        return _same_images_as_before(inputs, plan, rule)
    verdict = _same_images_as_upstream(inputs, plan, rule, now)
    return (_untested_other_images(inputs, plan, now) if verdict.open else None) or verdict


def _changed_charts(inputs: GateInput, plan: Plan) -> Verdict | None:
    pinned = {c.name: c.chart_digest for c in inputs.release.status.components}
    changed = [c.name for c in plan.components if pinned.get(c.name) != c.chart_digest]
    if not changed:
        return None
    return denied(
        CHART_NOT_PINNED,
        f"the charts of {', '.join(changed)} differ from those that release {inputs.release.metadata.name} was "
        "created with",
        _new_version(inputs),
    )


def _unpinned_images(inputs: GateInput, plan: Plan, rule: ImagePolicy, now: datetime) -> Verdict | None:
    unresolved = [image for image in plan.unresolved_images if not satisfies_policy(image, rule)]
    if unresolved:
        causes = (f"{_images_where(plan, image.__eq__)}: {plan.unresolved_images[image]}" for image in unresolved)
        return waiting(
            reasons.IMAGE_NOT_RESOLVED,
            f"entry.images.require is {rule}, but the digests of these images are not known: {'; '.join(causes)}",
            team_repairs(inputs.request, "make those images readable in their registry; the operator keeps asking"),
            retry_at=now + RECHECK_INTERVAL,
        )
    unpinned = _images_where(plan, lambda image: not satisfies_policy(image, rule))
    if unpinned:
        return denied(
            reasons.IMAGE_NOT_PINNED,
            f"entry.images.require is {rule}, but these images are named less precisely: {unpinned}",
            _new_version(inputs, "pin them in the chart's values"),
        )
    return None


def _same_images_as_upstream(inputs: GateInput, plan: Plan, rule: ImagePolicy, now: datetime) -> Verdict:
    upstream = upstream_path(inputs, now)
    if upstream.is_proven_here and upstream.skipped:
        return _same_images_as_before(inputs, plan, rule)
    if not upstream.names:
        return passed(f"{len(plan.images)} image(s)")
    deployment_records = passed_environments(inputs, upstream)
    if not upstream_is_satisfied(deployment_records, upstream):
        return waiting(
            reasons.UPSTREAM_NOT_PASSED,
            "the release has not passed upstream, so its tested images are not known yet: see gate Order",
            *(pass_first(inputs.request, name) for name in upstream.names if name not in deployment_records),
        ).consequence_of(reasons.ORDER)
    tested_in = ", ".join(deployment_records)
    tested = (image for deployment_record in deployment_records.values() for image in deployment_record.images)
    allowed = _image_identities(tested) | _image_identities(_local_images(inputs))
    allowed |= _copies(inputs, plan, allowed)
    by_tag = _images_where(plan, lambda image: _is_among(image, allowed) and not _is_among(image, allowed, rule))
    if by_tag:
        return waiting(
            reasons.IMAGE_NOT_TESTED_UPSTREAM,
            f"{tested_in} used the tag of {by_tag}, because its digest was not known then, so another image may "
            "have been tested",
            *(promote_to(inputs.release, name) for name in deployment_records),
        )
    untested = _images_where(plan, lambda image: not _is_among(image, allowed))
    if untested:
        problem = f"not tested in {tested_in}: {untested}"
        advice = (
            f"remove it from the values of {inputs.effective.name}, include it in the release, or ask the platform "
            "team to add it to entry.images.local"
        )
        return _in_other_registry(inputs, plan, allowed, problem) or denied(
            reasons.IMAGE_NOT_TESTED_UPSTREAM, f"{problem}; {advice}", _allow_images(inputs)
        )
    return passed(f"{len(plan.images)} image(s), all passed upstream")


def _untested_other_images(inputs: GateInput, plan: Plan, now: datetime) -> Verdict | None:
    """Return a closed verdict if a custom resource names an image that did not run upstream under that name.

    An emergency passes with a warning. An image that runs here already may stay if upstream has recorded no such
    images: the custom resource may exist only here, or the release passed before Lockflight recorded them.
    """
    upstream = upstream_path(inputs, now)
    is_first = not (upstream.names or upstream.skipped)
    if not plan.other_images or is_first:
        return None
    deployment_records = passed_environments(inputs, upstream)
    known = [
        image for deployment_record in deployment_records.values() for image in deployment_record.other_images or ()
    ]
    if (not known or upstream.is_proven_here) and isinstance(inputs.observed.running_footprints, tuple):
        known += [image for footprint in inputs.observed.running_footprints for image in footprint.other_images]
    known += [image for deployment_record in deployment_records.values() for image in deployment_record.images]
    known += _local_images(inputs)
    identities, registries = _image_identities(known), image_registries(inputs.effective.spec)
    untested = [
        image
        for image in plan.other_images
        if image == FROM_SECRET
        or not (_is_among(image, identities) or any(is_copy_of(image, each, registries) for each in known))
    ]
    if not untested:
        return None
    name, tested_in = inputs.effective.name, ", ".join(deployment_records) or "any environment before"
    problem = f"a custom resource names {', '.join(untested)}, which is not known to have run in {tested_in}"
    if serves_emergency(inputs):
        return passed(f"an emergency does not wait for this: {problem}")
    again = f"promote {inputs.release.metadata.name} there again with that image"
    advice = f"remove it from the values of {name}, {again}, or add it to spec.entry.images.local"
    return waiting(reasons.IMAGE_NOT_TESTED_UPSTREAM, f"{problem}: {advice}", _allow_images(inputs))


def _local_images(inputs: GateInput) -> tuple[str, ...]:
    entry = inputs.effective.spec.entry
    return entry.images.local if entry and entry.images else ()


def _allow_images(inputs: GateInput) -> NextStep:
    what = f"give {inputs.effective.name} the images that have passed upstream, or allow others"
    return edit_rules(inputs.request, what).with_fields(object=name_of(inputs.environment))


def _new_version(inputs: GateInput, first: str = "") -> NextStep:
    return new_version(inputs.request, inputs.release.spec.application, first)


def _is_in_helm_history(inputs: GateInput) -> bool:
    """Return whether Helm's history still has a verified revision of every component of the release."""
    history = target_history(inputs)
    restorable = {
        r.helm_release
        for r in history.revisions
        if history.releases.has_deployed(inputs.release, r) and history.is_verified(r)
    }
    return inputs.release.spec.helm_releases(inputs.effective.name) <= restorable


def _same_images_as_before(inputs: GateInput, plan: Plan, rule: ImagePolicy) -> Verdict:
    """Check that a release that is applied again has the images that were verified here."""
    deployment_records = target_history(inputs).verified_deployment_records(inputs.release)
    verified_images = _image_identities(next((each.images for each in deployment_records if each.images), ()))
    verified_images |= _copies(inputs, plan, verified_images)
    different = _images_where(plan, lambda image: not _is_among(image, verified_images, rule))
    if not different:
        return passed(f"{len(plan.images)} image(s), all verified here before")
    name, request = inputs.release.metadata.name, inputs.request
    if inputs.rollback:
        problem = (
            f"{name} was verified here without {different}: Helm's history no longer has that revision, so the release "
            "would be applied again with untested images"
        )
        way_on = team_repairs(request, "roll back to another release", f"lockflight -n {request.stack} board")
    else:
        problem, way_on = f"{name} runs here without {different}, and only its values may change", _new_version(inputs)
    return _in_other_registry(inputs, plan, verified_images, problem) or denied(
        reasons.IMAGE_NOT_TESTED_UPSTREAM, problem, way_on
    )


def _config_release_problem(inputs: GateInput, plan: Plan) -> Verdict | None:
    """Return a verdict if a Config release changes more than the values of the release that it is based on."""
    spec = inputs.release.spec
    if spec.type is not ReleaseType.CONFIG or spec.based_on is None:
        return None
    base = inputs.objects.releases_by_name.get(spec.based_on.name)
    if base is None:
        return waiting(
            reasons.BASE_MISSING,
            f"spec.basedOn: release {spec.based_on.name} of {spec.application} does not exist in {inputs.stack}",
            restore_base(inputs.request, spec.based_on.name),
        )
    if base.spec.adopts is not None:
        return denied(
            reasons.CONTENT_DIFFERS_FROM_BASE,
            f"{base.metadata.name} was adopted without tests or pinned images, so nothing shows that only values "
            "change",
            _new_version(inputs),
        )
    if without_config(base.spec.version) != without_config(spec.version):
        return denied(
            reasons.CONTENT_DIFFERS_FROM_BASE,
            f"spec.version is {spec.version}, but {base.metadata.name} has version {base.spec.version}: create the "
            f"Config release as version {without_config(base.spec.version)}+cfg.N",
            _new_version(inputs),
        )
    charts = {c.name: c.chart_digest for c in base.status.components}
    planned = {c.name: c.chart_digest for c in plan.components}
    changed = sorted(name for name in charts.keys() | planned.keys() if charts.get(name) != planned.get(name))
    if changed:
        return denied(
            reasons.CONTENT_DIFFERS_FROM_BASE,
            f"the chart of component {', '.join(changed)} differs from {base.metadata.name}, but a Config release may "
            "only change values",
            _new_version(inputs),
        )
    deployment_records = [each for each in base.status.environments if each.digest == base.status.digest]
    base_images = _image_identities(image for each in deployment_records for image in each.images)
    if not deployment_records:
        name, request = base.metadata.name, inputs.request
        first = team_repairs(request, f"promote {name} first", plan_command(request.stack, name, request.environment))
        message = f"{name} has not run anywhere yet, so its images are not known"
        return waiting(reasons.UPSTREAM_NOT_PASSED, message, first).consequence_of(reasons.ORDER)
    base_images |= _image_identities(_local_images(inputs))
    base_images |= _copies(inputs, plan, base_images)
    added = _images_where(plan, lambda image: not _is_among(image, base_images))
    if added:
        problem = f"{base.metadata.name} does not use {added}, and a Config release may only change values"
        return _in_other_registry(inputs, plan, base_images, problem) or denied(
            reasons.IMAGE_NOT_TESTED_UPSTREAM, problem, _new_version(inputs)
        )
    return None


def satisfies_policy(image: str, policy: ImagePolicy) -> bool:
    """Return whether an image reference is as precise as ``policy`` requires."""
    if policy is ImagePolicy.ANY or BY_DIGEST.search(image):
        return True
    return policy is ImagePolicy.VERSIONED and tag_of(image) not in ("", "latest")


def _image_identities(images: Iterable[str]) -> set[str]:
    """Return the references without tags where there is a digest, because the digest decides within a repository."""
    return {without_tag(image) if BY_DIGEST.search(image) else image for image in images}


def _copies(inputs: GateInput, plan: Plan, identities: Collection[str]) -> set[str]:
    """Return the planned images that have the digest of one of ``identities``, in a registry of this environment."""
    registries = image_registries(inputs.effective.spec)
    return _image_identities(i for i in plan.images if any(is_copy_of(i, each, registries) for each in identities))


def _in_other_registry(inputs: GateInput, plan: Plan, identities: Collection[str], problem: str) -> Verdict | None:
    """Return a denial that names the setting to add, if the untested images differ only in their registry."""
    unknown = [image for image in plan.images if not _is_among(image, identities)]
    digests, names = set(map(digest_of, identities)) - {""}, [parse_image(image) for image in unknown]
    if None in names or not digests.issuperset(map(digest_of, unknown)):
        return None
    registries = sorted(name.registry for name in names if name is not None)
    needed = dict.fromkeys((*image_registries(inputs.effective.spec), *registries))
    name, line = inputs.effective.name, f"spec.entry.images.registries: [{', '.join(needed)}]"
    return denied(
        reasons.IMAGE_NOT_TESTED_UPSTREAM,
        f"{problem}; the digest is the same, but {name} does not name that registry",
        edit_rules(inputs.request, f"set {line} in {name}, so that it can be promoted again"),
    )


def _is_among(image: str, identities: Collection[str], rule: ImagePolicy = ImagePolicy.ANY) -> bool:
    """Return whether an image is one of ``identities``.

    Where a tag was used because the registry did not answer, the same tag is enough, unless ``rule`` requires digests.
    """
    is_identified = _image_identities([image]) <= set(identities)
    return is_identified or (rule is not ImagePolicy.DIGEST and image.partition("@")[0] in identities)


def _images_where(plan: Plan, matches: Callable[[str], bool]) -> str:
    return ", ".join(f"{i} of component {c.name}" for c in plan.components for i in c.images if matches(i))


def _foresee(inputs: GateInput, now: datetime) -> Iterator[Foreseen]:
    verdict = evaluate(inputs, now) if isinstance(inputs.observed.plan, Plan) else None
    if verdict is not None and verdict.reason in (reasons.IMAGE_NOT_PINNED, reasons.IMAGE_NOT_RESOLVED):
        yield Foreseen(verdict.with_command, waits=verdict.outcome is not Outcome.DENIED)


GATE: Final = Gate(
    reasons.ARTIFACTS,
    evaluate,
    kinds=UNLESS_REMOVE,
    guards_adoptions=False,
    compares_with_upstream=True,
    foresees=_foresee,
    bearings={
        CHART_NOT_PINNED: Bearing.ENDS_RELEASE,
        reasons.IMAGE_NOT_PINNED: Bearing.ENDS_RELEASE,
        reasons.CONTENT_DIFFERS_FROM_BASE: Bearing.ENDS_RELEASE,
        reasons.IMAGE_NOT_TESTED_UPSTREAM: Bearing.NEEDS_REPAIR,
    },
)
