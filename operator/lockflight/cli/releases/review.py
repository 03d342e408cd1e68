"""Warns the author of a release, before it is created, of the values that it would lose or keep unexpectedly."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from lockflight.api import reasons
from lockflight.api.common import Tier
from lockflight.api.environment import Environment
from lockflight.api.release import WITHHELD, Release, ReleaseSpec, ReleaseType
from lockflight.cli.app import App
from lockflight.cli.plans.values import read_source
from lockflight.cli.releases.base import WhatRuns
from lockflight.operations.common.errors import CliError, ForbiddenError
from lockflight.operations.common.objects import list_all
from lockflight.policy.plans.values.lost import lost_values, sources_to_read
from lockflight.policy.plans.values.lost_model import LostValues
from lockflight.policy.plans.values.merging import merge_layers
from lockflight.policy.plans.values.of_release import by_path, selects_image, values_in
from lockflight.policy.releases.fixes.inheritance import counterparts
from lockflight.policy.releases.fixes.losses import describe_losses
from lockflight.policy.releases.versions import runs_higher_version
from lockflight.policy.rules.unknown_names import unknown_environments
from lockflight.workflow.plans.value_layers import layers_of


def check_values(app: App, release: Release, runs: WhatRuns, repairs: Environment | None, *, may_drop: bool) -> None:
    """Raise CliError for values that a chart would not get, if the author can avoid that, and it is certain.

    What is wrong in an Environment costs no version, and the operator reports it in the release's obstacles.
    """
    for environment, lost in _lost_values(app, release, runs):
        is_beside_the_point = (
            repairs is not None
            and environment.spec.tier is Tier.PRODUCTION
            and environment.metadata.name != repairs.metadata.name
        )
        is_meant = may_drop and lost.reason == reasons.VALUES_DROPPED
        if lost.unless and lost.is_slip:
            app.note(f"! {lost.problem}, unless they are in {lost.unless}, which you cannot read")
        elif lost.is_slip and not (is_beside_the_point or is_meant):
            or_drop = "; or give --drop-values, and have an approver accept that"
            advice = lost.step.what + (or_drop if lost.reason == reasons.VALUES_DROPPED else "")
            raise CliError(lost.problem, advice=advice)
        elif lost.reason == reasons.VALUES_OVERRIDDEN:
            app.note(f"! {lost.message}")


def _lost_values(app: App, release: Release, runs: WhatRuns) -> Iterator[tuple[Environment, LostValues]]:
    """Yield the values that would not reach a chart in each environment, production first, as far as is readable."""
    stack = runs.stack
    if not stack.effective_environments.keys() >= (release.spec.environments or {}).keys():
        # The name may be that of an environment in another stack.
        with suppress(ForbiddenError):
            for each in list_all(app, Environment, None):
                stack.store.put(each)
    for effective in sorted(stack.effective_environments.values(), key=lambda each: -each.spec.tier.rank):
        environment = effective.environment
        if environment is None or effective.spec.retired or runs_higher_version(environment, release):
            continue
        layers, read = layers_of(stack, release, environment, effective), {}
        has_to_keep_values = layers.is_fix or any(each.spec.adopts for each in layers.running)
        for source in sources_to_read(layers) if has_to_keep_values else ():
            with suppress(CliError):
                read[source] = read_source(app, source)
        yield from ((environment, each) for each in lost_values(replace(layers, sources=read)))


def review(app: App, release: Release, runs: WhatRuns, base: Release | None) -> None:
    """Print the warnings. Raises CliError if a fix would lack a secret in production."""
    warnings = describe_losses(release, runs.running, runs.stack.effective_environments, is_urgent=base is not None)
    warnings += filter(None, [unknown_environments(release, runs.rules)])
    if base is not None:
        app.note(f"{release.metadata.name} starts from {base.metadata.name}")
        if runs.has_failed(base.metadata.name):
            app.note(f"it is irreversible, like {base.metadata.name}, which did not get through")
        if base.status.images and release.spec.type is ReleaseType.HOTFIX and not release.spec.current_images:
            app.note("unchanged tags keep their digests: for today's, create another version with --current-images")
        warnings += _missing_secrets(release, runs)
        for environment in runs.production:
            warnings += _surprises(release.spec, base.spec, environment.metadata.name, runs)
    for warning in dict.fromkeys(warnings):
        app.note(f"! {warning}")


def _missing_secrets(release: Release, runs: WhatRuns) -> Iterator[str]:
    """Warn of secret placeholders that no Secret fills. They stay, or the chart would use its default password."""
    for name, rules in ((name, each) for name, spec in runs.rules.items() for each in spec.by_cluster()):
        for part in () if rules.sources(release.spec.application) else release.spec.parts():
            values = by_path(merge_layers(release, part, name, rules, ()).values)
            if paths := [".".join(path) for path, value in values.items() if WITHHELD in str(value)]:
                problem = f"{name} cannot deploy it without the secret {', '.join(paths)}, which the adoption withheld"
                advice = (
                    f"put that into a Secret in spec.applications.{release.spec.application}.valuesFrom of the "
                    "environment; or let the chart refer to a Secret of your own, and add "
                    f"--set {name}/{part.name}:{paths[0]}=null"
                )
                if rules.tier is Tier.PRODUCTION:
                    raise CliError(problem, advice=advice)
                yield f"{problem}: {advice}"


def _surprises(spec: ReleaseSpec, base: ReleaseSpec, production: str, runs: WhatRuns) -> Iterator[str]:
    """Yield warnings about a fix whose values may not do in production what its author expects."""
    before = counterparts(spec, base, production)
    for part in (each for each in spec.parts() if each.name in before):
        old = before[part.name]
        had, has = by_path(values_in(base, old, production)), by_path(values_in(spec, part, production))
        was_common, common = {} if base.adopts else by_path(old.values or {}), by_path(part.values or {})
        images = [path for path in has if selects_image(path) and has[path]]
        for path in (each for each in common if each in had and not selects_image(each)):
            # Production had a value of its own, which gives way to the new one for all environments.
            if has.get(path) == common[path] and had[path] not in (common[path], was_common.get(path)):
                yield f"{production} had its own {'.'.join(path)}, and now gets the value for all environments"
        changed = {path[:-1] for path in images if has[path] != had.get(path)}
        has_new_chart = part.chart.version != old.chart.version and spec.type is not ReleaseType.CONFIG
        # Only an adopted service has a release for each environment, whose images may differ.
        elsewhere = {name: by_path(values_in(spec, part, name)) for name in runs.running if base.adopts}
        for path in images:
            name, advice = ".".join(path), f"create another version with --set /{part.name}:{'.'.join(path)}=VALUE"
            outranks_new_chart = has_new_chart and not changed and path[-1] not in ("repository", "name")
            # An inherited tag overrides that of the new chart, so the fix may not be deployed at all.
            if has[path] == had.get(path) and outranks_new_chart:
                yield f"{name} is still {has[path]}: if the fix is in that image, {advice}"
            if others := [place for place, values in sorted(elsewhere.items()) if values.get(path) != has[path]]:
                yield f"{name} differs in {', '.join(others)}: if {production} would get an untested image, {advice}"
