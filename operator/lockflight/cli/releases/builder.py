"""Builds and creates a Release from a command's options, for ``release create`` and for emergencies.

Start with ``build_release``. A hotfix or a Config release takes over what it does not name from its "base", the release
that it starts from. All that can be checked is checked first, because creating a release uses up its version.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

import click
from pydantic import ValidationError

from lockflight.api.common import Meta, Tier
from lockflight.api.environment import Environment
from lockflight.api.kinds import RELEASE
from lockflight.api.release import (
    STARTED_BY_EXTRA,
    ChartComponent,
    Release,
    ReleaseSpec,
    ReleaseType,
    ScopeItem,
    Source,
)
from lockflight.builders.release_settings import with_settings
from lockflight.builders.release_source import Surroundings, read_scope, read_source
from lockflight.builders.release_spec import (
    BaseReleases,
    build,
    check_environment_values,
    components,
    differences,
    environments,
    pair,
    requirements,
    with_release_names,
    with_values,
)
from lockflight.cli.app import App
from lockflight.cli.releases.base import WhatRuns
from lockflight.cli.releases.manifest_components import BuiltComponents, build_components
from lockflight.cli.releases.options import Content
from lockflight.cli.releases.review import check_values, review
from lockflight.operations.common.errors import AlreadyExistsError, CliError, NotFoundError
from lockflight.operations.common.manifests import Manifest, manifest
from lockflight.operations.common.objects import create as make
from lockflight.operations.common.objects import first_problem
from lockflight.operations.promotions.dry_run import DryRun
from lockflight.operations.releases.builds import releases_of_application
from lockflight.policy.releases.fixes.inheritance import components_of, counterparts, with_inherited_values
from lockflight.policy.releases.versions import is_version, without_config
from lockflight.writers.notes import note


@dataclass(frozen=True, slots=True)
class ReleaseRequest:
    """What somebody has asked for."""

    name: str
    application: str
    version: str
    content: Content
    config_of: str | None = None
    train: str | None = None
    repairs: Environment | None = None
    """That of an emergency. Unless a base is named, the release starts from its ``fix_base``."""


@dataclass(frozen=True, slots=True)
class PlannedRelease:
    """A complete release, of which nothing is pushed or stored yet."""

    release: Release
    built: BuiltComponents | None

    def create(self, app: App, hold_reason: str | None = None) -> tuple[Manifest, str]:
        """Push its charts, and go on like ``ensure_release``."""
        spec = self.built.push(self.release.spec) if self.built else self.release.spec
        return ensure_release(app, self.release.metadata.name, spec, hold_reason)

    def for_git(self, app: App, hold_reason: str | None) -> Manifest:
        """The manifest, without empty lists. Raises CliError if the version exists with other content."""
        name, spec = self.release.metadata.name, self.release.spec
        if self.built:
            charts = ", ".join(f"{each.name} {each.version}" for each in self.built.charts.values())
            app.note(f"! nothing was pushed, so {self.built.registry.url} may lack {charts}: leave out --dry-run")
        elif existing := _existing_release(app, name, spec):
            _check_unchanged(existing, spec.dump(), is_held=False)
        fields = spec.model_dump(mode="json", by_alias=True, exclude_none=True, exclude_defaults=True)
        return manifest(
            Release, app.namespace, name, fields | ({"hold": {"reason": hold_reason}} if hold_reason else {})
        )


def build_release(app: App, request: ReleaseRequest) -> PlannedRelease:
    """The release, with all that it takes over from what runs. Raises click.UsageError and CliError."""
    content, application, version = request.content, request.application, request.version
    if request.config_of and content.hotfix_of:
        msg = "give either --based-on (a Config release) or --hotfix-of (a Hotfix release), not both"
        raise click.UsageError(msg)
    if request.config_of and content.current_images:
        msg = "a Config release has the images of its base: leave out --current-images, or give --hotfix-of instead"
        raise click.UsageError(msg)
    if (content.paths or content.scope_since) and not content.from_git:
        option = "--path" if content.paths else "--scope-since"
        msg = f"{option} chooses the commits whose work items count: add --from-git"
        raise click.UsageError(msg)
    for each in content.evidence:
        if each.remark:
            note(each.remark)
    runs = WhatRuns(app, application)
    origin, base = _origin(request, runs)
    try:
        built = build_components(app, application, without_config(version), content)
        spec = _as_given(request, runs, origin, _components(request, base, built))
        check_environment_values(spec)
        spec = with_inherited_names(app, with_release_names(spec, content.release_names), runs, base)
        spec = _marked(_completed(spec, content, runs, base), content, runs, base)
    except ValidationError as error:
        raise click.UsageError(first_problem(error)) from error
    release = Release(metadata=Meta(name=request.name, namespace=app.namespace), spec=spec)
    if runs.existing(version) is None:
        check_values(app, release, runs, request.repairs, may_drop=content.drop_values)
        review(app, release, runs, base)
        if origin.hotfix_of and not content.has_charts and not request.repairs:
            _refuse_dead_end(app, release, runs.production)
    return PlannedRelease(release, built)


def _origin(request: ReleaseRequest, runs: WhatRuns) -> tuple[BaseReleases, Release | None]:
    """The type of the release, and the one that it starts from. Raises CliError for a wrong base."""
    content, existing = request.content, runs.existing(request.version)
    name, hotfix_of = request.config_of or content.hotfix_of, content.hotfix_of
    if name is None and request.repairs is not None:
        # When the command is repeated, the fix itself may be what runs.
        name = (existing.spec.based_on or existing.metadata).name if existing else runs.start_in(request.repairs)
        # With nothing but its own charts, it may as well be a build of the main branch.
        if request.repairs.spec.tier is Tier.PRODUCTION and (content.has_settings or not content.has_charts):
            hotfix_of = name
    if existing is None and is_version(request.version):
        if hotfix_of:
            runs.check_hotfix_base(hotfix_of, request.version)
        elif request.config_of:
            runs.check_config_base(request.config_of, request.version)
    base = (runs.named(name) or existing) if name else None
    return BaseReleases(request.config_of, hotfix_of, tuple(content.includes)), base


def _components(request: ReleaseRequest, base: Release | None, built: BuiltComponents | None) -> dict[str, Any]:
    content = request.content
    describes_chart = content.chart_version or content.chart_repository or content.digest
    if base is None or content.has_charts or describes_chart:
        return components(
            without_config(request.version),
            chart=content.chart,
            chart_version=content.chart_version,
            repository=content.chart_repository,
            digest=content.digest,
            named=content.named,
            values=content.values,
            built=built.components if built else None,
        )
    if not (content.has_settings or content.values or content.env_values or content.current_images):
        msg = f"this would change nothing in {base.metadata.name}: give --set PATH=VALUE, --values, or --chart"
        raise click.UsageError(msg)
    if base.spec.adopts and any(part.manifests for part in base.spec.parts()):
        msg = f"{base.metadata.name} has only the manifests of {base.spec.adopts}: give --manifests ENV=PATH"
        raise click.UsageError(msg)
    return {"components": with_values(components_of(base), content.values)}


def _as_given(request: ReleaseRequest, runs: WhatRuns, origin: BaseReleases, parts: dict[str, Any]) -> ReleaseSpec:
    content, version = request.content, request.version
    based_on = origin.config_of or origin.hotfix_of
    known = _surroundings(request, based_on, runs) if content.from_git else None
    told = {name: getattr(content, name) for name in ("repository", "revision", "branch", "tag", "authors")}
    found = _source(version, {k: v for k, v in told.items() if v}, known)
    existing = known.existing(version, found.revision) if known and found else None
    return build(
        request.application,
        version,
        parts,
        found,
        environments(content.env_values),
        [given.evidence for given in content.evidence],
        request.train,
        origin,
        scope(content.told_scope, version, known, existing),
        requirements(content.requires),
        content.replaceable,
        take_over=content.take_over,
        deletable=content.deletable,
    ).with_fields(current_images=content.current_images or None)


def _completed(given: ReleaseSpec, content: Content, runs: WhatRuns, base: Release | None) -> ReleaseSpec:
    """``given`` with what it takes from its base, and with ``--set``."""

    def finished(spec: ReleaseSpec) -> ReleaseSpec:
        return ReleaseSpec.model_validate(
            with_settings(spec, content.settings, runs.rules, content.json_settings).dump()
        )

    if base is None:
        return finished(given)
    if not content.has_charts:
        given = given.with_fields(requires=given.requires or base.spec.requires, rollback_plan=base.spec.rollback_plan)
        if given.type is ReleaseType.CONFIG and base.spec.source:
            told = {name: value for name, value in given.source or () if value}
            given = given.with_fields(
                source=base.spec.source.with_fields(**{"run_url": None, "started_by": None, **told})
            )
    spec = with_inherited_values(given, base.spec, runs.sources_of_values(base.spec))
    existing = runs.existing(given.version)
    if existing is None:
        return finished(spec)
    # What the first run took from other releases than the base stands, because something else may run there now.
    certain = {base.spec.adopts, *(base.spec.environments or ()), *(given.environments or ())}
    entries = {name: own for name, own in (existing.spec.environments or {}).items() if name not in certain}
    entries |= {name: own for name, own in (spec.environments or {}).items() if name in certain}
    return finished(spec.with_fields(environments=entries or None))


def _marked(spec: ReleaseSpec, content: Content, runs: WhatRuns, base: Release | None) -> ReleaseSpec:
    """``spec`` as irreversible if that was asked for, or if it has the charts of such a base or fixes its failure."""
    is_marked = content.irreversible or (base is not None and not content.has_charts and base.spec.reversible is False)
    if base is not None and not is_marked and not spec.irreversible():
        existing = runs.existing(spec.version)
        # When the command is repeated, the failure may be over.
        is_marked = existing.spec.reversible is False if existing else runs.has_failed(base.metadata.name)
    return spec.with_fields(reversible=False) if is_marked else spec


def _refuse_dead_end(app: App, hotfix: Release, production: Sequence[Environment]) -> None:
    """Raise CliError if all of production would reject it, such as for its branch or tag."""
    views = [DryRun(app, hotfix.metadata.name, each.metadata.name, planned=hotfix) for each in production]
    refusals = [each.foreseen().refusal for each in views]
    if refusals and all(refusals):
        views[0].refuse(refusals[0])


def ensure_release(app: App, name: str, spec: ReleaseSpec, hold_reason: str | None) -> tuple[Manifest, str]:
    """Create the release if needed. Returns it with ``created`` or ``unchanged``.

    Raises CliError with the differing fields if the version exists with other content.
    """
    requested = spec.dump()
    if hold_reason:
        requested["hold"] = {"reason": hold_reason}
    existing = _existing_release(app, name, spec)
    if existing is None:
        if spec.source and (starters := app.api.whoami().extra.get(STARTED_BY_EXTRA)):
            requested["source"]["startedBy"] = starters[0]
        try:
            return make(app, Release, name, requested), "created"
        except AlreadyExistsError:
            # Somebody else has just created it: compare with that one.
            existing = app.api.get(RELEASE, app.namespace, name)
    _check_unchanged(existing, requested, is_held=bool(hold_reason))
    return existing, "unchanged"


def _check_unchanged(existing: Manifest, requested: dict[str, Any], *, is_held: bool) -> None:
    stored = _normal(existing)
    if not is_held:
        stored.pop("hold", None)
    for each in (stored, requested):
        # Another run may build the same release.
        for key in ("runUrl", "startedBy"):
            each.get("source", {}).pop(key, None)
    changed = list(differences(stored, requested))
    if changed:
        msg = (
            f"release {existing['metadata']['name']} exists with other content: {'; '.join(changed)}. "
            "A release is immutable: give the new content a new --version"
        )
        raise CliError(msg)


def _existing_release(app: App, name: str, spec: ReleaseSpec) -> Manifest | None:
    """The release with this name, else one with the same application and version."""
    try:
        return app.api.get(RELEASE, app.namespace, name)
    except NotFoundError:
        for each in releases_of_application(app, spec.application).values():
            if (each.spec.version, each.spec.adopts) == (spec.version, spec.adopts):
                return app.api.get(RELEASE, app.namespace, each.metadata.name)
    return None


def _normal(stored: Manifest) -> dict[str, Any]:
    """The spec without defaults of the API server, so that they do not count as a difference."""
    try:
        return ReleaseSpec.model_validate(stored["spec"]).dump()
    except ValidationError:
        return dict(stored["spec"])


# Gives a new release the Helm releases of the one that runs. Under another name, Helm would install it anew.


def with_inherited_names(app: App, spec: ReleaseSpec, runs: WhatRuns, base: Release | None) -> ReleaseSpec:
    """``spec`` in which each component that names no Helm release keeps the one that it has in each environment."""
    base = base or (runs.named(spec.based_on.name) if spec.based_on else None)
    existing = runs.existing(spec.version)
    model = existing or base or runs.in_highest_tier()
    if model is None or not (base or any(each.spec.adopted_helm_releases() for each in runs.releases.values())):
        return spec
    models = {name: model for each in model.spec.components or () for name in each.release_names or ()}
    models |= {} if existing else runs.latest
    given = spec
    for environment, release in (("", model), *sorted(models.items())):
        prefix, where = (f"{environment}/", f" in {environment}") if environment else ("", "")
        so_far = {part.name: part for part in spec.parts(environment)}
        for component, old in _predecessors(given, release.spec, environment).items():
            name, new = old.helm_release(release.spec.application), so_far[component]
            if name != new.helm_release(spec.application) or (old.release_name and not new.release_name):
                app.note(f"component {component} keeps the Helm release {name} of {release.metadata.name}{where}")
                spec = with_release_names(spec, [f"{prefix}{component}={name}"])
    return spec


def _predecessors(spec: ReleaseSpec, earlier: ReleaseSpec, environment: str) -> dict[str, ChartComponent]:
    """For each component that names no Helm release, the earlier one, unless another component has taken its name."""
    unnamed = {part.name for part in spec.parts(environment) if not part.release_name}
    taken = spec.adopted_helm_releases(environment)
    return {
        name: old
        for name, old in counterparts(spec, earlier, environment).items()
        if name in unnamed and old.helm_release(earlier.application) not in taken
    }


# The source and the work items of a new release, from options and from Git.


def _surroundings(request: ReleaseRequest, based_on: str | None, runs: WhatRuns) -> Surroundings:
    """What ``--from-git`` needs from the cluster."""
    entries = [each.entry for each in runs.rules.values() if each.entry and each.entry.branches]
    allowed, fixes = [each.branches or () for each in entries], [each.fix_branches or () for each in entries]
    known = Surroundings(request.application, based_on, runs.releases, allowed, fix_branches=fixes)
    return replace(known, paths=request.content.paths, scope_since=request.content.scope_since)


def _source(version: str, options: dict[str, Any], from_git: Surroundings | None) -> Source | None:
    """The source from Git, overridden by options. Authors are added instead."""
    if from_git is None:
        return Source(**options) if options else None
    known = replace(from_git, authors=options.get("authors", ()), revision=options.get("revision"))
    origin, remarks = read_source(version, surroundings=known)
    for remark in remarks:
        if not (options.get("branch") and "--branch" in remark):
            note(remark)
    return Source(**(dict(origin) | options | {"authors": origin.authors}))


def scope(
    texts: Sequence[str], version: str, from_git: Surroundings | None, existing: ReleaseSpec | None
) -> tuple[ScopeItem, ...]:
    """The work items from options and commits. Raises click.UsageError and pydantic.ValidationError.

    An ``existing`` release of this commit stands in for the commits, because tags may have changed since.
    """
    items: dict[str, str] = {}
    for key, title in (pair(text, "--scope") for text in texts):
        if items.setdefault(key, title) != title:
            msg = f"--scope gives {key} two titles: give one"
            raise click.UsageError(msg)
    if existing is not None:
        found = tuple((item.id, item.title) for item in existing.scope)
    else:
        found = read_scope(version=version, surroundings=from_git) if from_git else ()
    for key, title in found:
        items.setdefault(key, title)
    return tuple(ScopeItem(id=key, title=title) for key, title in items.items())
