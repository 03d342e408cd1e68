"""Finds which releases of an application run where, so that a new hotfix or Config release can start from one.

That release is its "base". A "failed migration" is an irreversible release whose deployment failed; a fix has to start
from that instead. Only what the person may read is known.
"""

from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property

from lockflight.api.common import Tier
from lockflight.api.environment import Environment, EnvironmentSpec
from lockflight.api.migrations import FailedMigration
from lockflight.api.release import Release, ReleaseSpec
from lockflight.cli.app import App
from lockflight.insight.steps.stack_objects import StackObjects
from lockflight.operations.common.errors import CliError, ForbiddenError
from lockflight.operations.common.objects import list_all
from lockflight.operations.common.reading import readable_release
from lockflight.operations.releases.builds import list_for_application
from lockflight.policy.history.migration_text import describe_failure
from lockflight.policy.history.migrations import base_older_than, fix_base
from lockflight.policy.releases.versions import version_order, without_config
from lockflight.policy.targets.handovers import lost_fixes


class WhatRuns:
    """Reads the releases and environments of the stack. A pipeline may see only the releases, or neither."""

    def __init__(self, app: App, application: str) -> None:
        self._app, self._application = app, application
        self._all: dict[str, Release] | None = None
        self._environments: list[Environment] = []
        with suppress(ForbiddenError):
            releases = list_for_application(app, Release, application)
            by_age = sorted(releases, key=lambda each: each.metadata.creation_timestamp or app.now())
            self._all = {each.metadata.name: each for each in by_age}
        with suppress(ForbiddenError):
            self._environments += sorted(list_all(app, Environment, app.namespace), key=lambda e: -e.spec.tier.rank)
        self.releases = {name: each for name, each in (self._all or {}).items() if each.spec.application == application}
        """Those of the application by name, the oldest first."""
        self.production = [each for each in self._environments if each.spec.tier is Tier.PRODUCTION]

    @cached_property
    def stack(self) -> StackObjects:
        """The environments with their baselines, and the releases."""
        app, objects = self._app, list(self._environments)
        with suppress(ForbiddenError):
            objects += list_all(app, Environment, app.root) if objects and app.root != app.namespace else ()
        return StackObjects(app.namespace, app.root, (*objects, *(self._all or {}).values()), app.now())

    @cached_property
    def rules(self) -> Mapping[str, EnvironmentSpec]:
        """The spec of each environment, merged with its baseline."""
        return {name: each.spec for name, each in self.stack.effective_environments.items()}

    @cached_property
    def running(self) -> Mapping[str, Release]:
        """By environment: the release that a fix starts from, also if it only awaits its adoption. See ``fix_base``."""
        releases = self.releases.values()
        found = {each.spec.adopts: each for each in releases if each.spec.adopts and each.awaits_adoption}
        found |= {row.name: each for each in releases for row in each.status.environments if row.running_since}
        for environment in self._environments:
            if (base := fix_base(environment, self._application)) and base.release in self.releases:
                found[environment.metadata.name] = self.releases[base.release]
        return found

    def start_in(self, environment: Environment) -> str | None:
        """The name of the release that a fix for the environment starts from. A failed migration may be deleted."""
        if isinstance(base := fix_base(environment, self._application), FailedMigration):
            return base.release
        running = self.running.get(environment.metadata.name)
        return running.metadata.name if running else None

    def has_failed(self, name: str) -> bool:
        """Whether the release is the failed migration of an environment. Once it is in production, only that counts."""
        is_live = any(self.start_in(each) == name for each in self.production)
        places = self.production if is_live else self._environments
        failed = (each.failed_migration(self._application) for each in places)
        return any(each is not None and each.release == name for each in failed)

    @cached_property
    def latest(self) -> Mapping[str, Release]:
        """Like ``running``, but where nothing runs, the release that ran last."""
        deployment_records = [(row, each) for each in self.releases.values() for row in each.status.environments]
        return {row.name: each for row, each in sorted(deployment_records, key=lambda pair: pair[0].deployed_at)} | {
            **self.running
        }

    def in_highest_tier(self) -> Release | None:
        """What runs or ran closest to production. Without the environments, the newest release."""
        if not self._environments:
            return next(reversed(self.releases.values()), None)
        return next((self.latest[e.metadata.name] for e in self._environments if e.metadata.name in self.latest), None)

    def existing(self, version: str) -> Release | None:
        """The release that an earlier run has created."""
        return next((r for r in self.releases.values() if r.spec.version == version and not r.spec.adopts), None)

    def named(self, name: str) -> Release | None:
        """A release of any application, because this one may have been renamed."""
        return None if self._all is None else self._all.get(name) or readable_release(self._app, name)

    def sources_of_values(self, base: ReleaseSpec) -> dict[str, ReleaseSpec]:
        """By environment, the release that has the values which ``base`` cannot know, because of an adoption."""
        if base.adopts is None:
            unknown = self.running.keys() - (base.environments or {}).keys()
            return {name: self.running[name].spec for name in unknown if self.running[name].spec.adopts}
        sources = {each.spec.adopts: each.spec for each in self.releases.values() if each.spec.adopts}
        for name, each in self.running.items():
            if name not in sources or each.spec.adopts or name in (each.spec.environments or {}):
                sources[name] = each.spec
        return sources

    def check_hotfix_base(self, name: str, version: str) -> None:
        """Raise CliError if production would certainly refuse a hotfix of this release."""
        base = self._existing_base("--hotfix-of", name)
        if base is None:
            return
        self._refuse_return("--hotfix-of", base)
        lost = filter(None, (lost_fixes(each).get(self._application) for each in self.production))
        # A lower version can be the base of the hotfix that was lost with the hub.
        is_created_again = any(version_order(version) <= version_order(each) for each in lost)
        if self.production and not is_created_again and not any(self._may_run(base, each) for each in self.production):
            msg = f"--hotfix-of {name}: that is not the release of {self._application} in production"
            raise CliError(msg, advice=self._advice("--hotfix-of"))
        if version_order(version) <= version_order(base.spec.version):
            msg = f"{name} has version {base.spec.version}, so its hotfix cannot be {version}"
            raise CliError(msg, advice="give a higher version")

    def check_config_base(self, name: str, version: str) -> None:
        """Raise CliError if every environment would refuse a Config release of this release."""
        base = self._existing_base("--based-on", name)
        if base is None:
            return
        self._refuse_return("--based-on", base)
        if base.spec.adopts:
            msg = f"--based-on {name}: it was adopted without tests, so nothing shows that only values change"
            raise CliError(msg, advice=f"give a higher version and --hotfix-of {name}")
        if without_config(version) != without_config(base.spec.version):
            msg = f"--based-on {name}: a Config release keeps the version of its base"
            raise CliError(msg, advice=f"give --version {without_config(base.spec.version)}+cfg.N")

    def _existing_base(self, option: str, name: str) -> Release | None:
        base, sees_stack = self.named(name), self._all is not None and bool(self._all or self._environments)
        if base is None and sees_stack:
            if self.has_failed(name):
                msg = f"a fix starts from the failed migration {name}, but that release was deleted"
                raise CliError(msg, advice="create it again as it was, or release a higher version with --chart")
            msg = f"{option} {name}: there is no such release in {self._app.namespace}"
            raise CliError(msg, advice=self._advice(option))
        return base

    def _refuse_return(self, option: str, base: Release) -> None:
        """Raise CliError if all of production has a failed migration with later code than ``base``."""
        failed = {each.metadata.name: each.failed_migration(self._application) for each in self.production}
        crossed = {
            place: each
            for place, each in failed.items()
            if each is not None and base_older_than(each.version, base, self.releases)
        }
        if crossed and len(crossed) == len(failed):
            place, migration = next(iter(crossed.items()))
            msg = f"{option} {base.metadata.name}: {describe_failure(migration, place)}"
            raise CliError(msg, advice=f"give {option} {migration.release}")

    def _may_run(self, base: Release, environment: Environment) -> bool:
        """Whether the base runs there, or only Helm's storage can tell, as after a restore or a handover."""
        if self.start_in(environment) == base.metadata.name:
            return True
        rows = environment.targets_of(self._application)
        if environment.is_unknown(self._application) or any(row.components for row in rows):
            return True
        handed_over = {each.application for each in environment.status.removed_targets or () if each.kept_running}
        if not rows:
            return base.spec.application in handed_over
        return any(row.release == base.metadata.name or row.digest == base.status.digest for row in rows)

    def _advice(self, option: str) -> str:
        places = [each.metadata.name for each in self.production] or sorted(self.running)
        names = {place: self.running[place].metadata.name for place in places if place in self.running}
        ways = (
            f"{place} {'has to get past' if self.has_failed(name) else 'runs'} {name}, so give {option} {name}"
            for place, name in names.items()
        )
        if not names and any(each.is_unknown(self._application) for each in self.production):
            return f"it is not known what runs in production, so see {self._app.command('board')}"
        return "; ".join(ways) or f"production runs no release of {self._application}, so leave out {option}"
