"""Gives a new release the Helm releases of the one that runs. Under another name, Helm would install it anew."""

from collections.abc import Sequence
from contextlib import suppress

from lockflight.api.environment import Environment
from lockflight.api.release import ChartComponent, Release, ReleaseSpec
from lockflight.cli.app import App
from lockflight.cli.objects import list_all
from lockflight.cli.releasespec import with_release_names
from lockflight.operations.errors import ForbiddenError


def with_inherited_names(app: App, spec: ReleaseSpec) -> ReleaseSpec:
    """``spec`` in which each component that names no Helm release keeps the one that it has in each environment."""
    releases: list[Release] = []
    with suppress(ForbiddenError):
        releases += (
            each for each in list_all(app, Release, app.namespace) if each.spec.application == spec.application
        )
    model = _model(app, spec, releases) if any(each.spec.adopted_helm_releases() for each in releases) else None
    if model is None:
        return spec
    is_repeated = model.spec.version == spec.version and not model.spec.adopts
    models = {name: model for each in model.spec.components or () for name in each.release_names or ()}
    models |= {} if is_repeated else _by_environment(app, releases)
    given = spec
    for environment, release in (("", model), *sorted(models.items())):
        prefix, where = (f"{environment}/", f" in {environment}") if environment else ("", "")
        so_far = {part.name: part for part in spec.parts(environment)}
        for component, old in _predecessors(given, release.spec, environment).items():
            name, new = old.helm_release(spec.application), so_far[component]
            if name != new.helm_release(spec.application) or (old.release_name and not new.release_name):
                app.note(f"component {component} keeps the Helm release {name} of {release.metadata.name}{where}")
                spec = with_release_names(spec, [f"{prefix}{component}={name}"])
        lost = release.spec.adopted_helm_releases(environment) - spec.helm_releases(environment)
        for name in sorted(lost - model.spec.helm_releases("") if environment else lost):
            advice = f"to keep it, give --release-name {prefix}COMPONENT={name}"
            app.note(f"! this release removes the Helm release {name}{where}: {advice}")
    return spec


def _predecessors(spec: ReleaseSpec, earlier: ReleaseSpec, environment: str) -> dict[str, ChartComponent]:
    """For each component that names no Helm release, the earlier one, unless another component has taken its name."""
    parts, before = spec.parts(environment), earlier.parts(environment)
    unnamed, taken = {part.name for part in parts if not part.release_name}, spec.adopted_helm_releases(environment)
    by_name = {parts[0].name if len(parts) == len(before) == 1 else old.name: old for old in before}
    return {
        name: old
        for name, old in by_name.items()
        if name in unnamed and old.helm_release(spec.application) not in taken
    }


def _by_environment(app: App, releases: Sequence[Release]) -> dict[str, Release]:
    """The release that runs in each environment, else the one that ran last, else the one that awaits adoption."""
    by_age = sorted(releases, key=lambda each: each.metadata.creation_timestamp or app.now())
    passages = [(passage, each) for each in by_age for passage in each.status.environments]
    passages.sort(key=lambda pair: (pair[0].running_since is not None, pair[0].deployed_at))
    adopted = {each.spec.adopts: each for each in by_age if each.spec.adopts}
    return adopted | {passage.name: each for passage, each in passages}


def _model(app: App, spec: ReleaseSpec, releases: Sequence[Release]) -> Release | None:
    """The same release from an earlier run, else its base, else what runs or awaits adoption in the highest tier."""
    by_age = sorted(releases, key=lambda each: each.metadata.creation_timestamp or app.now(), reverse=True)
    by_name = {each.metadata.name: each for each in by_age}
    names = [name for name, each in by_name.items() if each.spec.version == spec.version and not each.spec.adopts]
    names += [spec.based_on.name] if spec.based_on else []
    try:
        for environment in sorted(list_all(app, Environment, app.namespace), key=lambda each: -each.spec.tier.rank):
            names += (target.release for target in environment.status.targets)
            names += (name for name, each in by_name.items() if each.spec.adopts == environment.metadata.name)
    except ForbiddenError:
        # A pipeline may see only the releases.
        names += by_name
    return next((by_name[name] for name in names if name in by_name), None)
