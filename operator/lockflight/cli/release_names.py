"""Gives a new release the Helm releases of the one that runs. Under another name, Helm would install it anew."""

from collections.abc import Sequence
from contextlib import suppress

from lockflight.api.environment import Environment
from lockflight.api.release import Release, ReleaseSpec
from lockflight.cli.app import App
from lockflight.cli.objects import list_all
from lockflight.cli.releasespec import with_release_names
from lockflight.operations.errors import ForbiddenError


def with_inherited_names(app: App, spec: ReleaseSpec) -> ReleaseSpec:
    """``spec`` with a ``releaseName`` for each component that has none, but had one so far."""
    releases: list[Release] = []
    with suppress(ForbiddenError):
        releases += (
            each for each in list_all(app, Release, app.namespace) if each.spec.application == spec.application
        )
    model = _model(app, spec, releases) if any(each.spec.adopted_helm_releases() for each in releases) else None
    if model is None:
        return spec
    parts, before = spec.parts(), model.spec.parts()
    names = {parts[0].name if len(parts) == len(before) == 1 else old.name: old.release_name for old in before}
    taken = spec.adopted_helm_releases()
    inherited = {
        p.name: name for p in parts if not p.release_name and (name := names.get(p.name)) and name not in taken
    }
    for component, name in inherited.items():
        app.note(f"component {component} keeps the Helm release {name} of {model.metadata.name}")
    spec = with_release_names(spec, [f"{component}={name}" for component, name in inherited.items()])
    for name in sorted(model.spec.adopted_helm_releases() - spec.helm_releases()):
        app.note(f"! this release removes the Helm release {name}: to keep it, give --release-name COMPONENT={name}")
    return spec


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
