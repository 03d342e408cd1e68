"""Reads and edits, for ``adopt``, the stack that takes services over: its chart values, and its objects so far."""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any, Final

import click
from pydantic import ValidationError

from lockflight.api.common import Meta, Tier
from lockflight.api.environment import Environment, EnvironmentSpec
from lockflight.api.promotion import Phase, Promotion
from lockflight.api.release import Release
from lockflight.api.text import text_of
from lockflight.builders.adoption.yaml_edit import edited
from lockflight.builders.release_spec import MAX_BYTES, merged, read_values
from lockflight.builders.stack_values import StackEnvironment, default_values, read_stack
from lockflight.cli.app import App
from lockflight.memory import files as bounded
from lockflight.operations.common.errors import ForbiddenError, NotFoundError
from lockflight.operations.common.objects import first_problem, list_all
from lockflight.policy.rules.baselines import baseline_for_tier
from lockflight.policy.rules.effective import merge_baseline

APPLICATION: Final = "{application}"


def pattern_of(namespace: str, application: str) -> str:
    """The target of an environment in which an application runs in this namespace."""
    return f"-{namespace}-".replace(f"-{application}-", f"-{APPLICATION}-", 1)[1:-1]


class Stack:
    """A stack as its values ``files`` describe it, or else as the cluster has it. Raises click.ClickException."""

    def __init__(self, app: App, files: Sequence[str] = ()) -> None:
        self._app = app
        self.files = files
        self.name = read_stack(files, {}).stack if files else app.namespace
        if app.chosen_namespace not in (None, self.name):
            msg = f"--stack-values is for stack {self.name}, not for {app.chosen_namespace}: leave out -n"
            raise click.UsageError(msg)
        self.stored = {each.metadata.name: each for each in self._list(Environment, self.name)}
        self._layers = [read_values(file, "--stack-values") for file in files]
        stored = [{"name": name, "tier": e.spec.tier.value, "spec": e.spec.dump()} for name, e in self.stored.items()]
        # As JSON, it has no aliases, through which one edit would change several places.
        self.values: dict[str, Any] = json.loads(json.dumps(merged([{"environments": stored}, *self._layers])))

    @property
    def applications(self) -> list[str]:
        """The applications in its values."""
        return self.values.get("applications") or [self.name]

    @property
    def environments(self) -> list[StackEnvironment]:
        """The environments in its values, from the lowest tier on."""
        return sorted(map(StackEnvironment.model_validate, self.values["environments"]), key=lambda e: e.tier.rank)

    @cached_property
    def deployer_rules(self) -> list[dict[str, Any]]:
        """What the deployer may do in every target."""
        deployer = merged([default_values(), self.values])["deployer"]
        return [*deployer["rules"], *(deployer.get("extraRules") or ())]

    @cached_property
    def releases(self) -> Mapping[str, Release]:
        """Its releases in the cluster, by name."""
        return {each.metadata.name: each for each in self._list(Release, self.name)}

    @cached_property
    def given_up(self) -> set[str]:
        """The names of the promotions that have ended without success."""
        ended = (each for each in self._list(Promotion, self.name) if each.status.has_ended)
        return {each.metadata.name for each in ended if each.status.phase is not Phase.SUCCEEDED}

    def awaiting_adoption(self, environment: str) -> list[Release]:
        """The releases of earlier runs that have not become a starting point there."""
        return [each for each in self.releases.values() if each.spec.adopts == environment and each.awaits_adoption]

    def entry(self, environment: str) -> dict[str, Any] | None:
        """Return an environment's entry in the values; None if there is none."""
        return next((each for each in self.values["environments"] if each["name"] == environment), None)

    def rules(self, environment: str, tier: Tier) -> EnvironmentSpec:
        """Return the spec of an environment, which may be new, merged with its baseline."""
        try:
            spec = EnvironmentSpec.model_validate({"tier": tier, **(self.entry(environment) or {}).get("spec", {})})
        except ValidationError as error:
            msg = f"environment {environment} is not valid: {first_problem(error)}"
            raise click.UsageError(msg) from error
        own = Environment(metadata=Meta(name=environment, namespace=self.name), spec=spec)
        return merge_baseline(own, baseline_for_tier(self._baselines, tier), [own]).spec

    def needs_change(self, environment: str, tier: Tier) -> bool:
        """Whether an adoption there has to be approved."""
        return tier is Tier.PRODUCTION or self.rules(environment, tier).change_control is not None

    def upstream_of(self, tier: Tier) -> list[str]:
        """The value of ``promotesFrom`` for a new environment."""
        lower = [each for each in self.environments if Tier.LOCAL.rank < each.tier.rank < tier.rank]
        return [each.name for each in lower if each.tier is lower[-1].tier]

    def place(self, environment: str, pattern: str) -> None:
        """Set the target namespaces of an environment to which nothing has been deployed."""
        entry, stored = self.entry(environment), self.stored.get(environment)
        if entry is None:
            names = ", ".join(each.name for each in self.environments) or "none"
            msg = f"stack {self.name} has no environment {environment} (it has {names}): check --stack-values"
            raise click.UsageError(msg)
        if not re.fullmatch("[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?", pattern.replace(APPLICATION, "a", 1)):
            msg = f"{pattern!r} is no namespace: write a name, in which {APPLICATION} may occur once"
            raise click.UsageError(msg)
        if (before := StackEnvironment.model_validate(entry).namespace(APPLICATION)) == pattern:
            return
        if stored is not None and stored.status.targets:
            msg = (
                f"environment {environment} already deploys to {before}, and adopting does not move that: for "
                f"{pattern}, add another environment or stack"
            )
            raise click.UsageError(msg)
        entry["spec"] = merged([entry.get("spec") or {}, {"target": {"namespace": pattern}}])

    def add(self, applications: Iterable[str], values: Mapping[str, Any]) -> None:
        """Add applications, and those of ``values`` that it does not have."""
        self.values = merged([self.values, json.loads(json.dumps(values)), self.values])
        if added := sorted(set(applications) - set(self.applications)):
            self.values["applications"] = [*self.applications, *added]

    def add_secret(self, environment: str, application: str, name: str) -> None:
        """Give the values in a Secret to one application, unless it has them."""
        entry, source = self.entry(environment) or {}, {"kind": "Secret", "name": name}
        spec = entry.get("spec") or {}
        sources = ((spec.get("applications") or {}).get(application) or {}).get("valuesFrom") or []
        if not any(source.items() <= each.items() for each in sources):
            entry["spec"] = merged([spec, {"applications": {application: {"valuesFrom": [*sources, source]}}}])

    def changed_files(self) -> dict[Path, str]:
        """The new text of each file that has to change. A value goes into the last file that has its key."""
        before, layers = merged(self._layers), [dict(each) for each in self._layers]
        for key, value in self.values.items():
            if layers and value != before.get(key):
                next((each for each in reversed(layers) if key in each), layers[0])[key] = value
        return {
            Path(file): edited(text_of(bounded.read(Path(file), MAX_BYTES), file), new)
            for file, old, new in zip(self.files, self._layers, layers, strict=True)
            if old != new
        }

    @cached_property
    def _baselines(self) -> Sequence[Environment]:
        return self._list(Environment, self._app.root)

    def _list[Model: (Environment, Promotion, Release)](self, model: type[Model], namespace: str) -> Sequence[Model]:
        try:
            with suppress(NotFoundError):
                return list_all(self._app, model, namespace)
        except ForbiddenError:
            self._app.note(f"! you may not list {model.__name__}s in {namespace}, so none are assumed")
        return ()
